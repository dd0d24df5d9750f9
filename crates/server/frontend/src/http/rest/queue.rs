//! Appends a key to a queue, with a number that is larger than those of the earlier keys.
//!
//! The number is the revision after the one that the writer has read. Writers that read the same
//! revision want the same number, so those of one member take turns. A writer that loses against
//! another member offers several numbers in its next transaction, which takes the first free one.
//! Otherwise the leader's writers, which learn each revision first, would always win.
//!
//! A number is skipped only for a key that has used up a revision. So no number is larger than the
//! revision of its key, and the numbers keep growing after the queue was empty. But a number may
//! recur if its key is deleted between the read and the transaction of another member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conventions::prefix_end;
use http::StatusCode;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request as Step;
use metastore_proto::etcdserverpb::response_op::Response as Done;
use parking_lot::Mutex;
use state::KeyspaceId;
use thread_group::Local;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Problem;
use super::calls::Calls;

/// The wait for a turn. It is enough for hundreds of writers on a slow disk.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Attempts to create a key while other members do the same.
const ATTEMPTS_MAX: usize = 100;
/// The numbers in one transaction: one for each member of a large cluster.
const NUMBERS_MAX: usize = 7;
/// What a number adds to a transaction besides its value and its prefixes.
const NUMBER_BYTES: usize = 256;

type Queues = Mutex<BTreeMap<Queue, Arc<Semaphore>>>;

/// The queues that have writers on this member.
static QUEUES: Local<Arc<Queues>> = Local::new(Arc::default);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Queue {
    keyspace: KeyspaceId,
    prefix: Bytes,
}

/// The right to be the only writer of a queue on this member.
pub(super) struct Turn {
    queues: Arc<Queues>,
    queue: Queue,
    /// `None` during the wait.
    permit: Option<OwnedSemaphorePermit>,
}

pub(super) struct Created {
    pub(super) key: Bytes,
    pub(super) revision: i64,
}

impl Turn {
    pub(super) async fn wait(calls: &Calls, name: &[u8]) -> Result<Turn, Problem> {
        let prefix = [name.strip_suffix(b"/").unwrap_or(name), b"/"].concat().into();
        let queue = Queue { keyspace: calls.keyspace()?, prefix };
        // Without a quorum or a permission, all writers fail here together, and not in turn.
        calls.look_up(&queue.prefix).await?;

        let mut turn = Turn { queues: QUEUES.with(Arc::clone), queue, permit: None };

        let new = || Arc::new(Semaphore::new(1));
        let writers = Arc::clone(turn.queues.lock().entry(turn.queue.clone()).or_insert_with(new));
        let permit = tokio::time::timeout(WAIT_MAX, writers.acquire_owned()).await;
        turn.permit = Some(permit.map_err(|_| too_many())?.expect("it is never closed"));
        Ok(turn)
    }

    pub(super) async fn append(
        self,
        calls: &Calls,
        value: Bytes,
        lease: i64,
    ) -> Result<Created, Problem> {
        let put = pb::PutRequest { value, lease, ..Default::default() };

        for attempt in 0..ATTEMPTS_MAX {
            let read = calls.look_up(&self.queue.prefix).await?;
            let first = read.header.unwrap_or_default().revision + 1;
            let count = if attempt == 0 { 1 } else { self.queue.numbers_max(calls, &put) };

            let done = calls.call(&self.queue.txn(&put, first, count)).await?;
            if let Some(number) = taken(&done, first) {
                let revision = done.header.unwrap_or_default().revision;
                return Ok(Created { key: self.queue.key(number), revision });
            }
        }
        Err(too_many())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.permit = None;

        let mut queues = self.queues.lock();
        if queues.get(&self.queue).is_some_and(|writers| Arc::strong_count(writers) == 1) {
            queues.remove(&self.queue);
        }
    }
}

impl Queue {
    /// Each number takes two comparisons, four copies of the prefix and one of the value.
    fn numbers_max(&self, calls: &Calls, put: &pb::PutRequest) -> usize {
        let config = calls.services.cluster().config();
        let limits = &config.limits;
        let bytes = put.value.len() + 4 * self.prefix.len() + NUMBER_BYTES;
        let operations = limits.txn_total_ops.map_or(usize::MAX, |it| it.get());

        (limits.request_bytes / bytes).min(limits.txn_ops / 2).min(operations).clamp(1, NUMBERS_MAX)
    }

    /// Writes the key of `number` if that would be the last one, and else tries the next number,
    /// up to `count` in all.
    fn txn(&self, put: &pb::PutRequest, number: i64, count: usize) -> pb::TxnRequest {
        let key = self.key(number);
        let is_free = pb::Compare {
            key: key.clone(),
            target: CompareTarget::Create.into(),
            result: CompareResult::Equal.into(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Default::default()
        };
        // A reader that continues after the last key that it has seen would miss an earlier one.
        let is_last = pb::Compare {
            range_end: prefix_end(&self.prefix).into(),
            result: CompareResult::Less.into(),
            target_union: Some(TargetUnion::CreateRevision(number)),
            ..is_free.clone()
        };

        let step = |request| pb::RequestOp { request: Some(request) };
        let next = (count > 1).then(|| Step::RequestTxn(self.txn(put, number + 1, count - 1)));
        pb::TxnRequest {
            compare: vec![is_free, is_last],
            success: vec![step(Step::RequestPut(pb::PutRequest { key, ..put.clone() }))],
            failure: next.into_iter().map(step).collect(),
        }
    }

    fn key(&self, number: i64) -> Bytes {
        [&self.prefix[..], format!("{number:020}").as_bytes()].concat().into()
    }
}

/// The number that a transaction has taken, if its first one was `number`.
fn taken(done: &pb::TxnResponse, number: i64) -> Option<i64> {
    match done.responses.first()?.response.as_ref()? {
        Done::ResponseTxn(next) => taken(next, number + 1),
        _ => Some(number),
    }
}

fn too_many() -> Problem {
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "too many keys are created at the same time")
}
