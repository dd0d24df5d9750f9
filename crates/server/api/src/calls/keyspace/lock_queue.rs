//! Locks and elections: a queue of keys with one prefix, in the order in which they were created.
//!
//! ```text
//! name/694d…01   created 12   has the lock, or leads
//! name/694d…07   created 15   waits until …01 is deleted
//! name/694d…09   created 21   waits until …07 is deleted
//! ```
//!
//! Each key waits only for the one before it, so that a release wakes one client. The keys are those of etcd's Go client, whose
//! programs can take part. Everything is done with the rights of the caller, by the calls that a client would use.
//!
//! A repeated request finds the key of the first one, whose member may still try to delete it. So each request writes the key,
//! and deletes it only if no other request has written it since.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use member::handle::Header;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::mvccpb::KeyValue;
use prost::Message;
use state::KeyRange;
use state::command::Operation;
use state::outcome::{TxnOutcome, TxnResponse};
use thread_group::task;

use super::range_changes::RangeChanges;
use super::validate;
use crate::{Caller, EtcdError, KeyspaceApi, Reply, Result};

/// The pause between two attempts to delete the key of a cancelled lock request: about the time of an election.
const LOCK_CLEANUP_PAUSE: Duration = Duration::from_secs(1);

/// These attempts continue for an hour at least.
const LOCK_CLEANUP_ATTEMPTS_MAX: u32 = 3600;

/// Charged for a task that waits for its write beyond the timeout.
const LOCK_TASK_BYTES: usize = 4 << 10;

/// The lifetime of a lease that the server grants because the client has none; etcd's number.
const LEASE_TTL_S: i64 = 60;

/// A key that takes part.
pub(crate) struct QueuedKey {
    api: Arc<KeyspaceApi>,
    caller: Caller,
    pub(crate) key: Bytes,
    pub(crate) lease: i64,
    /// When the key was created.
    pub(crate) create_revision: i64,
    /// The header of the transaction in which this request has written the key.
    pub(crate) header: Header,
    /// Whether it is deleted when this is dropped: no request has got the lock with it.
    is_temporary: bool,
}

impl QueuedKey {
    /// Creates the key for a name and a lease, or writes it again.
    pub(crate) async fn join(
        api: Arc<KeyspaceApi>,
        caller: Caller,
        name: &[u8],
        lease: i64,
        value: Bytes,
    ) -> Result<QueuedKey> {
        let caller = api.with_principal(caller).await?;
        let lease = api.lease_or_new(&caller, lease).await?;
        let key = key_of(name, lease);
        let get = pb::RangeRequest { key: key.clone(), ..pb::RangeRequest::default() };
        let put = pb::PutRequest { key: key.clone(), value, lease, ..pb::PutRequest::default() };
        let put = Request::RequestPut(put);
        let create = if_created_at(key.clone(), 0, put.clone());
        let header = Header::default();
        let queued =
            QueuedKey { api, caller, key, lease, create_revision: 0, header, is_temporary: false };
        // An existing key takes a second transaction. So requests that were abandoned during a stall do not write it, and the
        // first of them can delete it.
        let queued = queued.write_in_task(create.clone()).await?;
        if queued.is_temporary {
            return Ok(queued);
        }
        let again = [put, Request::RequestRange(get), Request::RequestRange(first_created(name))];
        queued.write_in_task(pb::TxnRequest { failure: again.map(op).into(), ..create }).await
    }

    /// A client may leave at any moment, and a write may be applied after its timeout. So a task writes the key, and drops the
    /// result if nobody waits for it any more.
    async fn write_in_task(self, txn: pb::TxnRequest) -> Result<QueuedKey> {
        let (api, begun) = (Arc::clone(&self.api), Instant::now());
        let time_max = api.config().raft.request_timeout();
        let written = tokio::time::timeout(time_max, task::spawn(self.write(txn))).await;
        // The task ends early only with the runtime.
        written
            .map_err(|_| EtcdError::from(api.store.timeout_cause(begun)))?
            .unwrap_or(Err(EtcdError::Stopped))
    }

    async fn write(mut self, txn: pb::TxnRequest) -> Result<QueuedKey> {
        // Without memory, the task ends with its timeout.
        let memory = self.api.late_lock_memory.take((LOCK_TASK_BYTES + txn.encoded_len()) as u64);
        let caller = Caller { awaits_late_outcome: memory.is_some(), ..self.caller.clone() };
        let partial = self.api.txn_with_limit(&caller, txn, usize::MAX.into()).await?;
        let Reply { header, outcome } = self.api.complete(&caller, partial).await?;
        self.header = header;
        self.create_revision =
            first_key(&outcome, 1).map_or(header.revision, |own| own.create_revision);
        // If the key existed and is the first, another request of the same client may hold the lock.
        self.is_temporary =
            outcome.succeeded || first_key(&outcome, 2).is_some_and(|first| first.key != self.key);
        Ok(self)
    }

    /// Waits until no older key exists under `name`. Then the key stays when this is dropped.
    ///
    /// # Errors
    /// [`EtcdError::SessionExpired`] if the own key was deleted meanwhile, for example because its lease has ended.
    /// [`EtcdError::Stopped`] if the member stops.
    pub(crate) async fn wait_for_turn(&mut self, name: &[u8]) -> Result<Header> {
        let own = pb::RangeRequest { key: self.key.clone(), ..pb::RangeRequest::default() };
        let older = pb::RangeRequest {
            max_create_revision: self.create_revision - 1,
            sort_order: SortOrder::Descend.into(),
            ..first_created(name)
        };
        // Of one moment: the own key may end just before the older one does, and then it is the turn of the next.
        let reads = vec![op(Request::RequestRange(own)), op(Request::RequestRange(older))];
        let reads = pb::TxnRequest { success: reads, ..pb::TxnRequest::default() };
        let mut has_waited = false;
        loop {
            let partial = self
                .api
                .txn_with_limit(&self.caller, reads.clone(), reads.success.len().into())
                .await?;
            let Reply { header, outcome } = self.api.complete(&self.caller, partial).await?;
            let own = first_key(&outcome, 0);
            let own = own.filter(|own| own.create_revision == self.create_revision);
            let own = own.ok_or(EtcdError::SessionExpired)?;
            let Some(previous) = first_key(&outcome, 1) else {
                self.is_temporary = false;
                if own.mod_revision != self.header.revision {
                    return self.take_over().await;
                }
                return Ok(if has_waited { header } else { self.header });
            };
            let deletion = wait_for_deletion(&self.api, &self.caller, &previous);
            let Some(deleted) = self.api.shared.draining.run_until_cancelled(deletion).await else {
                self.leave().await;
                return Err(EtcdError::Stopped);
            };
            deleted?;
            has_waited = true;
        }
    }

    /// Deletes the key before the client gets its answer: a member that stops ends its tasks with the last connection. The wait
    /// is short, because the other members may have stopped already.
    async fn leave(&mut self) {
        if self.is_temporary {
            let time_max = self.api.config().raft.election;
            let delete = Arc::clone(&self.api).delete_own(self.key.clone(), self.header.revision);
            self.is_temporary = tokio::time::timeout(time_max, delete).await.is_err();
        }
    }

    /// Writes the key once more after a later request has written it, so that the later request cannot delete it.
    async fn take_over(&self) -> Result<Header> {
        let (key, lease) = (self.key.clone(), self.lease);
        let put =
            pb::PutRequest { key: key.clone(), lease, ignore_value: true, ..Default::default() };
        let txn = if_created_at(key, self.create_revision, Request::RequestPut(put));
        let Reply { header, outcome } = self.api.txn(&self.caller, txn).await?;
        if outcome.succeeded { Ok(header) } else { Err(EtcdError::SessionExpired) }
    }
}

impl Drop for QueuedKey {
    fn drop(&mut self) {
        if self.is_temporary
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let api = Arc::clone(&self.api);
            task::spawn_on(&runtime, api.delete_own(self.key.clone(), self.header.revision));
        }
    }
}

impl KeyspaceApi {
    /// The lease of a request, or a new one if it has none.
    pub(crate) async fn lease_or_new(&self, caller: &Caller, lease: i64) -> Result<i64> {
        if lease != 0 {
            return Ok(lease);
        }
        let grant = pb::LeaseGrantRequest { ttl: LEASE_TTL_S, id: 0 };
        Ok(self.lease_grant(caller, grant).await?.outcome.id.0)
    }

    /// Deletes a key that this member has created for a client, unless it was written again. The client may have lost its
    /// permission meanwhile.
    ///
    /// A client that has given up usually goes on renewing its lease, so that the key would block the lock for ever. And it
    /// often gives up because the cluster has no leader or is overloaded. So one attempt is not enough.
    async fn delete_own(self: Arc<KeyspaceApi>, key: Bytes, mod_revision: i64) {
        let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
        let unchanged = TargetUnion::ModRevision(mod_revision);
        let txn = if_equal(key, CompareTarget::Mod, unchanged, Request::RequestDeleteRange(delete));
        let txn = validate::txn(txn, 1).expect("one operation on one key is valid");
        for _ in 0..LOCK_CLEANUP_ATTEMPTS_MAX {
            if self.store.inspect(|published| published.is_deleted) {
                return;
            }
            match self.store.propose_as_member(Operation::Txn(txn.clone())).await {
                Ok(_) | Err(EtcdError::Stopped | EtcdError::KeyspaceNotFound) => return,
                Err(_) => tokio::time::sleep(LOCK_CLEANUP_PAUSE).await,
            }
        }
        tracing::warn!(
            mod_revision,
            "the key of a cancelled lock request stays until its lease ends"
        );
    }
}

/// Waits until this key is deleted, or was created again.
async fn wait_for_deletion(api: &KeyspaceApi, caller: &Caller, key: &KeyValue) -> Result<()> {
    let mut changes = RangeChanges::watch(api, KeyRange::single(key.key.clone()))?;
    loop {
        changes.next().await?;
        let get = pb::RangeRequest {
            key: key.key.clone(),
            serializable: true,
            keys_only: true,
            ..pb::RangeRequest::default()
        };
        let found = api.range(caller, get).await?.outcome.kvs;
        if found.first().is_none_or(|found| decode(found).create_revision != key.create_revision) {
            return Ok(());
        }
    }
}

/// A request for the key under `name` that was created first.
pub(crate) fn first_created(name: &[u8]) -> pb::RangeRequest {
    let key = [name, b"/"].concat();
    // The byte after the slash, so that the range has all keys that begin with it.
    let range_end = [name, b"0"].concat().into();
    pb::RangeRequest {
        key: key.into(),
        range_end,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..pb::RangeRequest::default()
    }
}

/// `name/` and the lease in hexadecimal digits, as Go prints it.
pub(crate) fn key_of(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// A transaction that does this if the key was created at this revision; 0: if it does not exist.
pub(crate) fn if_created_at(key: Bytes, revision: i64, request: Request) -> pb::TxnRequest {
    if_equal(key, CompareTarget::Create, TargetUnion::CreateRevision(revision), request)
}

fn if_equal(key: Bytes, target: CompareTarget, to: TargetUnion, then: Request) -> pb::TxnRequest {
    let (result, target) = (CompareResult::Equal.into(), target.into());
    let equal = pb::Compare { result, target, key, target_union: Some(to), ..Default::default() };
    pb::TxnRequest { compare: vec![equal], success: vec![op(then)], failure: Vec::new() }
}

pub(crate) fn delete_if_created_at(key: Bytes, revision: i64) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..pb::DeleteRangeRequest::default() };
    if_created_at(key, revision, Request::RequestDeleteRange(delete))
}

pub(crate) fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

pub(crate) fn decode(key_value: &Bytes) -> KeyValue {
    KeyValue::decode(key_value.clone()).expect("the state machine has encoded it")
}

/// The first key that a step of a transaction has read.
fn first_key(outcome: &TxnOutcome, step: usize) -> Option<KeyValue> {
    let Some(TxnResponse::Range(range)) = outcome.responses.get(step) else { return None };
    range.kvs.first().map(decode)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::HeaderMap;
    use member::testing::TestMember;
    use state::command::DeleteRange;

    use super::*;
    use crate::caller::{Connection, RemoteAddress};
    use crate::limits::memory_budget::MemoryBudget;

    #[test]
    fn keys_are_those_of_the_go_client() {
        assert_eq!(key_of(b"a", 0x694d_0001), "a/694d0001");
        assert_eq!(key_of(b"a", -16), "a/-10");
        let range = first_created(b"a");
        let range = KeyRange::from_request(range.key, range.range_end);
        assert!(range.contains(b"a/\xff") && !range.contains(b"a") && !range.contains(b"a0"));
    }

    async fn join(member: &TestMember) -> QueuedKey {
        let cluster = crate::ClusterApi::new(member.handle.clone(), None).expect("threads");
        let api = Arc::clone(cluster.default_keyspace());
        let connection = Connection::new(RemoteAddress::Local, None, MemoryBudget::default());
        let caller = Caller::new(Arc::new(connection), &HeaderMap::new());
        QueuedKey::join(api, caller, b"a", 0, Bytes::new()).await.expect("created")
    }

    #[tokio::test]
    async fn a_caller_that_leaves_an_overloaded_member_leaves_the_queue() {
        let member = TestMember::start().await;
        let (first, mut second) = (join(&member).await, join(&member).await);
        member.refuse_next_command();
        drop(first);
        let before_expiry = Duration::from_secs(LEASE_TTL_S.unsigned_abs() / 2);
        let turn = tokio::time::timeout(before_expiry, second.wait_for_turn(b"a")).await;
        turn.expect("the first key is deleted").expect("the second one is not");
    }

    #[tokio::test]
    async fn the_late_cleanup_of_a_cancelled_request_does_not_release_the_lock_of_its_repetition() {
        let member = TestMember::start().await;
        let cancelled = join(&member).await;
        let (api, caller) = (Arc::clone(&cancelled.api), cancelled.caller.clone());
        let repeated =
            QueuedKey::join(Arc::clone(&api), caller, b"a", cancelled.lease, Bytes::new());
        let mut repeated = repeated.await.expect("found");
        repeated.wait_for_turn(b"a").await.expect("it has the lock");
        api.delete_own(cancelled.key.clone(), cancelled.create_revision).await;
        repeated.wait_for_turn(b"a").await.expect("it still has the lock");
    }

    #[tokio::test]
    async fn a_repeated_request_keeps_the_place_of_the_first_and_leaves_it_when_it_is_cancelled() {
        let member = TestMember::start().await;
        let (holder, first, mut last) =
            (join(&member).await, join(&member).await, join(&member).await);
        let (api, caller) = (Arc::clone(&first.api), first.caller.clone());
        let repeated =
            QueuedKey::join(Arc::clone(&api), caller.clone(), b"a", first.lease, "new".into());
        let repeated = repeated.await.expect("found");
        Arc::clone(&api).delete_own(first.key.clone(), first.header.revision).await;
        assert_eq!(api.range(&caller, first_created(b"a")).await.expect("read").outcome.count, 3);
        drop((repeated, holder));
        let before_expiry = Duration::from_secs(LEASE_TTL_S.unsigned_abs() / 2);
        let turn = tokio::time::timeout(before_expiry, last.wait_for_turn(b"a")).await;
        turn.expect("both keys are deleted").expect("the last one is not");
    }

    #[tokio::test]
    async fn a_key_that_has_ended_gets_no_turn() {
        let member = TestMember::start().await;
        let mut joined = join(&member).await;
        let key = joined.key.clone();
        member.propose(Operation::DeleteRange(DeleteRange { key, ..Default::default() })).await;
        // The next in the queue sees no older key either.
        assert_eq!(joined.wait_for_turn(b"a").await, Err(EtcdError::SessionExpired));
    }
}
