//! Stands in for the values of a response that are still on disk.
//!
//! ```text
//! KeyValue   0x0a key …
//! gap        0x00 main sub size
//! ```
//!
//! A *gap* takes the place of a `KeyValue` in an outcome. It has the size that the index knows, so
//! the length of a response is known before any value is read.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::engine::{EngineError, EngineView};
use crate::mvcc::record::{Record, RecordKind};
use crate::outcome::{DeleteOutcome, Outcome, RangeOutcome, TxnOutcome, TxnResponse};
use crate::types::{Revision, Version};

const GAP_BYTES: usize = 17;

/// Gaps share buffers of this size.
const BUFFER_BYTES: usize = 60 * GAP_BYTES;

/// What [`read`] takes for a value besides its bytes: its place in several lists, and its handles.
pub const READ_OVERHEAD_BYTES: usize = 192;

#[derive(Clone, Copy, Debug)]
pub struct Gap {
    pub version: Version,
    pub wire_bytes: usize,
}

impl Gap {
    /// `None` for a `KeyValue`.
    pub fn of(kv: &[u8]) -> Option<Gap> {
        // The length comes first, because a look at the bytes of a value would be a cache miss.
        let [0, fields @ ..] = <&[u8; GAP_BYTES]>::try_from(kv).ok()? else { return None };
        let mut fields = &fields[..];

        let version = Version { main: Revision(fields.get_i64()), sub: fields.get_u32() };
        Some(Gap { version, wire_bytes: fields.get_u32() as usize })
    }
}

/// The values of some gaps.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnreadSize {
    count: u64,
    pub wire_bytes: u64,
}

impl UnreadSize {
    /// With one more value.
    pub(crate) fn and(self, wire_bytes: u64) -> UnreadSize {
        UnreadSize { count: self.count + 1, wire_bytes: self.wire_bytes + wire_bytes }
    }

    /// What it takes to read them at once.
    pub fn memory_bytes(self) -> u64 {
        self.wire_bytes + self.count * READ_OVERHEAD_BYTES as u64
    }
}

/// The size of a `KeyValue`, or of the one that a gap stands for.
pub fn wire_bytes(kv: &Bytes) -> usize {
    Gap::of(kv).map_or(kv.len(), |gap| gap.wire_bytes)
}

/// Reads the values of gaps, and may wait for the disk.
///
/// # Errors
/// The engine failed.
pub fn read(view: &dyn EngineView, gaps: &[Gap]) -> Result<Vec<Record>, EngineError> {
    // A transaction may read a version more than once.
    let mut versions: Vec<Version> = gaps.iter().map(|gap| gap.version).collect();
    versions.sort_unstable();
    versions.dedup();

    let records = view.records(&versions)?;
    let record_of = |&Gap { version, .. }| {
        let at = versions.binary_search(&version).expect("all versions were read");
        records[at].clone().ok_or(EngineError::Missing { version })
    };
    gaps.iter().map(record_of).collect()
}

/// Makes the gaps of one outcome.
#[derive(Debug, Default)]
pub(crate) struct Gaps(Option<BytesMut>);

impl Gaps {
    /// The `KeyValue` of a record that has its value, and otherwise a gap.
    pub(crate) fn kv_or_gap(&mut self, record: Record) -> Bytes {
        if record.kind() != RecordKind::Stored {
            return record.into_bytes();
        }

        let buffer = self.0.get_or_insert_default();
        if buffer.capacity() < GAP_BYTES {
            *buffer = BytesMut::with_capacity(BUFFER_BYTES);
        }

        buffer.put_u8(0);
        buffer.put_i64(record.revision().0);
        buffer.put_u32(record.version().sub);
        buffer.put_u32(u32::try_from(record.wire_bytes()).expect("it came in a request"));
        buffer.split().freeze()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

/// An outcome, or a part of one, that may have gaps.
pub trait KeyValues: Send {
    /// Visits all its lists of key-values.
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes]));

    fn gaps(&mut self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        self.visit(&mut |kvs| gaps.extend(kvs.iter().filter_map(|kv| Gap::of(kv))));
        gaps
    }

    /// The size of the values that it lacks.
    fn unread_size(&mut self) -> UnreadSize {
        let mut size = UnreadSize::default();
        self.visit(&mut |kvs| {
            let sizes = kvs.iter().filter_map(|kv| Some(Gap::of(kv)?.wire_bytes as u64));
            size = sizes.fold(size, UnreadSize::and);
        });
        size
    }

    /// Takes the records of [`KeyValues::gaps`], in that order.
    fn fill(&mut self, records: Vec<Record>) {
        let mut records = records.into_iter();
        self.visit(&mut |kvs| {
            for gap in kvs.iter_mut().filter(|kv| Gap::of(kv).is_some()) {
                *gap = records.next().expect("each gap has a record").into_bytes();
            }
        });
    }

    /// Fills all gaps on this thread, which may wait for the disk.
    ///
    /// # Errors
    /// The engine failed.
    fn read_from(&mut self, view: &dyn EngineView) -> Result<(), EngineError> {
        let records = read(view, &self.gaps())?;
        self.fill(records);
        Ok(())
    }
}

impl KeyValues for Vec<Bytes> {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        visit(self);
    }
}

impl KeyValues for RangeOutcome {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        visit(&mut self.kvs);
    }
}

impl KeyValues for DeleteOutcome {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        visit(&mut self.prev_kvs);
    }
}

impl KeyValues for TxnOutcome {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        for response in &mut self.responses {
            match response {
                TxnResponse::Range(range) => range.visit(visit),
                TxnResponse::Put(put) => visit(put.prev_kv.as_mut_slice()),
                TxnResponse::DeleteRange(delete) => delete.visit(visit),
                TxnResponse::Txn(inner) => inner.visit(visit),
            }
        }
    }
}

impl KeyValues for Outcome {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        match self {
            Outcome::Put(put) => visit(put.prev_kv.as_mut_slice()),
            Outcome::DeleteRange(delete) => delete.visit(visit),
            Outcome::Txn(txn) => txn.visit(visit),
            _ => {}
        }
    }
}
