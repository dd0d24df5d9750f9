//! When the shell gets the chance to free memory.

use super::*;

/// Two such values fill a part.
const VALUE_BYTES: usize = 1 << 20;
const PUTS: u64 = 6;

fn flushed_revisions(puts_per_turn: u64, is_memory_short: bool) -> Vec<i64> {
    let mut world = World::new();
    world.applier.set_memory_short(is_memory_short);

    for request in 1..=PUTS {
        let entry = world.decide(&[(request, put(VALUE_BYTES))]);
        world.inbox.push_back(ApplierInput::Apply(vec![entry]));

        if request % puts_per_turn == 0 {
            world.turn();
        }
    }

    world.outputs.flushed
}

#[test]
fn with_short_memory_the_parts_do_not_depend_on_the_turns() {
    for puts_per_turn in [1, 2, 3, PUTS] {
        assert_eq!(flushed_revisions(puts_per_turn, true), [3, 5], "{puts_per_turn} in a turn");
    }
}

#[test]
fn with_enough_memory_only_a_long_turn_has_parts() {
    assert_eq!(flushed_revisions(PUTS, false), [3, 5]);
    assert_eq!(flushed_revisions(1, false), [0; 0]);
}

#[test]
fn a_save_makes_a_part_end_before_a_large_value_is_copied() {
    for (is_saving, flushed) in [(false, vec![]), (true, vec![2])] {
        let mut world = World::new();
        world.applier.set_memory_short(false);
        world.applier.set_saving(is_saving);
        world.apply(&[(1, put(2 * VALUE_BYTES))]);

        let copy = Put { key: Bytes::from_static(b"a"), ignore_value: true, ..Put::default() };
        world.apply(&[(2, Operation::Put(copy))]);
        assert_eq!(world.outputs.flushed, flushed);
    }
}
