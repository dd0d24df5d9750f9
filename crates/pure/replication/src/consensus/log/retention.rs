//! How much of the log stays on disk and in memory.
//!
//! ```text
//!       needed by the slowest live member       needed by a start        in memory
//!   ──────┴──────────────────────────────────────────┴─────────────────────┴──────▶
//! ```
//!
//! A member that was away gets the entries it lacks from the log. Otherwise it gets a snapshot, which costs as much as the whole data.
//!
//! | the log is kept for | up to | unless the [room](crate::disk_space) |
//! |---|---|---|
//! | a follower that [progresses](super::followers) | any size | is used up |
//! | any other member, until a long silence | `follower_log_bytes_max` | is short |
//! | any other member, while the state is damaged | any size | is short |
//!
//! Only the leader knows how far the others are; a follower, which may lead soon, keeps as much as the limit allows.

use raft::StateRole;
use state::MemberId;
use state::mutants::{self, Mutant};
use state::repair::Cause;

use crate::disk_space::DiskRoom;
use crate::messages::{Fatal, SegmentId};

use crate::consensus::Consensus;
use crate::consensus::members::membership;

impl Consensus {
    /// A state has been saved outside the log, which a start therefore needs only after `log_kept_after`.
    pub(in crate::consensus) fn state_saved(
        &mut self,
        index: u64,
        log_kept_after: u64,
    ) -> Result<(), Fatal> {
        assert!(log_kept_after <= index, "the log is kept after {log_kept_after}, beyond {index}");
        let committed = self.raw.raft.raft_log.committed;
        if index > committed {
            let what = format!("{index} was checkpointed, but only {committed} is committed");
            return Err(Fatal::Consensus(what));
        }
        self.applied(index);
        let is_newest = mutants::is(Mutant::LogCutAtNewestState);
        let log_kept_after = if is_newest { index } else { log_kept_after };
        self.log_kept_after = self.log_kept_after.max(log_kept_after);
        self.release_segments();
        Ok(())
    }

    pub(in crate::consensus) fn set_disk_room(&mut self, room: DiskRoom) {
        self.disk_room = room;
        // Without its data, the next startup must find the log as it is.
        if room.is_short && self.missing_snapshot().is_none() {
            self.release_segments();
        }
    }

    /// The applier has applied everything up to this entry.
    pub(in crate::consensus) fn applied(&mut self, index: u64) {
        self.apply_queue.note_applied(index);
        self.disk_watch.applied();
        self.free_memory();
    }

    /// Frees entries that are applied and that no member is about to ask for.
    pub(in crate::consensus) fn free_memory(&mut self) {
        let keep_bytes = if self.is_alone() { 0 } else { self.config.cached_log_bytes };
        let index = self.apply_queue.applied().min(self.raw.raft.raft_log.applied);
        self.raw.mut_store().free(index, keep_bytes);
    }

    /// Releases the segments that neither a start nor another member needs.
    fn release_segments(&mut self) {
        let raft_applied = self.raw.raft.raft_log.applied;
        let for_start = self.log_kept_after.min(raft_applied) + 1;
        let mut needed = self.writer.needed_from(for_start);
        if !self.disk_room.is_used_up()
            && let Some(slowest) = self.followers.slowest(&self.raw.raft, &self.liveness)
        {
            needed = needed.min(self.writer.needed_from(slowest.saturating_add(1)));
        }
        if !self.disk_room.is_short {
            needed = needed.min(self.writer.newest_within(self.config.kept_log_bytes));
        }
        if !self.disk_room.is_short && !self.is_alone() {
            let for_others = self.writer.needed_from(self.needed_by_others().saturating_add(1));
            let affordable = self.writer.newest_within(self.config.follower_log_bytes_max);
            // A damaged state yields no snapshot, so the log may be all that brings a member back.
            let is_damaged = self.replacement.cause() == Some(Cause::DataDamaged);
            needed = needed.min(if is_damaged { SegmentId(0) } else { for_others.max(affordable) });
        }
        if let Some(sound) = self.writer.first_after_damage()
            && sound <= self.writer.needed_from(for_start)
        {
            // Other members get a snapshot instead. A startup fails until the log has recorded this.
            needed = needed.max(sound);
            self.pipeline.must_write = true;
        }
        self.forget_segments_before(needed);
    }

    /// Releases the segments before the one with this entry, although no saved state has their entries.
    pub(in crate::consensus) fn release_before(&mut self, index: u64) {
        self.forget_segments_before(self.writer.needed_from(index));
    }

    fn forget_segments_before(&mut self, needed: SegmentId) {
        if needed > self.writer.oldest() {
            let raft_applied = self.raw.raft.raft_log.applied;
            let last_index = self.writer.forget_before(needed);
            self.raw.mut_store().remove_from_disk(last_index.min(raft_applied));
            self.pipeline.pending.oldest = Some(needed);
            // The files go only after a write has recorded this.
            self.pipeline.must_write |= self.disk_room.is_short;
        }
    }

    /// The last entry that all other live members have, as far as this member knows.
    fn needed_by_others(&self) -> u64 {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return 0;
        }
        let is_live = |id: &u64| !self.liveness.has_gone(MemberId(*id));
        let others = raft.prs().iter().filter(|(id, _)| **id != raft.id && is_live(id));
        // A snapshot on its way is of use only with the entries after it.
        others
            .map(|(_, progress)| progress.matched.max(progress.pending_snapshot))
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Whether the cluster has no other member, as far as this one knows.
    pub fn is_alone(&self) -> bool {
        membership::is_alone(&self.raw.raft)
    }
}
