//! A *hold* is anything that keeps old data for as long as a client, a backup store or another member takes.
//!
//! Its owner may never run again, so it cannot be asked to give the data up. It keeps the data in a [`Held`], which the member
//! can empty:
//!
//! ```text
//! owner ─▶ Held ─▶ view, cursor or history ◀─ drops it ─ Holds::relieve ◀─ shortage of quota, memory or disk
//!            └─▶ afterwards: EngineError::HoldEnded
//! ```
//!
//! `policy` decides which holds end. The caller measures the shortages and reads the clock.

mod policy;
#[cfg(test)]
mod tests;
mod view;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use state::engine::{EngineError, EngineView};
use state::{KeyspaceId, Revision};

use policy::Candidate;
pub use policy::{Resource, Shortage};
use view::HeldView;

/// The owner of a hold frees so much garbage itself: a few milliseconds of work, if the values are small.
const OWNER_FREES_BYTES_MAX: u64 = 4 << 20;

/// Who has a hold, and on what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    pub owner: Owner,
    pub keyspace: KeyspaceId,
    /// The sweep of the keyspace cannot pass this revision.
    pub revision: Option<Revision>,
    /// The size of the data that it shows, which stays when the engine removes it.
    pub view_bytes: u64,
}

/// In the order in which their holds end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    Client,
    /// The streams and the last backup of a keyspace that no longer exists.
    DeletedKeyspace,
    Backup,
    Peer,
}

impl Owner {
    pub fn name(self) -> &'static str {
        match self {
            Owner::Client => "client",
            Owner::DeletedKeyspace => "deleted_keyspace",
            Owner::Backup => "backup",
            Owner::Peer => "peer",
        }
    }
}

/// The holds of a member.
#[derive(Debug, Default)]
pub struct Holds {
    table: Mutex<Table>,
    /// What sweeps have removed from the engine since the startup.
    removed_bytes: AtomicU64,
    is_quota_wanted: AtomicBool,
}

#[derive(Debug, Default)]
struct Table {
    entries: Vec<Entry>,
    /// When a shortage has last ended a hold.
    relieved: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    hold: Hold,
    slot: Weak<Slot<dyn Clear>>,
    removed_bytes_before: u64,
    /// Since when it has kept garbage without being used.
    idle_since: Option<Instant>,
}

struct Slot<V: ?Sized> {
    is_used: AtomicBool,
    is_ended: AtomicBool,
    /// It may keep more than [`OWNER_FREES_BYTES_MAX`].
    is_large: AtomicBool,
    value: V,
}

/// Hides the type of a held value.
trait Clear: Send + Sync {
    fn clear(&self);
}

impl<T: Send> Clear for Mutex<Option<T>> {
    fn clear(&self) {
        let value = self.lock().take();
        drop(value);
    }
}

/// A value that the member can take from its owner. Clones share it.
pub struct Held<T: Send + 'static>(Arc<Slot<Mutex<Option<T>>>>);

/// A hold that its owner can no longer use. Dropping this frees the data, which may take long.
pub struct EndedHold {
    pub hold: Hold,
    /// What was short; `None` if the data is replaced or deleted.
    pub resource: Option<Resource>,
    slot: Arc<Slot<dyn Clear>>,
}

impl Holds {
    /// Registers `value`, which keeps what `hold` describes.
    pub fn keep<T: Send + 'static>(&self, hold: Hold, value: T) -> Held<T> {
        let held = Held::new(Some(value));
        let slot: Weak<Slot<Mutex<Option<T>>>> = Arc::downgrade(&held.0);
        let removed_bytes_before = self.removed_bytes.load(Ordering::Relaxed);
        let entries = &mut self.table.lock().entries;
        if entries.len() == entries.capacity() {
            entries.retain(Entry::is_alive);
            entries.reserve(entries.len());
        }
        entries.push(Entry { hold, slot, removed_bytes_before, idle_since: None });
        held
    }

    /// The same for a view. All reads of the result fail once the hold has ended.
    pub fn keep_view(&self, hold: Hold, view: Arc<dyn EngineView>) -> Arc<dyn EngineView> {
        Arc::new(HeldView::new(self.keep(hold, view), None))
    }

    /// Counts bytes that a sweep has removed from the engine. Older views may still keep them.
    pub fn count_removed(&self, bytes: u64) {
        self.removed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// A write waits for space below the quota.
    pub fn want_quota(&self) {
        self.is_quota_wanted.store(true, Ordering::Relaxed);
    }

    /// Whether a write has waited since the last call.
    pub fn take_quota_wanted(&self) -> bool {
        self.is_quota_wanted.swap(false, Ordering::Relaxed)
    }

    /// Ends the holds that are next. `shortages` is called only for the keyspaces of holds that keep garbage.
    pub fn relieve(
        &self,
        now: Instant,
        compacted: impl Fn(KeyspaceId) -> Option<Revision>,
        mut shortages: impl FnMut(KeyspaceId) -> Vec<Shortage>,
    ) -> Vec<EndedHold> {
        let removed_bytes = self.removed_bytes.load(Ordering::Relaxed);
        let Table { entries, relieved } = &mut *self.table.lock();
        entries.retain(Entry::is_alive);
        let mut due = Vec::new();
        for (at, entry) in entries.iter_mut().enumerate() {
            let keyspace = entry.hold.keyspace;
            if let Some(candidate) = entry.observe(now, compacted(keyspace), removed_bytes)
                && let Some(shortage) = shortages(keyspace).iter().find(|it| candidate.ends_in(it))
            {
                due.push((candidate.rank(), at, shortage.resource));
            }
        }
        let first = due.iter().map(|(rank, ..)| *rank).min();
        let first = first.filter(|rank| relieved.is_none_or(|last| now >= last + rank.pause()));
        let Some(first) = first else { return Vec::new() };
        *relieved = Some(now);
        // From the end, so that the other positions stay valid.
        let due = due.into_iter().rev().filter(|(rank, ..)| *rank == first);
        due.filter_map(|(_, at, resource)| entries.swap_remove(at).end(Some(resource))).collect()
    }

    /// Ends the holds of the clients of a deleted keyspace.
    pub fn end_clients_of(&self, keyspace: KeyspaceId) -> Vec<EndedHold> {
        let is_due =
            |it: &mut Entry| it.hold.owner == Owner::Client && it.hold.keyspace == keyspace;
        let entries = &mut self.table.lock().entries;
        entries.extract_if(.., is_due).filter_map(|entry| entry.end(None)).collect()
    }

    /// Ends all holds, because the member replaces its data.
    pub fn end_all(&self) -> Vec<EndedHold> {
        self.table.lock().entries.drain(..).filter_map(|entry| entry.end(None)).collect()
    }
}

impl Entry {
    fn is_alive(&self) -> bool {
        self.slot.strong_count() > 0
    }

    /// `None` if it keeps no garbage.
    fn observe(
        &mut self,
        now: Instant,
        compacted: Option<Revision>,
        removed_bytes: u64,
    ) -> Option<Candidate> {
        let Hold { owner, revision, view_bytes, .. } = self.hold;
        let blocks_sweep = revision.is_some() && revision < compacted;
        let kept_bytes = removed_bytes.saturating_sub(self.removed_bytes_before).min(view_bytes);
        if !blocks_sweep && kept_bytes == 0 {
            return None;
        }
        let slot = self.slot.upgrade()?;
        slot.is_large.store(kept_bytes > OWNER_FREES_BYTES_MAX, Ordering::Relaxed);
        if slot.is_used.swap(false, Ordering::Relaxed) {
            self.idle_since = None;
        }
        let idle = now.saturating_duration_since(*self.idle_since.get_or_insert(now));
        Some(Candidate { owner, blocks_sweep, kept_bytes, idle })
    }

    fn end(self, resource: Option<Resource>) -> Option<EndedHold> {
        let slot = self.slot.upgrade()?;
        slot.is_ended.store(true, Ordering::Relaxed);
        Some(EndedHold { hold: self.hold, resource, slot })
    }
}

impl<T: Send + 'static> Held<T> {
    fn new(value: Option<T>) -> Held<T> {
        let (is_used, is_ended, is_large) = Default::default();
        Held(Arc::new(Slot { is_used, is_ended, is_large, value: Mutex::new(value) }))
    }

    /// Runs one step of the owner, which counts as progress. The value cannot be freed meanwhile.
    ///
    /// # Errors
    /// [`EngineError::HoldEnded`]
    pub fn with<R>(&self, step: impl FnOnce(&mut T) -> R) -> Result<R, EngineError> {
        self.note_progress()?;
        self.0.value.lock().as_mut().map(step).ok_or(EngineError::HoldEnded)
    }

    /// Looks at the value, which does not count as progress. `None` if the hold has ended.
    pub fn inspect<R>(&self, look: impl FnOnce(&T) -> R) -> Option<R> {
        self.0.value.lock().as_ref().filter(|_| !self.is_ended()).map(look)
    }

    /// `None` if the hold has ended.
    pub fn into_inner(self) -> Option<T> {
        self.0.value.lock().take_if(|_| !self.is_ended())
    }

    pub fn is_ended(&self) -> bool {
        self.0.is_ended.load(Ordering::Relaxed)
    }

    fn note_progress(&self) -> Result<(), EngineError> {
        self.0.is_used.store(true, Ordering::Relaxed);
        if self.is_ended() { Err(EngineError::HoldEnded) } else { Ok(()) }
    }
}

impl<T: Send + 'static> Clone for Held<T> {
    fn clone(&self) -> Held<T> {
        Held(Arc::clone(&self.0))
    }
}

impl<T: Send + 'static> Drop for Held<T> {
    /// The owner's thread may serve other clients.
    fn drop(&mut self) {
        if self.0.is_large.load(Ordering::Relaxed)
            && Arc::strong_count(&self.0) == 1
            && let Some(value) = self.0.value.lock().take()
        {
            discard(value);
        }
    }
}

impl Drop for EndedHold {
    fn drop(&mut self) {
        self.slot.value.clear();
    }
}

/// Drops on another thread. That has the normal priority, because writes may be waiting for the memory.
pub fn discard(garbage: impl Send + 'static) {
    // Without a thread it is dropped here.
    let _ = thread_group::spawn("discard", move || drop(garbage));
}

/// A view whose reads all fail with [`EngineError::HoldEnded`].
pub fn ended_view() -> Arc<dyn EngineView> {
    Arc::new(HeldView::new(Held::new(None), None))
}
