//! Removes the trash of an engine, or all files of a replaced one, when its last user is gone.
//!
//! Views of the old data outlive the installation of a snapshot, and RocksDB opens table files on demand. So the files
//! cannot be removed earlier. After a crash, the next startup removes them.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use super::deletion_rate;

/// The directory of an open engine.
pub(super) struct EngineFolder {
    path: PathBuf,
    is_writable: bool,
    is_discarded: AtomicBool,
}

impl EngineFolder {
    pub(super) fn writable(path: &Path) -> EngineFolder {
        EngineFolder { path: path.into(), is_writable: true, is_discarded: false.into() }
    }

    pub(super) fn read_only(path: &Path) -> EngineFolder {
        EngineFolder { path: path.into(), is_writable: false, is_discarded: false.into() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn discard(&self) {
        self.is_discarded.store(true, Ordering::Release);
    }
}

impl Drop for EngineFolder {
    fn drop(&mut self) {
        if self.is_writable {
            deletion_rate::finish(&self.path);
        }

        if *self.is_discarded.get_mut()
            && let Err(error) = std::fs::remove_dir_all(&self.path)
        {
            let path = self.path.display();
            tracing::warn!(%path, %error, "failed to remove replaced data; the next startup tries again");
        }
    }
}
