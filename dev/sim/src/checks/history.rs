//! Strict serializability of what clients saw, judged by revisions.
//!
//! Every answer of the store names a revision, so there is nothing to search for: the operations are already ordered.
//!
//! ```text
//! changes    5: a=1    6: b=2    7: delete a          (from the log, or a watch from the beginning)
//! put a=1 → revision 5 ✓        read a at revision 6 → 1 ✓       read a, called after revision 7 was returned, at 6 ✗
//! ```
//!
//! * What was acknowledged is in the changes, at its revision, and nothing else is there.
//! * What was refused is not there at all.
//! * A read returns the state at its revision.
//! * An operation sees everything that was acknowledged before it was called.
//!
//! A million operations take about a second. [`search`](super::search) reaches the same verdict without revisions.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Violation;

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    pub key: Bytes,
    /// `None`: it was deleted.
    pub value: Option<Bytes>,
}

impl Change {
    pub fn put(revision: i64, key: &Bytes, value: &Bytes) -> Change {
        Change { revision, key: key.clone(), value: Some(value.clone()) }
    }

    pub fn delete(revision: i64, key: &Bytes) -> Change {
        Change { revision, key: key.clone(), value: None }
    }
}

/// One request of a client. The unit of time does not matter.
#[derive(Clone, Debug)]
pub struct Operation {
    pub called: u64,
    pub returned: u64,
    pub action: Action,
    pub outcome: Outcome,
}

/// What a client asked for. Values are unique in a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// Put the value if the key was last changed at this revision; 0: if it does not exist.
    CompareAndPut {
        key: Bytes,
        mod_revision: i64,
        value: Bytes,
    },
    /// Read all keys, of which there are few. A serializable read may be old.
    Read {
        is_serializable: bool,
    },
}

impl Action {
    /// The value that it writes.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Action::Put { value, .. } | Action::CompareAndPut { value, .. } => Some(value),
            Action::Delete { .. } | Action::Read { .. } => None,
        }
    }
}

/// What the client learned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing: it may have taken effect, or may do so later.
    Unknown,
    /// It has had no effect and will have none.
    Refused,
    /// A write at this revision. `has_changed` is false for a delete without a key and for a comparison that failed.
    Written { revision: i64, has_changed: bool },
    /// The keys with their values and mod revisions, at this revision.
    Read { revision: i64, keys: Vec<(Bytes, Bytes, i64)> },
}

impl Outcome {
    /// The revision of the answer, if there was one.
    pub fn revision(&self) -> Option<i64> {
        match self {
            Outcome::Written { revision, .. } | Outcome::Read { revision, .. } => Some(*revision),
            Outcome::Unknown | Outcome::Refused => None,
        }
    }
}

/// Checks the operations of all clients against all changes of the store, in order.
///
/// # Errors
/// They contradict each other.
pub fn check(changes: &[Change], operations: &[Operation]) -> Result<(), Violation> {
    check_writes(changes, operations)?;
    check_times(operations)?;
    check_states(changes, operations)
}

/// Each acknowledged write is at its revision, and a refused one nowhere.
fn check_writes(changes: &[Change], operations: &[Operation]) -> Result<(), Violation> {
    let mut by_value: BTreeMap<&Bytes, &Change> = BTreeMap::new();
    for change in changes {
        let Some(value) = &change.value else { continue };
        if let Some(other) = by_value.insert(value, change) {
            return Err(format!("{change:?} was written twice, first as {other:?}"));
        }
    }
    for operation in operations {
        let Some(value) = operation.action.value() else { continue };
        let found = by_value.get(value).map(|change| change.revision);
        let expected = match operation.outcome {
            Outcome::Unknown => continue,
            Outcome::Written { revision, has_changed: true } => Some(revision),
            _ => None,
        };
        if found != expected {
            return Err(format!("{operation:?} is in the changes at {found:?}"));
        }
    }
    Ok(())
}

/// An operation has at least the highest revision that was returned before it was called.
fn check_times(operations: &[Operation]) -> Result<(), Violation> {
    let mut returned: Vec<(u64, i64)> = operations
        .iter()
        .filter_map(|operation| Some((operation.returned, operation.outcome.revision()?)))
        .collect();
    returned.sort_unstable();
    let mut highest = 0;
    for (_, revision) in &mut returned {
        highest = highest.max(*revision);
        *revision = highest;
    }
    for operation in operations {
        let Some(revision) = operation.outcome.revision() else { continue };
        if operation.action == (Action::Read { is_serializable: true }) {
            continue;
        }
        let before = returned.partition_point(|(returned, _)| *returned < operation.called);
        let Some((_, seen)) = before.checked_sub(1).map(|at| returned[at]) else { continue };
        let has_changed = matches!(operation.outcome, Outcome::Written { has_changed: true, .. });
        if revision < seen || has_changed && revision == seen {
            return Err(format!(
                "{operation:?} was called after revision {seen} had been returned"
            ));
        }
    }
    Ok(())
}

/// Reads and comparisons fit the state at their revisions.
fn check_states(changes: &[Change], operations: &[Operation]) -> Result<(), Violation> {
    let mut ordered: Vec<(i64, &Operation)> = operations
        .iter()
        .filter_map(|operation| {
            let revision = operation.outcome.revision()?;
            // What a write has met is the state before its own change.
            let has_changed =
                matches!(operation.outcome, Outcome::Written { has_changed: true, .. });
            Some((revision - i64::from(has_changed), operation))
        })
        .collect();
    ordered.sort_by_key(|(revision, _)| *revision);
    let mut state: BTreeMap<&Bytes, (&Bytes, i64)> = BTreeMap::new();
    let mut changes = changes.iter().peekable();
    for (revision, operation) in ordered {
        while let Some(change) = changes.next_if(|change| change.revision <= revision) {
            match &change.value {
                Some(value) => state.insert(&change.key, (value, change.revision)),
                None => state.remove(&change.key),
            };
        }
        let fits = match (&operation.action, &operation.outcome) {
            (Action::Read { .. }, Outcome::Read { keys, .. }) => {
                let expected = state.iter().map(|(key, (value, at))| (*key, *value, *at));
                keys.iter().map(|(key, value, at)| (key, value, *at)).eq(expected)
            }
            (Action::Delete { key }, Outcome::Written { has_changed, .. }) => {
                state.contains_key(key) == *has_changed
            }
            (
                Action::CompareAndPut { key, mod_revision, .. },
                Outcome::Written { has_changed, .. },
            ) => {
                let found = state.get(key).map_or(0, |(_, at)| *at);
                (found == *mod_revision) == *has_changed
            }
            _ => true,
        };
        if !fits {
            return Err(format!("{operation:?} does not fit the state at {revision}: {state:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn changes() -> Vec<Change> {
        vec![
            Change::put(2, &bytes("a"), &bytes("1")),
            Change::put(3, &bytes("b"), &bytes("2")),
            Change::delete(4, &bytes("a")),
        ]
    }

    fn operation(called: u64, action: Action, outcome: Outcome) -> Operation {
        Operation { called, returned: called + 1, action, outcome }
    }

    fn put(called: u64, key: &str, value: &str, revision: i64) -> Operation {
        let action = Action::Put { key: bytes(key), value: bytes(value) };
        operation(called, action, Outcome::Written { revision, has_changed: true })
    }

    fn read(called: u64, revision: i64, keys: &[(&str, &str, i64)]) -> Operation {
        let keys = keys.iter().map(|(key, value, at)| (bytes(key), bytes(value), *at)).collect();
        let action = Action::Read { is_serializable: false };
        operation(called, action, Outcome::Read { revision, keys })
    }

    fn good() -> Vec<Operation> {
        vec![
            put(0, "a", "1", 2),
            read(2, 2, &[("a", "1", 2)]),
            put(4, "b", "2", 3),
            read(6, 4, &[("b", "2", 3)]),
            operation(8, Action::Put { key: bytes("a"), value: bytes("x") }, Outcome::Refused),
        ]
    }

    #[test]
    fn a_history_without_contradictions_passes() {
        assert_eq!(check(&changes(), &good()), Ok(()));
    }

    #[test]
    fn every_kind_of_contradiction_is_found() {
        let acknowledged = |outcome: &mut Outcome, new: i64| match outcome {
            Outcome::Written { revision, .. } | Outcome::Read { revision, .. } => *revision = new,
            _ => {}
        };
        let mut lost = good();
        lost.push(put(9, "c", "lost", 5));
        let mut moved = good();
        acknowledged(&mut moved[0].outcome, 3);
        let mut stale = good();
        acknowledged(&mut stale[3].outcome, 2);
        stale[3] = read(6, 2, &[("a", "1", 2)]);
        let mut wrong = good();
        wrong[3] = read(6, 4, &[("b", "1", 3)]);
        let mut refused = good();
        refused[4].action = Action::Put { key: bytes("a"), value: bytes("1") };
        for (what, history) in [
            ("a lost write", lost),
            ("a write at another revision", moved),
            ("a stale read", stale),
            ("a wrong value", wrong),
            ("a refused write that took effect", refused),
        ] {
            check(&changes(), &history).expect_err(what);
        }
        let mut twice = changes();
        twice.push(Change::put(5, &bytes("a"), &bytes("1")));
        check(&twice, &good()).expect_err("a write that took effect twice");
    }
}
