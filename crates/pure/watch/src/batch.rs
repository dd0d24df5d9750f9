//! The events of one turn, shared by all streams that watch any of them.
//!
//! ```text
//! EventBatch   revision 7          revision 8
//!              put a, delete b     put a
//!              └ its record, and the previous one once a stream has needed it
//! ```
//!
//! The applier creates a batch from the changes that it has just published and reads nothing.
//! The first stream that needs a previous value loads it for all others. Catching up creates
//! batches of the same type, for one stream.

use std::ops::Range;
use std::sync::OnceLock;

use crate::encode::wire_bytes;
use crate::history::History;
use state::engine::EngineError;
use state::mvcc::record::{Record, RecordKind};
use state::outcome::Event;
use state::types::{KeyRange, Revision};

/// Up to so many events, checking each is cheaper than sorting them by key.
const LINEAR_EVENTS_MAX: usize = 16;

/// Changes of one or more whole revisions in order.
#[derive(Debug)]
pub struct EventBatch {
    events: Vec<BatchEvent>,
    groups: Vec<Group>,
    memory_bytes: usize,
    by_key: OnceLock<Vec<u32>>,
}

/// One change.
#[derive(Debug)]
pub(crate) struct BatchEvent {
    record: Record,
    /// The version that it has replaced, which may lack its value. Events from history may have none.
    replaced: Option<Record>,
    /// The version one revision before, with its value. `None` inside: there is none.
    previous: OnceLock<Option<Record>>,
}

/// The events of one main revision.
#[derive(Debug)]
struct Group {
    revision: Revision,
    events: Range<usize>,
    by_key: OnceLock<Vec<u32>>,
}

impl EventBatch {
    /// Takes the events of whole revisions in ascending order of their version.
    ///
    /// # Panics
    /// Without events, or if they lack values or are out of order: watchers would miss or repeat changes.
    pub fn new(events: Vec<Event>) -> EventBatch {
        assert!(!events.is_empty(), "a batch without events");
        assert!(u32::try_from(events.len()).is_ok(), "a turn has fewer than 2^32 changes");
        let mut groups: Vec<Group> = Vec::new();
        for (index, event) in events.iter().enumerate() {
            let version = event.record.version();
            assert!(event.record.kind() != RecordKind::Stored, "{version:?} lacks its value");
            if index > 0 {
                let before = events[index - 1].record.version();
                assert!(before < version, "{version:?} follows {before:?} in a batch of events");
            }
            match groups.last_mut() {
                Some(group) if group.revision == version.main => group.events.end = index + 1,
                _ => groups.push(Group {
                    revision: version.main,
                    events: index..index + 1,
                    by_key: OnceLock::new(),
                }),
            }
        }
        let events: Vec<_> = events.into_iter().map(BatchEvent::new).collect();
        let events_bytes: usize = events.iter().map(|event| event.wire_bytes(true)).sum();
        let memory_bytes = size_of::<EventBatch>() + size_of_val(&events[..]) + events_bytes;
        EventBatch { events, groups, memory_bytes, by_key: OnceLock::new() }
    }

    /// The first revision with events in the batch.
    pub fn first(&self) -> Revision {
        self.groups.first().expect("a batch has events").revision
    }

    /// The last revision with events in the batch.
    pub fn last(&self) -> Revision {
        self.groups.last().expect("a batch has events").revision
    }

    /// How many events it holds.
    pub fn count(&self) -> usize {
        self.events.len()
    }

    /// The most memory that it takes: its records, and the previous ones with their values.
    /// Queues of batches are limited by it.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// How many revisions it holds.
    pub(crate) fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn group_revision(&self, group: usize) -> Revision {
        self.groups[group].revision
    }

    pub(crate) fn group_events(&self, group: usize) -> &[BatchEvent] {
        &self.events[self.groups[group].events.clone()]
    }

    pub(crate) fn events(&self) -> &[BatchEvent] {
        &self.events
    }

    pub(crate) fn event(&self, index: u32) -> &BatchEvent {
        &self.events[index as usize]
    }

    /// Lists the events of one revision whose key is in `range`, in order.
    pub(crate) fn select_in_group(&self, group: usize, range: &KeyRange, selected: &mut Vec<u32>) {
        let Group { events, by_key, .. } = &self.groups[group];
        self.select(events.clone(), by_key, range, selected);
    }

    /// Lists the events whose key is in `range`, in order.
    pub(crate) fn select_all(&self, range: &KeyRange, selected: &mut Vec<u32>) {
        self.select(0..self.events.len(), &self.by_key, range, selected);
    }

    fn select(
        &self,
        events: Range<usize>,
        by_key: &OnceLock<Vec<u32>>,
        range: &KeyRange,
        selected: &mut Vec<u32>,
    ) {
        selected.clear();
        let number = |index: usize| u32::try_from(index).expect("checked by `EventBatch::new`");
        let key = |index: &u32| self.event(*index).record.key();
        if events.len() > LINEAR_EVENTS_MAX {
            let order = by_key.get_or_init(|| {
                let mut order: Vec<u32> = events.clone().map(number).collect();
                order.sort_by_key(|index| (key(index), *index));
                order
            });
            let start = order.partition_point(|index| key(index) < &range.start[..]);
            let len = order[start..].partition_point(|index| range.contains(key(index)));
            // Sorting the matches back into event order is cheap while they are few.
            if len < events.len() / 4 {
                selected.extend_from_slice(&order[start..start + len]);
                selected.sort_unstable();
                return;
            }
        }
        selected.extend(
            events.filter(|index| range.contains(self.events[*index].record.key())).map(number),
        );
    }
}

/// Whether a change has no previous value.
pub(crate) fn creates_key(record: &Record) -> bool {
    record.is_put() && record.fields().create_revision == record.revision()
}

impl BatchEvent {
    fn new(event: Event) -> BatchEvent {
        BatchEvent { record: event.record, replaced: event.previous, previous: OnceLock::new() }
    }

    pub(crate) fn record(&self) -> &Record {
        &self.record
    }

    /// About its size in a response.
    pub(crate) fn wire_bytes(&self, with_previous: bool) -> usize {
        let previous = self.replaced.as_ref().filter(|_| with_previous);
        self.record.bytes().len() + previous.map_or(0, wire_bytes)
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.record.key()
    }

    pub(crate) fn revision(&self) -> Revision {
        self.record.revision()
    }

    pub(crate) fn is_put(&self) -> bool {
        self.record.is_put()
    }

    /// The value that the key had one revision before, if it had one and that revision is not `compacted`.
    ///
    /// # Errors
    /// [`EngineError::Interrupted`] if the value is on disk: [`BatchEvent::load_previous`] must come first.
    pub(crate) fn previous(
        &self,
        history: &dyn History,
        compacted: Option<Revision>,
    ) -> Result<Option<&Record>, EngineError> {
        // The compacted revision decides, not whether the value still exists: members that sweep at
        // different speeds answer the same.
        if compacted.is_some_and(|compacted| self.revision() <= compacted) {
            return Ok(None);
        }
        if let Some(previous) = self.previous.get() {
            return Ok(previous.as_ref());
        }
        let previous = match self.previous_version(history)? {
            Some(record) if record.kind() == RecordKind::Stored => {
                Some(history.record_in_memory(record.version()).ok_or(EngineError::Interrupted)?)
            }
            previous => previous,
        };
        Ok(self.previous.get_or_init(|| previous).as_ref())
    }

    pub(crate) fn is_previous_loaded(&self) -> bool {
        self.previous.get().is_some()
    }

    /// Loads the previous values of all `events` with one read, which may wait for a disk.
    pub(crate) fn load_previous<'a>(
        events: impl Iterator<Item = &'a BatchEvent>,
        history: &dyn History,
    ) -> Result<(), EngineError> {
        let (mut waiting, mut versions) = (Vec::new(), Vec::new());
        for event in events.filter(|event| !event.is_previous_loaded()) {
            match event.previous_version(history)? {
                Some(record) if record.kind() == RecordKind::Stored => {
                    waiting.push(event);
                    versions.push(record.version());
                }
                previous => {
                    event.previous.get_or_init(|| previous);
                }
            }
        }
        for (event, previous) in waiting.into_iter().zip(history.records(&versions)?) {
            event.previous.get_or_init(|| previous);
        }
        Ok(())
    }

    /// The version of the key one revision before; `None` if this event creates the key.
    fn previous_version(&self, history: &dyn History) -> Result<Option<Record>, EngineError> {
        if creates_key(&self.record) {
            return Ok(None);
        }
        match &self.replaced {
            // A change of the same transaction is not the version one revision before.
            Some(replaced) if replaced.is_put() && replaced.revision() < self.revision() => {
                Ok(Some(replaced.clone()))
            }
            _ => history.version_at(self.key(), Revision(self.revision().0 - 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use proptest::prelude::*;

    use super::*;
    use state::mvcc::record::PutFields;
    use state::types::{LeaseId, Version};

    /// Returns one value for every key and version.
    struct OneValue(Record);

    impl History for OneValue {
        fn view_of(&self, _: Revision) -> Result<crate::RevisionView, EngineError> {
            unreachable!("no revision is large")
        }

        fn revision(&self) -> Revision {
            Revision::MAX
        }

        fn compacted(&self) -> Option<Revision> {
            None
        }

        fn scan(
            &self,
            _first: Revision,
            _last: Revision,
            _visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
        ) -> Result<(), EngineError> {
            Ok(())
        }

        fn version_at(&self, _: &[u8], _: Revision) -> Result<Option<Record>, EngineError> {
            Ok(Some(self.0.clone()))
        }

        fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
            Ok(vec![Some(self.0.clone()); versions.len()])
        }
    }

    fn fields(create: i64, main: i64) -> PutFields {
        PutFields {
            create_revision: Revision(create),
            mod_revision: Revision(main),
            version: 1,
            lease: LeaseId::NONE,
        }
    }

    fn event(record: Record, previous: Option<Record>) -> BatchEvent {
        BatchEvent::new(Event { record, previous })
    }

    proptest! {
        #[test]
        fn selecting_from_sorted_events_finds_the_same_as_checking_each(
            keys in proptest::collection::vec(0u8..20, 1..120),
            per_revision in 1usize..60,
            start in 0u8..20,
            end in 0u8..22,
        ) {
            let events: Vec<Event> = keys
                .iter()
                .enumerate()
                .map(|(index, key)| {
                    let main = Revision((index / per_revision + 2).try_into().expect("small"));
                    let sub = (index % per_revision).try_into().expect("small");
                    let record = Record::tombstone(Version { main, sub }, &[*key + 1]);
                    Event { record, previous: None }
                })
                .collect();
            let batch = EventBatch::new(events);
            let end = match end {
                20 => vec![],
                21 => vec![0],
                end => vec![end + 1],
            };
            let range = KeyRange::from_request(vec![start + 1], end);
            let naive = |from: usize, until: usize| -> Vec<u32> {
                (from..until)
                    .filter(|index| range.contains(&[keys[*index] + 1]))
                    .map(|index| index.try_into().expect("small"))
                    .collect()
            };
            let mut selected = Vec::new();
            batch.select_all(&range, &mut selected);
            prop_assert_eq!(&selected, &naive(0, keys.len()));
            for group in 0..batch.group_count() {
                batch.select_in_group(group, &range, &mut selected);
                let from = group * per_revision;
                prop_assert_eq!(&selected, &naive(from, keys.len().min(from + per_revision)));
            }
        }
    }

    #[test]
    fn a_previous_value_on_disk_counts_as_memory_and_is_found_without_the_index() {
        let old = Record::put(0, b"k", fields(1, 1), &[7; 10_000]);
        let record = Record::put(0, b"k", fields(1, 2), b"v");
        let batch = EventBatch::new(vec![Event { record, previous: Some(old.without_value()) }]);
        assert!(batch.memory_bytes() > 10_000);
        // Its index would have answered with the value.
        let history = OneValue(old.clone());
        assert!(matches!(batch.event(0).previous(&history, None), Err(EngineError::Interrupted)));
        BatchEvent::load_previous(batch.events().iter(), &history).expect("read");
        let previous = batch.event(0).previous(&history, None).expect("loaded");
        assert_eq!(previous.map(|it| it.bytes().as_ptr()), Some(old.bytes().as_ptr()));
    }

    #[test]
    fn a_change_of_the_same_transaction_is_not_the_previous_value() {
        let old = Record::put(0, b"k", fields(1, 1), b"old");
        let history = OneValue(old.clone());
        let same = Record::put(0, b"k", fields(1, 5), b"same transaction");
        let deletion = Record::tombstone(Version { main: Revision(5), sub: 1 }, b"k");
        let shown = |previous| {
            let event = event(deletion.clone(), previous);
            event.previous(&history, None).expect("resident").map(Record::version)
        };
        assert_eq!(shown(Some(same)), shown(Some(old)));
        let compacted = event(deletion.clone(), None);
        assert!(compacted.previous(&history, Some(Revision(5))).expect("resident").is_none());
    }
}
