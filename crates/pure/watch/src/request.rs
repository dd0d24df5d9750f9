//! The requests of a client on a watch stream, and the reasons for which a watcher is refused.
//!
//! A refused watcher does not end the stream: the answer is one response with `created`, `canceled`,
//! watch id −1 and a reason. The reasons are etcd's texts, which clients compare.

use bytes::Bytes;

use state::types::KeyRange;

/// The start revision is negative.
pub const REASON_COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
/// The range can hold no key.
pub const REASON_EMPTY_RANGE: &str = "mvcc: watcher range is empty";
/// The client chose an id that the stream uses already.
pub const REASON_DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// The id in responses that belong to no watcher.
pub const NO_WATCH_ID: i64 = -1;

/// A request on a watch stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchRequest {
    /// Begin a watcher.
    Create(WatchCreate),
    /// End a watcher.
    Cancel { watch_id: i64 },
    /// Ask for the revision that the whole stream has reached.
    Progress,
}

/// The fields of a create request as the client sent them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchCreate {
    /// First key; empty means from the very first.
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    pub range_end: Bytes,
    /// First revision of interest; 0: from now on.
    pub start_revision: i64,
    /// Wants progress notifications when there are no events.
    pub progress_notify: bool,
    /// Wants no puts.
    pub no_put: bool,
    /// Wants no deletions.
    pub no_delete: bool,
    /// Wants the value before each change.
    pub prev_kv: bool,
    /// The id it wants; 0: the stream chooses.
    pub watch_id: i64,
    /// Accepts responses in fragments.
    pub fragment: bool,
}

impl WatchCreate {
    /// Sets the filters by etcd's numbers: 0 no puts, 1 no deletions; others are ignored.
    pub fn filtered(mut self, filters: &[i32]) -> WatchCreate {
        self.no_put |= filters.contains(&0);
        self.no_delete |= filters.contains(&1);
        self
    }

    /// The keys it names.
    pub fn range(&self) -> KeyRange {
        KeyRange::from_request(self.first_key(), self.range_end.clone())
    }

    /// The key; the lowest possible one if it is empty.
    pub fn first_key(&self) -> Bytes {
        if self.key.is_empty() { Bytes::from_static(b"\0") } else { self.key.clone() }
    }
}

/// Decides whether the client may read what it wants to watch.
///
/// Called for each watcher when it is created, and again when permissions have changed, with the range for which the watcher
/// gets events. `Err` is the reason that the client gets, for example `rpc error: code = PermissionDenied desc = etcdserver:
/// permission denied`.
pub trait ReadPermission {
    /// # Errors
    /// The reason for refusing.
    fn check(&self, range: &KeyRange) -> Result<(), String>;
}

/// Allows everything: for a store without authentication.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadEverything;

impl ReadPermission for ReadEverything {
    fn check(&self, _range: &KeyRange) -> Result<(), String> {
        Ok(())
    }
}
