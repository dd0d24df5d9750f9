//! The format of the small files that a repair depends on.
//!
//! ```text
//! version 1 (1 byte) │ protobuf │ CRC-32C of both (4 bytes)
//! ```

use std::path::Path;
use std::{fs, io};

use prost::Message;

use crate::files::{FileError, is_unreadable, write_atomically};

const VERSION: u8 = 1;

pub(super) enum Record<M> {
    Missing,
    Damaged,
    Sound(M),
}

pub(super) fn read<M: Message + Default>(path: &Path) -> Result<Record<M>, FileError> {
    match fs::read(path) {
        Ok(bytes) => Ok(decode(&bytes).map_or(Record::Damaged, Record::Sound)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::Missing),
        Err(error) if is_unreadable(&error) => Ok(Record::Damaged),
        Err(error) => Err(FileError::new("read", path)(error)),
    }
}

pub(super) fn write(path: &Path, content: &impl Message) -> Result<(), FileError> {
    write_atomically(path, &encode(content))
}

pub(super) fn encode(content: &impl Message) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    bytes.extend(content.encode_to_vec());
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

pub(super) fn decode<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    let (bytes, checksum) = bytes.split_last_chunk()?;
    let is_sound = crc32c::crc32c(bytes) == u32::from_le_bytes(*checksum);
    M::decode(bytes.strip_prefix(&[VERSION])?).ok().filter(|_| is_sound)
}
