//! Writes the increments.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use state::Revision;
use state::checkpoint::{CheckpointHeader, CheckpointWriter};
use state::engine::EngineView;
use storage::archive::{BackupName, Branch, Increment, branches, tables_digest};
use telemetry::metrics::METRICS;
use tokio::sync::SemaphorePermit;

use super::comparison::Relation;
use super::{Archiver, Position, now_ms};

/// The increments of all keyspaces that are written at the same time. It is one part of an upload,
/// so that many small ones take no more memory than a large one.
pub(super) const INCREMENT_BYTES_MAX: u32 = 5 << 20;

/// The state that was saved last.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Saved {
    position: Position,
    tables: u32,
}

/// Decides when the next increment of a keyspace is due.
#[derive(Default)]
pub(super) struct IncrementSchedule {
    saved: Cell<Option<Saved>>,
    due: Cell<Option<Instant>>,
    is_failing: Cell<bool>,
}

impl IncrementSchedule {
    pub(super) fn is_failing(&self) -> bool {
        self.is_failing.get()
    }

    /// The store must be able to restore at least this.
    pub(super) fn saved_revision(&self) -> Option<Revision> {
        self.saved.get().map(|saved| saved.position.revision)
    }

    pub(super) fn has_saved(&self, position: Position) -> bool {
        self.saved.get().is_some_and(|saved| saved.position == position)
    }
}

impl Archiver {
    /// Writes an increment if one is due. That of a deleted keyspace is due at once.
    pub(super) async fn poll_increment(&self, interval: Duration) {
        let schedule = &self.increments;
        let is_early = schedule.due.get().is_some_and(|due| Instant::now() < due);
        if is_early && !self.delays_compaction() && !self.is_deleted() {
            return;
        }
        let begun = Instant::now();
        let mut saved = schedule.saved.get();
        match self.write_increment(&mut saved).await {
            Ok(()) => schedule.is_failing.set(false),
            Err(error) => {
                // Once is enough: the metric continues to count.
                if !schedule.is_failing.replace(true) {
                    tracing::warn!(
                        keyspace = self.tenant_name(),
                        "failed to write an increment of the backups: {}",
                        conventions::read_only::with_hint(&error)
                    );
                }
                METRICS.backup("increment", false);
                self.age.note_failure();
            }
        }
        schedule.saved.set(saved);
        schedule.due.set(Some(begun + interval));
    }

    fn delays_compaction(&self) -> bool {
        self.history.borrow().delays_compaction(self.handle.reader())
    }

    pub(super) fn limit_delay(&self) {
        let delay_max = self.settings.compaction_delay_max;
        if self.history.borrow_mut().limit_delay(self.handle.reader(), delay_max) {
            tracing::warn!(
                keyspace = self.tenant_name(),
                "compaction no longer waits for the backups: the next one must be a full one, and revisions that are compacted \
                 before it cannot be restored"
            );
        }
    }

    /// Writes an increment if anything has changed. A member that does not write only learns what has been saved, so that
    /// it holds back no more than necessary.
    pub(super) async fn write_increment(&self, last: &mut Option<Saved>) -> Result<()> {
        let is_saved = last.is_some_and(|last| last.position == self.position());
        let is_held = self.history.borrow().hold().is_some();
        if is_saved || is_held && !self.is_writer() && !self.delays_compaction() {
            return Ok(());
        }
        if self.is_writer() && self.branch.get().is_none() {
            // The hold comes first, because the comparison may read a full backup.
            self.last_saved().await?;
            self.own_branch().await?;
        }
        let Some(continued) = self.last_saved().await? else { return Ok(()) };
        if !self.is_writer() || self.branch.get() != Some(continued.branch) {
            return Ok(());
        }
        if !self.check_continued(&continued).await? {
            self.history.borrow_mut().require_full_backup();
            return Ok(());
        }
        let (applied, time_ms) = (self.position().applied, now_ms());
        let Some((view, held_after)) = self.held_view() else { return Ok(()) };
        let view = self.own_part(view)?;
        let revision = CheckpointHeader::of(&*view, self.folder.cluster())?.revision;
        let now =
            Saved { position: Position { revision, applied }, tables: tables_digest(&*view)? };
        let is_same = |last: Saved| (last.position.revision, last.tables) == (revision, now.tables);
        if !last.is_some_and(is_same) {
            // While the last backup was read, a later hold may have replaced the one after it.
            let increment = Increment::new(view, continued.revision.max(held_after))?;
            let name = increment.name(continued.branch, now_ms());
            let checkpoint = CheckpointWriter::new(Arc::new(increment), self.folder.cluster())?;
            let _memory = self.reserve_memory(checkpoint.total_bytes()).await?;
            self.folder.write(&name, checkpoint, self.master_keys().as_ref()).await?;
            self.checked.set(Some(name));
            METRICS.backup("increment", true);
            self.history.borrow_mut().continue_after(revision, &self.handle);
        }
        *last = Some(now);
        self.age.note_current(time_ms);
        Ok(())
    }

    /// An increment that is larger than the budget is written alone.
    async fn reserve_memory(&self, increment_bytes: u64) -> Result<SemaphorePermit<'_>> {
        let bytes = u32::try_from(increment_bytes).unwrap_or(u32::MAX);
        Ok(self.increment_memory.acquire_many(bytes.min(INCREMENT_BYTES_MAX)).await?)
    }

    /// Reads the last backup back, unless this member has done it already. It must be whole, and the data must continue it.
    ///
    /// Returns `false` if it needs another key or a newer release. Nobody knows then whether it is whole, so
    /// a full backup must come first, from which everything later can be restored.
    pub(super) async fn check_continued(&self, last: &BackupName) -> Result<bool> {
        if self.checked.get() == Some(*last) {
            return Ok(true);
        }
        let is_covered = self.written_full.get().is_some_and(|full| full.revision >= last.revision);
        match self.compare(last).await? {
            Relation::Own | Relation::Plausible => return Ok(true),
            Relation::Unreadable if is_covered => {}
            Relation::Unreadable => return Ok(false),
            Relation::Other | Relation::Superseding => {
                // A copy of this cluster has continued the branch. The next attempt leaves it.
                self.branch.set(None);
                return Err(self.other_history());
            }
        }
        self.checked.set(Some(*last));
        Ok(true)
    }

    /// Looks for the backup that the next increment has to continue, and holds all changes after it. `None` if a full backup is
    /// necessary before.
    pub(super) async fn last_saved(&self) -> Result<Option<BackupName>> {
        let held = self.history.borrow().held_after().unwrap_or(Revision(0));
        let names = if let Some(branch) = self.branch.get() {
            self.folder.list_since(branch, held).await?
        } else {
            // A member that does not write reads no backups, and follows the one that does.
            let all = self.folder.list().await?;
            branches(&all).first().map_or(Branch::FIRST, |end| end.branch).select(&all)
        };
        self.age.note_listed(&names);
        let increments = names.iter().filter(|name| !name.is_full());
        // An increment continues the last one even if there is a newer full backup: the revisions between them may be compacted
        // in that.
        let ends = [increments.max(), names.iter().max()].into_iter().flatten();
        let mut history = self.history.borrow_mut();
        let mut ends = ends.copied().filter(|name| !self.is_of_earlier_epoch(name));
        let last = ends.find(|name| history.continue_after(name.revision, &self.handle));
        if last.is_none() {
            history.require_full_backup();
        }
        Ok(last)
    }

    /// The present state, and the revision after which it has all changes.
    fn held_view(&self) -> Option<(Arc<dyn EngineView>, Revision)> {
        let history = self.history.borrow();
        history
            .hold()?
            .inspect(|hold| Some((self.handle.reader().held_view(hold)?, hold.after())))?
    }
}
