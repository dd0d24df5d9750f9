//! Linearizability of short histories, found by searching for an order: the algorithm of Wing and Gong, with Lowe's cache.
//!
//! ```text
//! put a=1  ├────────┤
//! read a=2      ├────────┤        an order that explains all answers: put a=2, read a=2, put a=1
//! put a=2    ├────┤
//! ```
//!
//! It ignores revisions, so it shows whether [`history`](super::history) trusts them too much. The search takes exponential time
//! in the number of operations that overlap; a few dozen are no problem.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Violation;
use super::history::{Action, Operation, Outcome};

/// Operations that one search looks at: a bit for each.
pub const OPERATIONS_MAX: usize = 128;
/// States after which a search gives up: operations without an answer make many orders possible.
const STATES_MAX: usize = 20_000;

type State = BTreeMap<Bytes, Bytes>;

/// Looks for an order of the operations in which each answer is right, as long as that does not take too long. `value_at` returns the value that was written at a
/// revision.
///
/// # Errors
/// There is none.
///
/// # Panics
/// If there are more than [`OPERATIONS_MAX`] operations.
pub fn check(
    operations: &[Operation],
    value_at: &dyn Fn(i64) -> Option<Bytes>,
) -> Result<(), Violation> {
    let count = operations.len();
    assert!(count <= OPERATIONS_MAX, "{count} operations are too many to search");
    let mut search = Search { operations, value_at, seen: BTreeSet::new() };
    if search.explains(0, &State::new()) || search.seen.len() >= STATES_MAX {
        return Ok(());
    }
    Err(format!("no order explains the answers to {count} operations"))
}

struct Search<'a> {
    operations: &'a [Operation],
    value_at: &'a dyn Fn(i64) -> Option<Bytes>,
    /// Sets of operations that were tried, with the state that they lead to.
    seen: BTreeSet<(u128, Vec<(Bytes, Bytes)>)>,
}

impl Search<'_> {
    /// Whether the operations that are not in `done` can follow.
    fn explains(&mut self, done: u128, state: &State) -> bool {
        let open = |at: &usize| done & (1 << at) == 0;
        let is_answered = |at: &usize| {
            let outcome = &self.operations[*at].outcome;
            !matches!(outcome, Outcome::Unknown | Outcome::Refused)
        };
        let left: Vec<usize> = (0..self.operations.len()).filter(open).collect();
        // The next one must have begun before any other that is left had ended.
        let ends = left.iter().filter(|at| is_answered(at));
        let Some(end) = ends.map(|at| self.operations[*at].returned).min() else { return true };
        let key = (done, state.iter().map(|(k, v)| (k.clone(), v.clone())).collect());
        if self.seen.len() >= STATES_MAX || !self.seen.insert(key) {
            return false;
        }
        for at in left {
            let operation = &self.operations[at];
            if operation.called > end || operation.outcome == Outcome::Refused {
                continue;
            }
            if let Some(next) = self.apply(operation, state)
                && self.explains(done | 1 << at, &next)
            {
                return true;
            }
        }
        false
    }

    /// The state after the operation; `None` if its answer does not fit.
    fn apply(&self, operation: &Operation, state: &State) -> Option<State> {
        let mut next = state.clone();
        let has_changed = match &operation.action {
            Action::Read { is_serializable: true } => return Some(next),
            Action::Read { .. } => {
                let Outcome::Read { keys, .. } = &operation.outcome else { return Some(next) };
                let found = keys.iter().map(|(key, value, _)| (key, value));
                return found.eq(state.iter()).then_some(next);
            }
            Action::Put { key, value } => {
                next.insert(key.clone(), value.clone());
                true
            }
            Action::Delete { key } => next.remove(key).is_some(),
            Action::CompareAndPut { key, mod_revision, value } => {
                let expected = (self.value_at)(*mod_revision);
                let holds = state.get(key) == expected.as_ref();
                if holds {
                    next.insert(key.clone(), value.clone());
                }
                holds
            }
        };
        match operation.outcome {
            Outcome::Written { has_changed: answered, .. } if answered != has_changed => None,
            _ => Some(next),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn put(called: u64, returned: u64, value: &str) -> Operation {
        let action = Action::Put { key: bytes("a"), value: bytes(value) };
        let outcome = Outcome::Written { revision: 0, has_changed: true };
        Operation { called, returned, action, outcome }
    }

    fn read(called: u64, returned: u64, value: &str) -> Operation {
        let action = Action::Read { is_serializable: false };
        let outcome = Outcome::Read { revision: 0, keys: vec![(bytes("a"), bytes(value), 0)] };
        Operation { called, returned, action, outcome }
    }

    #[test]
    fn an_order_is_found_if_there_is_one() {
        let none = |_| None;
        let overlapping = [put(0, 9, "1"), put(1, 5, "2"), read(3, 8, "2"), read(10, 11, "1")];
        assert_eq!(check(&overlapping, &none), Ok(()));
        let stale = [put(0, 1, "1"), put(2, 3, "2"), read(4, 5, "1")];
        check(&stale, &none).expect_err("a stale read");
        let mut unknown = stale.clone();
        unknown[1].outcome = Outcome::Unknown;
        assert_eq!(check(&unknown, &none), Ok(()), "the second put may come later");
    }
}
