//! Checks a snapshot file as a startup would, without keeping its contents.

use std::io::{self, Read as _};

use state::checkpoint::CheckpointReader;
use state::engine::EngineBatch;

use super::{SnapshotFiles, SnapshotName};
use crate::files::FileError;
use crate::read_back::{Damage, Pace, READ_BYTES, UncachedFile};

impl SnapshotFiles {
    /// Reads a snapshot from the disk. One that has been removed is not damaged.
    ///
    /// # Errors
    /// It cannot be read for another reason than damage.
    pub fn read_back(
        &self,
        name: SnapshotName,
        pace: Pace<'_>,
    ) -> Result<Option<Damage>, FileError> {
        match self.check(name, pace) {
            Err(error) if self.list()?.contains(&name) => {
                Damage::of(self.path_of(name), error).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn check(&self, name: SnapshotName, pace: Pace<'_>) -> io::Result<()> {
        let mut content = self.content_of(Box::new(UncachedFile::open(&self.path_of(name))?));
        let (mut reader, mut part) = (CheckpointReader::new(), vec![0; READ_BYTES]);
        loop {
            let (count, mut unused) = (content.read(&mut part)?, EngineBatch::default());
            if count == 0 {
                return reader.finish(&mut unused).map(drop).map_err(io::Error::other);
            }
            reader.push(&part[..count], &mut unused).map_err(io::Error::other)?;
            if pace(count).is_break() {
                return Ok(());
            }
        }
    }
}
