//! Kills a member, or cuts its power, at every call that it makes to the disk.
//!
//! ```text
//! record   a member runs twice: puts, compacts, saves its state, cuts its log, stops
//!            call 1 ─ call 2 ─ … ─ call k ─ … ─ call n        every call of log and snapshots
//! crash                              └▶ what the disk contains after a kill or a power cut
//! open                                    └▶ a new member opens it, and must contain everything
//!                                            that was acknowledged; its start is interrupted as well
//! ```
//!
//! These tests use the memory engine, and simulate the disk below the log and the snapshot files.
//! RocksDB cannot run on a simulated disk, so `tests/integration/power_loss.rs` records the system calls of the
//! whole process.

mod crashes;
mod disk_model;
pub(crate) mod error_chain;
mod expectations;
mod in_memory;
mod member;
mod workload;

use crashes::{Recording, crash_everywhere};
use disk_model::IgnoredSync;
use in_memory::InMemory;

fn record(environment: InMemory) -> Recording {
    crashes::record(&environment, in_memory::empty_disk())
}

#[test]
fn a_member_keeps_what_it_acknowledged_after_a_crash_at_any_call() {
    check(InMemory::default(), 50);
}

#[test]
fn an_encrypted_member_keeps_what_it_acknowledged_after_a_crash_at_any_call() {
    // A snapshot is written in one part.
    check(InMemory { is_encrypted: true, ..InMemory::default() }, 40);
}

fn check(environment: InMemory, writes_min: usize) {
    let calls_min =
        [("create file", 8), ("write", writes_min), ("sync", 50), ("rename", 8), ("remove", 3)];
    workload::check_every_crash(&environment, &record(environment), &calls_min, 600);
}

#[test]
fn planted_syncs_that_do_nothing_are_found() {
    use IgnoredSync::{Files, Names};
    for ignored_sync in [Files("log"), Names("log"), Files("snap"), Names("snap")] {
        let faulty = InMemory { ignored_sync: Some(ignored_sync), ..InMemory::default() };
        let result = crash_everywhere(&InMemory::default(), &record(faulty), 1);
        assert!(result.is_err(), "{ignored_sync:?} was not found");
    }
}
