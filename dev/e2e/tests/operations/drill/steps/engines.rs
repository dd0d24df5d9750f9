//! A member changes its engine and keeps it, so the later steps meet a cluster with both.

use std::time::{Duration, Instant};

use testkit::{PATIENCE, READY};

use super::large_values::LARGE_KEYS;
use crate::drill::client::DEFAULT;
use crate::drill::run::{Drill, let_fault_last, until};

/// Makes a conversion long enough for a kill to hit it.
const DATA_BYTES: usize = 2 << 20;
/// A part of the first line that a conversion logs.
const CONVERTING: &str = "convert";
const POLL: Duration = Duration::from_millis(1);

/// The conversion is killed one to three times, and the operator may try the old engine in between.
pub(super) fn change_engine(drill: &mut Drill) {
    if !cfg!(feature = "rocksdb") {
        return drill.journal.note("this build has only one engine");
    }
    let victim = drill.draw_member();
    let old = drill.machines.engine(victim);
    let new = if old == "memory" { "rocksdb" } else { "memory" };
    drill.write_large_values(DATA_BYTES);
    // A put that has timed out may still change a revision, so only the values are compared.
    let read = |drill: &Drill| {
        let contents = until("a read", || drill.machines.client(victim).read(DEFAULT, LARGE_KEYS));
        Vec::from_iter(contents.keys.into_values().map(|stored| stored.value))
    };
    let before = read(drill);
    if drill.rng.bool() {
        drill.machines.stop(&[victim]);
    } else {
        drill.machines.kill(&[victim]);
    }
    for attempt in 0..drill.rng.u8(1..=3) {
        let goes_back = attempt > 0 && drill.rng.bool();
        drill.machines.set_engine(victim, if goes_back { old } else { new });
        kill_during_conversion(drill, victim);
    }
    drill.machines.set_engine(victim, new);
    drill.machines.start(&[victim]);
    drill.wait_for_health();
    if drill.rng.bool() {
        drill.machines.kill(&[victim]);
        drill.machines.start_without_engine(victim, "");
        drill.wait_for_health();
    }
    let has_rocksdb = drill.machines.volume(victim).has_rocksdb();
    assert_eq!(has_rocksdb, new == "rocksdb", "the files of m{victim} are not those of {new}");
    assert!(read(drill) == before, "the conversion has changed the values of m{victim}");
    drill.delete_large_values();
}

/// After an earlier attempt, the member may have nothing to convert.
fn kill_during_conversion(drill: &mut Drill, number: u16) {
    let begun = Instant::now();
    drill.machines.start(&[number]);
    // `until` pauses for longer than a conversion takes.
    while ![CONVERTING, READY].iter().any(|text| drill.machines.log(number).contains(text)) {
        drill.must_run(number);
        assert!(begun.elapsed() < PATIENCE, "m{number} neither converts nor becomes ready");
        std::thread::sleep(POLL);
    }
    let_fault_last(drill.draw_delay(11) / 4);
    drill.must_run(number);
    drill.machines.kill(&[number]);
}
