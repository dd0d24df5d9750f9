//! Reads at a revision: limit, order, filters, counts.
//!
//! The order of the steps is etcd's, and the answers depend on it:
//!
//! ```text
//! keys in key order ─▶ filters ─▶ sort ─▶ limit, `more` ─▶ values omitted if `keys_only`
//!        │
//!        └▶ count: all existing keys of the range
//! ```
//!
//! Without an explicit order and without filters only `limit + 1` keys are visited, so that all pages of
//! a list cost the same.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::command::Range;
use crate::engine::{EngineError, EngineView};
use crate::gaps::{Gaps, KeyValues as _};
use crate::mvcc::collector::Collector;
use crate::mvcc::index::{ScanEnd, ViewError};
use crate::mvcc::keys::Keys;
use crate::mvcc::record::Record;
use crate::outcome::{RangeOutcome, Refusal};
use crate::types::{KeyRange, Revision};
use crate::view::{ReadView, Reader};

/// Keys that one step of a cursor visits, existing or not: about 100 µs, so that a long list does not
/// block a thread that serves others.
const CURSOR_SLOTS_PER_STEP: usize = 1000;

/// Values of [`Range::sort_order`].
pub mod sort_order {
    /// Key order, or ascending by the target.
    pub const NONE: i32 = 0;
    pub const ASCEND: i32 = 1;
    pub const DESCEND: i32 = 2;
}

/// Values of [`Range::sort_target`].
pub mod sort_target {
    pub const KEY: i32 = 0;
    pub const VERSION: i32 = 1;
    pub const CREATE: i32 = 2;
    pub const MOD: i32 = 3;
    pub const VALUE: i32 = 4;
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The request is refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The engine failed.
    #[error("read from the engine")]
    Engine(#[from] EngineError),
}

impl From<ViewError> for ReadError {
    fn from(error: ViewError) -> ReadError {
        ReadError::Refused(match error {
            ViewError::Compacted => Refusal::Compacted,
            ViewError::Future => Refusal::FutureRevision,
            ViewError::Unloaded => return EngineError::Unloaded.into(),
        })
    }
}

impl Reader {
    /// The view for a request with this `revision` field: 0 and below mean the newest.
    ///
    /// # Errors
    /// The revision is compacted or does not exist yet.
    pub fn view_for(&self, revision: i64) -> Result<ReadView, ReadError> {
        if revision <= 0 { Ok(self.latest_loaded()?) } else { Ok(self.at(Revision(revision))?) }
    }
}

/// Reads from the published state.
///
/// # Errors
/// The revision cannot be read, or the engine failed.
pub fn range(reader: &Reader, query: &Range) -> Result<RangeOutcome, ReadError> {
    Ok(collect_range(reader, query, &mut Collector::unlimited())?.outcome)
}

/// The same within the limits of `collector`.
///
/// # Errors
/// As for [`range`], or there is not enough memory.
pub fn collect_range(
    reader: &Reader,
    query: &Range,
    collector: &mut Collector<'_>,
) -> Result<Collected<RangeOutcome>, ReadError> {
    let view = reader.view_for(query.revision)?;
    let outcome = collector.range(&view, query)?;
    Collected::new(outcome, &view, collector)
}

/// The newest value of one key, if the index has it. It opens no view, whose reference counts all
/// threads would write. `None` for any other read.
pub fn get_resident(reader: &Reader, query: &Range) -> Option<RangeOutcome> {
    let has_options = query.keys_only || query.count_only || is_filtered(query);
    if has_options || query.revision > 0 || !query.range_end.is_empty() {
        return None;
    }

    let (revision, record) = reader.get_resident(&query.key)?;
    let count = record.is_some().into();
    let kvs = record.map(Record::into_bytes).into_iter().collect();
    Some(RangeOutcome { revision, kvs, more: false, count })
}

/// The outcome of a read.
pub struct Collected<T> {
    pub outcome: T,
    /// Has the values of its [gaps](crate::gaps). `None` if there are none.
    pub view: Option<Arc<dyn EngineView>>,
}

impl<T> Collected<T> {
    pub(crate) fn new(
        outcome: T,
        view: &ReadView,
        collector: &Collector<'_>,
    ) -> Result<Collected<T>, ReadError> {
        view.check_budget()?;
        Ok(Collected { outcome, view: collector.has_gaps().then(|| Arc::clone(view.engine())) })
    }
}

/// Reads from `keys`, whatever the revision in the query.
///
/// # Errors
/// The engine failed.
pub fn range_of(keys: &dyn Keys, query: &Range) -> Result<RangeOutcome, EngineError> {
    Collector::unlimited().range(keys, query)
}

pub(super) fn signed_count(keys: u64) -> i64 {
    i64::try_from(keys).expect("fewer than 2^63 keys")
}

/// Whether the answer has the order of the index. An order of NONE with another target than the key means
/// ascending by that target, as in etcd.
pub fn in_key_order(query: &Range) -> bool {
    query.sort_target == sort_target::KEY && query.sort_order != sort_order::DESCEND
}

/// Whether any of the four revision bounds is set.
pub fn is_filtered(query: &Range) -> bool {
    query.min_mod_revision != 0
        || query.max_mod_revision != 0
        || query.min_create_revision != 0
        || query.max_create_revision != 0
}

/// Whether a read visits all keys of its range, whatever its limit. Without an explicit order the limit applies *before* the
/// sort, as in etcd.
pub fn needs_whole_range(query: &Range) -> bool {
    (query.sort_order != sort_order::NONE && !in_key_order(query)) || is_filtered(query)
}

pub(super) fn passes(record: &Record, query: &Range) -> bool {
    if !is_filtered(query) {
        return true;
    }
    let fields = record.fields();
    let (modified, created) = (fields.mod_revision.0, fields.create_revision.0);
    (query.max_mod_revision == 0 || modified <= query.max_mod_revision)
        && (query.min_mod_revision == 0 || modified >= query.min_mod_revision)
        && (query.max_create_revision == 0 || created <= query.max_create_revision)
        && (query.min_create_revision == 0 || created >= query.min_create_revision)
}

/// The approximate size of a record in the answer.
fn output_bytes(record: &Record, query: &Range) -> usize {
    if query.keys_only {
        return record.key().len();
    }
    usize::try_from(record.wire_bytes()).expect("it came in a request")
}

/// A `KeyValue` without its value. It has its lease, as in etcd up to 3.6: programs recognise the
/// holder of a lock by it. etcd 3.7 leaves it out.
pub(crate) fn key_only(record: &Record) -> Bytes {
    Record::put(0, record.key(), record.fields(), b"").into_bytes()
}

/// A long read in key order, in steps, from one view.
///
/// Holds the view and the next key, not the result.
#[derive(Clone)]
pub struct RangeCursor {
    view: ReadView,
    query: Range,
    rest: Option<KeyRange>,
    /// Keys that the limit still allows.
    left: Option<u64>,
    /// Keys returned so far.
    returned: u64,
}

/// One step of a [`RangeCursor`].
#[derive(Debug, Default)]
pub struct RangeChunk {
    /// The next `KeyValue` messages.
    pub kvs: Vec<Bytes>,
    /// Set in the last chunk: the answer without its keys.
    pub end: Option<RangeOutcome>,
}

impl RangeCursor {
    /// Opens the view for `query`, which must be in key order and without filters.
    ///
    /// # Errors
    /// The revision cannot be read.
    pub fn open(reader: &Reader, query: Range) -> Result<RangeCursor, ReadError> {
        let view = reader.view_for(query.revision)?;
        let left = u64::try_from(query.limit).ok().filter(|limit| *limit > 0);
        let rest = Some(query.keys());
        Ok(RangeCursor { view, query, rest, left, returned: 0 })
    }

    /// Returns the next keys: about `max_bytes` at most, but at least one unless the range ends. A step
    /// visits a bounded number of keys, so it may return fewer, even none, before the end.
    ///
    /// # Errors
    /// The engine failed.
    pub fn next(&mut self, max_bytes: usize) -> Result<RangeChunk, EngineError> {
        let mut chunk = self.next_keys(max_bytes);
        chunk.kvs.read_from(&**self.view.engine())?;
        Ok(chunk)
    }

    /// The same from the index alone: values on disk become [gaps](crate::gaps).
    pub fn next_keys(&mut self, max_bytes: usize) -> RangeChunk {
        let mut keys = RangeChunk::default();
        let mut gaps = Gaps::default();
        let Some(rest) = self.rest.take() else { return keys };
        if self.query.count_only {
            let count = self.view.count(&self.query.keys());
            keys.end = Some(self.totals(count, false));
            return keys;
        }
        let (mut bytes, mut left, mut more) = (0, self.left, false);
        let mut next_start = None;
        let (kvs, query) = (&mut keys.kvs, &self.query);
        let mut slots = CURSOR_SLOTS_PER_STEP;
        let end = self.view.index().scan(&rest, &mut slots, &mut |record| {
            if left == Some(0) {
                more = true;
                return ControlFlow::Break(());
            }
            if bytes >= max_bytes && !kvs.is_empty() {
                next_start = Some(Bytes::copy_from_slice(record.key()));
                return ControlFlow::Break(());
            }
            bytes += output_bytes(&record, query);
            left = left.map(|left| left - 1);
            kvs.push(if query.keys_only { key_only(&record) } else { gaps.kv_or_gap(record) });
            ControlFlow::Continue(())
        });
        self.left = left;
        self.returned += keys.kvs.len() as u64;
        match (end, next_start) {
            (ScanEnd::Budget(start), _) | (ScanEnd::Stopped, Some(start)) => {
                self.rest = Some(KeyRange { start, end: rest.end });
            }
            (ScanEnd::Done | ScanEnd::Stopped, _) => {
                // If all keys were returned, they are counted.
                let range = self.query.keys();
                let count = if more { self.view.count_page(&range) } else { self.returned };
                keys.end = Some(self.totals(count, more));
            }
        }
        keys
    }

    /// The number of keys in all its steps. It visits them, unless [`RangeCursor::counts_at_once`].
    pub fn keys_count(&self) -> u64 {
        let count = self.view.count_page(&self.query.keys());
        self.left.map_or(count, |left| count.min(self.returned + left))
    }

    pub fn counts_at_once(&self) -> bool {
        self.view.index().counts_at_once()
    }

    /// Has the values of the gaps. `None` if there can be none.
    pub fn values(&self) -> Option<Arc<dyn EngineView>> {
        let has_gaps = !self.view.keeps_values_resident() && !self.query.keys_only;
        has_gaps.then(|| Arc::clone(self.view.engine()))
    }

    /// Whether [`RangeCursor::next_keys`] takes a bounded time: it does not count by visiting keys.
    pub fn has_short_steps(&self) -> bool {
        self.counts_at_once() || self.left.is_none() && !self.query.count_only
    }

    /// The revision that the sweep cannot pass while this cursor exists.
    pub fn held_revision(&self) -> Revision {
        self.view.index().held_revision()
    }

    fn totals(&self, count: u64, more: bool) -> RangeOutcome {
        RangeOutcome {
            revision: self.view.store_revision(),
            kvs: Vec::new(),
            more,
            count: signed_count(count),
        }
    }
}
