//! The log as raft reads it: the newest entries in memory, older ones from disk, the terms of all.
//!
//! ```text
//!  removed through       base                      raft's applied            last
//!     │◀── read from disk ──▶│◀── kept for followers ──▶│◀── needed ──────────▶│
//!  …  ·  e  e  e  e  e  e  e ·   e   e   e   e   e   e      e   e   e   e   e
//! ```
//!
//! Memory must hold everything above raft's applied index, durable or not: raft reads that without waiting, and silently
//! reuses an index whose entry is missing. Entries below it cannot change any more, so a follower that needs them gets
//! them from disk. For one that needs still older ones, raft asks for a snapshot.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};

use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use state::ClusterTime;

use crate::messages::EntryId;
use crate::wal::Terms;

use super::wire::{ConfState, Entry, EntryType, HardState, Snapshot};

/// The log as raft reads it, see the module.
#[derive(Debug)]
pub(crate) struct RaftStorage {
    /// The hard state and the members with which raft starts.
    initial: RaftState,
    /// The disk no longer has the entries up to this index.
    removed_through: u64,
    /// The terms of all entries that can be read, and of the one before them.
    terms: Terms,
    /// The index of the entry before the first in memory.
    base: u64,
    /// Consecutive entries.
    entries: VecDeque<LoggedEntry>,
    /// Bytes of all entries up to the base.
    base_bytes: u64,
    /// The time of the last batch up to the base.
    base_time: ClusterTime,
    /// A state that can be sent to members that are far behind.
    outgoing_snapshot: Option<OutgoingSnapshot>,
    /// Whether raft has asked for a snapshot, and none was available.
    is_snapshot_wanted: Cell<bool>,
    /// `RefCell`, because raft reads through a shared reference.
    fetches: RefCell<Fetches>,
}

#[derive(Debug)]
struct LoggedEntry {
    entry: Entry,
    /// Bytes of all entries up to this one.
    bytes_through: u64,
    /// The time of the last batch up to this one.
    time: ClusterTime,
}

/// A state that can be sent to another member.
#[derive(Clone, Debug)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) entry: EntryId,
    /// The membership at that entry.
    pub(crate) members: ConfState,
    /// The time of the last batch up to it, or of a later one that is committed as well.
    pub(crate) time: ClusterTime,
}

/// Entries that followers need and that are not in memory.
#[derive(Default)]
struct Fetches {
    /// The requests of raft by their first index. Only the last one for each index is kept.
    waiting: BTreeMap<u64, GetEntriesContext>,
    /// Ranges that the disk has not been asked for.
    wanted: Vec<WantedRange>,
    /// Entries that have just been read, and the index of the first. They are here only while raft takes them.
    fetched: (u64, Vec<Entry>),
}

impl std::fmt::Debug for Fetches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fetches").field("wanted", &self.wanted).finish_non_exhaustive()
    }
}

/// Entries from `low` up to, and without, `high`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedRange {
    pub(crate) low: u64,
    pub(crate) high: u64,
}

/// The log as a start has read it.
pub(crate) struct StorageStart {
    pub(crate) hard: HardState,
    pub(crate) members: ConfState,
    /// The disk does not have the entries up to this index.
    pub(crate) removed_through: u64,
    /// The terms from that entry on. Those of the entries in memory do not matter.
    pub(crate) terms: Terms,
    /// The index of the entry before the first in memory.
    pub(crate) base: u64,
    /// The time of the last batch up to the base.
    pub(crate) base_time: ClusterTime,
}

impl RaftStorage {
    pub(crate) fn new(start: StorageStart, entries: impl Iterator<Item = Entry>) -> RaftStorage {
        let StorageStart { hard, members, removed_through, mut terms, base, base_time } = start;
        terms.truncate(base + 1);
        let mut storage = RaftStorage {
            initial: RaftState::new(hard, members),
            removed_through,
            terms,
            base,
            entries: VecDeque::new(),
            base_bytes: 0,
            base_time,
            outgoing_snapshot: None,
            is_snapshot_wanted: Cell::new(false),
            fetches: RefCell::default(),
        };
        entries.for_each(|entry| storage.push(entry));
        storage
    }

    /// The index of the entry before the first that can be read, from memory or from disk.
    fn first_base(&self) -> u64 {
        self.base.min(self.removed_through)
    }

    pub(crate) fn last(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    fn push(&mut self, entry: Entry) {
        assert_eq!(entry.index, self.last() + 1, "the log has no gaps");
        let bytes = (entry.data.len() + entry.context.len()) as u64;
        let bytes_through = self.bytes_through(self.last()) + bytes;
        let is_batch = entry.get_entry_type() == EntryType::EntryNormal;
        let time = is_batch.then(|| state::command::batch_time(&entry.data).ok()).flatten();
        let time = time.unwrap_or_default().max(self.last_time());
        self.terms.push(entry.index, entry.term);
        self.entries.push_back(LoggedEntry { entry, bytes_through, time });
    }

    /// Appends entries; they replace those at and above the first of them.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let (index, base) = (first.index, self.base);
        assert!(index > base, "entry {index} would replace one that was removed up to {base}");
        self.entries.truncate(self.place(index));
        self.terms.truncate(index);
        entries.iter().for_each(|entry| self.push(entry.clone()));
    }

    /// Begins anew after a snapshot, and returns its index.
    pub(crate) fn reset(&mut self, snapshot: &Snapshot) -> u64 {
        let metadata = snapshot.get_metadata();
        self.entries.clear();
        self.base = metadata.index;
        self.base_bytes = 0;
        let time: Option<[u8; 8]> = (&*snapshot.data).try_into().ok();
        self.base_time = ClusterTime(time.map_or(0, u64::from_le_bytes)).max(self.base_time);
        self.removed_through = metadata.index;
        self.terms = Terms::starting_at(metadata.index, metadata.term);
        metadata.index
    }

    /// Removes entries up to `index` from memory, except the newest `keep_bytes` of them.
    pub(crate) fn free(&mut self, index: u64, keep_bytes: u64) {
        let through = self.bytes_through(index);
        while let Some(LoggedEntry { entry, bytes_through, time }) = self.entries.front() {
            if entry.index > index || through - bytes_through < keep_bytes {
                break;
            }
            self.base = entry.index;
            self.base_bytes = *bytes_through;
            self.base_time = *time;
            self.entries.pop_front();
        }
        self.terms.remove_before(self.first_base());
    }

    /// The disk no longer has the entries up to `index`.
    pub(crate) fn remove_from_disk(&mut self, index: u64) {
        self.removed_through = self.removed_through.max(index);
        self.terms.remove_before(self.first_base());
    }

    /// Bytes of the entries since the startup or the last snapshot, also of those that are no longer in memory.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.bytes_through(self.last())
    }

    /// Bytes of the entries above `index`.
    pub(crate) fn bytes_above(&self, index: u64) -> u64 {
        self.bytes_through(self.last()) - self.bytes_through(index)
    }

    /// Bytes of the data of the entries after `first`, up to `last`. Entries that are no longer in memory do not count.
    pub(crate) fn data_bytes(&self, first: u64, last: u64) -> u64 {
        let (first, last) = (self.place(first + 1), self.place(last + 1));
        let entries = self.entries.range(first..last.max(first));
        entries.map(|logged| logged.entry.data.len() as u64).sum()
    }

    fn bytes_through(&self, index: u64) -> u64 {
        match index.checked_sub(self.base + 1).and_then(|at| usize::try_from(at).ok()) {
            Some(at) => match self.entries.get(at).or(self.entries.back()) {
                Some(entry) => entry.bytes_through,
                None => self.base_bytes,
            },
            None => self.base_bytes,
        }
    }

    /// The time of the last batch in the log.
    pub(crate) fn last_time(&self) -> ClusterTime {
        self.entries.back().map_or(self.base_time, |entry| entry.time)
    }

    /// The time of the last batch up to an entry; if that is not in memory any more, of the last one that is not.
    pub(crate) fn time_at(&self, index: u64) -> ClusterTime {
        let at = index.checked_sub(self.base + 1).and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| self.entries.get(at)).map_or(self.base_time, |entry| entry.time)
    }

    /// The term of an entry, if it is known.
    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        let is_known = index >= self.first_base() && index <= self.last();
        if is_known { self.terms.term_of(index) } else { None }
    }

    pub(crate) fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Whether an entry after `from`, up to `through`, changes the membership. Entries that are no longer in memory are
    /// not looked at.
    pub(crate) fn changes_membership(&self, from: u64, through: u64) -> bool {
        let looked_at = self.entries.range(self.place(from + 1)..self.place(through + 1));
        looked_at.into_iter().any(|logged| logged.entry.get_entry_type() != EntryType::EntryNormal)
    }

    /// The changes of the membership after an entry that the applier has got.
    pub(crate) fn membership_changes_after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries_after(index).filter(|entry| entry.get_entry_type() != EntryType::EntryNormal)
    }

    /// The entries after one that the applier has got.
    pub(crate) fn entries_after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.place(index + 1)..).map(|logged| &logged.entry)
    }

    pub(crate) fn set_outgoing_snapshot(&mut self, state: Option<OutgoingSnapshot>) {
        self.outgoing_snapshot = state;
    }

    pub(crate) fn has_outgoing_snapshot(&self) -> bool {
        self.outgoing_snapshot.is_some()
    }

    /// Whether raft has asked for a snapshot since the last call, and there is none.
    pub(crate) fn take_snapshot_wanted(&self) -> bool {
        self.is_snapshot_wanted.replace(false)
    }

    /// Ranges that the disk has to be asked for.
    pub(crate) fn take_wanted(&mut self) -> Vec<WantedRange> {
        std::mem::take(&mut self.fetches.get_mut().wanted)
    }

    /// The disk has read entries from `low` on. Returns what raft has to be told; raft reads them before
    /// [`RaftStorage::end_fetched`].
    pub(crate) fn begin_fetched(
        &mut self,
        low: u64,
        entries: Vec<Entry>,
    ) -> Option<GetEntriesContext> {
        let fetches = self.fetches.get_mut();
        fetches.fetched = (low, entries);
        fetches.waiting.remove(&low)
    }

    pub(crate) fn end_fetched(&mut self) {
        self.fetches.get_mut().fetched = (0, Vec::new());
    }

    fn place(&self, index: u64) -> usize {
        let at = index.saturating_sub(self.base + 1);
        usize::try_from(at).map_or(self.entries.len(), |at| at.min(self.entries.len()))
    }

    /// Entries below the base: those that were just fetched, or an order to fetch them.
    fn read_from_disk(
        &self,
        low: u64,
        high: u64,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let mut fetches = self.fetches.borrow_mut();
        let (first, entries) = &fetches.fetched;
        if *first == low && entries.is_empty() {
            return Ok(Vec::new());
        }

        let at = low.checked_sub(*first).and_then(|at| usize::try_from(at).ok());
        if let Some(entries) = at.and_then(|at| entries.get(at..)).filter(|rest| !rest.is_empty()) {
            let count = usize::try_from(high - low).unwrap_or(usize::MAX);
            return Ok(entries.iter().take(count).cloned().collect());
        }
        // A follower that waits asks again with each heartbeat: one read for each first index.
        if fetches.waiting.insert(low, context).is_none() {
            fetches.wanted.push(WantedRange { low, high: self.base + 1 });
        }
        Err(StorageError::LogTemporarilyUnavailable.into())
    }
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.initial.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.first_base() {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        if low <= self.base {
            let base = self.base;
            assert!(context.can_async(), "raft reads {low} without waiting, memory has {base}..");
            let mut entries = self.read_from_disk(low, high, context)?;
            raft::util::limit_size(&mut entries, Some(max_bytes));
            return Ok(entries);
        }
        let mut entries = Vec::new();
        let mut bytes = 0_u64;
        for LoggedEntry { entry, .. } in self.entries.range(self.place(low)..self.place(high)) {
            // The size as raft measures it. There is always at least one entry.
            bytes += u64::from(protobuf::Message::compute_size(entry));
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.term_of(index) {
            Some(term) => Ok(term),
            None if index < self.first_base() => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first_base() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Raft asks when a member needs entries that the log no longer has. The receiver ignores a snapshot whose membership
    /// does not name it, so it is never sent.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let usable = self.outgoing_snapshot.as_ref().filter(|state| {
            let is_named =
                state.members.voters.contains(&to) || state.members.learners.contains(&to);
            let index = state.entry.index;
            index.0 >= request_index.max(self.first_base()) && is_named
        });
        let Some(OutgoingSnapshot { entry, members, time }) = usable else {
            self.is_snapshot_wanted.set(true);
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        };
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = entry.index.0;
        metadata.term = entry.term.0;
        metadata.set_conf_state(members.clone());
        // A receiver that becomes the leader before it has another entry goes on from there.
        snapshot.data = time.0.to_le_bytes().to_vec().into();
        Ok(snapshot)
    }
}

#[test]
fn the_terms_on_disk_and_those_in_memory_are_joined() {
    let all = [1, 1, 2, 3, 3];
    let mut terms = Terms::starting_at(0, 0);
    let entries = (1..).zip(all).map(|(index, term)| {
        terms.push(index, term);
        Entry { index, term, ..Entry::default() }
    });
    let entries: Vec<Entry> = entries.collect();
    let start = StorageStart {
        hard: HardState::default(),
        members: ConfState::default(),
        removed_through: 0,
        terms,
        base: 1,
        base_time: ClusterTime::default(),
    };
    let storage = RaftStorage::new(start, entries.into_iter().skip(1));
    let found: Vec<u64> = (1..=5).filter_map(|index| storage.term_of(index)).collect();
    assert_eq!(found, all);
}

#[test]
fn the_receiver_of_a_snapshot_goes_on_from_its_time() {
    let storage = |base_time| {
        let start = StorageStart {
            hard: HardState::default(),
            members: ConfState::default(),
            removed_through: 5,
            terms: Terms::starting_at(5, 1),
            base: 5,
            base_time,
        };
        RaftStorage::new(start, std::iter::empty())
    };
    let (mut sender, mut receiver) = (storage(ClusterTime(70)), storage(ClusterTime(30)));
    let entry = EntryId { index: state::LogIndex(5), term: state::Term(1) };
    let members = ConfState { voters: vec![1, 2], ..ConfState::default() };
    sender.set_outgoing_snapshot(Some(OutgoingSnapshot {
        entry,
        members,
        time: sender.time_at(5),
    }));
    let snapshot = sender.snapshot(0, 2).expect("it can be sent");
    receiver.reset(&snapshot);
    assert_eq!(receiver.last_time(), ClusterTime(70));
}
