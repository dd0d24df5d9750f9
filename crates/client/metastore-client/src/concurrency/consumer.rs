//! Takes values from a queue in the background, so that a cancelled call loses none.
//!
//! ```text
//! dequeue ─▶ task: find the first key ─▶ delete it ─▶ its value ─┬▶ this call, or the next one
//!                                                                └▶ no call comes: enqueue it again
//! ```

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_core::future::BoxFuture;
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::Client;
use crate::error::Error;
use crate::kv::{Delete, Get, KeyRange, KeyValue};
use crate::txn::{Compare, Txn};
use crate::watch::Watch;

/// How long the task waits for the next call. Other consumers cannot get its value meanwhile.
const NEXT_CALL_WAIT: Duration = Duration::from_secs(1);

/// Adds a value below a prefix, in the layout of one kind of queue.
pub(super) type Enqueue = fn(Client, String, Vec<u8>) -> BoxFuture<'static, Result<(), Error>>;

/// The clones of a queue share it.
#[derive(Debug)]
pub(super) struct Consumer {
    client: Client,
    first: Get,
    enqueue: Enqueue,
    /// The removals whose calls were cancelled, the oldest first.
    abandoned: Mutex<VecDeque<Removal>>,
}

/// The removal of one value, which its task shares with one call after the other.
#[derive(Clone, Debug)]
struct Removal {
    state: watch::Sender<State>,
    runtime: runtime::Id,
}

#[derive(Debug, Default)]
struct State {
    has_call: bool,
    /// Reveals a call that was cancelled before the task could see it.
    calls_count: u64,
    has_ended: bool,
    /// A deleted key, or why there is none.
    result: Option<Result<KeyValue, Error>>,
}

/// Leaves its removal to the next call if it is dropped early.
struct Call<'a> {
    consumer: &'a Consumer,
    removal: Removal,
}

struct RemovalTask {
    consumer: Arc<Consumer>,
    removal: Removal,
}

impl Consumer {
    /// `sorted` reads the keys in the order in which they are taken.
    pub(super) fn new(client: &Client, sorted: Get, enqueue: Enqueue) -> Arc<Consumer> {
        let abandoned = Mutex::default();
        Arc::new(Consumer { client: client.clone(), first: sorted.limit(1), enqueue, abandoned })
    }

    /// Cancel safe.
    pub(super) async fn dequeue(self: &Arc<Consumer>) -> Result<Bytes, Error> {
        loop {
            let call = Call { consumer: self, removal: self.continued_or_new() };
            call.removal.state.send_modify(|state| {
                state.has_call = true;
                state.calls_count += 1;
            });

            call.removal.until(|state| state.result.is_some() || state.has_ended).await;
            if let Some(result) = call.removal.take_result() {
                call.removal.end();
                return result.map(|kv| kv.value);
            }
        }
    }

    fn continued_or_new(self: &Arc<Consumer>) -> Removal {
        let runtime = Handle::current().id();
        let mut abandoned = self.abandoned();
        abandoned.retain(|it| !it.is_over());

        // Another runtime may not run for a long time.
        let finished = abandoned.iter().position(|it| it.state.borrow().result.is_some());
        let usable = finished.or_else(|| abandoned.iter().position(|it| it.runtime == runtime));

        usable.and_then(|index| abandoned.remove(index)).unwrap_or_else(|| {
            let removal = Removal { state: watch::Sender::default(), runtime };
            tokio::spawn(
                RemovalTask { consumer: Arc::clone(self), removal: removal.clone() }.run(),
            );
            removal
        })
    }

    fn abandoned(&self) -> MutexGuard<'_, VecDeque<Removal>> {
        self.abandoned.lock().unwrap_or_else(PoisonError::into_inner)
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
}

impl RemovalTask {
    async fn run(self) {
        let Some(result) = self.remove_first().await.transpose() else { return };
        self.removal.state.send_modify(|state| state.result = Some(result));

        loop {
            // A write during an outage would have an unknown outcome, so a read goes first.
            let probe = async {
                self.removal.until_unwanted().await;
                self.consumer.client.get(self.consumer.first.clone().keys_only()).await
            };
            let probed = tokio::select! {
                () = self.removal.until(|state| !matches!(state.result, Some(Ok(_)))) => return,
                probed = probe => probed,
            };

            if !probed.is_err_and(|error| error.is_temporary())
                && let Err(error) = self.put_back().await
                && (error.may_have_been_executed() || !error.is_temporary())
            {
                return tracing::warn!(%error, "the value of a cancelled dequeue may be lost");
            }
        }
    }

    /// `None` if no call wants a value any more.
    async fn remove_first(&self) -> Result<Option<KeyValue>, Error> {
        let RemovalTask { consumer, removal } = self;
        let has_call = || removal.state.borrow().has_call;
        let is_forgettable = |error: &Error| error.is_temporary() && !has_call();

        let mut has_read_again = false;
        while removal.is_wanted().await {
            let found = tokio::select! {
                found = consumer.find_first() => found,
                () = removal.until_unwanted() => break,
            };
            if found.as_ref().is_err_and(is_forgettable) {
                break;
            }
            let Some(kv) = found? else { continue };

            // The next call may find another key first. Short calls must make progress, though.
            if !has_call() && !std::mem::replace(&mut has_read_again, true) {
                continue;
            }
            if !removal.is_wanted().await {
                break;
            }

            let remove = Txn::new()
                .when(Compare::mod_revision(kv.key.clone()).equals(kv.mod_revision))
                .then(Delete::key(kv.key.clone()));
            match consumer.client.txn(remove).await {
                Ok(answer) if answer.succeeded => return Ok(Some(kv)),
                Err(error) if error.may_have_been_executed() || !is_forgettable(&error) => {
                    return Err(error);
                }
                // Another program was faster, or nothing has happened.
                _ => {}
            }
        }
        Ok(None)
    }

    /// Enqueues the value that no call has fetched. It keeps the value if that surely fails.
    async fn put_back(&self) -> Result<(), Error> {
        let Some(Ok(kv)) = self.removal.take_result() else { return Ok(()) };
        let prefix = kv.key_str().rsplit_once('/').unwrap_or_default().0.to_owned();
        let added =
            (self.consumer.enqueue)(self.consumer.client.clone(), prefix, kv.value.to_vec());

        added.await.inspect_err(|error| {
            if !error.may_have_been_executed() {
                self.removal.state.send_modify(|state| state.result = Some(Ok(kv)));
            }
        })
    }
}

impl Removal {
    fn take_result(&self) -> Option<Result<KeyValue, Error>> {
        let mut result = None;
        self.state.send_modify(|state| result = state.result.take());
        result
    }

    fn end(&self) {
        self.state.send_modify(|state| state.has_ended = true);
    }

    fn is_over(&self) -> bool {
        let state = self.state.borrow();
        state.has_ended && state.result.is_none()
    }

    /// Whether a call waits now, or begins soon.
    async fn is_wanted(&self) -> bool {
        let calls_count = self.state.borrow().calls_count;
        let call = self.until(|state| state.has_call || state.calls_count > calls_count);
        timeout(NEXT_CALL_WAIT, call).await.is_ok()
    }

    async fn until_unwanted(&self) {
        while self.is_wanted().await {
            self.until(|state| !state.has_call).await;
        }
    }

    async fn until(&self, condition: impl Fn(&State) -> bool) {
        // The sender lives as long as `self`.
        let _ = self.state.subscribe().wait_for(condition).await;
    }
}

impl Drop for RemovalTask {
    fn drop(&mut self) {
        self.removal.end();
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.removal.state.send_modify(|state| state.has_call = false);
        if !self.removal.is_over() {
            self.consumer.abandoned().push_back(self.removal.clone());
        }
    }
}
