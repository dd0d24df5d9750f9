//! The cluster that becomes a copy.
//!
//! MetaStore in the state [`FOLLOWING`] refuses a change that would get another revision than in the source. So several
//! changes can be on their way at once, and may be sent again. etcd has no such state: there, one change follows the other,
//! the revision is checked afterwards, and leases must be renewed.
//!
//! A keyspace has space for each single change if it has the limits of its source. But it keeps history and leases for longer, so
//! these are removed when it reaches a limit.

mod leases;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ctl_core::calls::send;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use futures_util::FutureExt as _;
use metastore_client::{Client, Error, Event, Get, KeyRange, KeyValue, LeaseId, Reason, Rpc};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use tokio::task::JoinSet;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::alarm::{FOLLOWING, disarm, has_alarm, set_alarm};
use super::change::{Change, key_after, revision_of};
use super::comparison::compact_like_source;
use super::ends::is_tenant;
use super::{newest_revision, not_a_copy};
pub(super) use leases::renew;
use leases::renew_leases;

/// Changes on their way to a target that checks their revisions.
const CHANGES_IN_FLIGHT_MAX: usize = 64;

/// The refusal of MetaStore if a change would get another revision than in the source.
const OTHER_REVISION: &str = "etcdserver: the change would get another revision";

/// Attempts to send a change, one after the other.
const ATTEMPTS_MAX: u32 = 5;

/// The answer to an executed request.
pub struct Answer {
    pub response: Result<pb::TxnResponse, Error>,
    pub latency: Duration,
}

impl Answer {
    /// Whether the request was not executed because another one was not, or not yet.
    pub fn is_out_of_order(&self) -> bool {
        matches!(&self.response, Err(Error::Refused { message, .. }) if message == OTHER_REVISION)
    }
}

pub struct Target {
    client: Client,
    /// Of the last change that was copied.
    revision: i64,
    /// Whether it checks the revisions of changes.
    is_following: bool,
    leases: BTreeSet<LeaseId>,
    /// Empty if the target expires no leases.
    renewals: JoinSet<()>,
}

impl Target {
    pub async fn open(client: Client) -> Result<Target, Failure> {
        let is_following = has_alarm(&client, FOLLOWING).await?;
        let mut renewals = JoinSet::new();
        if !is_following {
            renewals.spawn(renew_leases(client.clone()).boxed());
        }
        let leases = client.leases().await?.into_iter().collect();
        let revision = newest_revision(&client).await?;
        Ok(Target { client, revision, is_following, leases, renewals })
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub(super) fn is_following(&self) -> bool {
        self.is_following
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    /// A change may have been executed although its response was lost.
    pub(super) async fn read_revision(&mut self) -> Result<(), Failure> {
        self.revision = newest_revision(&self.client).await?;
        Ok(())
    }

    /// The keys of a range, without their values.
    pub(super) async fn keys(&self, range: KeyRange) -> Result<Vec<KeyValue>, Error> {
        let (mut pages, mut keys) = (self.client.pages(Get::range(range).keys_only()), Vec::new());
        while let Some(page) = pages.next().await? {
            keys.extend(page);
        }
        Ok(keys)
    }

    /// Notes that a lease was revoked, so that a new one with its id is copied.
    pub fn forget_lease(&mut self, id: LeaseId) {
        self.leases.remove(&id);
    }

    /// Repeats all changes, each at its own revision.
    pub async fn replay(&mut self, source: &Client, events: &[Event]) -> Result<(), Failure> {
        let changes = events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
        self.apply(source, &changes.map(Change::of).collect::<Vec<_>>()).await
    }

    /// Skips the changes that the target has, and executes the others.
    pub(super) async fn apply(
        &mut self,
        source: &Client,
        changes: &[Change],
    ) -> Result<(), Failure> {
        let missing =
            |copied| &changes[changes.partition_point(|change| change.revision <= copied)..];
        let (mut attempts_count, mut window) = (0, CHANGES_IN_FLIGHT_MAX);
        loop {
            let (before, missing) = (self.revision, missing(self.revision));
            let Some(next) = missing.first() else { return Ok(()) };
            if next.revision != before + 1 {
                return Err(not_a_copy(format!(
                    "the source has no event of revision {}",
                    before + 1
                )));
            }
            let some = &missing[..missing.len().min(window)];
            let sent = async {
                self.grant_leases(source, some.iter().flat_map(Change::leases)).await?;
                self.send_some(some).await
            };
            let error = match sent.await {
                Ok(revision) => {
                    (self.revision, attempts_count) = (revision, 0);
                    continue;
                }
                Err(error @ Error::Unreachable { .. }) => return Err(error.into()),
                Err(error) => error,
            };
            // A change may have overtaken another one, or was executed although the connection was lost.
            self.read_revision().await?;
            attempts_count = if self.revision > before { 0 } else { attempts_count + 1 };
            if attempts_count >= ATTEMPTS_MAX || !self.is_following && !error.is_temporary() {
                return Err(rejected(error));
            }
            if is_limit(&error.into()) {
                window = 1;
                if attempts_count > 1 {
                    // Leases that the source has granted after this change may be in the way.
                    self.revoke_unused(&BTreeSet::new()).await?;
                }
                self.make_space(source).await?;
            }
        }
    }

    /// Removes the leases and the history that the source no longer has.
    pub(super) async fn make_space(&mut self, source: &Client) -> Result<(), Failure> {
        self.revoke_unused(&source.leases().await?.into_iter().collect()).await?;
        let no_space = AlarmType::Nospace.into();
        // The alarm of a whole cluster stays: after each disarming, it would take one more write above its quota.
        if has_alarm(&self.client, no_space).await? && is_tenant(&self.client).await {
            compact_like_source(source, &self.client, self.revision).await?;
            disarm(&self.client, no_space).await?;
        }
        Ok(())
    }

    /// Executes at least the first change, and returns the revision of the last one that it has executed.
    async fn send_some(&self, changes: &[Change]) -> Result<i64, Error> {
        let small = changes.iter().take(self.in_flight_max());
        let small: Vec<&Change> = small.take_while(|change| !change.is_mass_deletion()).collect();
        if let Some(last) = small.last() {
            return self.send(&small).await.map(|()| last.revision);
        }
        let change = &changes[0];
        let bounds = change.deleted_keys().min().zip(change.deleted_keys().max());
        let (first, last) = bounds.expect("a mass deletion has keys");
        let existing = self.keys(KeyRange::between(first.clone(), key_after(last))).await?;
        self.send(&[&change.with_ranges(existing.into_iter().map(|kv| kv.key).collect())]).await?;
        Ok(change.revision)
    }

    /// Changes that can be on their way at the same time.
    pub fn in_flight_max(&self) -> usize {
        if self.is_following { CHANGES_IN_FLIGHT_MAX } else { 1 }
    }

    /// Sends all changes to the same member. Through several, most would overtake each other and be rejected.
    async fn send(&self, changes: &[&Change]) -> Result<(), Error> {
        let send = |channel: Channel, call: Request<()>| async move {
            let sent = changes.iter().map(|change| {
                let mut txn = change.request();
                if !self.is_following {
                    // An attempt that has timed out may still be executed.
                    txn.compare.extend(change.is_not_applied());
                }
                send!(KvClient.txn)(
                    channel.clone(),
                    self.request(call.metadata(), change.revision, txn),
                )
            });
            let answers: Result<Vec<_>, Status> = join_all(sent).await.into_iter().collect();
            answers.map(Response::new)
        };
        let answers = self.client.call(Rpc::of(Method::Txn), (), send).await?;
        let mut answers = answers.iter().zip(changes);
        answers.try_for_each(|(answer, change)| check_revision(answer.get_ref(), change.revision))
    }

    async fn send_txn(&self, revision: i64, txn: pb::TxnRequest) -> Result<pb::TxnResponse, Error> {
        let send = |channel, call: Request<()>| {
            send!(KvClient.txn)(channel, self.request(call.metadata(), revision, txn.clone()))
        };
        let answer = self.client.call(Rpc::of(Method::Txn), (), send).await?;
        check_revision(&answer, revision).map(|()| answer)
    }

    fn request(
        &self,
        metadata: &MetadataMap,
        revision: i64,
        txn: pb::TxnRequest,
    ) -> Request<pb::TxnRequest> {
        let mut request = Request::new(txn);
        request.metadata_mut().clone_from(metadata);
        if self.is_following {
            request.metadata_mut().insert("metastore-revision", MetadataValue::from(revision));
        }
        request
    }

    /// Executes the requests that have caused the next changes in the source: one for each revision of the events, and at most
    /// [`Target::in_flight_max`]. After a failed one, the others fail as well.
    pub async fn execute(
        &mut self,
        source: &Client,
        events: &[Event],
        requests: Vec<pb::TxnRequest>,
    ) -> Result<Vec<Answer>, Failure> {
        self.grant_leases(source, events.iter().filter_map(|event| event.kv.lease)).await?;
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

    /// Lets clients write. Each lease begins a whole lifetime.
    pub(super) async fn take_writes(&mut self) -> Result<(), Failure> {
        if self.is_following {
            set_alarm(&self.client, AlarmAction::Deactivate, FOLLOWING).await?;
        } else {
            renew(&self.client, &Vec::from_iter(self.leases.iter().copied())).await?;
            self.renewals.abort_all();
        }
        Ok(())
    }
}

fn check_revision(answer: &pb::TxnResponse, revision: i64) -> Result<(), Error> {
    match answer.header.as_ref().is_some_and(|header| header.revision == revision) {
        true => Ok(()),
        false => Err(Error::Protocol {
            what: "another revision: somebody else writes to the new cluster",
        }),
    }
}

/// Whether [`Target::make_space`] may help.
pub(super) fn is_limit(failure: &Failure) -> bool {
    failure.is(Reason::NoSpace) || failure.message().contains("too many leases")
}

/// Adds the flag that lets the target take a change.
fn rejected(error: Error) -> Failure {
    let is_too_large = error.to_string().contains("larger than max");
    let flag = match error.reason() {
        Some(Reason::TooManyOps) => "--max-txn-ops",
        Some(Reason::NoSpace) => "--quota-backend-bytes",
        reason if is_too_large || reason == Some(Reason::RequestTooLarge) => "--max-request-bytes",
        _ => return error.into(),
    };
    Failure::from(error)
        .advise(format!("Raise {flag} of the new cluster, and run the command again."))
}
