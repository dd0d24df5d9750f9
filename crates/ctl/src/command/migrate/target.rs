//! The cluster that becomes a copy.
//!
//! MetaStore in the state [`FOLLOWING`] refuses a change that would get another revision than in the source. So several
//! changes can be on their way at once, and may be sent again. etcd has no such state: there, one change follows the other,
//! the revision is checked afterwards, and leases must be renewed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use metastore_client::{Client, Error, Event, EventKind, LeaseId, Reason, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::request_op::Request;
use tonic::metadata::MetadataValue;

use super::alarm::has_alarm;
use super::{FOLLOWING, newest_revision, not_a_copy, set_alarm};
use crate::calls::Call;
use crate::failure::Failure;

/// Changes on their way to a target that checks their revisions.
const CHANGES_IN_FLIGHT_MAX: usize = 64;

/// The refusal of MetaStore if a change would get another revision than in the source.
const OTHER_REVISION: &str = "etcdserver: the change would get another revision";

/// Attempts to send a change, one after the other.
const ATTEMPTS_MAX: u32 = 5;

/// The lifetime of a lease that has ended in the source before it was copied. Its keys are deleted by a later event.
const ENDED_LEASE_TTL: Duration = Duration::from_secs(60);

/// The interval in which etcd's leases are renewed: half of the shortest lifetime.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// Leases that are renewed or looked up at the same time.
const LEASES_AT_ONCE: usize = 100;

/// The answer to an executed request.
pub(crate) struct Answer {
    pub(crate) response: Result<pb::TxnResponse, Error>,
    pub(crate) latency: Duration,
}

impl Answer {
    /// Whether the request was not executed because another one was not, or not yet.
    pub(crate) fn is_out_of_order(&self) -> bool {
        matches!(&self.response, Err(Error::Refused { message, .. }) if message == OTHER_REVISION)
    }
}

pub(crate) struct Target {
    client: Client,
    /// Of the last change that was copied.
    revision: i64,
    /// Whether it checks the revisions of changes.
    is_following: bool,
    leases: BTreeSet<LeaseId>,
}

impl Target {
    pub(crate) async fn open(client: Client) -> Result<Target, Failure> {
        let is_following = has_alarm(&client, FOLLOWING).await?;
        if !is_following {
            // Ends with the program.
            tokio::spawn(renew_leases(client.clone()));
        }
        let leases = client.leases().await?.into_iter().collect();
        let revision = newest_revision(&client).await?;
        Ok(Target { client, revision, is_following, leases })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Notes that a lease was revoked, so that a new one with its id is copied.
    pub(crate) fn forget_lease(&mut self, id: LeaseId) {
        self.leases.remove(&id);
    }

    /// Repeats all changes, each at its own revision.
    pub(crate) async fn replay(
        &mut self,
        source: &Client,
        events: &[Event],
    ) -> Result<(), Failure> {
        self.grant_leases(source, events).await?;
        let changes: Vec<&[Event]> =
            events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision).collect();
        let mut attempts_count = 0;
        loop {
            let copied = changes.partition_point(|events| revision_of(events) <= self.revision);
            let Some(next) = changes.get(copied) else { return Ok(()) };
            if revision_of(next) != self.revision + 1 {
                let missing = self.revision + 1;
                return Err(not_a_copy(format!("the source has no event of revision {missing}")));
            }
            let in_flight_max = self.in_flight_max();
            let sent = changes[copied..].iter().take(in_flight_max);
            let answers = join_all(sent.map(|events| self.send(events))).await;
            let error = answers.into_iter().find_map(Result::err);
            let before = self.revision;
            let Some(error) = error else {
                let last = (copied + in_flight_max).min(changes.len()) - 1;
                self.revision = revision_of(changes[last]);
                continue;
            };
            // A change may have overtaken another one, or was executed although the connection was lost.
            self.revision = newest_revision(&self.client).await?;
            attempts_count = if self.revision > before { 0 } else { attempts_count + 1 };
            if attempts_count >= ATTEMPTS_MAX || !self.is_following && !error.is_temporary() {
                return Err(error.into());
            }
        }
    }

    /// Changes that can be on their way at the same time.
    pub(crate) fn in_flight_max(&self) -> usize {
        if self.is_following { CHANGES_IN_FLIGHT_MAX } else { 1 }
    }

    async fn send(&self, events: &[Event]) -> Result<(), Error> {
        self.send_txn(revision_of(events), request_of(events)).await.map(drop)
    }

    async fn send_txn(
        &self,
        revision: i64,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        let is_following = self.is_following;
        let send = |channel, mut request: tonic::Request<pb::TxnRequest>| async move {
            if is_following {
                let revision = MetadataValue::from(revision);
                request.metadata_mut().insert("metastore-revision", revision);
            }
            Call::send(channel, request).await
        };
        let answer = self.client.call(Rpc::once("Txn"), request, send).await?;
        match answer.header.as_ref().map_or(0, |header| header.revision) {
            found if found == revision => Ok(answer),
            _ => Err(Error::Protocol {
                what: "another revision: somebody else writes to the new cluster",
            }),
        }
    }

    /// Executes the requests that have caused the next changes in the source: one for each revision of the events, and at most
    /// [`Target::in_flight_max`]. After a failed one, the others fail as well.
    pub(crate) async fn execute(
        &mut self,
        source: &Client,
        events: &[Event],
        requests: Vec<pb::TxnRequest>,
    ) -> Result<Vec<Answer>, Failure> {
        self.grant_leases(source, events).await?;
        let changes = events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
        let revisions: Vec<i64> = changes.map(revision_of).collect();
        let target = &*self;
        let sent = revisions.iter().zip(requests).map(|(revision, request)| async move {
            let asked = Instant::now();
            let response = target.send_txn(*revision, request).await;
            Answer { response, latency: asked.elapsed() }
        });
        let answers = join_all(sent).await;
        let executed = answers.iter().take_while(|answer| answer.response.is_ok()).count();
        if let Some(last) = revisions[..executed].last() {
            self.revision = *last;
        }
        Ok(answers)
    }

    /// Creates the leases of new keys.
    async fn grant_leases(&mut self, source: &Client, events: &[Event]) -> Result<(), Failure> {
        let leases = events.iter().filter_map(|event| event.kv.lease);
        let new = leases.filter(|id| !self.leases.contains(id)).collect();
        self.copy_leases(source, new).await
    }

    async fn copy_leases(
        &mut self,
        source: &Client,
        leases: BTreeSet<LeaseId>,
    ) -> Result<(), Failure> {
        let new: Vec<LeaseId> = leases.into_iter().collect();
        for ids in new.chunks(LEASES_AT_ONCE) {
            try_join_all(ids.iter().map(|id| self.copy_lease(source, *id))).await?;
            self.leases.extend(ids);
        }
        Ok(())
    }

    async fn copy_lease(&self, source: &Client, id: LeaseId) -> Result<(), Error> {
        let ttl = source.lease_status(id).await?.map_or(ENDED_LEASE_TTL, |lease| lease.ttl);
        let ttl = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let request = pb::LeaseGrantRequest { id: id.0, ttl };
        let rpc = Rpc::repeatable("LeaseGrant");
        match self.client.call(rpc, request, Call::send).await {
            Err(Error::Refused { reason: Reason::LeaseExists, .. }) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Creates the leases that have no keys, and removes those that have ended in the source.
    pub(crate) async fn match_leases(&mut self, source: &Client) -> Result<(), Failure> {
        let expected: BTreeSet<LeaseId> = source.leases().await?.into_iter().collect();
        self.leases = self.client.leases().await?.into_iter().collect();
        let missing = expected.difference(&self.leases).copied().collect();
        self.copy_leases(source, missing).await?;
        let ended: Vec<LeaseId> = self.leases.difference(&expected).copied().collect();
        for id in ended {
            // The event that deletes its keys may not have arrived. To revoke the lease would delete them, too.
            let status = self.client.lease_status(id).await?;
            if status.is_some_and(|lease| lease.keys.is_empty()) {
                self.client.revoke(id).await?;
                self.leases.remove(&id);
            }
        }
        Ok(())
    }

    /// Lets clients write.
    pub(super) async fn take_writes(&self) -> Result<(), Failure> {
        if self.is_following {
            set_alarm(&self.client, AlarmAction::Deactivate, FOLLOWING).await?;
        }
        Ok(())
    }
}

pub(crate) fn revision_of(events: &[Event]) -> i64 {
    events.first().map_or(0, |event| event.kv.mod_revision)
}

/// A transaction with the same effect.
pub(crate) fn request_of(events: &[Event]) -> pb::TxnRequest {
    let success = events.iter().map(operation).collect();
    pb::TxnRequest { success, ..pb::TxnRequest::default() }
}

fn operation(event: &Event) -> pb::RequestOp {
    let (key, value) = (event.kv.key.clone(), event.kv.value.clone());
    let request = match event.kind {
        EventKind::Put => {
            let lease = event.kv.lease.map_or(0, |id| id.0);
            Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() })
        }
        EventKind::Delete => {
            Request::RequestDeleteRange(pb::DeleteRangeRequest { key, ..Default::default() })
        }
    };
    pb::RequestOp { request: Some(request) }
}

/// Their owners renew them in the source.
async fn renew_leases(client: Client) {
    loop {
        // After an error the next round may come in time.
        let leases = client.leases().await.unwrap_or_default();
        for ids in leases.chunks(LEASES_AT_ONCE) {
            join_all(ids.iter().map(|id| client.keep_alive_once(*id))).await;
        }
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
}
