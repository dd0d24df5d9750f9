//! The checksums as the writer keeps them, and the hashes of the last compactions.
//!
//! etcd hashes while it compacts, with the compaction *before* as the compacted revision, and
//! answers with that hash later. So a revision has the same hash before and after it is compacted to,
//! and members that compare it need not have compacted at the same moment.
//!
//! The writer computes it in steps between two turns, and removes the checksums of superseded changes on
//! the way. A reader who asks before it is ready computes it from the same checksums. Hashes of
//! compactions are not stored: after a restart only those of compactions in the replayed log are known.

use std::sync::Arc;

use super::HashKv;
use super::chunks::ChangeSum;
use super::pass::{HashPass, HashRequest};
use super::sums::HistorySums;
use crate::engine::StoredChange;
use crate::mvcc::record::Summary;
use crate::outcome::Refusal;
use crate::types::{Revision, Version};

/// Compactions whose hash is remembered, as in etcd.
const COMPACTION_HASHES_MAX: usize = 10;
/// Checksums that one step of the hash of a compaction joins: tens of microseconds between two
/// applies.
const HASH_CHANGES_PER_STEP: usize = 1024;
/// Tree nodes with checksums that one step frees, of each list: tens of microseconds as well.
const SUMS_FREED_PER_STEP: usize = 16;

/// The compacted revision of a store that was never compacted, as etcd counts.
const NEVER: Revision = Revision(-1);

/// What the state machine keeps for hashes.
#[derive(Default)]
pub(crate) struct HashWriter {
    sums: HistorySums,
    /// Oldest first, at most [`COMPACTION_HASHES_MAX`].
    compactions: Arc<Vec<CompactionHash>>,
    /// The hash that is being computed.
    running: Option<HashPass>,
    /// Checksums from before the last compaction. They are freed in steps.
    unused: Option<HistorySums>,
}

/// The hash of a revision that was compacted to.
#[derive(Clone, Copy)]
struct CompactionHash {
    request: HashRequest,
    /// `None` until it is computed. Until then the checksums are not compacted at this revision.
    hash: Option<u32>,
}

/// What hashes are computed from at one published moment. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct HashView {
    sums: HistorySums,
    compactions: Arc<Vec<CompactionHash>>,
    revision: Revision,
    compacted: Option<Revision>,
}

impl HashWriter {
    /// Adds the newest change, and the put that it superseded, if its key existed.
    pub(crate) fn add(&mut self, change: StoredChange<'_>, superseded: Option<Version>) {
        let StoredChange { record, crc } = change;
        let (version, is_put) = (record.version(), record.is_put());
        self.sums.add(ChangeSum { version, is_put, wire_bytes: record.wire_bytes(), crc });
        if let Some(put) = superseded {
            self.supersede(put, version);
        }
    }

    /// Adds the newest change. What it has superseded follows later, through [`HashWriter::supersede`].
    pub(crate) fn add_summary(&mut self, change: &Summary<'_>, crc: u32) {
        let Summary { version, is_put, wire_bytes, .. } = *change;
        self.sums.add(ChangeSum { version, is_put, wire_bytes, crc });
    }

    /// Notes that the change `by` has superseded a put. Such changes arrive in ascending order.
    pub(crate) fn supersede(&mut self, put: Version, by: Version) {
        self.sums.supersede(put, by);
    }

    /// Adds etcd's entry for a [bumped revision](crate::schema::meta::BUMPED), in its place among the changes.
    pub(crate) fn add_bump(&mut self, revision: Revision) {
        self.sums.add_bump(revision);
    }

    /// Remembers the hash of a revision that is compacted to, and the compacted revision before.
    pub(crate) fn compact(&mut self, revision: Revision, before: Option<Revision>) {
        let compactions = Arc::make_mut(&mut self.compactions);
        if compactions.len() == COMPACTION_HASHES_MAX {
            compactions.remove(0);
        }
        let compacted = before.unwrap_or(NEVER);
        let request = HashRequest { compacted, revision, at_compaction: true };
        compactions.push(CompactionHash { request, hash: None });
    }

    /// Continues with the hash of the oldest compaction that has none, for some tens of microseconds.
    pub(crate) fn step(&mut self) {
        if let Some(unused) = &mut self.unused {
            if unused.free(SUMS_FREED_PER_STEP) {
                self.unused = None;
            }
            return;
        }
        let mut running = match self.running.take() {
            Some(running) => running,
            None => {
                let pending = self.compactions.iter().find(|compaction| compaction.hash.is_none());
                let Some(compaction) = pending else { return };
                HashPass::compacting(self.sums.begin_compaction(), compaction.request)
            }
        };
        let Some(hash) = running.step(HASH_CHANGES_PER_STEP) else {
            self.running = Some(running);
            return;
        };
        let revision = running.request().revision;
        let (kept, unused) = running.into_compacted();
        self.sums.finish_compaction(kept);
        self.unused = Some(unused);
        let mut compactions = Arc::make_mut(&mut self.compactions).iter_mut();
        // It is gone if there were many compactions meanwhile.
        if let Some(compaction) = compactions.find(|other| other.request.revision == revision) {
            compaction.hash = Some(hash);
        }
    }

    /// Every compaction up to this revision has its hash.
    pub(crate) fn hashed_to(&self) -> Revision {
        let pending = self.compactions.iter().find(|compaction| compaction.hash.is_none());
        pending.map_or(Revision::MAX, |compaction| compaction.request.compacted)
    }

    /// Whether [`HashWriter::step`] has nothing to do.
    pub(crate) fn is_done(&self) -> bool {
        self.running.is_none()
            && self.unused.is_none()
            && self.compactions.iter().all(|other| other.hash.is_some())
    }

    /// The checksums of a store at `revision`, for readers.
    pub(crate) fn view(&self, revision: Revision, compacted: Option<Revision>) -> HashView {
        let (sums, compactions) = (self.sums.clone(), Arc::clone(&self.compactions));
        HashView { sums, compactions, revision, compacted }
    }
}

impl HashView {
    /// The revision of the store.
    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    /// Forgets the hashes of compactions. For a store without keys they differ from a hash that was taken just before.
    pub(crate) fn without_compaction_hashes(self) -> HashView {
        HashView { compactions: Arc::default(), ..self }
    }

    /// See [`hash_kv`](super::hash_kv).
    pub(crate) fn hash(self, revision: i64) -> Result<HashKv, Refusal> {
        let compacted = self.compacted.unwrap_or(NEVER);
        let store_revision = self.revision.0;
        let answer = |hash, compacted: Revision, hash_revision| {
            let compact_revision = compacted.0;
            Ok(HashKv { hash, compact_revision, hash_revision, store_revision })
        };
        // 0 asks for the newest revision, but can also be compacted to.
        let remembered = self
            .compactions
            .iter()
            .find(|compaction| revision != 0 && compaction.request.revision == Revision(revision));
        if let Some(&CompactionHash { request, hash }) = remembered {
            let hash = hash.unwrap_or_else(|| HashPass::new(self.sums, request).run());
            return answer(hash, request.compacted, revision);
        }
        if revision > store_revision {
            return Err(Refusal::FutureRevision);
        }
        if revision > 0 && revision < compacted.0 {
            return Err(Refusal::Compacted);
        }
        let hashed = if revision == 0 { store_revision } else { revision };
        let request = HashRequest { compacted, revision: Revision(hashed), at_compaction: false };
        answer(HashPass::new(self.sums, request).run(), compacted, hashed)
    }
}
