//! Checks a snapshot file as a startup would, without keeping its contents.

use std::io::{self, Read as _};
use std::ops::ControlFlow;
use std::path::Path;

use state::checkpoint::CheckpointReader;
use state::engine::EngineBatch;

use super::received::RECEIVED;
use super::{SnapshotFiles, SnapshotName};
use crate::files::FileError;
use crate::read_back::{Damage, READ_BYTES, Throttle, UncachedFile};

impl SnapshotFiles {
    /// Reads a snapshot from the disk. One that has been removed is not damaged.
    ///
    /// # Errors
    /// It cannot be read for another reason than damage.
    pub fn read_back(
        &self,
        name: SnapshotName,
        throttle: Throttle<'_>,
    ) -> Result<Option<Damage>, FileError> {
        match self.check(&self.path_of(name), throttle) {
            Err(error) if self.list()?.contains(&name) => {
                Damage::of(self.path_of(name), error).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Reads the snapshot that the next startup installs. Files of RocksDB are only checked by their installation, which changes them.
    ///
    /// # Errors
    /// It is missing or damaged.
    pub fn check_pending(&self, name: SnapshotName) -> Result<(), FileError> {
        let suffix = if self.has_received(name)? { RECEIVED } else { "" };
        let path = self.path.join(format!("{name}{suffix}"));
        if path.is_dir() {
            return Ok(());
        }
        self.check(&path, &mut |_| ControlFlow::Continue(())).map_err(FileError::new("read", &path))
    }

    fn check(&self, path: &Path, throttle: Throttle<'_>) -> io::Result<()> {
        let mut content = self.content_of(Box::new(UncachedFile::open(path)?));
        let (mut reader, mut part) = (CheckpointReader::new(), vec![0; READ_BYTES]);
        loop {
            let (count, mut unused) = (content.read(&mut part)?, EngineBatch::default());
            if count == 0 {
                return reader.finish(&mut unused).map(drop).map_err(io::Error::other);
            }
            reader.push(&part[..count], &mut unused).map_err(io::Error::other)?;
            if throttle(count).is_break() {
                return Ok(());
            }
        }
    }
}
