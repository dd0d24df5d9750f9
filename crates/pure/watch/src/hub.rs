//! The part of the applier that knows which watch streams need which events.
//!
//! ```text
//!   streams ── HubInput ─▶ WatchHub ── StreamInput ─▶ the queue of each stream, in order
//!   turn's events ───────▶    │
//!                             └ one shared EventBatch for all interested streams
//! ```
//!
//! The hub holds an interest table and nothing per watcher: a thousand watchers of one stream on
//! one key are one entry. Every message to a stream goes through that stream's one queue, and every
//! answer contains the revision of the store at that moment. So a stream knows: *all changes up to that
//! revision that I requested are before this message, all later ones after it*.
//!
//! When a queue is full, the server does not wait: it calls [`WatchHub::mark_lagging`], and the stream
//! reads history. Until it asks to rejoin it costs the hub nothing but its entries.
//!
//! A large deletion has no events. The streams that it concerns lag in the same way, while the hub
//! holds the history for them.
//!
//! Each entry records when its range was quiet, so that a compaction spares the watchers that have missed nothing.
//!
//! # Order within a turn
//!
//! The applier publishes the turn to readers, then calls [`WatchHub::publish`] and queues the
//! deliveries, then calls [`WatchHub::handle`] for each request of a stream. So an answer never contains
//! a revision older than what the stream has already read.
//!
//! What it does not do: it keeps no watchers, filters or bytes, and sends no history.

mod holds;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::batch::EventBatch;
use crate::history::History;
use crate::interest::{Interest, Removed};
use crate::look_back;
use crate::quiet::{NeededChanges, QuietSpans, RangeActivity};
use holds::StreamHolds;
use state::mutants::{self, Mutant};
use state::outcome::{Event, UnlistedKeys};
use state::types::{ClusterTime, KeyRange, Revision};

/// Identifies a watch stream; a member never uses one twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Counts the requests of a stream to the hub; the answer contains it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HubRequestId(pub u64);

/// A message of a stream to the hub, in order, through the applier's queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HubInput {
    /// Deliver changes of this range. Answered with [`StreamInput::Reached`].
    Watch {
        stream: StreamId,
        range: KeyRange,
        /// The first revision after the creation of the watcher.
        from: Revision,
        /// Comes back in the answer.
        request_id: HubRequestId,
    },
    /// No watcher of the stream wants this range any more.
    Unwatch { stream: StreamId, range: KeyRange },
    /// The stream lagged, has read history since, and wants deliveries again. Answered with [`StreamInput::Reached`].
    Rejoin {
        stream: StreamId,
        /// Comes back in the answer.
        request_id: HubRequestId,
    },
    /// Asks for the revision that deliveries have reached. Answered with [`StreamInput::Reached`].
    Progress {
        stream: StreamId,
        /// Comes back in the answer.
        request_id: HubRequestId,
    },
    /// Asks where watchers can continue after a compaction. Answered with [`StreamInput::NextChanges`], also if the stream lags.
    FindChanges {
        stream: StreamId,
        needed: Vec<NeededChanges>,
        /// Comes back in the answer.
        request_id: HubRequestId,
    },
    /// The stream has rejoined, and none of its watchers needs the history any more.
    CaughtUp { stream: StreamId },
    /// The stream has ended.
    Leave { stream: StreamId },
}

/// A message of the hub to a stream, in order, through the stream's bounded queue.
#[derive(Clone, Debug)]
pub enum StreamInput {
    /// Changes, at least one of them in a range of the stream.
    Events(Arc<EventBatch>),
    /// Every change up to `revision` in the ranges that the stream requested up to `request_id` has been
    /// delivered or is older than the request; every later one follows.
    Reached {
        /// The request that is answered.
        request_id: HubRequestId,
        /// The revision of the store.
        revision: Revision,
    },
    /// The answer to [`HubInput::FindChanges`].
    NextChanges {
        /// The request that is answered.
        request_id: HubRequestId,
        /// For each watcher, the first revision that may have a change for it.
        revisions: Vec<Revision>,
    },
    /// The queue was full, or a deletion has no events: changes after `through` are missing, and
    /// none will follow until the stream has rejoined. Comes after all messages that were queued
    /// before.
    Lagged {
        /// The last revision that deliveries cover.
        through: Revision,
    },
}

impl StreamInput {
    /// Its events, if it is a delivery.
    pub fn batch(&self) -> Option<&Arc<EventBatch>> {
        match self {
            StreamInput::Events(batch) => Some(batch),
            StreamInput::Reached { .. }
            | StreamInput::NextChanges { .. }
            | StreamInput::Lagged { .. } => None,
        }
    }

    /// Corrects a [`StreamInput::Lagged`] that replaces the messages of `queue`: the stream misses their changes, too.
    #[must_use]
    pub fn replacing(self, queue: impl Iterator<Item = StreamInput>) -> StreamInput {
        let covered = queue.chain([self]).filter_map(|input| match input {
            StreamInput::Events(batch) => Some(Revision(batch.first().0 - 1)),
            StreamInput::Lagged { through } => Some(through),
            StreamInput::Reached { .. } | StreamInput::NextChanges { .. } => None,
        });
        StreamInput::Lagged { through: covered.min().unwrap_or_default() }
    }
}

/// The streams of a member and the ranges that they watch.
#[derive(Debug)]
pub struct WatchHub {
    interest: Interest<RangeActivity>,
    /// The revisions whose events the hub has seen. Any key may have changed in the others.
    observed: QuietSpans,
    /// The compacted revision at the last published turn.
    compacted: Revision,
    /// The index of each stream in `streams`; the interest table contains these indexes.
    slots: BTreeMap<StreamId, u32>,
    streams: Vec<Subscription>,
    free: Vec<u32>,
    holds: StreamHolds,
    /// The revision of the store after the last published turn, and after the one before it.
    revision: Revision,
    revision_before: Revision,
    turn: u64,
    /// Reused from turn to turn.
    interested: Vec<StreamId>,
}

#[derive(Clone, Copy, Debug)]
struct Subscription {
    stream: StreamId,
    /// How many keys and ranges it has in the table.
    ranges: u64,
    lagging: bool,
    /// The last turn for which it has been listed.
    turn: u64,
}

/// The events of a turn and who gets them.
#[derive(Debug)]
pub struct Deliveries<'a> {
    /// The turn's events, shared.
    pub batch: Arc<EventBatch>,
    /// The streams that get them.
    pub streams: &'a [StreamId],
}

impl WatchHub {
    /// A hub of a store at `revision`, without streams.
    pub fn new(revision: Revision) -> WatchHub {
        WatchHub {
            interest: Interest::new(),
            observed: QuietSpans::new(revision.next()),
            compacted: Revision(0),
            slots: BTreeMap::new(),
            streams: Vec::new(),
            free: Vec::new(),
            holds: StreamHolds::default(),
            revision,
            revision_before: revision,
            turn: 0,
            interested: Vec::new(),
        }
    }

    /// Precedes [`WatchHub::publish`] for a turn up to `revision` whose events lack some deletions.
    /// Returns the streams that must read it from the history, with the message that follows their
    /// queue. Until they have, the history must be kept from [`WatchHub::kept_from`] on.
    pub fn publish_unlisted(
        &mut self,
        revision: Revision,
        keys: &UnlistedKeys,
        history: &dyn History,
    ) -> Vec<(StreamId, StreamInput)> {
        let through = self.revision;
        let first = through.next();
        let mut messages = Vec::new();
        if revision < first || mutants::is(Mutant::UnlistedDeletionsLost) {
            return messages;
        }

        let WatchHub { interest, streams, holds, compacted, .. } = self;
        interest.for_each(|range, activity, slots| {
            let is_quiet = |it| look_back::is_quiet_in_index(history, &it, first..=revision);
            if keys.within(range).is_none_or(|common| is_quiet(common) == Some(true)) {
                return;
            }

            // All revisions of the turn, before its events: changes are recorded in ascending
            // order.
            activity.record(first..revision.next(), false, *compacted);
            for &slot in slots {
                let subscription = &mut streams[slot as usize];
                if !std::mem::replace(&mut subscription.lagging, true) {
                    holds.add(subscription.stream, first);
                    messages.push((subscription.stream, StreamInput::Lagged { through }));
                }
            }
        });
        messages
    }

    /// The oldest revision that a stream must still read because of [`WatchHub::publish_unlisted`].
    pub fn kept_from(&self) -> Option<Revision> {
        self.holds.kept_from()
    }

    /// Stops keeping the history for the streams that delay the sweep too long.
    pub fn expire_holds(&mut self, now: ClusterTime, is_urgent: bool) {
        self.holds.expire(now, self.compacted, is_urgent);
    }

    /// Takes the events of a turn that readers can see from now on, in order, and returns the streams
    /// that get them. `revision` and `compacted` are those of the store after the turn.
    ///
    /// # Panics
    /// If the revision of the store decreases, or an event is not of this turn.
    pub fn publish(
        &mut self,
        revision: Revision,
        compacted: Option<Revision>,
        events: Vec<Event>,
    ) -> Option<Deliveries<'_>> {
        assert!(revision >= self.revision, "{revision} published after {}", self.revision);
        self.revision_before = self.revision;
        self.revision = revision;
        if let (Some(first), Some(last)) = (events.first(), events.last()) {
            let (first, last) = (first.record.revision(), last.record.revision());
            assert!(
                self.revision_before < first && last <= revision,
                "events of {first} to {last} in a turn from {} to {revision}",
                self.revision_before
            );
        }
        self.compacted = compacted.unwrap_or_default();
        self.find_interested(&events);
        if self.interested.is_empty() {
            return None;
        }
        Some(Deliveries { batch: Arc::new(EventBatch::new(events)), streams: &self.interested })
    }

    fn find_interested(&mut self, events: &[Event]) {
        self.turn += 1;
        self.interested.clear();
        if self.interest.len() == 0 {
            return;
        }
        let WatchHub { interest, streams, interested, turn, compacted, .. } = self;
        let mut search = interest.search();
        let mut list = |slots: &[u32]| {
            for &slot in slots {
                let subscription = &mut streams[slot as usize];
                if subscription.turn != *turn && !subscription.lagging {
                    subscription.turn = *turn;
                    interested.push(subscription.stream);
                }
            }
        };
        for Event { record, .. } in events {
            search.key_and_values(record.key(), &mut list, |activity| {
                activity.record(
                    record.revision()..record.revision().next(),
                    record.is_put(),
                    *compacted,
                );
            });
        }
    }

    /// The queue of `stream` had no space for the last message: sends the stream nothing until it rejoins. Returns the
    /// message that tells the stream to read the history. Must be called before the next turn is published.
    pub fn mark_lagging(&mut self, stream: StreamId) -> StreamInput {
        if let Some(&slot) = self.slots.get(&stream) {
            self.streams[slot as usize].lagging = true;
        }
        StreamInput::Lagged { through: self.revision_before }
    }

    /// The store has been replaced by a snapshot at `revision`: every stream has to read history, as if
    /// its queue had been full.
    pub fn replaced(&mut self, revision: Revision) -> Vec<(StreamId, StreamInput)> {
        if revision > self.revision {
            self.observed.record(self.revision.next()..revision.next(), self.compacted);
        }
        self.holds = StreamHolds::default();

        let through = self.revision;
        self.revision_before = revision;
        self.revision = revision;
        let mut messages = Vec::new();
        if mutants::is(Mutant::WatchMissesSnapshot) {
            return messages;
        }
        for (&stream, &slot) in &self.slots {
            let subscription = &mut self.streams[slot as usize];
            if !subscription.lagging {
                subscription.lagging = true;
                messages.push((stream, StreamInput::Lagged { through }));
            }
        }
        messages
    }

    /// [`WatchHub::handle`], which also notes if a new watcher has missed nothing on its way here.
    pub fn handle_with_history(
        &mut self,
        input: HubInput,
        history: &dyn History,
    ) -> Option<(StreamId, StreamInput)> {
        let HubInput::Watch { range, from, .. } = &input else { return self.handle(input) };
        let range = range.clone();
        let missed = *from..=self.revision;
        let answer = self.handle(input);

        if !missed.is_empty()
            && let Some(activity) = self.interest.value_mut(&range)
        {
            activity.extend_back(*missed.start(), || look_back::is_quiet(history, &range, missed));
        }
        answer
    }

    /// Handles a request of a stream; the answer, if any, goes into that stream's queue.
    pub fn handle(&mut self, input: HubInput) -> Option<(StreamId, StreamInput)> {
        match input {
            HubInput::Watch { stream, range, request_id, .. } => {
                let slot = self.open(stream);
                if self.interest.add(&range, slot, RangeActivity::new(self.revision.next())) {
                    self.streams[slot as usize].ranges += 1;
                }
                self.answer(stream, request_id)
            }
            HubInput::Unwatch { stream, range } => {
                self.unwatch(stream, &range);
                None
            }
            HubInput::Rejoin { stream, request_id } => {
                let slot = self.open(stream);
                self.streams[slot as usize].lagging = false;
                self.answer(stream, request_id)
            }
            HubInput::Progress { stream, request_id } => self.answer(stream, request_id),
            HubInput::FindChanges { stream, needed, request_id } => {
                let revisions = needed.iter().map(|needed| self.find_change(needed)).collect();
                Some((stream, StreamInput::NextChanges { request_id, revisions }))
            }
            HubInput::CaughtUp { stream } => {
                // It may not know yet that it lags again.
                if self.slots.get(&stream).is_some_and(|it| !self.streams[*it as usize].lagging) {
                    self.holds.remove(stream);
                }
                None
            }
            HubInput::Leave { stream } => {
                self.holds.remove(stream);
                self.leave(stream);
                None
            }
        }
    }

    /// How many streams have watched something and not left.
    pub fn stream_count(&self) -> usize {
        self.slots.len()
    }

    fn find_change(&mut self, needed: &NeededChanges) -> Revision {
        let Some(activity) = self.interest.value_mut(&needed.range) else { return needed.from };
        let unobserved = self.observed.next_change(needed.from).min(self.revision.next());
        activity.next_change(needed).min(unobserved).max(needed.from)
    }

    /// A stream that lags gets no answers: its queue is full, and the answer to its rejoining covers all
    /// requests before.
    fn answer(
        &self,
        stream: StreamId,
        request_id: HubRequestId,
    ) -> Option<(StreamId, StreamInput)> {
        let &slot = self.slots.get(&stream)?;
        if self.streams[slot as usize].lagging {
            return None;
        }
        Some((stream, StreamInput::Reached { request_id, revision: self.revision }))
    }

    fn open(&mut self, stream: StreamId) -> u32 {
        if let Some(&slot) = self.slots.get(&stream) {
            return slot;
        }
        let subscription = Subscription { stream, ranges: 0, lagging: false, turn: 0 };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.streams[slot as usize] = subscription;
                slot
            }
            None => {
                self.streams.push(subscription);
                u32::try_from(self.streams.len() - 1).expect("fewer than 2^32 streams")
            }
        };
        self.slots.insert(stream, slot);
        slot
    }

    fn unwatch(&mut self, stream: StreamId, range: &KeyRange) {
        let Some(&slot) = self.slots.get(&stream) else { return };
        if self.interest.remove(range, slot) != Removed::Absent {
            self.streams[slot as usize].ranges -= 1;
        }
    }

    fn leave(&mut self, stream: StreamId) {
        let Some(slot) = self.slots.remove(&stream) else { return };
        // A stream removes its ranges before it leaves, unless they are many or it was aborted.
        if self.streams[slot as usize].ranges > 0 {
            self.interest.remove_everywhere(slot);
        }
        self.free.push(slot);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use state::mvcc::record::Record;
    use state::types::Version;

    const ONE: StreamId = StreamId(1);
    const TWO: StreamId = StreamId(2);

    fn deleted(keys: &[&str], main: i64) -> Vec<Event> {
        let version = |sub| Version { main: Revision(main), sub };
        (0u32..)
            .zip(keys)
            .map(|(sub, key)| Event {
                record: Record::tombstone(version(sub), key.as_bytes()),
                previous: None,
            })
            .collect()
    }

    fn watch(hub: &mut WatchHub, stream: StreamId, key: &str, end: &str) -> StreamInput {
        let range =
            KeyRange::from_request(Bytes::from(key.to_owned()), Bytes::from(end.to_owned()));
        let answer = hub.handle(HubInput::Watch {
            stream,
            range,
            from: Revision::MAX,
            request_id: HubRequestId(9),
        });
        let (to, answer) = answer.expect("an answer");
        assert_eq!(to, stream);
        answer
    }

    fn notified(hub: &mut WatchHub, keys: &[&str]) -> Vec<StreamId> {
        let next = hub.revision.next();
        let deliveries = hub.publish(next, None, deleted(keys, next.0));
        deliveries.map_or_else(Vec::new, |deliveries| {
            assert_eq!(deliveries.batch.first(), next);
            deliveries.streams.to_vec()
        })
    }

    #[test]
    fn a_stream_gets_a_turn_once_however_many_changes_match() {
        let mut hub = WatchHub::new(Revision(4));
        watch(&mut hub, ONE, "a", "");
        watch(&mut hub, ONE, "b", "");
        watch(&mut hub, ONE, "a", "z");
        let answer = watch(&mut hub, TWO, "b", "c");
        assert!(matches!(
            answer,
            StreamInput::Reached { request_id: HubRequestId(9), revision: Revision(4) }
        ));
        assert_eq!(notified(&mut hub, &["a", "b", "c"]), [ONE, TWO]);
        assert_eq!(notified(&mut hub, &["c"]), [ONE]);
        assert_eq!(notified(&mut hub, &["zz"]), []);
    }

    #[test]
    fn a_stream_that_lags_costs_nothing_until_it_rejoins() {
        let mut hub = WatchHub::new(Revision(4));
        watch(&mut hub, ONE, "a", "");
        assert_eq!(notified(&mut hub, &["a"]), [ONE]);
        assert_eq!(notified(&mut hub, &["a"]), [ONE]);
        // The second did not fit: revision 5 was the last to arrive.
        let lagged = hub.mark_lagging(ONE);
        assert!(matches!(lagged, StreamInput::Lagged { through: Revision(5) }), "{lagged:?}");
        assert_eq!(notified(&mut hub, &["a"]), []);
        let range = KeyRange::single("b");
        let watch = HubInput::Watch {
            stream: ONE,
            range,
            from: Revision::MAX,
            request_id: HubRequestId(10),
        };
        assert!(hub.handle(watch).is_none(), "its queue is full");
        let answer = hub.handle(HubInput::Rejoin { stream: ONE, request_id: HubRequestId(11) });
        assert!(matches!(
            answer,
            Some((
                ONE,
                StreamInput::Reached { request_id: HubRequestId(11), revision: Revision(7) }
            ))
        ));
        assert_eq!(notified(&mut hub, &["b"]), [ONE]);
    }

    #[test]
    fn a_stream_that_left_leaves_nothing_behind() {
        let mut hub = WatchHub::new(Revision(1));
        watch(&mut hub, ONE, "a", "");
        watch(&mut hub, ONE, "a", "z");
        watch(&mut hub, TWO, "a", "z");
        // Without removing its ranges, like a stream whose task was aborted.
        hub.handle(HubInput::Leave { stream: ONE });
        assert_eq!((hub.stream_count(), hub.interest.len()), (1, 1));
        // Its place is taken by another, which must not inherit anything.
        watch(&mut hub, StreamId(3), "q", "");
        assert_eq!(notified(&mut hub, &["a"]), [TWO]);
        let range = KeyRange::from_request("a", "z");
        hub.handle(HubInput::Unwatch { stream: TWO, range });
        hub.handle(HubInput::Leave { stream: TWO });
        assert_eq!((hub.stream_count(), hub.interest.len()), (1, 1));
    }

    #[test]
    fn a_range_is_not_quiet_before_it_is_watched_or_within_a_snapshot() {
        let mut hub = WatchHub::new(Revision(3));
        notified(&mut hub, &["a"]);
        watch(&mut hub, ONE, "a", "");
        notified(&mut hub, &["b"]);
        hub.replaced(Revision(90));
        notified(&mut hub, &["b"]);
        let found = [4, 5, 50, 91].map(Revision).map(|from| {
            let range = KeyRange::single("a");
            hub.find_change(&NeededChanges { range, from, puts: true, deletes: true }).0
        });
        assert_eq!(found, [4, 6, 50, 92]);
    }

    #[test]
    fn a_replaced_store_sends_every_stream_to_history() {
        let mut hub = WatchHub::new(Revision(4));
        watch(&mut hub, ONE, "a", "");
        watch(&mut hub, TWO, "a", "");
        hub.mark_lagging(TWO);
        let messages = hub.replaced(Revision(90));
        assert!(matches!(messages[..], [(ONE, StreamInput::Lagged { through: Revision(4) })]));
        assert_eq!(notified(&mut hub, &["a"]), []);
    }
}
