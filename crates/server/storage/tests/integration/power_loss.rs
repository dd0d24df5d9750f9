//! Kills a member with RocksDB, or cuts its power, at every system call that changes a file.
//!
//! ```text
//!   member ─┬─ data directory ─┐
//!           ├─ log ────────────┤ open, write, fsync, rename, …: this program defines these functions
//!           └─ RocksDB ────────┘ itself, and they record each call before the kernel executes it
//! ```
//!
//! RocksDB is C++, and its crate offers no way to replace its file system. But a function that a
//! program defines takes precedence over the one of libc, so this program defines those that change
//! files ([`libc_calls`]). The recording is then interrupted call by call, as in the crate's own
//! tests with the memory engine. Their modules are included here. Calls of other tests in this
//! program concern no recorded folder, and go to the kernel unchanged.
//!
//! RocksDB's threads run in the background, so two recordings differ in the order of their calls.
//! Each recording is tested completely.

#[path = "../../src/tests/crashes.rs"]
mod crashes;
#[path = "../../src/tests/disk_model.rs"]
mod disk_model;
#[path = "../../src/tests/error_chain.rs"]
mod error_chain;
#[path = "../../src/tests/expectations.rs"]
mod expectations;
mod libc_calls;
#[path = "../../src/tests/member.rs"]
mod member;
mod on_files;
mod recorder;
#[path = "../../src/tests/workload.rs"]
mod workload;

use crashes::{Recording, crash_everywhere};
use disk_model::{DiskModel, IgnoredSync};
use on_files::{Fault, OnFiles};

fn record(fault: Option<Fault>) -> Recording {
    crashes::record(&OnFiles::recorded(fault), DiskModel::new().with_ordered_appends("rocksdb"))
}

#[test]
fn a_member_with_rocksdb_keeps_what_it_acknowledged_after_a_crash_at_any_call() {
    let calls_min = [
        ("create file", 40),
        ("create folder", 4),
        ("write", 100),
        ("sync", 100),
        ("sync names", 20),
        ("rename", 20),
        ("remove", 10),
    ];
    workload::check_every_crash(&OnFiles::for_starts(), &record(None), &calls_min, 1000);
}

#[test]
fn planted_faults_of_the_disk_and_the_member_are_found() {
    let faults = [
        Fault::NoFlush,
        Fault::Disk(IgnoredSync::Files("wal")),
        Fault::Disk(IgnoredSync::Names("wal")),
        Fault::Disk(IgnoredSync::Files("rocksdb")),
        Fault::Disk(IgnoredSync::Names("rocksdb")),
        Fault::Disk(IgnoredSync::Names("db")),
    ];
    for fault in faults {
        let result = crash_everywhere(&OnFiles::for_starts(), &record(Some(fault)), 1);
        assert!(result.is_err(), "{fault:?} was not found");
    }
}
