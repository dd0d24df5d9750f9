//! Keeps other users of the machine from the backups in a directory, which contain all values and password hashes.
//!
//! `object_store` creates files with the default mode, so their directory protects them until they are complete.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

const OWNER_ONLY: u32 = 0o700;
const GROUP_AND_OTHERS: u32 = 0o077;

/// Creates a directory for its owner, durably. One that exists stays as it is.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(path)?;
    File::open(path.join(".."))?.sync_all()
}

/// Takes all permissions from the group and from others. Some shared file systems reject that, which must not stop the backups.
pub(super) fn restrict(path: &Path) {
    let restrict = || {
        let mode = fs::metadata(path)?.permissions().mode();
        if mode & GROUP_AND_OTHERS == 0 {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(mode & !GROUP_AND_OTHERS))
    };
    if let Err(error) = restrict() {
        tracing::debug!(path = %path.display(), "failed to restrict the permissions: {error}");
    }
}
