//! Takes values from a queue in the background, so that a cancelled call loses none.
//!
//! ```text
//! dequeue ─▶ task: find the first key ─▶ delete it ─▶ its value ─┬▶ this call, or the next one
//!                                                                └▶ no call comes: enqueue it again
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_core::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::Client;
use crate::error::Error;
use crate::kv::{Delete, Get, KeyRange, KeyValue};
use crate::txn::{Compare, Txn};
use crate::watch::Watch;

/// How long the task waits for the next call. Other consumers cannot get its value meanwhile.
const NEXT_CALL_WAIT: Duration = Duration::from_secs(1);

/// After so many failures, only the next call can save the value. The queue may have been dropped,
/// and then its task must end.
const PUT_BACK_ATTEMPTS_MAX: usize = 60;

/// Adds a value below a prefix, in the layout of one kind of queue.
pub(super) type Enqueue = fn(Client, String, Vec<u8>) -> BoxFuture<'static, Result<(), Error>>;

/// The clones of a queue share it.
#[derive(Debug)]
pub(super) struct Consumer {
    client: Client,
    first: Get,
    enqueue: Enqueue,
    state: watch::Sender<State>,
}

#[derive(Debug, Default)]
struct State {
    waiting_calls: usize,
    /// Reveals a call that was cancelled before the task could see it.
    begun_calls: u64,
    has_task: bool,
    /// A deleted key, or why there is none.
    result: Option<Result<KeyValue, Error>>,
}

/// Counts as waiting until it is dropped.
struct Call<'a>(&'a Consumer);

/// Takes one value. There is one at a time: two would compete for the same key.
struct TakeTask(Arc<Consumer>);

impl Consumer {
    /// `sorted` reads the keys in the order in which they are taken.
    pub(super) fn new(client: &Client, sorted: Get, enqueue: Enqueue) -> Arc<Consumer> {
        let state = watch::Sender::default();
        Arc::new(Consumer { client: client.clone(), first: sorted.limit(1), enqueue, state })
    }

    /// Cancel safe.
    pub(super) async fn dequeue(self: &Arc<Consumer>) -> Result<Bytes, Error> {
        let _call = Call::begin(self);
        loop {
            if let Some(result) = self.take_result() {
                return result.map(|kv| kv.value);
            }

            if self.state.send_if_modified(|state| !std::mem::replace(&mut state.has_task, true)) {
                tokio::spawn(TakeTask(Arc::clone(self)).run());
            }
            self.until(|state| state.result.is_some() || !state.has_task).await;
        }
    }

    /// `None` if no call wants a value any more.
    async fn take_first(&self) -> Result<Option<KeyValue>, Error> {
        while self.is_wanted().await {
            let found = tokio::select! {
                found = self.find_first() => found?,
                () = self.until_unwanted() => break,
            };
            let Some(kv) = found else { continue };
            if !self.is_wanted().await {
                break;
            }

            let take = Txn::new()
                .when(Compare::mod_revision(kv.key.clone()).equals(kv.mod_revision))
                .then(Delete::key(kv.key.clone()));
            // Otherwise another program was faster.
            if self.client.txn(take).await?.succeeded {
                return Ok(Some(kv));
            }
        }
        Ok(None)
    }

    /// If the queue is empty, it returns `None` as soon as that may have changed.
    async fn find_first(&self) -> Result<Option<KeyValue>, Error> {
        let mut answer = self.client.get(self.first.clone()).await?;
        if let Some(kv) = answer.kvs.pop() {
            return Ok(Some(kv));
        }

        let range = KeyRange { key: self.first.0.key.clone(), end: self.first.0.range_end.clone() };
        let watch = Watch::range(range).after(answer.revision).without_deletes();
        match self.client.watch(watch).await?.next().await {
            Ok(_) | Err(Error::Compacted { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Enqueues the value that no call has fetched. It keeps the value if that surely fails.
    async fn put_back(&self) {
        let Some(Ok(kv)) = self.take_result() else { return };
        let prefix = kv.key_str().rsplit_once('/').unwrap_or_default().0.to_owned();

        match (self.enqueue)(self.client.clone(), prefix, kv.value.to_vec()).await {
            Ok(()) => {}
            Err(error) if error.may_have_been_executed() => {
                tracing::warn!(key = %kv.key_str(), %error, "a value of a queue may be lost");
            }
            Err(_) => self.state.send_modify(|state| state.result = Some(Ok(kv))),
        }
    }

    fn take_result(&self) -> Option<Result<KeyValue, Error>> {
        let mut result = None;
        self.state.send_if_modified(|state| {
            result = state.result.take();
            result.is_some()
        });
        result
    }

    /// Whether a call waits now, or begins soon.
    async fn is_wanted(&self) -> bool {
        let begun_calls = self.state.borrow().begun_calls;
        let call = self.until(|state| state.waiting_calls > 0 || state.begun_calls > begun_calls);
        timeout(NEXT_CALL_WAIT, call).await.is_ok()
    }

    async fn until_unwanted(&self) {
        while self.is_wanted().await {
            self.until(|state| state.waiting_calls == 0).await;
        }
    }

    async fn until(&self, condition: impl Fn(&State) -> bool) {
        // The sender lives as long as `self`.
        let _ = self.state.subscribe().wait_for(condition).await;
    }
}

impl TakeTask {
    async fn run(self) {
        let TakeTask(consumer) = &self;
        // An earlier task may have left a result.
        if consumer.state.borrow().result.is_none() {
            let result = consumer.take_first().await.transpose();
            consumer.state.send_modify(|state| state.result = result);
        }

        for _ in 0..PUT_BACK_ATTEMPTS_MAX {
            // A write during an outage would have an unknown outcome, so a read goes first.
            let probe = async {
                consumer.until_unwanted().await;
                consumer.client.get(consumer.first.clone().keys_only()).await.is_ok()
            };
            tokio::select! {
                () = consumer.until(|state| state.result.is_none()) => return,
                is_reachable = probe => if is_reachable {
                    consumer.put_back().await;
                },
            }
        }
    }
}

impl Drop for TakeTask {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| state.has_task = false);
    }
}

impl Call<'_> {
    fn begin(consumer: &Consumer) -> Call<'_> {
        consumer.state.send_modify(|state| {
            state.waiting_calls += 1;
            state.begun_calls += 1;
        });
        Call(consumer)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| state.waiting_calls -= 1);
    }
}
