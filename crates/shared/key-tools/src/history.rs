//! The stored changes of keys, which a watcher replays.

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::mvccpb::Event;

use crate::store::{Selection, Store, is_compacted};

/// Visits the stored changes of a key up to the revision `last`, the oldest first. Returns the revision of the compaction that has
/// removed earlier ones.
///
/// The first one may be older than that compaction, which keeps the value that the key had at its revision.
pub async fn of_key<S: Store>(
    store: &S,
    key: &Bytes,
    last: i64,
    mut visit: impl FnMut(Event) -> Result<(), S::Error> + Send,
) -> Result<Option<i64>, S::Error> {
    let keys = Selection::Key(key.clone());
    let (mut compacted, mut visited) = (None, 0);
    loop {
        let first = compacted.unwrap_or(1).max(visited + 1);
        let replay = Replay { keys: &keys, first, last, only_deletions: false };
        let visit_event = |event: Event| {
            visited = revision(&event);
            visit(event)
        };
        let Some(oldest) = replay.run(store, visit_event).await? else { return Ok(compacted) };
        compacted = Some(oldest);
        let kept = match store.range(pb::RangeRequest { revision: oldest, ..keys.range() }).await {
            Ok(response) => response.kvs.into_iter().next(),
            // The next replay learns the revision of this newer compaction.
            Err(error) if is_compacted::<S>(&error) => None,
            Err(error) => return Err(error),
        };
        if let Some(kv) = kept.filter(|kv| (visited + 1..=last).contains(&kv.mod_revision)) {
            visited = kv.mod_revision;
            visit(Event { kv: Some(kv), ..Default::default() })?;
        }
    }
}

pub fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// The changes in the revisions `first..=last`.
pub(crate) struct Replay<'a> {
    pub(crate) keys: &'a Selection,
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) only_deletions: bool,
}

impl Replay<'_> {
    /// Returns the revision of a compaction that has ended it early.
    pub(crate) async fn run<S: Store>(
        &self,
        store: &S,
        mut visit: impl FnMut(Event) -> Result<(), S::Error> + Send,
    ) -> Result<Option<i64>, S::Error> {
        if self.first > self.last {
            return Ok(None);
        }
        let pb::RangeRequest { key, range_end, .. } = self.keys.range();
        let mut responses = store.watch(pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.first,
            filters: self.only_deletions.then_some(FilterType::Noput.into()).into_iter().collect(),
            ..Default::default()
        });
        while let Some(response) = responses.try_next().await? {
            if response.compact_revision > 0 {
                return Ok(Some(response.compact_revision));
            }
            // A member that is behind sends an earlier revision.
            let is_progress = response.events.is_empty() && !response.created;
            let mut reached =
                response.header.filter(|_| is_progress).map_or(0, |header| header.revision);
            for event in response.events {
                reached = revision(&event);
                if reached > self.last {
                    break;
                }
                visit(event)?;
            }
            // A response has all events of its last revision.
            if reached >= self.last {
                break;
            }
        }
        Ok(None)
    }
}
