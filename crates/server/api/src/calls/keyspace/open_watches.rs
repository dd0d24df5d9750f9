//! The watch streams of a member, which the list of clients can look into.
//!
//! A stream whose client does not read is never polled, so it could not respond to a message. Therefore its state is behind a
//! lock, which only its own task takes until somebody asks.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use member::requests::watch_queue::WatchQueue;
use parking_lot::Mutex;
use state::KeyspaceId;
use state::command::Principal;
use watch::stream::backlog::WatcherLag;
use watch::{LargeResponse, Outbox, StreamId, WatchRequest};

use super::authorized_watch::WatchState;
use crate::accounting::{Account, AccountId};
use crate::{Caller, KeyspaceApi, Pieces, Result};

/// A response and its decoded events take about so many times its size.
const DECODED_FACTOR: u64 = 3;

/// One watch stream, as its adapter has it.
pub struct AuthorizedWatch {
    state: Arc<Mutex<WatchState>>,
    api: Arc<KeyspaceApi>,
    key: StreamKey,
    /// This and `is_reading` repeat the state, so that each event takes the lock less often.
    queue: Arc<WatchQueue>,
    is_reading: bool,
}

#[derive(Default)]
pub(crate) struct OpenWatches(Mutex<BTreeMap<StreamKey, Weak<Mutex<WatchState>>>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StreamKey {
    account: AccountId,
    keyspace: KeyspaceId,
    stream: StreamId,
}

impl AuthorizedWatch {
    /// Opens a stream without watchers.
    pub fn open(api: Arc<KeyspaceApi>, caller: Caller) -> Result<AuthorizedWatch> {
        api.attribute(&caller, &api.identify_now(&caller).unwrap_or(Principal::Client(None)));
        let account = caller.notes.account().id().expect("it has just been attributed");
        let queue = Arc::new(WatchQueue::of_current_thread());
        let state = WatchState::open(Arc::clone(&api), caller, Arc::clone(&queue))?;
        let key = StreamKey { account, keyspace: api.keyspace(), stream: state.id() };
        let state = Arc::new(Mutex::new(state));
        api.shared.open_watches.0.lock().insert(key, Arc::downgrade(&state));
        Ok(AuthorizedWatch { state, api, key, queue, is_reading: false })
    }

    /// Creates or cancels a watcher, or asks for progress.
    pub fn request(&mut self, request: WatchRequest, outbox: &mut Outbox) -> Result<()> {
        self.state.lock().request(request, outbox)
    }

    /// Waits for events, a read or the time of a progress notification, and runs one step of the stream. Cancel safe.
    pub fn poll_step(
        &mut self,
        context: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> Poll<Result<()>> {
        let mut state = self.state.lock();
        let stepped = state.poll_step(context, outbox);
        self.is_reading = state.is_reading();
        stepped
    }

    /// The framed messages of a large response from the outbox. The adapter must await this before
    /// it sends the responses in front of it: until then, compactions wait for it.
    pub fn pieces(&self, response: Box<LargeResponse>) -> BoxFuture<'static, Result<Pieces>> {
        let api = Arc::clone(&self.api);
        let memory = self.state.lock().caller.memory().clone();
        Box::pin(async move { api.event_pieces(&memory, response).await })
    }

    /// Takes the responses for an adapter that decodes each as a whole.
    ///
    /// # Errors
    /// There is no memory for a large one.
    pub async fn take_messages(&self, outbox: &mut Outbox) -> Result<Vec<Bytes>> {
        let mut responses = outbox.take();
        if let Some(large) = responses.large.take() {
            let mut memory = self.state.lock().caller.memory().reserve(0)?;
            let mut pieces = self.pieces(large).await?;
            let mut joined = responses.framed.to_vec();
            while let Some(piece) = pieces.try_next().await? {
                memory.charge(DECODED_FACTOR * piece.len() as u64)?;
                joined.extend_from_slice(&piece);
            }

            joined.extend_from_slice(&responses.after);
            responses.framed = joined.into();
        }
        Ok(responses.messages().collect())
    }

    /// Whether the last step has left something for the next one.
    pub fn has_work(&self) -> bool {
        self.state.lock().has_work()
    }

    /// Whether new events wait for a step.
    pub fn has_events(&self) -> bool {
        !self.is_reading && !self.queue.is_empty()
    }
}

impl Drop for AuthorizedWatch {
    fn drop(&mut self) {
        self.api.shared.open_watches.0.lock().remove(&self.key);
    }
}

impl OpenWatches {
    pub(crate) fn watchers_of(&self, account: &Account) -> Vec<WatcherLag> {
        let key = |id| StreamKey {
            account: account.id,
            keyspace: account.keyspace,
            stream: StreamId(id),
        };
        let streams: Vec<_> =
            self.0.lock().range(key(0)..=key(u64::MAX)).map(|(_, it)| it.clone()).collect();
        let mut watchers = Vec::new();
        for stream in streams.iter().filter_map(Weak::upgrade) {
            let state = stream.lock();
            let (backlog, newest) = (state.backlog(), state.revision());
            drop(state);
            watchers.extend(backlog.lags(newest));
        }
        watchers
    }
}
