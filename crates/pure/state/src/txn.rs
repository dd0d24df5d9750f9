//! Transactions: compare, then execute one of two lists, all at one revision.
//!
//! ```text
//! 1  evaluate the compares, also of nested transactions, on the state before the transaction
//! 2  check every step of the chosen lists on the same state; a failure changes nothing
//! 3  execute the steps in order; reads see the writes before them
//! ```
//!
//! The server checks width, depth and duplicate keys before a transaction reaches the log.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use crate::command::{Compare, Put, Range, Txn, TxnOp, TxnOperation};
use crate::engine::EngineError;
use crate::keyspace::Keyspace;
use crate::mutants::{self, Mutant};
use crate::mvcc::collector::{Collector, Selection};
use crate::mvcc::keys::Keys;
use crate::mvcc::range::{Collected, ReadError, key_only};
use crate::mvcc::record::Record;
use crate::mvcc::write::Change;
use crate::outcome::{RangeOutcome, Refusal, TxnOutcome, TxnResponse};
use crate::types::{KeyRange, LeaseId, Revision, Version};
use crate::view::Reader;

/// Which list each transaction executes.
struct Path {
    succeeded: bool,
    /// One per nested transaction of the chosen list, in order.
    nested: Vec<Path>,
}

fn chosen(txn: &Txn, succeeded: bool) -> &[TxnOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn choose(keys: &dyn Keys, txn: &Txn) -> Result<Path, EngineError> {
    let mut succeeded = true;
    for compare in &txn.compare {
        succeeded = succeeded && holds(keys, compare)?;
    }
    let mut nested = Vec::new();
    for op in chosen(txn, succeeded) {
        if let Some(TxnOperation::Txn(inner)) = &op.operation {
            nested.push(choose(keys, inner)?);
        }
    }
    Ok(Path { succeeded, nested })
}

/// Values of [`Compare::target`].
mod target {
    pub(super) const VERSION: i32 = 0;
    pub(super) const CREATE: i32 = 1;
    pub(super) const MOD: i32 = 2;
    pub(super) const VALUE: i32 = 3;
    pub(super) const LEASE: i32 = 4;
}

/// Whether a condition holds for every key of its range; a range without keys counts as one absent key.
fn holds(keys: &dyn Keys, compare: &Compare) -> Result<bool, EngineError> {
    let range = compare.keys();
    let (mut seen, mut all) = (false, true);
    let mut failed = None;
    let mut look = |record: &Record| {
        seen = true;
        match holds_for(keys, compare, record) {
            Ok(holds) => all = holds,
            Err(error) => failed = Some(error),
        }
        if all && failed.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    match range.as_single() {
        Some(key) => {
            if let Some(record) = keys.get(key) {
                let _: ControlFlow<()> = look(&record);
            }
        }
        None => keys.scan(&range, &mut |record| look(&record)),
    }
    match failed {
        Some(error) => Err(error),
        None if seen => Ok(all),
        // The value of an absent key compares as false, whatever the operator.
        None => Ok(compare.target != target::VALUE && is(compare, 0.cmp(&operand(compare)))),
    }
}

fn holds_for(keys: &dyn Keys, compare: &Compare, record: &Record) -> Result<bool, EngineError> {
    let fields = record.fields();
    let number = match compare.target {
        target::VERSION => fields.version,
        target::CREATE => fields.create_revision.0,
        target::MOD => fields.mod_revision.0,
        target::LEASE => fields.lease.0,
        target::VALUE => {
            let record = keys.resolve(record.clone())?;
            return Ok(is(compare, record.value().cmp(&compare.value[..])));
        }
        _ => return Ok(is(compare, Ordering::Equal)),
    };
    Ok(is(compare, number.cmp(&operand(compare))))
}

/// What an absent key's 0 is compared with. An unknown target compares as equal.
fn operand(compare: &Compare) -> i64 {
    if (target::VERSION..=target::LEASE).contains(&compare.target) { compare.number } else { 0 }
}

/// Values of [`Compare::result`]: 0 equal, 1 greater, 2 less, 3 not equal; others hold always.
fn is(compare: &Compare, order: Ordering) -> bool {
    match compare.result {
        0 => order == Ordering::Equal,
        1 => order == Ordering::Greater,
        2 => order == Ordering::Less,
        3 => order != Ordering::Equal,
        _ => true,
    }
}

/// Executes a transaction that only reads on one published state.
///
/// # Errors
/// A revision cannot be read, or the engine failed.
///
/// # Panics
/// If a step writes: the server sends those through the log.
pub fn read_only(reader: &Reader, txn: &Txn) -> Result<TxnOutcome, ReadError> {
    Ok(collect_read_only(reader, txn, &mut Collector::unlimited())?.outcome)
}

/// The same within the limits of `collector`.
///
/// # Errors
/// As for [`read_only`], or there is not enough memory.
pub fn collect_read_only(
    reader: &Reader,
    txn: &Txn,
    collector: &mut Collector<'_>,
) -> Result<Collected<TxnOutcome>, ReadError> {
    let view = reader.latest_loaded()?;
    let path = choose(&view, txn)?;
    // A compare that was interrupted has seen only some keys: its choice means nothing.
    view.check_budget()?;
    let ops = chosen(txn, path.succeeded);
    for op in ops {
        let Some(TxnOperation::Range(range)) = &op.operation else {
            panic!("a read-only transaction holds a step that is not a read");
        };
        check_revision(range.revision, view.revision(), reader.compacted())?;
    }
    let mut responses = Vec::with_capacity(ops.len());
    for op in ops {
        if let Some(TxnOperation::Range(range)) = &op.operation {
            let mut found = if range.revision > 0 {
                collector.range(&reader.at(Revision(range.revision))?, range)?
            } else {
                collector.range(&view, range)?
            };
            found.revision = view.revision();
            responses.push(TxnResponse::Range(found));
        }
    }
    let outcome = TxnOutcome { revision: view.revision(), succeeded: path.succeeded, responses };
    Collected::new(outcome, &view, collector)
}

/// Whether a put keeps the value or lease of a key that a step before it deletes: the overlap rules allow
/// a delete without an end before a put, and etcd crashes then. Checked last, because all other refusals
/// are etcd's.
fn keeps_deleted_key(txn: &Txn, path: &Path, deleted: &mut Vec<KeyRange>) -> bool {
    let mut nested = path.nested.iter();
    chosen(txn, path.succeeded).iter().any(|op| match &op.operation {
        Some(TxnOperation::Put(put)) => {
            (put.ignore_value || put.ignore_lease)
                && deleted.iter().any(|range| range.contains(&put.key))
        }
        Some(TxnOperation::DeleteRange(delete)) => {
            deleted.push(delete.keys());
            false
        }
        Some(TxnOperation::Txn(inner)) => {
            let path = nested.next().expect("one path per nested transaction");
            keeps_deleted_key(inner, path, deleted)
        }
        Some(TxnOperation::Range(_)) | None => false,
    })
}

/// Inside a transaction a negative revision is compared literally: with -1 before the first
/// compaction.
fn check_revision(
    revision: i64,
    current: Revision,
    compacted: Option<Revision>,
) -> Result<(), Refusal> {
    if revision > current.0 {
        return Err(Refusal::FutureRevision);
    }
    if revision != 0 && revision < compacted.map_or(-1, |compacted| compacted.0) {
        return Err(Refusal::Compacted);
    }
    Ok(())
}

impl Keyspace {
    /// Executes a transaction.
    pub(crate) fn txn(
        &mut self,
        change: &mut Change<'_, '_>,
        txn: &Txn,
    ) -> Result<Result<TxnOutcome, Refusal>, EngineError> {
        let path = if mutants::is(Mutant::TxnComparesPublished) {
            choose(&self.reader.latest(), txn)?
        } else {
            choose(&self.writer_keys(Version::MAX), txn)?
        };
        if let Err(refusal) = self.check(txn, &path) {
            return Ok(Err(refusal));
        }
        if keeps_deleted_key(txn, &path, &mut Vec::new()) {
            return Ok(Err(Refusal::KeyNotFound));
        }

        self.execute(change, txn, &path).map(Ok)
    }

    fn check(&self, txn: &Txn, path: &Path) -> Result<(), Refusal> {
        let is_local = mutants::is(Mutant::TxnChecksPublished);
        let compacted = if is_local { self.reader.compacted() } else { self.compacted };
        let mut nested = path.nested.iter();
        for op in chosen(txn, path.succeeded) {
            match &op.operation {
                Some(TxnOperation::Range(range)) => {
                    check_revision(range.revision, self.revision, compacted)?;
                }
                Some(TxnOperation::Put(put)) => self.check_put(put)?,
                Some(TxnOperation::Txn(inner)) => {
                    let path = nested.next().expect("one path per nested transaction");
                    self.check(inner, path)?;
                }
                Some(TxnOperation::DeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    /// Checks the conditions of a put.
    pub(crate) fn check_put(&self, put: &Put) -> Result<(), Refusal> {
        let lease = put.lease_id();
        if lease != LeaseId::NONE && !self.leases.contains(lease) {
            return Err(Refusal::LeaseNotFound);
        }
        if (put.ignore_value || put.ignore_lease) && self.index.newest(&put.key).is_none() {
            return Err(Refusal::KeyNotFound);
        }
        Ok(())
    }

    fn execute(
        &mut self,
        change: &mut Change<'_, '_>,
        txn: &Txn,
        path: &Path,
    ) -> Result<TxnOutcome, EngineError> {
        let ops = chosen(txn, path.succeeded);
        let mut nested = path.nested.iter();
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(match op.operation.as_ref().expect("decoding refuses an empty step") {
                TxnOperation::Range(range) => {
                    let Selection { records, totals } = self.range_inside(range, change)?;
                    let kvs = if range.keys_only {
                        records.iter().map(key_only).collect()
                    } else {
                        records.into_iter().map(|record| self.response_kv(record)).collect()
                    };
                    TxnResponse::Range(RangeOutcome { revision: change.revision(), kvs, ..totals })
                }
                TxnOperation::Put(put) => TxnResponse::Put(self.put(change, put)?),
                TxnOperation::DeleteRange(delete) => {
                    TxnResponse::DeleteRange(self.delete_range(change, delete)?)
                }
                TxnOperation::Txn(inner) => {
                    let path = nested.next().expect("one path per nested transaction");
                    TxnResponse::Txn(self.execute(change, inner, path)?)
                }
            });
        }
        Ok(TxnOutcome { revision: change.revision(), succeeded: path.succeeded, responses })
    }

    /// A read between the writes of a transaction. It sees them, unless it has an explicit revision.
    ///
    /// The applier finds only a single present key. Other reads can take any time and memory, and
    /// stay [unread](crate::unread).
    fn range_inside(
        &self,
        range: &Range,
        change: &mut Change<'_, '_>,
    ) -> Result<Selection, EngineError> {
        let index = change.reads.next_index();
        if range.revision <= 0 && range.range_end.is_empty() {
            return Collector::unlimited().select(&self.writer_keys(Version::MAX), range);
        }

        if range.revision > 0 {
            let last = Version::last_of(Revision(range.revision));
            change.reads.defer(index, range.clone(), last, None);
        } else {
            let count = self.index.count(&range.keys());
            change.reads.defer(index, range.clone(), change.last(), Some(count));
        }
        Ok(Selection::default())
    }
}
