//! Collects the events that the watchers of one stream receive.
//!
//! The secondary gets no lasting watchers. For each batch of events, it gets a watcher that begins at their first revision.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::Event;
use prost::{DecodeError, Message as _};

#[derive(Default)]
pub(super) struct Watchers {
    /// Requests that the primary has not answered. It answers them in their order.
    requested: VecDeque<pb::WatchCreateRequest>,
    /// By the ids of the watchers.
    created: HashMap<i64, pb::WatchCreateRequest>,
    received: BTreeMap<i64, Events>,
}

/// Events of one watcher: at least one.
pub(super) struct Events {
    watcher: pb::WatchCreateRequest,
    events: Vec<Event>,
    /// Whether more events of the last revision may follow.
    is_fragment: bool,
}

impl Watchers {
    pub(super) fn take_request(&mut self, request: Bytes) -> Result<(), DecodeError> {
        let request = pb::WatchRequest::decode(request)?.request_union;
        if let Some(RequestUnion::CreateRequest(create)) = request {
            self.requested.push_back(create);
        }
        Ok(())
    }

    pub(super) fn take_response(&mut self, response: Bytes) -> Result<(), DecodeError> {
        let response = pb::WatchResponse::decode(response)?;
        let id = response.watch_id;
        if response.created
            && let Some(request) = self.requested.pop_front()
        {
            self.created.insert(id, request);
        }
        if !response.events.is_empty()
            && let Some(watcher) = self.created.get(&id)
        {
            let new =
                || Events { watcher: watcher.clone(), events: Vec::new(), is_fragment: false };
            let received = self.received.entry(id).or_insert_with(new);
            received.events.extend(response.events);
            received.is_fragment = response.fragment;
        }
        if response.canceled {
            self.created.remove(&id);
        }
        Ok(())
    }

    /// Removes the events of each watcher that has received whole revisions.
    pub(super) fn take_events(&mut self) -> Vec<Events> {
        let (fragments, whole): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.received)
                .into_iter()
                .partition(|(_, events)| events.is_fragment);
        self.received = fragments;
        whole.into_values().collect()
    }
}

impl Events {
    /// The primary omits compacted values, which the secondary may still have.
    pub(super) fn lacks_previous_values(&self) -> bool {
        let is_creation = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.version == 1);
        self.watcher.prev_kv
            && self.events.iter().any(|event| event.prev_kv.is_none() && !is_creation(event))
    }

    /// A `WatchRequest` whose answers begin with these events.
    pub(super) fn request(&self) -> Bytes {
        let start_revision = self.events.first().map_or(0, event_revision);
        let create =
            pb::WatchCreateRequest { start_revision, fragment: false, ..self.watcher.clone() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        pb::WatchRequest { request_union }.encode_to_vec().into()
    }

    /// One `WatchResponse` with all events. Its header has the revision of the last one.
    pub(super) fn response(self) -> Bytes {
        let revision = self.events.last().map_or(0, event_revision);
        let header = Some(pb::ResponseHeader { revision, ..Default::default() });
        pb::WatchResponse { header, events: self.events, ..Default::default() }
            .encode_to_vec()
            .into()
    }
}

pub(super) fn event_revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

#[test]
fn events_belong_to_the_request_that_has_created_their_watcher() {
    let request = |key: &'static str, start_revision| -> Bytes {
        let create =
            pb::WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        pb::WatchRequest { request_union }.encode_to_vec().into()
    };
    let created = |watch_id, canceled| -> Bytes {
        let response =
            pb::WatchResponse { watch_id, created: true, canceled, ..Default::default() };
        response.encode_to_vec().into()
    };
    let event = |fragment| -> Bytes {
        let kv = Some(metastore_proto::mvccpb::KeyValue { mod_revision: 8, ..Default::default() });
        let events = vec![Event { kv, ..Event::default() }];
        pb::WatchResponse { watch_id: 5, fragment, events, ..Default::default() }
            .encode_to_vec()
            .into()
    };
    let mut watchers = Watchers::default();
    for key in ["refused", "a"] {
        watchers.take_request(request(key, 0)).expect("a request");
    }
    for response in [created(-1, true), created(5, false), event(true)] {
        watchers.take_response(response).expect("a response");
    }
    assert!(watchers.take_events().is_empty(), "the revision is not complete");
    watchers.take_response(event(false)).expect("a response");
    let events = watchers.take_events().remove(0);
    assert_eq!((events.request(), events.events.len()), (request("a", 8), 2));
}
