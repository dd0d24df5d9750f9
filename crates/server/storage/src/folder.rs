//! A folder and the operations on the names in it.
//!
//! ```text
//!   rename a.tmp → a   remove b     page cache: a
//!   ── sync_names ──────────────▶   disk:       a     before the sync: none, the first or both changes
//! ```
//!
//! [`Names`] is a trait so that tests can simulate a disk that loses unsynced changes, fails, or
//! is full. The log and the snapshots each extend it with the file operations that they need.

use std::fs;
use std::io;

use crate::files::sync_dir;
use crate::pinned::PinnedDir;

/// Attempts to remove a directory in which another thread creates files.
const REMOVAL_ATTEMPTS: usize = 8;

/// Operations on the names in a folder. They are durable after `sync_names`.
pub(crate) trait Names: Send + Sync {
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all earlier creations, renames and removals durable.
    fn sync_names(&self) -> io::Result<()>;
}

/// A folder of the file system.
#[derive(Debug)]
pub(crate) struct Folder {
    pub(crate) path: PinnedDir,
    /// `false` syncs and fills nothing: for members whose data does not matter.
    pub(crate) durable: bool,
}

impl Names for Folder {
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (source, target) = (self.path.join(from), self.path.join(to));
        // A snapshot may be a directory, and only a file replaces a file.
        if target.exists() && (source.is_dir() || source.exists() && target.is_dir()) {
            self.remove(to)?;
        }
        fs::rename(source, target)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);
        if !path.is_dir() {
            return fs::remove_file(path);
        }
        for _ in 1..REMOVAL_ATTEMPTS {
            match fs::remove_dir_all(&path) {
                // A transfer has added a file meanwhile. It fails once one of its files is gone.
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                removed => return removed,
            }
        }
        fs::remove_dir_all(path)
    }

    fn sync_names(&self) -> io::Result<()> {
        if self.durable { sync_dir(&self.path).map_err(|error| error.source) } else { Ok(()) }
    }
}
