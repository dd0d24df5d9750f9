//! The workload that is recorded, and the test that interrupts it at every call.
//!
//! ```text
//! open ─ 4 × ( put, put together, lease, delete, compact every other time, save ) ─ put ─ stop
//!                                                        open ─ put ─ save ─ put together
//! ```
//!
//! It is the same for every engine, but the calls are not. So each engine states how many calls of
//! each kind it makes at least: a recording without calls would prove nothing.

use state::LogIndex;

use super::crashes::{Environment, Recording, crash_everywhere};
use super::disk_model::count_kinds;
use super::expectations::{Expectations, digest};
use super::member::{Member, MemberDisk};

/// RocksDB compacts its first level at four files, and each save writes one.
const ROUNDS: i64 = 4;

pub(super) fn run<D: MemberDisk>(disk: &D, expected: &mut Expectations) -> Result<(), String> {
    let mut member = Member::open(disk, expected)?;
    let mut old_view = None;
    for round in 0..ROUNDS {
        member.put(&format!("key/{round}"), 40, expected)?;
        // Two writes to the log are in flight.
        member.put_together(&["a", "b", "c"], 90, expected)?;
        member.lease_and_delete(round, expected)?;
        if round % 2 == 1 {
            member.compact(expected)?;
        }
        member.save(expected)?;
        if round == 1 {
            let view = member.view();
            old_view = Some((digest(&*view)?, view));
        }
    }
    disk.wait_for_background_work()?;
    let (old_digest, view) = old_view.ok_or("there is a second round")?;
    if digest(&*view)? != old_digest {
        return Err("a view has changed while the member went on writing".to_owned());
    }
    drop(view);
    member.put("last", 200, expected)?;
    member.stop(expected)?;
    let mut member = Member::open(disk, expected)?;
    member.put("after the restart", 40, expected)?;
    member.save(expected)?;
    member.put_together(&["a", "d"], 300, expected)
}

/// Interrupts the recorded workload at every call, and fails if a member has lost something
/// afterwards. `calls_min` is the least number of recorded calls of each kind, and `starts_min` of
/// members that are opened.
pub(super) fn check_every_crash<E: Environment>(
    environment: &E,
    recording: &Recording,
    calls_min: &[(&str, usize)],
    starts_min: usize,
) {
    let counts = count_kinds(&recording.calls);
    for (kind, min) in calls_min {
        let count = counts.get(kind).copied().unwrap_or(0);
        assert!(count >= *min, "only {count} calls of kind {kind}: {counts:?}");
    }
    assert!(recording.expected.after(usize::MAX).acknowledged() > LogIndex(30));
    let seed = 0x5eed;
    let starts = crash_everywhere(environment, recording, seed)
        .unwrap_or_else(|error| panic!("seed {seed:#x}: {error}"));
    eprintln!("{starts} starts after {} calls: {counts:?}", recording.calls.len());
    assert!(starts >= starts_min, "only {starts} starts after {} calls", recording.calls.len());
}
