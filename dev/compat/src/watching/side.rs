//! The watch stream of one server, with its responses sorted by kind.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::grpc::Stream;

use super::NO_WATCHER;
use crate::driver::Link;
use crate::fault::Fault;
use crate::ids::Ids;
use crate::schema;

/// The timeout for an expected response.
const PATIENCE: Duration = Duration::from_secs(20);
/// The same if a fault may have removed it.
const PATIENCE_WITH_FAULT: Duration = Duration::from_secs(1);
/// The timeout for a progress response, after which the request is repeated.
const PROGRESS_PATIENCE: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct WatchSide {
    pub(super) stream: Stream,
    ids: Arc<Ids>,
    /// Is injected into the responses.
    pub(super) fault: Option<Fault>,
    pub(super) has_injected: bool,
    /// Responses to create and cancel requests.
    control: VecDeque<pb::WatchResponse>,
    /// Responses with events, by watcher.
    events: BTreeMap<i64, Vec<pb::WatchResponse>>,
    progress: Vec<pb::WatchResponse>,
    /// The number of progress responses that may follow because requests were repeated.
    late_count: u32,
    /// The watchers that the server has created.
    known: BTreeSet<i64>,
    /// Invalid responses: for a watcher that does not exist, or with unknown fields.
    unexpected: Vec<pb::WatchResponse>,
}

impl WatchSide {
    pub(super) async fn open(link: &Link) -> Result<WatchSide> {
        Ok(WatchSide {
            stream: link.connection.begin(super::PATH, &[]).await?,
            ids: Arc::clone(&link.ids),
            fault: None,
            has_injected: false,
            control: VecDeque::new(),
            events: BTreeMap::new(),
            progress: Vec::new(),
            late_count: 0,
            known: BTreeSet::new(),
            unexpected: Vec::new(),
        })
    }

    /// Reads the next response, and returns whether there was one.
    async fn pull(&mut self) -> bool {
        let Some(bytes) = self.stream.next().await else { return false };
        let descriptor = schema::method(super::PATH).expect("one of etcd's").output();
        let is_known = schema::decode(descriptor, &bytes)
            .is_some_and(|message| message.unknown_fields().next().is_none());
        match pb::WatchResponse::decode(&bytes[..]) {
            Ok(response) if is_known => {
                let responses = match &mut self.fault {
                    Some(fault) => fault.inject_into_watch(response, &mut self.has_injected),
                    None => vec![response],
                };
                responses.into_iter().for_each(|response| self.sort(response));
            }
            _ => self.unexpected.push(pb::WatchResponse {
                cancel_reason: format!("{} bytes that are not a response", bytes.len()),
                ..pb::WatchResponse::default()
            }),
        }
        true
    }

    fn sort(&mut self, mut response: pb::WatchResponse) {
        // It differs between two runs of etcd.
        if let Some(header) = &mut response.header {
            header.raft_term = 0;
            self.ids.translate_header(header);
        }
        let id = response.watch_id;
        if response.created || response.canceled {
            if response.created && !response.canceled {
                self.known.insert(id);
            } else if response.canceled && response.compact_revision == 0 && !response.created {
                self.known.remove(&id);
            }
            self.control.push_back(response);
        } else if id == NO_WATCHER && response.events.is_empty() && !self.known.contains(&id) {
            match self.late_count.checked_sub(1) {
                Some(left) => self.late_count = left,
                None => self.progress.push(response),
            }
        } else if self.known.contains(&id) {
            self.events.entry(id).or_default().push(response);
        } else {
            self.unexpected.push(response);
        }
    }

    /// The next response to a create or cancel request, if there is one.
    pub(super) async fn control(&mut self) -> Option<pb::WatchResponse> {
        let patience = self.patience();
        let wait = async { while self.control.is_empty() && self.pull().await {} };
        // After the timeout the response counts as missing.
        let _ = tokio::time::timeout(patience, wait).await;
        self.control.pop_front()
    }

    /// The responses for a watcher, with this number of events.
    pub(super) async fn events(&mut self, id: i64, events_count: usize) -> Vec<pb::WatchResponse> {
        let patience = self.patience();
        let wait = async { while self.events_count(id) < events_count && self.pull().await {} };
        let _ = tokio::time::timeout(patience, wait).await;
        self.events.remove(&id).unwrap_or_default()
    }

    /// The responses for the only watcher up to this revision.
    pub(super) async fn events_until(&mut self, revision: i64) -> Vec<pb::WatchResponse> {
        let patience = self.patience();
        let wait = async { while self.last_revision() < revision && self.pull().await {} };
        let _ = tokio::time::timeout(patience, wait).await;
        self.events.remove(&0).unwrap_or_default()
    }

    fn last_revision(&self) -> i64 {
        let last = self.events.get(&0).and_then(|all| all.last()?.events.last()?.kv.as_ref());
        last.map_or(0, |kv| kv.mod_revision)
    }

    fn events_count(&self, id: i64) -> usize {
        self.events.get(&id).map_or(0, |all| all.iter().map(|one| one.events.len()).sum())
    }

    /// Whether there is a progress response, or will be soon.
    pub(super) async fn progress(&mut self) -> bool {
        let wait = async { while self.progress.is_empty() && self.pull().await {} };
        let _ = tokio::time::timeout(PROGRESS_PATIENCE, wait).await;
        !self.progress.is_empty()
    }

    fn patience(&self) -> Duration {
        if self.fault.is_some() { PATIENCE_WITH_FAULT } else { PATIENCE }
    }

    /// The progress request was repeated: `count` responses more than the compared one may follow.
    pub(super) fn repeated(&mut self, count: u32) {
        // The responses received so far are equal: nothing was written between them.
        let come = self.progress.split_off(self.progress.len().min(1)).len();
        self.late_count += count.saturating_sub(u32::try_from(come).unwrap_or(u32::MAX));
    }

    pub(super) fn take_progress(&mut self) -> Vec<pb::WatchResponse> {
        std::mem::take(&mut self.progress)
    }

    pub(super) fn take_unexpected(&mut self) -> Vec<pb::WatchResponse> {
        std::mem::take(&mut self.unexpected)
    }

    /// How the stream ended, for the error message.
    pub(super) fn ending(&self) -> String {
        let reply = &self.stream.reply;
        match (&reply.broken, reply.code) {
            (Some(broken), _) => format!("nothing, the stream broke: {broken}"),
            (None, Some(code)) => format!("nothing, the stream ended: {code} {}", reply.text),
            (None, None) => "nothing".to_owned(),
        }
    }
}
