//! A compaction frees its checksums before it gives the engine any work.

use state::command::{Compact, Operation, Put};
use state::engine::memory::MemoryEngine;
use state_model::Harness;

const VERSIONS: u64 = 20_000;
/// The hash of so many versions takes more steps than this.
const HASH_STEPS_MIN: usize = 20;

#[test]
fn nothing_is_removed_while_the_hash_takes_memory() {
    let mut harness = with_versions();
    compact(&mut harness, VERSIONS + 1);

    for _ in 0..HASH_STEPS_MIN {
        harness.state.sweep().expect("the memory engine does not fail");
    }
    assert_eq!(harness.state.totals().removed_versions, 0);

    harness.sweep();
    assert_eq!(harness.state.totals().removed_versions, VERSIONS - 1);
}

#[test]
fn compactions_that_come_faster_than_their_hashes_do_not_stop_the_removals() {
    let mut harness = with_versions();

    for revision in VERSIONS - 500..VERSIONS {
        compact(&mut harness, revision);
        harness.state.sweep().expect("the memory engine does not fail");
    }

    assert!(harness.state.totals().removed_versions > VERSIONS - 600);
}

fn with_versions() -> Harness {
    let put = Operation::Put(Put { key: "key".into(), ..Put::default() });
    let mut harness = Harness::new(Box::new(MemoryEngine::new()));

    harness.apply_all((0..VERSIONS).map(|_| put.clone()).collect());
    harness
}

fn compact(harness: &mut Harness, revision: u64) {
    harness.apply(Operation::Compact(Compact { revision: revision.cast_signed() }));
}
