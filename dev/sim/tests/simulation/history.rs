//! The check for strict serializability with long histories: it is right, and fast enough for a million operations.
//!
//! ```sh
//! SIM_OPERATIONS=1000000 cargo test --profile fast -p sim --test simulation history -- --nocapture
//! ```
#![allow(clippy::print_stdout, reason = "tests say what they saw")]

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;
use rustix::time::{ClockId, clock_gettime};
use sim::checks::history::{Action, Change, Operation, Outcome, check};

use crate::scaled;

const KEYS: usize = 5;
/// So many operations run at the same time.
const CONCURRENT: u64 = 100;

#[test]
fn one_wrong_answer_among_many_operations_is_found() {
    let asked = std::env::var("SIM_OPERATIONS").ok().and_then(|count| count.parse().ok());
    let count = asked.unwrap_or_else(|| scaled(20_000));
    let (mut changes, mut operations) = history(count);
    let begun = processor_ms();
    assert_eq!(check(&changes, &operations), Ok(()));
    println!("{count} operations, {} changes: {} ms", changes.len(), processor_ms() - begun);

    // An old answer that fits the state at its revision.
    let is_read = |operation: &Operation| matches!(operation.outcome, Outcome::Read { .. });
    let read_from = |at: usize| at + operations[at..].iter().position(is_read).expect("reads");
    let (old, new) = (read_from(operations.len() / 3), read_from(operations.len() / 2));
    let outcome = operations[old].outcome.clone();
    let outcome = std::mem::replace(&mut operations[new].outcome, outcome);
    check(&changes, &operations).expect_err("a stale read");
    operations[new].outcome = outcome;
    assert_eq!(check(&changes, &operations), Ok(()));

    // A write that was acknowledged and is not there. No read has seen it.
    let last = operations.iter().rposition(|operation| !is_read(operation)).expect("writes");
    operations.truncate(last + 1);
    changes.pop();
    check(&changes, &operations).expect_err("a lost write");
}

/// A correct history: a third are reads, which may return the state of any moment while they run.
fn history(count: u64) -> (Vec<Change>, Vec<Operation>) {
    let mut rng = Rng::with_seed(1);
    let names: Vec<Bytes> = (0..KEYS).map(|key| Bytes::from(format!("key-{key}"))).collect();
    let mut state: BTreeMap<Bytes, (Bytes, i64)> = BTreeMap::new();
    let (mut changes, mut operations, mut revision) = (Vec::new(), Vec::new(), 1);
    for number in 1..=count {
        let moment = number * 10 + 10 * CONCURRENT;
        let called = moment - rng.u64(1..10 * CONCURRENT);
        let returned = moment + rng.u64(1..10 * CONCURRENT);
        let (action, outcome) = if rng.u8(..3) == 0 {
            let keys = state.iter().map(|(key, (value, at))| (key.clone(), value.clone(), *at));
            let outcome = Outcome::Read { revision, keys: keys.collect() };
            (Action::Read { is_serializable: false }, outcome)
        } else {
            revision += 1;
            let key = names[rng.usize(..KEYS)].clone();
            let value = Bytes::from(number.to_string());
            changes.push(Change::put(revision, &key, &value));
            state.insert(key.clone(), (value.clone(), revision));
            (Action::Put { key, value }, Outcome::Written { revision, has_changed: true })
        };
        operations.push(Operation { called, returned, action, outcome });
    }
    (changes, operations)
}

fn processor_ms() -> i64 {
    let now = clock_gettime(ClockId::ProcessCPUTime);
    now.tv_sec * 1_000 + now.tv_nsec / 1_000_000
}
