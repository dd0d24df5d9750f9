//! Reads and writes of keys.

use std::ops::ControlFlow;

use bytes::Bytes;
use config::Limits;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};
use prost::Message;
use replication::messages::Query;
use state::command::keyspace::DeleteInSteps;
use state::command::{Compact, DeleteRange, Operation, Range, Replay};
use state::outcome::{DeleteOutcome, Outcome, PutOutcome, RangeOutcome, TxnOutcome, TxnResponse};
use state::{KeyRange, Revision};
use telemetry::metrics::METRICS;

use super::list_throttle::{ListCost, has_scan};
use super::validate::{self, TXN_OPS_FACTOR, TxnKind, TxnOpsMax};
use crate::caller::RequestNotes;
use crate::{Caller, EtcdError, KeyspaceApi, List, PartialReply, Reply, Result, mismatched};

/// The key that `endpoint health` reads.
const HEALTH_KEY: &str = "health";

/// A tenant deletes more keys in steps of this many, which take a few milliseconds each.
const DELETED_KEYS_PER_STEP: u32 = 4096;

/// Counts a transaction and its steps, as etcd does.
fn count(outcome: &TxnOutcome) {
    METRICS.requests.txns.inc();
    for response in &outcome.responses {
        match response {
            TxnResponse::Range(_) => METRICS.requests.ranges.inc(),
            TxnResponse::Put(_) => METRICS.requests.puts.inc(),
            TxnResponse::DeleteRange(_) => METRICS.requests.deletes.inc(),
            TxnResponse::Txn(inner) => count(inner),
        }
    }
}

impl KeyspaceApi {
    /// Reads the keys of a range.
    ///
    /// # Errors
    /// See [`EtcdError`]. This is the same for all calls.
    pub async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<Reply<RangeOutcome>> {
        self.complete(caller, self.range_partly(caller, request).await?).await
    }

    /// The same for an adapter that sends a large response in [pieces](KeyspaceApi::pieces).
    pub async fn range_partly(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<PartialReply<RangeOutcome>> {
        caller.notes.set_range(&request.key, &request.range_end);
        let range = validate::range(request)?;
        if !range.serializable {
            self.read_barrier(caller).await?;
        }
        let is_health_check = range.key == HEALTH_KEY;
        let range = self.authorize(caller, range).await.map_err(|error| match error {
            // `endpoint health` takes only etcd's own rejection for a success.
            EtcdError::TenantClosed | EtcdError::DefaultClosed if is_health_check => {
                EtcdError::PermissionDenied
            }
            error => error,
        })?;
        let (outcome, unread) = self.read(caller, &range).await?;
        self.recheck_permission(&range)?;
        METRICS.requests.ranges.inc();
        // The header has the revision of the store, even if the request reads an older one.
        let reply = Reply { header: self.store.header_of_read(outcome.revision), outcome };
        Ok(PartialReply { reply, unread })
    }

    /// Reads the keys of a range step by step, in constant memory.
    pub async fn range_stream(&self, caller: &Caller, request: RangeRequest) -> Result<List> {
        let range = validate::range_stream(request)?;
        if !range.serializable {
            self.read_barrier(caller).await?;
        }
        let range = self.authorize(caller, range).await?;
        let list = self.list(caller, &range).await?;
        // From here on the list shows one view of the data.
        self.recheck_permission(&range)?;
        Ok(list)
    }

    /// The newest deletion of a key up to the revision `last`, unless the version that it has
    /// deleted is compacted. The caller has read at `last`, so no barrier is needed.
    pub async fn last_deletion(
        &self,
        caller: &Caller,
        key: Bytes,
        last: Revision,
    ) -> Result<Option<Revision>> {
        let range = Range { key: key.clone(), serializable: true, ..Range::default() };
        let range = self.authorize(caller, range).await?;
        let view = self.store.reader(&range).view_for(0)?;

        let mut deletion = None;
        let revisions = Revision(1)..=last.min(view.revision());
        view.index().scan_changes(&KeyRange::single(key), revisions, &mut 1, &mut |record| {
            if record.is_put() {
                return ControlFlow::Continue(());
            }
            deletion = Some(record.revision());
            ControlFlow::Break(())
        });

        self.recheck_permission(&range)?;
        Ok(deletion.filter(|it| Some(*it) > self.store.compacted()))
    }

    pub async fn put(&self, caller: &Caller, request: PutRequest) -> Result<Reply<PutOutcome>> {
        caller.notes.set_range(&request.key, &Bytes::new());
        let request_bytes = request.encoded_len();
        let operation = || validate::put(request.clone()).map(Operation::Put);
        self.check_quota(caller, validate::put_cost(&request), operation).await?;
        let put = Operation::Put(validate::put(request)?);
        let written = self.propose_partly(caller, put, request_bytes).await?;
        let Reply { header, outcome } = self.complete(caller, written).await?;
        let Outcome::Put(outcome) = outcome else { mismatched(&outcome) };
        METRICS.requests.puts.inc();
        Ok(Reply { header: header.at(outcome.revision), outcome })
    }

    pub async fn delete_range(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<Reply<DeleteOutcome>> {
        self.complete(caller, self.delete_range_partly(caller, request).await?).await
    }

    /// See [`KeyspaceApi::range_partly`].
    pub async fn delete_range_partly(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<PartialReply<DeleteOutcome>> {
        caller.notes.set_range(&request.key, &request.range_end);
        let request_bytes = request.encoded_len();
        let delete = validate::delete_range(request)?;
        let PartialReply { reply, unread } = match self.is_deleted_in_steps(&delete) {
            true => Box::pin(self.delete_in_steps(caller, delete, request_bytes)).await?,
            false => {
                self.propose_partly(caller, Operation::DeleteRange(delete), request_bytes).await?
            }
        };
        let Reply { header, outcome } = reply;
        let Outcome::DeleteRange(outcome) = outcome else { mismatched(&outcome) };
        METRICS.requests.deletes.inc();
        Ok(PartialReply { reply: Reply { header: header.at(outcome.revision), outcome }, unread })
    }

    fn is_deleted_in_steps(&self, delete: &DeleteRange) -> bool {
        self.tenancy.is_some()
            && !self
                .store
                .count_keys(&delete.keys())
                .is_ok_and(|count| count <= DELETED_KEYS_PER_STEP.into())
    }

    /// Only the client limits how long this takes.
    async fn delete_in_steps(
        &self,
        caller: &Caller,
        delete: DeleteRange,
        request_bytes: usize,
    ) -> Result<PartialReply<Outcome>> {
        let DeleteRange { key, range_end, prev_kv } = delete;
        let delete =
            DeleteInSteps { key, range_end, keys_per_step: DELETED_KEYS_PER_STEP, prev_kv };
        let caller = Caller { awaits_late_outcome: true, ..caller.clone() };
        self.propose_partly(&caller, Operation::DeleteInSteps(delete), request_bytes).await
    }

    /// Evaluates the conditions, then executes one of two lists of operations.
    pub async fn txn(&self, caller: &Caller, request: TxnRequest) -> Result<Reply<TxnOutcome>> {
        self.complete(caller, self.txn_partly(caller, request).await?).await
    }

    /// See [`KeyspaceApi::range_partly`].
    pub async fn txn_partly(
        &self,
        caller: &Caller,
        request: TxnRequest,
    ) -> Result<PartialReply<TxnOutcome>> {
        self.txn_with_limit(caller, request, self.txn_ops_max(caller)).await
    }

    /// No valid request has more operations, conditions or keys. Adapters count them before they decode a large request.
    pub fn request_fields_max(&self, caller: &Caller) -> usize {
        // Conditions and the branches that are not executed do not count for the limit on operations.
        self.txn_ops_max(caller)
            .total
            .saturating_mul(TXN_OPS_FACTOR)
            .max(2 * self.config().limits.batch_keys)
    }

    fn txn_ops_max(&self, caller: &Caller) -> TxnOpsMax {
        match caller.replay_revision {
            // The end of a lease, for example, may delete many keys at one revision.
            Some(_) if self.store.is_following() && self.is_authenticated(caller) => {
                usize::MAX.into()
            }
            _ => {
                let Limits { txn_ops: list, txn_total_ops, .. } = self.config().limits;
                txn_total_ops.map_or(list.into(), |total| TxnOpsMax { list, total: total.get() })
            }
        }
    }

    /// Whether the caller is a user, or needs to be none.
    fn is_authenticated(&self, caller: &Caller) -> bool {
        !self.is_secured()
            || self.identify_now(caller).is_ok_and(|principal| principal.user_name().is_some())
    }

    /// Like [`KeyspaceApi::txn_partly`], with another limit.
    pub(crate) async fn txn_with_limit(
        &self,
        caller: &Caller,
        request: TxnRequest,
        ops_max: TxnOpsMax,
    ) -> Result<PartialReply<TxnOutcome>> {
        note_first_range(&request, &caller.notes);
        let request_bytes = request.encoded_len();
        let _memory = caller.memory().reserve(validate::txn_memory_bytes(&request) as u64)?;
        let operation = || validate::txn(request.clone(), ops_max).map(Operation::Txn);
        self.check_quota(caller, validate::txn_cost(&request), operation).await?;
        let txn = validate::txn(request, ops_max).inspect_err(|error| {
            if *error == EtcdError::TooManyOps {
                METRICS.refused("txn_ops");
            }
        })?;
        let (kind, has_scan) = (validate::txn_kind(&txn), has_scan(&txn));
        if kind != TxnKind::Writes {
            let timer = METRICS.requests.read_only_txn_times.start();
            if kind == TxnKind::Reads {
                self.read_barrier(caller).await?;
            }
            let txn = self.authorize(caller, txn).await?;
            let (outcome, unread) = self.read_txn(caller, &txn).await?;
            self.recheck_permission(&txn)?;
            self.pause_after(caller, txn.principal(), ListCost::of_txn(&outcome, has_scan)).await?;
            count(&outcome);
            timer.succeeded();
            let reply = Reply { header: self.header().at(outcome.revision), outcome };
            return Ok(PartialReply { reply, unread });
        }
        let operation = match caller.replay_revision {
            Some(_) if !self.store.is_following() => return Err(EtcdError::NotFollowing),
            Some(revision) => Operation::Replay(Replay { revision, txn: Some(txn) }),
            None => Operation::Txn(txn),
        };
        let timer = METRICS.requests.txn_times.start();
        let PartialReply { reply, unread } =
            self.propose_partly(caller, operation, request_bytes).await?;
        let (header, outcome) = match reply {
            Reply { header, outcome: Outcome::Txn(outcome) } => (header, outcome),
            Reply { outcome, .. } => mismatched(&outcome),
        };
        count(&outcome);
        timer.succeeded();
        let cost = ListCost::of_txn(&outcome, has_scan);
        if cost.is_throttled()
            && let Ok(principal) = self.identify_now(caller)
        {
            // It was executed, so the client gets the answer even if there is no memory for a pause.
            let _ = self.pause_after(caller, &principal, cost).await;
        }
        Ok(PartialReply { reply: Reply { header: header.at(outcome.revision), outcome }, unread })
    }

    /// Makes revisions below this one unreadable, and removes their data.
    pub async fn compact(&self, caller: &Caller, request: CompactionRequest) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let CompactionRequest { revision, physical } = request;
        let compact = Operation::Compact(Compact { revision });
        let compacted = self.propose(caller, compact, request_bytes).await;
        // Even if the revision is already compacted, the call waits until the data is removed, and
        // then fails.
        if physical && matches!(compacted, Ok(_) | Err(EtcdError::Compacted)) {
            self.store.await_sweep(&self.authorize(caller, Query::AwaitSweep).await?).await?;
        }
        Ok(Reply { header: compacted?.header, outcome: () })
    }
}

/// Notes the first key of a transaction for the log of slow requests: that of its first comparison, or of its first step.
fn note_first_range(txn: &TxnRequest, notes: &RequestNotes) {
    if let Some(compare) = txn.compare.first() {
        return notes.set_range(&compare.key, &compare.range_end);
    }
    match txn.success.first().and_then(|op| op.request.as_ref()) {
        Some(Request::RequestRange(range)) => notes.set_range(&range.key, &range.range_end),
        Some(Request::RequestPut(put)) => notes.set_range(&put.key, &Bytes::new()),
        Some(Request::RequestDeleteRange(delete)) => {
            notes.set_range(&delete.key, &delete.range_end)
        }
        Some(Request::RequestTxn(txn)) => note_first_range(txn, notes),
        None => {}
    }
}
