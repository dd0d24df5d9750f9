//! Measures how the memory of the applier grows with each operation.
//!
//! A log entry is applied whatever it costs. So each operation is applied to some keys and to four
//! times as many, and the difference must stay below its price for each further key:
//!
//! ```text
//! fill ─▶ │ the entries of the row │ ─▶ │ compact and sweep │
//!         └ peak, and what stays   ┘    └ what is left      ┘
//! ```
//!
//! It counts the bytes that the applier asks for. It cannot see those of RocksDB, so it bounds the
//! batches instead; `bench memory-search` runs the real thing.

mod engine;
mod log;
mod member;
mod rows;

use std::fmt;

use allocation_counter::{AllocationInfo, measure};
use state::KeyspaceId;
use state::command::{Compact, Operation};

use engine::LargestBatch;
use log::Log;
use member::Member;
use rows::Row;

/// Keys in the smaller run. Its entries fill every buffer of the applier, unless they change no
/// key.
const KEYS: u64 = 40_000;
const KEYS_IF_UNCHANGED: u64 = 2000;
const LARGER_FACTOR: u64 = 4;

/// What an allocator loses to rounding, on average.
const ROUNDING_BYTES: i64 = 8;
/// What may be left of each key after the compaction. Blocks are not always equally full.
const LEFT_BYTES_MAX: i64 = 8;
/// Twice the deletions of a step, and some rows.
const BATCH_WRITES_MAX: usize = 8500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    InMemory,
    InFiles,
}

/// How the entries reach the applier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// One in each turn, with time to sweep.
    Live,
    /// All in one turn, as on a member that catches up.
    Backlog,
    Replay,
}

/// The bytes of one run, or of each further key.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    pub peak: i64,
    pub stays: i64,
    pub left: i64,
}

/// The result of a row in one kind of keyspace.
pub struct Finding {
    pub name: &'static str,
    pub is_tenant: bool,
    pub for_each_key: Growth,
    pub price: i64,
    pub batch_writes: usize,
}

impl Finding {
    pub fn is_fault(&self) -> bool {
        let Growth { peak, stays, left } = self.for_each_key;
        peak.max(stays) > self.price
            || left > LEFT_BYTES_MAX
            || self.batch_writes > BATCH_WRITES_MAX
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { name, price, batch_writes, .. } = self;
        let Growth { peak, stays, left } = self.for_each_key;
        let keyspace = if self.is_tenant { "a tenant" } else { "default" };
        write!(
            f,
            "{name} in {keyspace}: {peak} B a key at the peak, {stays} stay, {left} are left; the \
             price is {price}; {batch_writes} writes in a batch"
        )
    }
}

/// Runs every row, in `default` and in a tenant.
pub fn measure_all(values: Values, arrival: Arrival) -> Vec<Finding> {
    let cases = rows::all().into_iter().flat_map(|row| [(row, false), (row, true)]);
    let cases = cases.filter(|(row, is_tenant)| *is_tenant || !row.needs_tenant);
    cases.map(|(row, is_tenant)| measure_row(row, is_tenant, values, arrival)).collect()
}

fn measure_row(row: Row, is_tenant: bool, values: Values, arrival: Arrival) -> Finding {
    let keys = if row.changes_keys { KEYS } else { KEYS_IF_UNCHANGED };
    let largest = LargestBatch::default();
    let [small, large] = [keys, LARGER_FACTOR * keys].map(|keys| {
        let member = Member::new(engine::new(values, largest.clone()), arrival);
        run(row, keys, is_tenant, member)
    });

    let further_keys = ((LARGER_FACTOR - 1) * keys).cast_signed();
    let for_each_key = Growth {
        peak: (large.peak - small.peak) / further_keys,
        stays: (large.stays - small.stays) / further_keys,
        left: (large.left - small.left) / further_keys,
    };
    let price = row.price.bytes(values);
    Finding { name: row.name, is_tenant, for_each_key, price, batch_writes: largest.writes() }
}

fn run(row: Row, keys: u64, is_tenant: bool, mut member: Member) -> Growth {
    let mut log = Log::default();
    let keyspace = if is_tenant { member.create_tenant(&mut log) } else { KeyspaceId::DEFAULT };
    log.keyspace = keyspace;

    rows::fill(&mut log, keys, row.is_leased);
    member.prepare(log.take(), keyspace);

    (row.write)(&mut log, keys);
    let entries = log.take();
    let mut applied = AllocationInfo::default();

    let compacted = measure(|| {
        // A clone, so that freeing the entries does not count.
        applied = measure(|| member.apply(entries.clone()));

        if let Some(revision) = member.revision(keyspace) {
            // A compaction keeps the deletions of its own revision.
            rows::put_one(&mut log);
            log.push([Operation::Compact(Compact { revision: revision.0 + 1 })]);
        }
        member.settle(log.take());
    });

    let bytes = |info: AllocationInfo| info.bytes_current + ROUNDING_BYTES * info.count_current;
    let peak = applied.bytes_max.cast_signed() + ROUNDING_BYTES * applied.count_max.cast_signed();
    Growth { peak, stays: bytes(applied), left: bytes(compacted) }
}
