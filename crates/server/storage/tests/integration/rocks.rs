//! Runs the golden scripts and the model tests of the state machine with RocksDB.
//!
//! Every command runs on the memory engine and on RocksDB, and all answers and hashes must be
//! equal. Crashes in between leave RocksDB with its last flush.

mod harness;

use state_model::{naive, play, world};

use harness::CrashingRocks;

/// Fewer than with the memory engine, because each crash copies files.
const COMMANDS: usize = 4_000;

fn check_seed(seed: u64) -> world::Stats {
    let stats = world::run::<CrashingRocks>(seed, COMMANDS, None)
        .unwrap_or_else(|difference| panic!("{difference}"));
    eprintln!("seed {seed}: {stats:?}");
    stats
}

#[test]
fn commands_and_crashes_give_the_answers_of_the_model() {
    let stats = check_seed(2);
    // These numbers are certain only for this seed.
    assert!(stats.commands >= COMMANDS && stats.restarts >= 5 && stats.replayed > 0, "{stats:?}");
    assert!(
        stats.hashes > 100 && stats.events > 100 && stats.swept > 0 && stats.unlisted > 0,
        "{stats:?}"
    );
}

#[test]
fn a_random_seed_gives_the_answers_of_the_model() {
    check_seed(fastrand::u64(..));
}

#[test]
fn a_planted_fault_in_the_model_is_found() {
    let fault = naive::Fault::CountObeysLimit;
    let found =
        (0..5).find_map(|seed| world::run::<CrashingRocks>(seed, COMMANDS / 2, Some(fault)).err());
    assert!(found.is_some(), "{fault:?} was not found");
}

#[test]
fn golden_scripts_give_the_recorded_answers() {
    for folder in ["compact", "hash", "lease", "mvcc", "range", "txn"] {
        play::check::<CrashingRocks>(folder);
    }
}
