//! The bytes of a backup, decrypted if necessary. They can be read several times.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use super::backup::BackupError;
use crate::archive::BackupName;
use crate::archive::heading::{HEADING_BYTES, Heading};
use crate::encryption::{self, DataKeys, MasterKeys, SealedReader};

pub(super) struct BackupFile {
    pub(super) file: File,
    /// The length of what [`BackupFile::read`] gives.
    pub(super) content_bytes: u64,
    /// `None` if the file is not encrypted.
    pub(super) encryption: Option<Encryption>,
}

/// How a file is encrypted.
pub(super) struct Encryption {
    keys: Arc<DataKeys>,
    /// The name under which the backup was stored.
    pub(super) stored_as: BackupName,
}

impl BackupFile {
    pub(super) fn open(
        path: &Path,
        master: Option<&MasterKeys>,
    ) -> Result<BackupFile, BackupError> {
        let io = |source| BackupError::Io { path: path.to_path_buf(), source };
        let key = |reason| BackupError::Key { path: path.to_path_buf(), reason };
        let file = File::open(path).map_err(io)?;
        let content_bytes = file.metadata().map_err(io)?.len();
        let mut backup = BackupFile { file, content_bytes, encryption: None };
        let mut first = Vec::new();
        let begin = backup.read().map_err(io)?;
        begin.take(HEADING_BYTES as u64).read_to_end(&mut first).map_err(io)?;
        if let Some(heading) = Heading::read(&first).map_err(key)? {
            let keys = heading.open(master).map_err(key)?;
            backup.content_bytes = encryption::content_bytes(content_bytes - HEADING_BYTES as u64);
            backup.encryption = Some(Encryption { keys, stored_as: heading.name });
        }
        Ok(backup)
    }

    /// Everything from the beginning.
    pub(super) fn read(&self) -> io::Result<Box<dyn Read + Send>> {
        let file = self.file.try_clone()?;
        Ok(match &self.encryption {
            None => Box::new(FromOffset { file, offset: 0 }),
            Some(Encryption { keys, .. }) => {
                let encrypted = FromOffset { file, offset: HEADING_BYTES as u64 };
                Box::new(SealedReader::new(encrypted, Arc::clone(keys)))
            }
        })
    }
}

/// Reads on from a place, whatever others read from the same file.
struct FromOffset {
    file: File,
    offset: u64,
}

impl Read for FromOffset {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(bytes, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}
