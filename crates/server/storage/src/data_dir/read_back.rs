//! Checks the directory of a running member, and its file `DIRECTORY`.

use std::io::{self, Read as _};
use std::path::PathBuf;

use super::DataDir;
use super::peers::PEERS;
use super::records::{self, Record};
use super::registration::DIRECTORY;
use crate::files::FileError;
use crate::read_back::{Damage, READ_BYTES, UncachedFile};

impl DataDir {
    /// Whether its path still leads to the directory that was opened. Somebody may have put the result of a restore there, whose
    /// files would look damaged.
    pub fn is_in_place(&self) -> bool {
        self.home.is_in_place()
    }

    /// The small files that fail their checksums.
    pub fn damaged_records(&self) -> Vec<PathBuf> {
        let is_damaged = |path: &PathBuf| matches!(records::read::<()>(path), Ok(Record::Damaged));
        [DIRECTORY, PEERS].iter().map(|name| self.home.join(name)).filter(is_damaged).collect()
    }

    /// Reads from the disk what [`DataDir::save_directory`] has written.
    ///
    /// # Errors
    /// It cannot be read for another reason than damage.
    pub fn read_back_directory(&self) -> Result<Option<Damage>, FileError> {
        let (path, mut bytes) = (self.home.join(DIRECTORY), Vec::new());
        let checked = UncachedFile::open(&path).and_then(|file| {
            file.take(READ_BYTES as u64).read_to_end(&mut bytes)?;
            let is_sound = |(bytes, sum): &(&[u8], &[u8; 4])| {
                !bytes.is_empty() && crc32c::crc32c(bytes).to_le_bytes() == **sum
            };
            bytes
                .split_last_chunk()
                .filter(is_sound)
                .map(drop)
                .ok_or_else(|| io::Error::other("it fails its checksum"))
        });
        checked.err().map(|error| Damage::of(path, error)).transpose()
    }
}
