//! Compares the watch streams of both servers while no write is in flight.
//!
//! ```text
//! one writer ──▶ server ──▶ recorder: watches all keys ──▶ log of all events
//!                  │                                           │ expected events of each watcher
//!                  └──────▶ stream ─▶ responses by watcher ◀───┘
//! ```
//!
//! The recorder has received every event up to the current revision. Its log determines how many events each
//! watcher must receive, and the comparison waits for them. A watcher that was up to date before the writes
//! gets the same responses from both servers. For a watcher that was reading history only the events are
//! compared, because their distribution over responses depends on timing.

mod expected;
mod recorder;
mod side;

use std::collections::BTreeMap;

use anyhow::Result;
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::Event;
use prost::Message as _;

use crate::answer::{Difference, compare_messages};
use crate::driver::Link;
use crate::schema;
pub(crate) use expected::{Log, PIECE};
pub(crate) use recorder::Recorder;
use side::WatchSide;

const PATH: &str = "/etcdserverpb.Watch/Watch";
/// The watch id of responses for the whole stream.
const NO_WATCHER: i64 = -1;
/// The limit of repeated progress requests. etcd ignores one while a watcher is reading history.
const PROGRESS_ATTEMPTS_MAX: u32 = 60;

/// A stream to each server.
#[derive(Debug)]
pub(crate) struct WatchPair {
    etcd: WatchSide,
    subject: WatchSide,
    watchers: BTreeMap<i64, Watcher>,
}

/// A watcher of both servers.
#[derive(Clone, Debug)]
struct Watcher {
    create: pb::WatchCreateRequest,
    /// The first revision whose events have not been compared.
    next: i64,
    /// The revision at the last comparison: no later response is older.
    since: i64,
    /// It was up to date at the last comparison, so that its responses must be equal.
    is_live: bool,
    /// The server has cancelled it because its history was compacted.
    is_cut: bool,
}

/// The result of a step on a stream.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) differences: Vec<Difference>,
    /// The compared responses, for the coverage.
    pub(crate) responses: Vec<(pb::WatchResponse, pb::WatchResponse)>,
    /// A new watcher reads history without events for it. Its stream does not show when the server has
    /// finished that.
    pub(crate) is_behind: bool,
}

impl Observed {
    fn put(&mut self, place: &str, etcd: impl std::fmt::Display, subject: impl std::fmt::Display) {
        self.differences.push(Difference::new(place, etcd, subject));
    }

    fn compare(&mut self, place: &str, etcd: &pb::WatchResponse, subject: &pb::WatchResponse) {
        let name = "etcdserverpb.WatchResponse";
        let (one, other) = (schema::dynamic(name, etcd), schema::dynamic(name, subject));
        compare_messages(place, &one, &other, &mut self.differences);
        self.responses.push((etcd.clone(), subject.clone()));
    }

    fn compare_lists(
        &mut self,
        place: &str,
        etcd: &[pb::WatchResponse],
        subject: &[pb::WatchResponse],
    ) {
        if etcd.len() != subject.len() {
            self.put(&format!("{place}.len"), shape(etcd), shape(subject));
        }
        for (index, (one, other)) in etcd.iter().zip(subject).enumerate() {
            self.compare(&format!("{place}[{index}]"), one, other);
        }
    }
}

impl WatchPair {
    /// Opens a stream to each server.
    pub(crate) async fn open(etcd: &Link, subject: &Link) -> Result<WatchPair> {
        Ok(WatchPair {
            etcd: WatchSide::open(etcd).await?,
            subject: WatchSide::open(subject).await?,
            watchers: BTreeMap::new(),
        })
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i64> {
        self.watchers.keys().copied()
    }

    /// Sets the fault that is injected into the responses of the subject.
    pub(crate) fn set_fault(&mut self, fault: Option<crate::fault::Fault>) {
        self.subject.fault = fault;
        self.subject.has_injected = false;
    }

    /// Whether the fault has changed a response.
    pub(crate) fn has_injected(&self) -> bool {
        self.subject.has_injected
    }

    /// Sends a request to both and waits for the response. No write may be in flight.
    pub(crate) async fn send(&mut self, request: &pb::WatchRequest, log: &Log) -> Observed {
        let mut observed = Observed::default();
        match &request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                self.send_both(request);
                self.create(create, log, &mut observed).await;
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                if self.watchers.contains_key(&cancel.watch_id) {
                    // A cancel may drop events in flight, so that there must be none.
                    self.settle_into(log, &mut observed).await;
                    self.send_both(request);
                    self.control("cancel", &mut observed).await;
                    self.watchers.remove(&cancel.watch_id);
                } else {
                    self.send_both(request);
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                self.progress(request, log, &mut observed).await
            }
            None => self.send_both(request),
        }
        observed
    }

    fn send_both(&mut self, request: &pb::WatchRequest) {
        let bytes = Bytes::from(request.encode_to_vec());
        self.etcd.stream.send(&bytes);
        self.subject.stream.send(&bytes);
    }

    /// No request follows. Events are still received.
    pub(crate) fn half_close(&mut self) {
        self.etcd.stream.close();
        self.subject.stream.close();
    }

    async fn create(
        &mut self,
        create: &pb::WatchCreateRequest,
        log: &Log,
        observed: &mut Observed,
    ) {
        let Some(answer) = self.control("create", observed).await else { return };
        if answer.canceled {
            return;
        }
        let now = log.revision();
        let start = if create.start_revision == 0 { now + 1 } else { create.start_revision };
        let is_cut = start < log.compacted();
        let is_live = start > now;
        observed.is_behind = !is_live && !is_cut && log.expected(create, start, is_live).is_empty();
        let create = create.clone();
        let watcher = Watcher { create, next: start, since: now, is_live, is_cut };
        self.watchers.insert(answer.watch_id, watcher);
        if is_cut {
            self.control("compaction", observed).await;
        }
    }

    /// Waits for a control response from both, and returns that of etcd.
    async fn control(&mut self, what: &str, observed: &mut Observed) -> Option<pb::WatchResponse> {
        let (etcd, subject) = tokio::join!(self.etcd.control(), self.subject.control());
        match (&etcd, &subject) {
            (Some(one), Some(other)) => observed.compare(&format!("watch {what}"), one, other),
            (None, None) => {}
            (one, other) => observed.put(
                &format!("watch {what}"),
                one.as_ref().map_or_else(|| self.etcd.ending(), response_text),
                other.as_ref().map_or_else(|| self.subject.ending(), response_text),
            ),
        }
        etcd
    }

    async fn progress(&mut self, request: &pb::WatchRequest, log: &Log, observed: &mut Observed) {
        self.settle_into(log, observed).await;
        let (now, all) = (log.revision(), self.watchers.values());
        let is_due =
            !self.watchers.is_empty() && all.clone().all(|w| w.next <= now + 1 && !w.is_cut);
        self.send_both(request);
        if !is_due {
            // The next comparison finds an unexpected response.
            return;
        }
        let mut repeated_count = 0;
        for _ in 0..PROGRESS_ATTEMPTS_MAX {
            let (etcd, subject) = tokio::join!(self.etcd.progress(), self.subject.progress());
            if etcd && subject {
                break;
            }
            // One server is still reading history for a watcher.
            self.send_both(request);
            repeated_count += 1;
        }
        self.etcd.repeated(repeated_count);
        self.subject.repeated(repeated_count);
        self.compare_progress(observed);
    }

    fn compare_progress(&mut self, observed: &mut Observed) {
        let (etcd, subject) = (self.etcd.take_progress(), self.subject.take_progress());
        observed.compare_lists("watch progress", &etcd, &subject);
    }

    /// Waits until every watcher has all expected events, and compares them. No write may be in flight.
    pub(crate) async fn settle(&mut self, log: &Log) -> Observed {
        let mut observed = Observed::default();
        self.settle_into(log, &mut observed).await;
        self.compare_progress(&mut observed);
        observed
    }

    async fn settle_into(&mut self, log: &Log, observed: &mut Observed) {
        let ids: Vec<i64> = self.watchers.keys().copied().collect();
        for id in ids {
            let watcher = self.watchers.get_mut(&id).expect("its key is in the map");
            if watcher.is_cut {
                continue;
            }
            let due = log.expected(&watcher.create, watcher.next, watcher.is_live);
            let exactly = watcher.is_live;
            let store = watcher.since..=log.revision();
            watcher.since = log.revision();
            watcher.is_live |= watcher.next <= log.revision();
            watcher.next = watcher.next.max(log.revision() + 1);
            let (etcd, subject) =
                tokio::join!(self.etcd.events(id, due.len()), self.subject.events(id, due.len()));
            let place = format!("watch {id}");
            for (who, responses) in [("etcd", &etcd), ("subject", &subject)] {
                let violations = expected::violations(responses, &due, store.clone());
                observed.differences.extend(violations.into_iter().map(|violation| {
                    Difference::new(
                        format!("{place}: {who} against its own history"),
                        "",
                        violation,
                    )
                }));
            }
            if exactly {
                observed.compare_lists(&place, &etcd, &subject);
            } else {
                observed.compare_lists(&place, &[joined(&etcd)], &[joined(&subject)]);
            }
        }
        let (etcd, subject) = (self.etcd.take_unexpected(), self.subject.take_unexpected());
        observed.compare_lists("watch unexpected", &etcd, &subject);
    }
}

/// All events in one response.
fn joined(responses: &[pb::WatchResponse]) -> pb::WatchResponse {
    let events: Vec<Event> =
        responses.iter().flat_map(|response| response.events.clone()).collect();
    pb::WatchResponse { events, ..pb::WatchResponse::default() }
}

/// The number of events of each response: `[rev 5: 2 events, rev 6: 1 events]`.
fn shape(responses: &[pb::WatchResponse]) -> String {
    let parts = responses.iter().map(|response| {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        format!("rev {revision}: {} events", response.events.len())
    });
    format!("[{}]", parts.collect::<Vec<_>>().join(", "))
}

fn response_text(response: &pb::WatchResponse) -> String {
    schema::text(&schema::dynamic("etcdserverpb.WatchResponse", response))
}
