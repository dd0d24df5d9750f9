//! The events of a watch.

use metastore_proto::mvccpb;
use metastore_proto::mvccpb::event::EventType;

use crate::kv::KeyValue;
use crate::namespace::Namespace;

/// A change of a key.
///
/// ```
/// # testkit::example!(run, watcher => {
/// for event in watcher.next().await? {
///     println!("revision {}: {:?} {}", event.kv.mod_revision, event.kind, event.kv.key_str());
/// }
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// The new value. After a deletion, only the key and `mod_revision` are set.
    pub kv: KeyValue,
    /// What was replaced or deleted, if the watch asks for it and it is not compacted.
    pub previous: Option<KeyValue>,
}

/// What happened to a key.
///
/// ```
/// # testkit::example!(run, watcher => {
/// use metastore_client::EventKind;
///
/// let events = watcher.next().await?;
/// let deleted = events.iter().filter(|event| event.kind == EventKind::Delete).count();
/// println!("{deleted} keys were deleted");
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// It has a new value.
    Put,
    /// It was deleted, or its lease has ended.
    Delete,
}

impl Event {
    /// `None` if the server has sent an event without a key.
    pub(crate) fn from_message(event: mvccpb::Event, namespace: &Namespace) -> Option<Event> {
        let kind = match event.r#type() {
            EventType::Put => EventKind::Put,
            EventType::Delete => EventKind::Delete,
        };
        let key_value = |kv| KeyValue::from_message(kv, namespace);
        Some(Event { kind, kv: key_value(event.kv?), previous: event.prev_kv.map(key_value) })
    }
}
