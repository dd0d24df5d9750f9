//! A deletion that is too large for events.

use bytes::Bytes;
use state::outcome::UnlistedKeys;
use state::types::{KeyRange, Revision};
use watch::{HubInput, HubRequestId, StreamId, StreamInput, WatchHub};

use crate::world::{Change, Store};

#[test]
fn only_the_streams_that_have_lost_a_key_read_the_history_and_it_is_kept_for_them() {
    let mut store = Store::new();
    store.txn(&["b", "c", "d"].map(|key| Change::Put(key.into(), "v".into())));

    let mut hub = WatchHub::new(store.revision);
    for (stream, key) in (1..).map(StreamId).zip(["a", "b", "c"]) {
        let range = KeyRange::from_request(Bytes::from(key), Bytes::new());
        let request_id = HubRequestId(0);
        hub.handle(HubInput::Watch { stream, range, from: Revision::MAX, request_id });
    }

    let mut keys = None;
    for event in store.txn(&["b", "d"].map(|key| Change::Delete(key.into()))) {
        UnlistedKeys::add(&mut keys, event.record.key());
    }
    let lagging = hub.publish_unlisted(store.revision, &keys.expect("two keys"), &store);
    assert!(matches!(lagging[..], [(StreamId(2), StreamInput::Lagged { through: Revision(2) })]));

    hub.publish(store.revision, Some(store.revision), Vec::new());
    hub.handle(HubInput::CaughtUp { stream: StreamId(2) });
    assert_eq!(hub.kept_from(), Some(Revision(3)), "it has not rejoined");

    hub.handle(HubInput::Leave { stream: StreamId(2) });
    assert_eq!(hub.kept_from(), None);
}
