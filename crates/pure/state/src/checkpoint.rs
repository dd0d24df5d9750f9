//! The format of a whole state: for snapshot files, other members and the `Snapshot` RPC.
//!
//! It contains rows and records, not pages, so that each engine can read what another wrote. One view always
//! gives the same bytes. Two members at the same applied index have the same data, but their bytes may differ: each
//! removes the versions below a compaction at its own speed, and writes those that are left.
//!
//! ```text
//! stream    METACKPT  version=1   chunk chunk chunk …                    length ≡ 0 mod 512
//! chunk     section  length  payload  crc      1 + 4 + length + 4 bytes, length ≤ 131,072
//! sections  H ─▶ a c l m r s t u (tables by prefix) ─▶ V (history) ─▶ E (end)
//!                ▲                                     │
//!                └──────── K (next tenant) ◀───────────┘
//!
//! H  cluster  applied index  applied term  revision  compacted (0: never)         5 × 8 bytes
//! a… key length, value length (4 bytes each), key, value           rows in ascending order
//! V  main (8)  '_'  sub (8)  'p' or 't'  length (4)  record       ascending, 't': tombstone
//! K  id (4)                                                        ascending
//! E  rows (8)  records (8)  zeros up to the next multiple of 512
//! ```
//!
//! Only version 2 has the sections `s` and `K`. A state that has never had a tenant is written as version 1.
//!
//! Numbers are big-endian. The bytes of a section are split into chunks of 128 KiB, also inside entries;
//! only the last chunk is shorter, and an empty section has no chunk. Every chunk ends with the CRC-32C of
//! *everything before it* in the stream except the checksums. So the reader notices a damaged, missing,
//! repeated or swapped chunk at once, and the last checksum is that of the whole stream. Because of the
//! zeros in `E`, the `Snapshot` RPC can append a digest of 32 bytes and get a file size of 32 mod 512, by
//! which etcd's tools recognise the digest.
//!
//! ```
//! use state::ClusterId;
//! use state::checkpoint::{CheckpointWriter, restore};
//! use state::engine::memory::MemoryEngine;
//! use state::engine::Engine;
//!
//! let source = MemoryEngine::new();
//! let mut writer = CheckpointWriter::new(source.view(), ClusterId(7)).unwrap();
//! assert_eq!(writer.remaining_bytes(), 512);
//! let mut target = MemoryEngine::new();
//! let header = restore(&mut || writer.next_chunk(), &mut target).unwrap();
//! assert_eq!(header.cluster, ClusterId(7));
//! ```
//!
//! The stream is neither compressed nor encrypted. The caller stores or sends it.

use crate::schema::meta;
use crate::types::{ClusterId, EntryId, LogIndex, Revision, Term};

mod error;
mod reader;
mod restore;
#[cfg(test)]
mod tests;
mod writer;

pub use error::CheckpointError;
pub use reader::{CheckpointReader, CheckpointSummary};
pub use restore::{RestoreError, restore};
pub use writer::CheckpointWriter;

/// The first bytes of a stream.
const MAGIC: [u8; 8] = *b"METACKPT";
/// The version of the format without keyspaces.
const FORMAT_VERSION: u32 = 1;
/// The version with keyspaces, and the newest one that can be read.
const KEYSPACES_VERSION: u32 = 2;
/// Magic and version.
const PREAMBLE_BYTES: usize = 12;
/// Section and length.
const CHUNK_HEAD_BYTES: usize = 5;
/// The checksum after the payload.
const CHUNK_CRC_BYTES: usize = 4;
/// The largest payload of a chunk. It limits the memory of writer and reader, besides the largest entry.
const PAYLOAD_BYTES_MAX: usize = 128 * 1024;
const HEADER_BYTES: usize = 40;
/// The end section without the zeros.
const END_BYTES: usize = 16;
/// The length of a stream is a multiple of this.
const ALIGNMENT: usize = 512;
/// The lengths before a row's key.
const ROW_HEAD_BYTES: usize = 8;
/// The key and length before a record.
const RECORD_HEAD_BYTES: usize = 22;

const SECTION_HEADER: u8 = b'H';
const SECTION_HISTORY: u8 = b'V';
const SECTION_KEYSPACE: u8 = b'K';
const SECTION_END: u8 = b'E';

const FLAG_PUT: u8 = b'p';
const FLAG_TOMBSTONE: u8 = b't';

/// The first section of a stream: describes the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointHeader {
    /// The cluster of the state.
    pub cluster: ClusterId,
    /// The last applied log entry; 0 before the first.
    pub applied_index: LogIndex,
    /// The term of that entry.
    pub applied_term: Term,
    /// The revision of the store.
    pub revision: Revision,
    /// The lowest revision that may be read; `None` before the first compaction.
    pub compacted: Option<Revision>,
}

impl CheckpointHeader {
    /// Decodes the rows `APPLIED`, `REVISION` and `COMPACTED` of the table [`meta`]; `None` if one is
    /// malformed. The revision of the store may be higher: that of the newest change.
    fn of_rows(cluster: ClusterId, rows: [Option<&[u8]>; 3]) -> Option<CheckpointHeader> {
        let [applied, revision, compacted] = rows;
        let EntryId { index: applied_index, term: applied_term } = match applied {
            Some(row) => meta::decode_applied(row)?,
            None => EntryId::default(),
        };
        let revision = match revision {
            Some(row) => meta::decode_revision(row)?.max(Revision::FIRST),
            None => Revision::FIRST,
        };
        let compacted = match compacted {
            // A store may be compacted at 0, once and without effect. In the header 0 means "never".
            Some(row) => Some(meta::decode_revision(row)?).filter(|revision| revision.0 != 0),
            None => None,
        };
        Some(CheckpointHeader { cluster, applied_index, applied_term, revision, compacted })
    }

    fn encode(&self) -> [u8; HEADER_BYTES] {
        let compacted = self.compacted.unwrap_or_default();
        let numbers = [
            self.cluster.0,
            self.applied_index.0,
            self.applied_term.0,
            self.revision.0.cast_unsigned(),
            compacted.0.cast_unsigned(),
        ];
        let mut bytes = [0; HEADER_BYTES];
        for (field, number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
            *field = number.to_be_bytes();
        }
        bytes
    }

    /// Returns `None` if the numbers are impossible.
    fn decode(bytes: &[u8; HEADER_BYTES]) -> Option<CheckpointHeader> {
        let (numbers, _) = bytes.as_chunks::<8>();
        let number = |at: usize| u64::from_be_bytes(numbers[at]);
        let (revision, compacted) = (number(3).cast_signed(), number(4).cast_signed());
        (revision >= Revision::FIRST.0 && (0..=revision).contains(&compacted)).then(|| {
            CheckpointHeader {
                cluster: ClusterId(number(0)),
                applied_index: LogIndex(number(1)),
                applied_term: Term(number(2)),
                revision: Revision(revision),
                compacted: (compacted != 0).then_some(Revision(compacted)),
            }
        })
    }
}
