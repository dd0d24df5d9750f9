//! Notices that files have changed, so that keys and certificates are used without a restart.
//!
//! ```text
//! look: a file differs ─▶ look: it is still the same ─▶ nobody is writing it any more: read it
//! ```

use std::path::PathBuf;
use std::time::Duration;

use conventions::sha256;

/// How often the files of TLS are compared with those that were read. A change is used after two looks.
pub const TLS_FILES_INTERVAL: Duration = Duration::from_secs(1);

/// The digests of files; `None` for a file that cannot be read.
type Digests = Vec<Option<[u8; 32]>>;

#[derive(Debug)]
pub struct ChangedFiles {
    paths: Vec<PathBuf>,
    last_seen: Digests,
    last_read: Digests,
}

impl ChangedFiles {
    /// To be called before the files are read, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> ChangedFiles {
        let digests = digests(&paths);
        ChangedFiles { paths, last_seen: digests.clone(), last_read: digests }
    }

    /// Whether the files differ from those that were read, and nobody is writing them. To be called again and again.
    pub fn look(&mut self) -> bool {
        let now = digests(&self.paths);
        let is_settled = now == self.last_seen;
        self.last_seen.clone_from(&now);
        // Broken files count as read: they are reported once.
        is_settled && std::mem::replace(&mut self.last_read, now.clone()) != now
    }

    pub fn names(&self) -> String {
        let names: Vec<String> = self.paths.iter().map(|path| path.display().to_string()).collect();
        names.join(",")
    }
}

fn digests(paths: &[PathBuf]) -> Digests {
    let digest = |path: &PathBuf| Some(sha256([std::fs::read(path).ok()?]));
    paths.iter().map(digest).collect()
}

#[test]
fn a_change_is_seen_once_after_it_has_ended() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("key");
    let write = |text| std::fs::write(&path, text).expect("written");
    write("1");
    let mut files = ChangedFiles::new(vec![path.clone()]);
    assert!(!files.look());
    write("2");
    assert!(!files.look(), "it may not be complete");
    write("23");
    assert!(!files.look(), "it was not");
    assert!(files.look());
    assert!(!files.look());
}
