//! Finds the deletions after a revision that a person has seen.
//!
//! A condition of a transaction cannot tell a key that was deleted from one that never existed, so
//! only the history shows them. A compaction after that revision hides them.

use std::collections::BTreeSet;

use bytes::Bytes;
use metastore_proto::mvccpb::Event;

use crate::history::{Replay, revision};
use crate::readable::{Readable, count};
use crate::store::{Selection, Store, newest_revision};
use crate::writes::{Guard, Outcome, Rejection, Write};

/// The memory for a key besides its bytes, in a set whose nodes are half full.
const KEY_OVERHEAD_BYTES: usize = 2 * size_of::<Bytes>();

/// The keys that were deleted after a preview.
pub struct LateDeletions(BTreeSet<Bytes>);

impl LateDeletions {
    /// `charge` gets the bytes that each key takes in memory, and may refuse them.
    pub async fn find<S: Store>(
        store: &S,
        keys: &Readable,
        preview_revision: i64,
        mut charge: impl FnMut(usize) -> Result<(), S::Error> + Send,
    ) -> Result<LateDeletions, S::Error> {
        let mut deleted = BTreeSet::new();
        let mut add = |event: Event| {
            let key = event.kv.unwrap_or_default().key;

            // A part of the response would keep all of it in memory.
            let is_new = deleted.insert(Bytes::copy_from_slice(&key));
            if is_new { charge(key.len() + KEY_OVERHEAD_BYTES) } else { Ok(()) }
        };

        visit_deletions(store, &keys.first, preview_revision, &mut add).await?;
        for part in &keys.others {
            visit_deletions(store, part, preview_revision, &mut add).await?;
        }

        Ok(LateDeletions(deleted))
    }

    /// Moves the writes that would create such a key again to the rejected ones.
    pub fn reject(&self, writes: &mut Vec<Write>, outcome: &mut Outcome) {
        let revives =
            |it: &mut Write| it.guard == Guard::ModRevision(0) && self.0.contains(&it.key);

        outcome.rejected.extend(writes.extract_if(.., revives).map(|it| (it, Rejection::Guard)));
    }
}

/// The first revision after `seen` whose deletions have left none of these keys.
pub async fn emptied_at<S: Store>(
    store: &S,
    keys: &Selection,
    seen: i64,
) -> Result<Option<i64>, S::Error> {
    let mut revisions = BTreeSet::new();
    let add = |event: Event| {
        revisions.insert(revision(&event));
        Ok(())
    };
    visit_deletions(store, keys, seen, add).await?;

    for revision in revisions {
        if count(store, keys, revision).await? == 0 {
            return Ok(Some(revision));
        }
    }

    Ok(None)
}

async fn visit_deletions<S: Store>(
    store: &S,
    keys: &Selection,
    seen: i64,
    visit: impl FnMut(Event) -> Result<(), S::Error> + Send,
) -> Result<(), S::Error> {
    let last = newest_revision(store, keys).await?;
    let replay = Replay { keys, first: seen.saturating_add(1), last, only_deletions: true };

    replay.run(store, visit).await.map(drop)
}
