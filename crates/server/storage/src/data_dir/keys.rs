//! The keys of an encrypted data directory, from its creation over each rotation.
//!
//! ```text
//!   rotate   new data key ─▶ MANIFEST with all data keys under the new master key ─▶ encrypt with the new data key
//!                            └ a crash before needs the old master key, a crash after it the new one
//! ```

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::manifest::{self, Manifest};
use super::{DataDirError, Stamp};
use crate::encryption::{DataKeys, MasterKeys, Unwrapped, random};

#[derive(Debug)]
pub(super) struct DirectoryKeys {
    pub(super) data_keys: Arc<DataKeys>,
    /// The keys that the manifest was written with.
    master: Mutex<MasterKeys>,
    /// The manifest was written with another than the first of them.
    has_old_master: AtomicBool,
}

impl DirectoryKeys {
    /// Writes the manifest of a new directory with a first data key.
    pub(super) fn create(
        path: &Path,
        stamp: &Stamp,
        master: &MasterKeys,
    ) -> Result<DirectoryKeys, DataDirError> {
        let data_keys = vec![random()?];
        let wrapped_keys = master.wrap(&owner(stamp), &data_keys)?;
        manifest::write_keys(path, stamp, wrapped_keys)?;
        Ok(DirectoryKeys::new(DataKeys::new(data_keys)?, master))
    }

    /// Decrypts the data keys. An old key of the operator stays in use until the next rotation.
    pub(super) fn open(
        path: &Path,
        manifest: &Manifest,
        master: &MasterKeys,
    ) -> Result<DirectoryKeys, DataDirError> {
        let Manifest { stamp, wrapped_keys, .. } = manifest;
        let unwrapped = master.unwrap(&owner(stamp), wrapped_keys);
        let Unwrapped { data_keys, is_current } =
            unwrapped.ok_or_else(|| DataDirError::OtherKey { path: path.to_path_buf() })?;
        let keys = DirectoryKeys::new(DataKeys::new(data_keys)?, master);
        Ok(DirectoryKeys { has_old_master: AtomicBool::new(!is_current), ..keys })
    }

    fn new(data_keys: DataKeys, master: &MasterKeys) -> DirectoryKeys {
        DirectoryKeys {
            data_keys: Arc::new(data_keys),
            master: Mutex::new(master.clone()),
            has_old_master: AtomicBool::new(false),
        }
    }

    pub(super) fn master(&self) -> MasterKeys {
        self.master.lock().clone()
    }

    /// Returns whether the master key is another one than before.
    pub(super) fn rotate(
        &self,
        path: &Path,
        stamp: &Stamp,
        master: &MasterKeys,
    ) -> Result<bool, DataDirError> {
        // Held while the manifest is written, so that two rotations cannot mix.
        let mut current = self.master.lock();
        let is_new = !master.encrypts_like(&current) || self.has_old_master.load(Ordering::Relaxed);
        if is_new {
            self.write(path, stamp, master)?;
            self.has_old_master.store(false, Ordering::Relaxed);
        }
        *current = master.clone();
        Ok(is_new)
    }

    fn write(&self, path: &Path, stamp: &Stamp, master: &MasterKeys) -> Result<(), DataDirError> {
        let data_keys = self.data_keys.next_data_keys()?;
        let wrapped_keys = master.wrap(&owner(stamp), &data_keys)?;
        // Before anything is encrypted with the new data key.
        manifest::write_keys(path, stamp, wrapped_keys)?;
        Ok(self.data_keys.replace(&data_keys)?)
    }
}

/// What the data keys are bound to.
fn owner(stamp: &Stamp) -> [u8; 16] {
    (u128::from(stamp.cluster.0) << 64 | u128::from(stamp.member.0)).to_be_bytes()
}
