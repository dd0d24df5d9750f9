//! The hint for a read-only file system. A sandbox causes that error in a directory to which the operator's shell can write.

use std::fmt::Display;

/// How the standard library prints `EROFS`. RocksDB reports it only as this text.
const ERROR: &str = "Read-only file system";

const HINT: &str = "under systemd, add the directory to ReadWritePaths= with `systemctl edit`; in a container, mount a \
                    writable volume there; otherwise check the mount, and look for disk errors in the kernel's log";

/// Prints an error as `{:#}` does, and adds the remedies if a file system was read-only.
pub fn with_hint(error: &impl Display) -> String {
    let text = format!("{error:#}");
    if text.contains(ERROR) { format!("{text}; {HINT}") } else { text }
}

#[cfg(test)]
mod tests {
    use std::io::{Error, ErrorKind};

    use super::*;

    #[test]
    fn only_a_read_only_file_system_gets_the_hint() {
        let [read_only, full] = [30, 28].map(Error::from_raw_os_error);
        assert_eq!(read_only.kind(), ErrorKind::ReadOnlyFilesystem);
        assert_eq!(with_hint(&read_only), format!("{read_only}; {HINT}"));
        assert_eq!(with_hint(&full), full.to_string());
    }
}
