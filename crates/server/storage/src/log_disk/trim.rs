//! Frees the space that a stopped log has allocated and does not use.

use std::fs::OpenOptions;

use replication::wal::replay::Place;

use super::segment_files::FileName;
use super::{LogDir, segment_path};
use crate::files::{FileError, remove_durably};

impl LogDir {
    /// Removes the spares, and shortens segments to their [`ends`](replication::wal::CheckedLog::ends). A startup never writes into an
    /// old segment, and a crash leaves its records with either length.
    ///
    /// # Errors
    /// A file cannot be removed or shortened.
    pub fn trim(&self, ends: &[Place]) -> Result<(), FileError> {
        for file in self.list()? {
            if matches!(FileName::parse(&file.name), FileName::Spare(_) | FileName::Temporary) {
                remove_durably(&self.path.join(file.name))?;
            }
        }
        for end in ends {
            let path = segment_path(&self.path, end.segment);
            let file = OpenOptions::new().write(true).open(&path);
            file.and_then(|file| file.set_len(end.offset).and_then(|()| file.sync_all()))
                .map_err(FileError::new("shorten", &path))?;
        }
        Ok(())
    }
}
