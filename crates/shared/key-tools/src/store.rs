//! The calls that this crate needs from a keyspace.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::KeyValue;

pub trait Store: Sync {
    type Error: Send;

    /// `None` for any other error.
    fn refusal(error: &Self::Error) -> Option<Refusal>;

    fn range(
        &self,
        request: pb::RangeRequest,
    ) -> impl Future<Output = Result<pb::RangeResponse, Self::Error>> + Send;

    /// The keys at a revision, in their order. Without `has_values`, it may also omit their leases.
    fn list(&self, keys: &Selection, revision: i64, has_values: bool) -> Listed<'_, Self::Error>;

    /// The responses of one watcher. Whenever it is idle, it asks for a progress notification.
    fn watch(
        &self,
        request: pb::WatchCreateRequest,
    ) -> BoxStream<'_, Result<pb::WatchResponse, Self::Error>>;

    /// Returns whether the comparisons held.
    fn txn(
        &self,
        request: pb::TxnRequest,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    fn has_lease(&self, id: i64) -> impl Future<Output = Result<bool, Self::Error>> + Send;
}

/// The errors that this crate handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Compacted,
    LeaseNotFound,
    PermissionDenied,
    /// The request has too many bytes or operations.
    TooLarge,
    TooManyRequests,
}

/// Keys in ascending order.
pub type Listed<'a, E> = BoxStream<'a, Result<KeyValue, E>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    Key(Bytes),
    /// An empty prefix selects all keys.
    Prefix(Bytes),
    /// `end` is the first key after it, or one zero byte if it has no end.
    Range {
        start: Bytes,
        end: Bytes,
    },
}

impl Selection {
    /// The key, the prefix, or the start of the range.
    pub fn name(&self) -> &Bytes {
        let (Selection::Key(name) | Selection::Prefix(name) | Selection::Range { start: name, .. }) =
            self;
        name
    }

    pub fn range(&self) -> pb::RangeRequest {
        let (key, range_end) = match self {
            Selection::Key(key) => (key.clone(), Bytes::new()),
            Selection::Prefix(prefix) if prefix.is_empty() => (vec![0].into(), vec![0].into()),
            Selection::Prefix(prefix) => (prefix.clone(), conventions::prefix_end(prefix).into()),
            Selection::Range { start, end } => (start.clone(), end.clone()),
        };
        pb::RangeRequest { key, range_end, ..Default::default() }
    }
}

/// The newest revision. It needs only the permission to read these keys.
pub async fn newest_revision<S: Store>(store: &S, keys: &Selection) -> Result<i64, S::Error> {
    let first = pb::RangeRequest { range_end: Bytes::new(), count_only: true, ..keys.range() };
    Ok(store.range(first).await?.header.map_or(0, |header| header.revision))
}

pub fn is_compacted<S: Store>(error: &S::Error) -> bool {
    S::refusal(error) == Some(Refusal::Compacted)
}
