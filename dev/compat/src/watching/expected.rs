//! The events that a watcher must receive, according to the log of all events, and rules that every stream must
//! follow.

use std::ops::RangeInclusive;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;

/// All events of a run in their order, and the bounds of the history.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    events: Vec<Event>,
    revision: i64,
    compacted: i64,
}

impl Log {
    /// The log of a new store.
    pub(crate) fn new() -> Log {
        Log { events: Vec::new(), revision: 1, compacted: 0 }
    }

    /// The newest revision.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// The compacted revision.
    pub(crate) fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Adds the events up to this revision.
    pub(crate) fn extend(&mut self, events: impl IntoIterator<Item = Event>, revision: i64) {
        self.events.extend(events);
        self.revision = revision;
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        self.compacted = self.compacted.max(revision);
    }

    /// The events that a watcher must receive from this revision on. A watcher that reads history only receives
    /// those that a compaction has kept.
    pub(crate) fn expected(
        &self,
        create: &pb::WatchCreateRequest,
        next: i64,
        is_live: bool,
    ) -> Vec<&Event> {
        let is_asked_for = |event: &&Event| {
            let kv = event.kv.as_ref().expect("an event has a key");
            kv.mod_revision >= next && contains(create, &kv.key) && !is_filtered(create, event)
        };
        let mut due: Vec<&Event> = self.events.iter().filter(is_asked_for).collect();
        if !is_live {
            let compacted = self.compacted;
            let is_last_of_its_key = |index: usize| {
                let (kv, later) = (&due[index].kv, &due[index + 1..]);
                let same =
                    |event: &&&Event| revision(event) == compacted && key(event) == key(due[index]);
                kv.as_ref().is_some_and(|kv| kv.mod_revision != compacted)
                    || !later.iter().any(|event| same(&event))
            };
            let kept: Vec<usize> =
                (0..due.len()).filter(|index| is_last_of_its_key(*index)).collect();
            due = kept.into_iter().map(|index| due[index]).collect();
        }
        due
    }
}

fn key(event: &Event) -> &[u8] {
    event.kv.as_ref().map_or(b"", |kv| &kv.key[..])
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Whether the watcher watches this key.
fn contains(create: &pb::WatchCreateRequest, key: &[u8]) -> bool {
    let first: &[u8] = if create.key.is_empty() { b"\0" } else { &create.key };
    match &create.range_end[..] {
        b"" => key == first,
        b"\0" => key >= first,
        end => key >= first && key < end,
    }
}

fn is_filtered(create: &pb::WatchCreateRequest, event: &Event) -> bool {
    let unwanted = match event.r#type() {
        EventType::Put => pb::watch_create_request::FilterType::Noput,
        EventType::Delete => pb::watch_create_request::FilterType::Nodelete,
    };
    create.filters.contains(&unwanted.into())
}

/// A response with a part of the requested history: its header has the revision up to which the server has
/// read.
pub(crate) const PIECE: &str = "a piece of history";

/// Rules that these responses break, given the expected events and the revisions of the store while they were
/// sent.
pub(super) fn violations(
    responses: &[pb::WatchResponse],
    due: &[&Event],
    store: RangeInclusive<i64>,
) -> Vec<String> {
    let mut violations = Vec::new();
    let sent: Vec<&Event> = responses.iter().flat_map(|response| &response.events).collect();
    let what = |event: &Event| {
        format!("{:?} of \"{}\" at {}", event.r#type(), key(event).escape_ascii(), revision(event))
    };
    if sent.len() != due.len() {
        violations.push(format!("{} events instead of {}", sent.len(), due.len()));
    }
    let is_same = |one: &Event, other: &Event| one.r#type == other.r#type && one.kv == other.kv;
    if let Some((one, other)) = sent.iter().zip(due).find(|(one, other)| !is_same(one, other)) {
        violations.push(format!("{} instead of {}", what(one), what(other)));
    }
    for (response, following) in responses.iter().zip(responses.iter().skip(1)) {
        let (last, first) = (response.events.last(), following.events.first());
        let is_split =
            last.zip(first).is_some_and(|(last, first)| revision(last) == revision(first));
        if is_split && !response.fragment {
            violations.push(format!("revision {} is split", last.map_or(0, revision)));
        }
    }
    for response in responses {
        let header = response.header.as_ref().map_or(0, |header| header.revision);
        let last = response.events.last().map_or(0, revision);
        if last > header {
            violations.push(format!("a header of revision {header} before its events"));
        }
        if header >= last && header < *store.start() {
            violations.push(format!("{PIECE} up to {header}"));
        } else if !store.contains(&header) {
            violations.push(format!("a header of revision {header} instead of one of {store:?}"));
        }
        if response.events.is_empty() {
            violations.push("an unexpected response without events".to_owned());
        }
    }
    violations
}
