//! A test oracle for the history: decides whether it contains all acknowledged writes and nothing else.
//!
//! ```text
//!  acknowledged at 5, 6, 8         must be in the history at that revision
//!  sent, not answered              may be in the history once and complete, or not at all
//!  seen by a watcher               must be in the history
//!
//!  history after the crash   2 3 4 5 6 7 8        no revision without an event
//!                                      └─ 7 must be an unanswered request, or the end of a lease
//! ```
//!
//! Every checked revision must be unchanged in all later checks.
//!
//! The oracle does not know processes or time: the caller says which leases may have expired.

use std::collections::BTreeMap;
use std::sync::Arc;

use metastore_proto::mvccpb::Event;

use crate::crash::keyspace::{Answer, Change, Keyspace, Op};

/// Events by revision.
pub(crate) type History = BTreeMap<i64, Vec<Event>>;

/// A request without an answer, which may have been applied or not.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    /// The newest revision that its client knew.
    pub(crate) after: i64,
    pub(crate) change: Change,
}

/// A request that was answered.
#[derive(Clone, Debug)]
pub(crate) struct Acknowledged {
    /// The revision in the header of the answer.
    pub(crate) revision: i64,
    pub(crate) change: Change,
    pub(crate) answer: Answer,
}

impl Acknowledged {
    /// Whether it created a revision.
    fn wrote(&self) -> bool {
        let ops = match &self.change {
            Change::Write(ops) => ops,
            Change::Branch { then, .. } if self.answer.succeeded => then,
            Change::Branch { otherwise, .. } => otherwise,
            Change::EndLease(_) => return false,
        };
        self.answer.deleted > 0 || ops.iter().any(|op| matches!(op, Op::Put { .. }))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("revision {revision} was acknowledged, the history ends at {last}: {expected}")]
    Lost { revision: i64, last: i64, expected: String },
    #[error("revision {revision} is {found}, acknowledged was {expected}")]
    Different { revision: i64, found: String, expected: String },
    #[error("revision {revision} has changed since the last check: {found}, before: {before}")]
    Rewritten { revision: i64, found: String, before: String },
    #[error("revision {revision} has no event, the history ends at {last}")]
    Gap { revision: i64, last: i64 },
    #[error("no request has caused revision {revision}: {found}")]
    Unexpected { revision: i64, found: String },
    #[error("revision {revision} is a request that was sent after revision {after}: {found}")]
    TooEarly { revision: i64, after: i64, found: String },
    #[error("a watcher saw {seen} at revision {revision}, which is {found}")]
    SeenDifferently { revision: i64, seen: String, found: String },
    #[error("the answer at revision {revision} was {answer:?}, expected was {expected:?}")]
    Answer { revision: i64, answer: Answer, expected: Answer },
    #[error("a request at revision {revision} changed nothing, expected was: {expected}")]
    NotApplied { revision: i64, expected: String },
}

#[derive(Clone, Debug)]
pub(crate) struct Oracle {
    /// The history that has been checked.
    checked: History,
    /// The keys at the last revision of `checked`.
    keyspace: Arc<Keyspace>,
    acknowledged: BTreeMap<i64, Acknowledged>,
    /// Acknowledged requests that changed nothing.
    without_effect: Vec<Acknowledged>,
    attempts: Vec<Attempt>,
    seen: History,
}

impl Default for Oracle {
    fn default() -> Oracle {
        Oracle {
            // A new store has revision 1, which has no events.
            checked: History::from([(1, Vec::new())]),
            keyspace: Arc::default(),
            acknowledged: BTreeMap::new(),
            without_effect: Vec::new(),
            attempts: Vec::new(),
            seen: History::new(),
        }
    }
}

impl Oracle {
    /// The newest revision that has been checked.
    pub(crate) fn revision(&self) -> i64 {
        *self.checked.keys().next_back().expect("it contains revision 1")
    }

    /// The keys at that revision.
    pub(crate) fn keyspace(&self) -> &Arc<Keyspace> {
        &self.keyspace
    }

    /// The keys at an earlier revision.
    pub(crate) fn keyspace_at(&self, revision: i64) -> Keyspace {
        let mut keyspace = Keyspace::default();
        for events in self.checked.range(..=revision).map(|(_, events)| events) {
            keyspace.apply(events);
        }
        keyspace
    }

    /// The checked history from this revision on.
    pub(crate) fn history(&self, from: i64) -> impl Iterator<Item = (i64, &Vec<Event>)> {
        self.checked.range(from..).map(|(revision, events)| (*revision, events))
    }

    /// Adds a request that was answered.
    pub(crate) fn acknowledge(&mut self, done: Acknowledged) -> Result<(), Violation> {
        let revision = done.revision;
        if let Change::EndLease(_) = done.change {
            // The answer does not say whether the lease had keys. If so, a revision deletes them, and
            // there are none at the revision of the answer.
            self.attempts.push(Attempt { after: 0, change: done.change.clone() });
            self.without_effect.push(done);
            return Ok(());
        }
        if !done.wrote() {
            self.without_effect.push(done);
            return Ok(());
        }
        let expected = show_change(&done.change);
        match self.acknowledged.insert(revision, done) {
            // Two requests cannot have created the same revision.
            Some(other) => {
                Err(Violation::Different { revision, found: show_change(&other.change), expected })
            }
            None => Ok(()),
        }
    }

    /// Adds a request that was not answered.
    pub(crate) fn attempt(&mut self, attempt: Attempt) {
        self.attempts.push(attempt);
    }

    /// Adds events that a watcher has received.
    pub(crate) fn saw(&mut self, seen: History) {
        self.seen.extend(seen);
    }

    /// Checks the history from `from` to `last`, the newest revision of the member. Returns those of the
    /// leases in `may_have_ended` that had keys and have expired.
    pub(crate) fn check(
        &mut self,
        replayed: &History,
        from: i64,
        last: i64,
        may_have_ended: &[i64],
    ) -> Result<Vec<i64>, Violation> {
        assert!(from <= self.revision() + 1, "revisions that were not checked have been compacted");
        let mut ended = Vec::new();
        for revision in from..=last {
            let Some(found) = replayed.get(&revision).filter(|events| !events.is_empty()) else {
                return Err(Violation::Gap { revision, last });
            };
            if let Some(before) = self.checked.get(&revision) {
                if found != before {
                    let (found, before) = (show(found), show(before));
                    return Err(Violation::Rewritten { revision, found, before });
                }
                continue;
            }
            self.check_new(revision, found, may_have_ended, &mut ended)?;
        }
        if let Some((revision, events)) = self.checked.range(last + 1..).next() {
            return Err(Violation::Lost { revision: *revision, last, expected: show(events) });
        }
        if let Some((revision, lost)) = self.acknowledged.pop_first() {
            return Err(Violation::Lost { revision, last, expected: show_change(&lost.change) });
        }
        self.check_seen()?;
        self.check_without_effect()?;
        // If they had been applied, they would be in the history.
        self.attempts.clear();
        Ok(ended)
    }

    /// Checks that a request has caused the events of a new revision.
    fn check_new(
        &mut self,
        revision: i64,
        found: &[Event],
        may_have_ended: &[i64],
        ended: &mut Vec<i64>,
    ) -> Result<(), Violation> {
        if let Some(done) = self.acknowledged.remove(&revision) {
            let effect = self.keyspace.effect(&done.change, revision);
            if effect.events != found {
                let (found, expected) = (show(found), show(&effect.events));
                return Err(Violation::Different { revision, found, expected });
            }
            if effect.answer != done.answer {
                let (answer, expected) = (done.answer, effect.answer);
                return Err(Violation::Answer { revision, answer, expected });
            }
        } else if let Some(at) = self.earliest_attempt(revision, found) {
            let Attempt { after, .. } = self.attempts.swap_remove(at);
            if revision <= after {
                return Err(Violation::TooEarly { revision, after, found: show(found) });
            }
        } else if let Some(lease) = may_have_ended.iter().find(|lease| {
            self.keyspace.effect(&Change::EndLease(**lease), revision).events == found
        }) {
            ended.push(*lease);
        } else {
            return Err(Violation::Unexpected { revision, found: show(found) });
        }
        Arc::make_mut(&mut self.keyspace).apply(found);
        self.checked.insert(revision, found.to_vec());
        Ok(())
    }

    /// The position of the attempt that can have caused these events. Several clients can delete the same key.
    fn earliest_attempt(&self, revision: i64, found: &[Event]) -> Option<usize> {
        let attempts = self.attempts.iter().enumerate();
        attempts
            .filter(|(_, attempt)| self.keyspace.effect(&attempt.change, revision).events == found)
            .min_by_key(|(_, attempt)| attempt.after)
            .map(|(at, _)| at)
    }

    fn check_seen(&mut self) -> Result<(), Violation> {
        for (revision, seen) in std::mem::take(&mut self.seen) {
            let found = self.checked.get(&revision);
            if found != Some(&seen) {
                let found = found.map_or("nothing".to_owned(), |found| show(found));
                return Err(Violation::SeenDifferently { revision, seen: show(&seen), found });
            }
        }
        Ok(())
    }

    fn check_without_effect(&mut self) -> Result<(), Violation> {
        let mut requests = std::mem::take(&mut self.without_effect);
        requests.sort_by_key(|done| done.revision);
        let Some(first) = requests.first() else { return Ok(()) };
        let mut keyspace = self.keyspace_at(first.revision);
        let mut at = first.revision;
        for done in &requests {
            while at < done.revision {
                at += 1;
                keyspace.apply(&self.checked[&at]);
            }
            let effect = keyspace.effect(&done.change, done.revision);
            if !effect.events.is_empty() {
                let (revision, expected) = (done.revision, show(&effect.events));
                return Err(Violation::NotApplied { revision, expected });
            }
        }
        Ok(())
    }
}

/// Events for an error message, with shortened values.
pub(crate) fn show(events: &[Event]) -> String {
    let one = |event: &Event| {
        let kv = event.kv.clone().unwrap_or_default();
        let (key, value) = (String::from_utf8_lossy(&kv.key), String::from_utf8_lossy(&kv.value));
        let value: String = value.chars().take(40).collect();
        let at = (kv.create_revision, kv.mod_revision, kv.version, kv.lease);
        format!("{} {key}={value} {at:?}", event.r#type().as_str_name())
    };
    events.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn show_change(change: &Change) -> String {
    let mut text = format!("{change:?}");
    if let Some((cut, _)) = text.char_indices().nth(300) {
        text.truncate(cut);
    }
    text
}
