//! Delays and counts the syncs of members with `strace`, which works for Go's system calls too.
//!
//! With `-D` the member keeps its process id, and `strace` is another process, whose CPU time does not count. With
//! `--seccomp-bpf` no other system call stops the member.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use anyhow::{Context as _, Result};
use testkit::Setup;

/// 3 ms is the time that a cloud volume takes.
const OPTIONS: &str = "-D -f -qq --seccomp-bpf -e trace=fsync,fdatasync -e signal=none -e inject=fsync,fdatasync:delay_exit=3000";

/// Whether `strace` is installed and may trace. If not, the first call says so on standard error.
pub(crate) fn can_delay_syncs() -> bool {
    static WORKS: LazyLock<bool> = LazyLock::new(|| {
        let output = Command::new("strace").args(OPTIONS.split(' ')).arg("true").output();
        let works = output.is_ok_and(|output| output.status.success());
        if !works {
            eprintln!("slow syncs are not measured: that needs strace, and the right to trace");
        }
        works
    });
    *WORKS
}

/// Each member logs its syncs to a file in `directory`.
pub(super) fn delay(setup: Setup, directory: &Path) -> Setup {
    let line = format!(r#"exec strace {OPTIONS} -o "$SYNC_LOGS/syncs-$$" "$0" "$@""#);
    setup.envs([("SYNC_LOGS", directory)]).after_shell_line(&line)
}

/// The syncs that a member has completed so far.
pub(super) fn count(directory: &Path, process: u32) -> Result<u64> {
    let path = directory.join(format!("syncs-{process}"));
    let log = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    // Concurrent syncs have two lines each, and only the second has this word.
    Ok(log.matches("(DELAYED)").count() as u64)
}
