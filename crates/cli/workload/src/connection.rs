//! What a workload needs from a gRPC client.

use std::sync::Arc;

pub use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb::{PutRequest, WatchCreateRequest};
use prost::Message;

/// Why a request has failed: the error of the connection, or a text.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub Arc<dyn std::error::Error + Send + Sync>);

impl Error {
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error(error.into().into())
    }
}

/// A request or a response.
pub trait Wire: Message + Default + Clone + 'static {}

impl<M: Message + Default + Clone + 'static> Wire for M {}

/// A connection to a cluster. Clones share it.
pub trait Connection: Clone + Send + Sync + 'static {
    type Stream<M: Wire, R: Wire>: Stream<M, R>;
    type Watchers: Watchers;

    /// A call with one request and one response.
    fn call<M: Wire, R: Wire>(
        &self,
        method: Method,
        request: M,
    ) -> impl Future<Output = Result<R, Error>> + Send;

    /// A call with a stream of responses. `is_last` says that no request follows the first.
    fn open<M: Wire, R: Wire>(
        &self,
        method: Method,
        first: M,
        is_last: bool,
    ) -> impl Future<Output = Result<Self::Stream<M, R>, Error>> + Send;

    /// Creates at least one watcher, and waits until all exist. Only their ranges and `prev_kv` are set.
    fn watch(
        &self,
        watchers: Vec<WatchCreateRequest>,
    ) -> impl Future<Output = Result<Self::Watchers, Error>> + Send;

    /// Writes up to 100 keys atomically.
    fn put_all(&self, puts: Vec<PutRequest>) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Watchers that were created together. Dropping them cancels them.
pub trait Watchers: Send + 'static {
    /// Waits for events, and returns how many have arrived.
    fn events(&mut self) -> impl Future<Output = Result<usize, Error>> + Send;
}

/// A call under way.
pub trait Stream<M, R>: Send + 'static {
    /// Sends another request. If the call has ended, [`Stream::next`] says why.
    fn send(&mut self, request: M);

    /// The next response; `None` at the end of the call.
    fn next(&mut self) -> impl Future<Output = Result<Option<R>, Error>> + Send;
}
