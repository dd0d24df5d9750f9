//! The errors in the bytes of a checkpoint.

use crate::mvcc::record::BadRecord;
use crate::schema::Table;
use crate::types::Version;

/// The stream is not a checkpoint, or a damaged one. Offsets count from its first byte.
///
/// The offset of an invalid entry is that of the chunk in which it ends.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// It does not begin with the magic bytes.
    #[error("not a checkpoint: the magic bytes are missing")]
    Magic,
    /// A newer release wrote it.
    #[error("the checkpoint has format version {version}, this release reads up to {newest}")]
    Newer {
        /// Of the stream.
        version: u32,
        /// The newest one known here.
        newest: u32,
    },
    /// The version does not exist.
    #[error("the checkpoint has format version {version}, which does not exist")]
    Version {
        /// Of the stream.
        version: u32,
    },
    /// A chunk is empty, too long, or short without being the last of its section.
    #[error("the chunk at byte {offset} has an impossible length of {length} bytes")]
    ChunkLength {
        /// Where the chunk begins.
        offset: u64,
        /// The length in its head.
        length: u32,
    },
    /// Something in or before this chunk is damaged.
    #[error("the chunk at byte {offset} does not match its checksum")]
    Checksum {
        /// Where the chunk begins.
        offset: u64,
    },
    /// The section does not exist or is in the wrong place.
    #[error("the chunk at byte {offset} belongs to section {section:#04x}, out of place")]
    Section {
        /// Where the chunk begins.
        offset: u64,
        /// The section in its head.
        section: u8,
    },
    /// The numbers in the header are impossible.
    #[error("the header at byte {offset} is impossible")]
    Header {
        /// Where its chunk begins.
        offset: u64,
    },
    /// A row is not above the one before it.
    #[error("a row of table {table:?} in the chunk at byte {offset} is out of order")]
    RowOrder {
        table: Table,
        /// Where its chunk begins.
        offset: u64,
    },
    /// A meta row is malformed, unreasonably large, or contradicts the header.
    #[error("the meta rows before byte {offset} do not fit the header")]
    Meta {
        /// Where the chunk begins with which they end.
        offset: u64,
    },
    /// A history key is not of the form main, `_`, sub, flag.
    #[error("a history key in the chunk at byte {offset} is malformed")]
    HistoryKey {
        /// Where its chunk begins.
        offset: u64,
    },
    /// A change is not above the one before it, or above the revision of the store.
    #[error("revision {} sub {} in the chunk at byte {offset} is out of order",
        version.main.0, version.sub)]
    HistoryOrder {
        version: Version,
        /// Where its chunk begins.
        offset: u64,
    },
    /// The bytes of a change are not a record.
    #[error("read a record in the chunk at byte {offset}")]
    Record {
        /// Where its chunk begins.
        offset: u64,
        source: BadRecord,
    },
    /// A section ends inside an entry.
    #[error("the section before byte {offset} ends inside an entry")]
    TornEntry {
        /// Where the next section begins.
        offset: u64,
    },
    /// The numbers of rows and records are not those in the end section.
    #[error(
        "the end at byte {offset} counts {rows} rows and {records} records, not those that came"
    )]
    Counts {
        /// Where its chunk begins.
        offset: u64,
        /// Rows by its count.
        rows: u64,
        /// Records by its count.
        records: u64,
    },
    /// The end is not filled with zeros up to a multiple of 512.
    #[error("the padding of the end at byte {offset} is invalid")]
    Padding {
        /// Where its chunk begins.
        offset: u64,
    },
    /// The stream stops before its end.
    #[error("the checkpoint is cut off at byte {offset}")]
    Truncated {
        /// How many bytes there are.
        offset: u64,
    },
    /// There are bytes after the end of the stream.
    #[error("there are bytes after the end of the checkpoint at byte {offset}")]
    Trailing {
        /// Where it ends.
        offset: u64,
    },
}
