//! The files of RocksDB on their way to another member, as one sequence of bytes.
//!
//! ```text
//!   bytes   file file … end
//!   file    'F'  name (32, padded with zeros)  size (8)  contents  CRC-32C of all that (4)
//!   end     'E'  40 zeros
//! ```
//!
//! Numbers are big-endian. The files never change, so a broken transfer continues at any byte.
//!
//! The CRC covers the way from the sender's file to the receiver's. Only RocksDB can tell whether the sender's file is sound. A
//! second thread lets it check all of them meanwhile, and the end waits for the result.
//!
//! This module does not open RocksDB; `rocks/transfer.rs` does.

mod sink;
mod source;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use state::engine::{EngineError, EngineView};

pub(crate) use sink::FileSink;
pub use source::FileSource;

use crate::read_back::Throttle;
use crate::volume::Volume;

/// Members exchange files only if they agree on this: the version of RocksDB, and that of the bytes and of the layout of the rows.
pub const FILES_FORMAT: &str = "rocksdb-11.8/1";

/// The first byte of a file. A checkpoint of `state` begins with another one.
pub(crate) const FILE_TAG: u8 = b'F';
const END_TAG: u8 = b'E';
const NAME_BYTES: usize = 32;
const HEAD_BYTES: usize = 1 + NAME_BYTES + 8;
const CRC_BYTES: usize = 4;
/// Bytes of a file that are read or written at a time.
const PART_BYTES: usize = 128 << 10;

/// Makes a [`FileSet`]. It waits for a flush, while another thread goes on committing.
pub type Export = Box<dyn FnOnce() -> Result<FileSet, EngineError> + Send>;

type Check = Box<dyn Fn(Throttle<'_>) -> Result<(), EngineError> + Send + Sync>;

/// A directory with the state at one entry. It is removed after this and its view are dropped.
pub struct FileSet {
    /// Reads these files, and nothing else.
    pub view: Arc<dyn EngineView>,
    pub(crate) path: PathBuf,
    pub(crate) files: Vec<FileHead>,
    /// Checks the blocks that no earlier call has checked.
    pub(crate) check: Check,
    pub(crate) free_bytes_min: u64,
}

impl FileSet {
    /// The bytes of a whole transfer.
    pub fn total_bytes(&self) -> u64 {
        self.files.iter().map(FileHead::sent_bytes).sum::<u64>() + HEAD_BYTES as u64
    }

    /// Whether the disk can afford to keep the files. The engine may have replaced them by others meanwhile.
    pub fn has_room(&self) -> bool {
        has_free_bytes(&self.path, self.free_bytes_min)
    }
}

pub(crate) fn has_free_bytes(path: &Path, bytes: u64) -> bool {
    Volume::measure(path).is_ok_and(|volume| volume.free_bytes >= bytes)
}

pub(crate) struct FileHead {
    /// It has no separator, and at most [`NAME_BYTES`].
    name: String,
    size_bytes: u64,
}

impl FileHead {
    /// Returns `None` unless RocksDB needs a file of this name to open its data.
    pub(crate) fn new(name: &str, size_bytes: u64) -> Option<FileHead> {
        let number = name.strip_suffix(".sst").or_else(|| name.strip_prefix("MANIFEST-"));
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
        let is_valid = name == "CURRENT" || number.is_some_and(is_number);
        (is_valid && name.len() <= NAME_BYTES).then(|| FileHead { name: name.into(), size_bytes })
    }

    fn sent_bytes(&self) -> u64 {
        (HEAD_BYTES + CRC_BYTES) as u64 + self.size_bytes
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FILE_TAG];
        bytes.extend(self.name.as_bytes());
        bytes.resize(1 + NAME_BYTES, 0);
        bytes.extend(self.size_bytes.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<FileHead> {
        let (name, size) = bytes.strip_prefix(&[FILE_TAG])?.split_last_chunk::<8>()?;
        let name = std::str::from_utf8(name).ok()?.trim_end_matches('\0');
        FileHead::new(name, u64::from_be_bytes(*size))
    }
}

fn end() -> Vec<u8> {
    let mut bytes = vec![END_TAG];
    bytes.resize(HEAD_BYTES, 0);
    bytes
}

#[test]
fn a_name_that_rocksdb_does_not_need_creates_no_file() {
    for name in ["", "../1.sst", "a/1.sst", ".sst", "+1.sst", "1\0.sst", "MANIFEST-", "LOCK"] {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("files");
        let mut sink = FileSink::create(path.clone()).expect("a directory");
        let head = FileHead { name: name.into(), size_bytes: 1 };
        assert!(sink.append(&head.encode()).is_err(), "{name}");
        assert_eq!(path.read_dir().expect("a directory").count(), 0);
    }
}
