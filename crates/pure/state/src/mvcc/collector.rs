//! Finds and sorts the key-values of one response, within the memory that it gets.
//!
//! It reads only the first values from the disk. The others become [gaps](crate::gaps), so a
//! response takes memory for each key, and not for each byte.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::Range;
use crate::engine::EngineError;
use crate::gaps::{Gaps, UnreadSize};
use crate::mvcc::keys::Keys;
use crate::mvcc::range::{
    in_key_order, key_only, needs_whole_range, passes, signed_count, sort_order, sort_target,
};
use crate::mvcc::record::{PutFields, Record, RecordKind};
use crate::outcome::RangeOutcome;

/// The memory of a key-value in an outcome, without its bytes: its handle, and what that points to.
pub const KV_BYTES: u64 = 64;

/// A collector asks for memory when it has grown by this much.
const RESERVE_STEP_BYTES: u64 = 64 << 10;

/// A sort with a limit drops its surplus when that has at least so many keys.
const SURPLUS_KEYS_MIN: usize = 4096;

pub struct Collector<'a> {
    /// Sets its reservation to so many bytes, or returns `false`.
    reserve: Option<&'a mut dyn FnMut(u64) -> bool>,
    /// The memory for the values that it may still read from the engine.
    read_bytes_left: u64,
    /// The memory of the ranges that it has returned.
    collected_bytes: u64,
    reserved_bytes: u64,
    gaps: Gaps,
}

impl<'a> Collector<'a> {
    pub fn new(read_bytes_max: u64, reserve: &'a mut dyn FnMut(u64) -> bool) -> Collector<'a> {
        Collector { reserve: Some(reserve), read_bytes_left: read_bytes_max, ..Self::unlimited() }
    }

    /// Reads all values.
    pub fn unlimited() -> Collector<'a> {
        Collector {
            reserve: None,
            read_bytes_left: u64::MAX,
            collected_bytes: 0,
            reserved_bytes: 0,
            gaps: Gaps::default(),
        }
    }

    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Reads from `keys`, whatever the revision in the query.
    ///
    /// # Errors
    /// The engine failed, or there is not enough memory.
    pub fn range(&mut self, keys: &dyn Keys, query: &Range) -> Result<RangeOutcome, EngineError> {
        let Selection { records, totals } = self.select(keys, query)?;
        let kvs = self.output(keys, records, query)?;
        self.reserve(0)?;
        Ok(RangeOutcome { kvs, ..totals })
    }

    /// Finds the keys of a read. It reads values only to sort by them.
    pub(crate) fn select(
        &mut self,
        keys: &dyn Keys,
        query: &Range,
    ) -> Result<Selection, EngineError> {
        let range = query.keys();
        let mut found = Selection::default();
        found.totals.revision = keys.store_revision();

        if query.count_only {
            found.totals.count = signed_count(keys.count(&range));
        } else if let Some(key) = range.as_single() {
            let record = keys.get(key);
            found.totals.count = record.is_some().into();
            found.records.extend(record.filter(|record| passes(record, query)));
        } else {
            self.scan(keys, query, &mut found)?;
            self.sort_and_limit(keys, query, &mut found)?;
        }
        Ok(found)
    }

    fn scan(
        &mut self,
        keys: &dyn Keys,
        query: &Range,
        found: &mut Selection,
    ) -> Result<(), EngineError> {
        let range = query.keys();
        let limit = limit_of(query);
        let is_whole = needs_whole_range(query);
        let kept_max = limit.saturating_mul(2).saturating_add(SURPLUS_KEYS_MIN);

        let mut bytes = 0;
        let mut add = |record: Record| {
            found.totals.count += 1;
            if passes(&record, query) {
                bytes += memory_bytes(&record, query);
                found.records.push(record);
            }
            if found.records.len() >= kept_max {
                self.sort_and_limit(keys, query, found)?;
                bytes = found.records.iter().map(|record| memory_bytes(record, query)).sum();
            }
            // One key beyond the limit tells that there are more.
            self.reserve(bytes).map(|()| is_whole || found.records.len() <= limit)
        };
        let mut goes_on = Ok(true);
        keys.scan(&range, &mut |record| {
            goes_on = add(record);
            if matches!(goes_on, Ok(true)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });

        if !goes_on? {
            found.totals.count = signed_count(keys.count_page(&range));
        }
        Ok(())
    }

    /// Ties stay in ascending key order in both directions.
    fn sort_and_limit(
        &mut self,
        keys: &dyn Keys,
        query: &Range,
        found: &mut Selection,
    ) -> Result<(), EngineError> {
        let records = &mut found.records;
        found.totals.more |= records.len() > limit_of(query);

        // Revisions and versions are positive, so nothing overflows.
        let sign = if query.sort_order == sort_order::DESCEND { -1 } else { 1 };
        let mut sort_by = |number: fn(PutFields) -> i64| {
            records.sort_by_cached_key(|record| sign * number(record.fields()));
        };
        match query.sort_target {
            _ if in_key_order(query) => {}
            sort_target::VERSION => sort_by(|fields| fields.version),
            sort_target::CREATE => sort_by(|fields| fields.create_revision.0),
            sort_target::MOD => sort_by(|fields| fields.mod_revision.0),
            sort_target::VALUE => {
                let bytes = records.iter().map(|record| memory_bytes(record, query)).sum();
                *records = self.sort_by_value(keys, query, records, bytes)?;
            }
            _ => records.sort_by(|a, b| directed(query, a.key().cmp(b.key()))),
        }

        records.truncate(limit_of(query));
        Ok(())
    }

    /// Values that do not fit into the memory together are sorted in halves, and read again for
    /// the merge. All keys of the read take `keys_bytes`.
    fn sort_by_value(
        &mut self,
        keys: &dyn Keys,
        query: &Range,
        records: &[Record],
        keys_bytes: u64,
    ) -> Result<Vec<Record>, EngineError> {
        let compare = |a: &Record, b: &Record| directed(query, a.value().cmp(b.value()));
        if records.len() < 2 {
            return Ok(records.to_vec());
        }

        // Twice their size, so that the sort leaves memory to the other requests of its client.
        let values_bytes = unread_size(records).memory_bytes();
        if self.reserve(keys_bytes + 2 * values_bytes).is_ok() {
            self.reserve(keys_bytes + values_bytes)?;
            let values = keys.resolve_all(records.to_vec())?;
            let mut order: Vec<usize> = (0..records.len()).collect();
            order.sort_by(|a, b| compare(&values[*a], &values[*b]));
            return Ok(order.iter().take(limit_of(query)).map(|at| records[*at].clone()).collect());
        }

        let (first, second) = records.split_at(records.len() / 2);
        let first = self.sort_by_value(keys, query, first, keys_bytes)?;
        let second = self.sort_by_value(keys, query, second, keys_bytes)?;
        self.reserve(keys_bytes)?;

        // Unlike `resolve`, this notices a cancellation.
        let head = |half: &[Record]| {
            keys.resolve_all(half.iter().take(1).cloned().collect()).map(|mut read| read.pop())
        };
        let mut halves = [&first[..], &second[..]];
        let mut heads = [head(&first)?, head(&second)?];
        let mut merged = Vec::with_capacity(first.len() + second.len());
        while let [Some(a), Some(b)] = &heads {
            let side = usize::from(compare(a, b).is_gt());
            merged.extend(halves[side].split_off_first().cloned());
            heads[side] = head(halves[side])?;
        }

        merged.extend(halves.concat());
        merged.truncate(limit_of(query));
        Ok(merged)
    }

    fn output(
        &mut self,
        keys: &dyn Keys,
        mut records: Vec<Record>,
        query: &Range,
    ) -> Result<Vec<Bytes>, EngineError> {
        if query.keys_only {
            self.collected_bytes += records.iter().map(|it| memory_bytes(it, query)).sum::<u64>();
            return Ok(records.into_iter().map(|record| key_only(&record)).collect());
        }

        let size = unread_size(&records);
        let fits = (1..=self.read_bytes_left).contains(&size.memory_bytes())
            && self.reserve(records.len() as u64 * KV_BYTES + size.memory_bytes()).is_ok();
        if fits {
            records = keys.resolve_all(records)?;
            self.read_bytes_left -= size.memory_bytes();
            self.collected_bytes += size.wire_bytes;
        }

        self.collected_bytes += records.len() as u64 * KV_BYTES;
        Ok(records.into_iter().map(|record| self.gaps.kv_or_gap(record)).collect())
    }

    /// Makes the reservation cover the finished ranges, and `bytes` for the present one.
    fn reserve(&mut self, bytes: u64) -> Result<(), EngineError> {
        let bytes = self.collected_bytes + bytes;
        if bytes.abs_diff(self.reserved_bytes) >= RESERVE_STEP_BYTES {
            if self.reserve.as_mut().is_some_and(|reserve| !reserve(bytes)) {
                return Err(EngineError::NoMemory);
            }
            self.reserved_bytes = bytes;
        }
        Ok(())
    }
}

/// The result of a read, whose values may still be on disk.
#[derive(Default)]
pub(crate) struct Selection {
    pub(crate) records: Vec<Record>,
    /// The answer without its keys.
    pub(crate) totals: RangeOutcome,
}

fn limit_of(query: &Range) -> usize {
    usize::try_from(query.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn directed(query: &Range, order: Ordering) -> Ordering {
    if query.sort_order == sort_order::DESCEND { order.reverse() } else { order }
}

/// A record with its value is shared with the engine. Other records are copies of their key.
pub(crate) fn memory_bytes(record: &Record, query: &Range) -> u64 {
    let is_shared = record.kind() == RecordKind::Resident && !query.keys_only;
    if is_shared { KV_BYTES } else { 2 * KV_BYTES + record.key().len() as u64 }
}

fn unread_size(records: &[Record]) -> UnreadSize {
    let stored = records.iter().filter(|it| it.kind() == RecordKind::Stored);
    stored.map(Record::wire_bytes).fold(UnreadSize::default(), UnreadSize::and)
}
