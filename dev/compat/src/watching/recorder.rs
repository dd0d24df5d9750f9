//! A watcher of all keys on each server, which records all events.

use anyhow::Result;
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use prost::Message as _;

use super::side::WatchSide;
use super::{Log, Observed};
use crate::driver::Link;

/// The id of a temporary watcher.
const PASS_ID: i64 = 77;

/// The watchers of all keys.
#[derive(Debug)]
pub(crate) struct Recorder {
    etcd: WatchSide,
    subject: WatchSide,
    /// The revision of the last event that it has received.
    revision: i64,
}

impl Recorder {
    /// Records every event after this revision, which is the newest. No write may be in flight.
    pub(crate) async fn open(etcd: &Link, subject: &Link, revision: i64) -> Result<Recorder> {
        let (etcd, subject) = (WatchSide::open(etcd).await?, WatchSide::open(subject).await?);
        let mut recorder = Recorder { etcd, subject, revision };
        recorder.send_both(RequestUnion::CreateRequest(all_keys()));
        for side in [&mut recorder.etcd, &mut recorder.subject] {
            anyhow::ensure!(side.control().await.is_some(), "the watch failed: {}", side.ending());
        }
        Ok(recorder)
    }

    /// Waits until both servers have read the history for all watchers. They do so for all watchers at once:
    /// a temporary watcher of the newest event shows when they have finished.
    pub(crate) async fn pass(&mut self, log: &Log) -> Observed {
        let mut observed = Observed::default();
        let create = pb::WatchCreateRequest {
            start_revision: log.revision(),
            watch_id: PASS_ID,
            ..all_keys()
        };
        let due = log.expected(&create, log.revision(), false).len();
        let cancel = pb::WatchCancelRequest { watch_id: PASS_ID };
        let create = (RequestUnion::CreateRequest(create), due);
        for (request, due) in [create, (RequestUnion::CancelRequest(cancel), 0)] {
            self.send_both(request);
            let (etcd, subject) = tokio::join!(self.etcd.control(), self.subject.control());
            observed.compare_lists("watch of all history", etcd.as_slice(), subject.as_slice());
            let (etcd, subject) =
                tokio::join!(self.etcd.events(PASS_ID, due), self.subject.events(PASS_ID, due));
            observed.compare_lists("watch of all history", &etcd, &subject);
        }
        observed
    }

    fn send_both(&mut self, request: RequestUnion) {
        let request = pb::WatchRequest { request_union: Some(request) };
        let bytes = Bytes::from(request.encode_to_vec());
        self.etcd.stream.send(&bytes);
        self.subject.stream.send(&bytes);
    }

    /// Waits until both have received all events up to this revision, and compares them.
    pub(crate) async fn advance(&mut self, revision: i64, log: &mut Log) -> Observed {
        let mut observed = Observed::default();
        if revision > self.revision {
            let (etcd, subject) =
                tokio::join!(self.etcd.events_until(revision), self.subject.events_until(revision));
            observed.compare_lists("watch of all keys", &etcd, &subject);
            self.revision = revision;
            if revision > log.revision() {
                log.extend(etcd.into_iter().flat_map(|response| response.events), revision);
            }
        }
        observed
    }
}

/// A watcher of all keys from now on.
fn all_keys() -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        prev_kv: true,
        ..pb::WatchCreateRequest::default()
    }
}
