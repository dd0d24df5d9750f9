//! Writes the increments.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use state::checkpoint::{CheckpointHeader, CheckpointWriter};
use state::engine::EngineView;
use state::mvcc::index::HistoryHold;
use state::{LogIndex, Revision};
use storage::archive::{BackupName, Increment, tables_digest};
use telemetry::metrics::METRICS;

use super::store::Stored;
use super::{Archiver, now_ms};
use crate::archive::BACKUP_POLL;

/// The state that was saved last.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Saved {
    revision: Revision,
    applied: LogIndex,
    tables: u32,
}

impl Archiver {
    /// Writes increments until the member stops.
    pub(super) async fn write_increments(&self) {
        let Some(interval) = self.settings.increment_interval else { return };
        let (mut saved, mut due, mut is_failing) = (None, Instant::now(), false);
        loop {
            tokio::time::sleep(BACKUP_POLL.min(interval)).await;
            if Instant::now() < due && !self.delays_compaction() {
                continue;
            }
            match self.write_increment(&mut saved).await {
                Ok(()) => is_failing = false,
                Err(error) => {
                    // Once is enough: the metric continues to count.
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!("failed to write an increment of the backups: {error:#}");
                    }
                    METRICS.backup("increment", false);
                }
            }
            due = Instant::now() + interval;
        }
    }

    /// Lets no compaction wait for too long, even while a store does not answer.
    pub(super) async fn limit_delays(&self) {
        let Some(interval) = self.settings.increment_interval else { return };
        loop {
            tokio::time::sleep(BACKUP_POLL.min(interval)).await;
            self.limit_delay();
        }
    }

    fn delays_compaction(&self) -> bool {
        self.history.borrow().delays_compaction(self.handle.reader())
    }

    fn limit_delay(&self) {
        let delay_max = self.settings.compaction_delay_max;
        if self.history.borrow_mut().limit_delay(self.handle.reader(), delay_max) {
            tracing::warn!(
                "compaction no longer waits for the backups: the next one must be a full one, and revisions that are compacted \
                 before it cannot be restored"
            );
        }
    }

    /// Writes an increment if anything has changed. A member that does not write only learns what has been saved, so that
    /// it holds back no more than necessary.
    pub(super) async fn write_increment(&self, last: &mut Option<Saved>) -> Result<()> {
        let reader = self.handle.reader();
        let (revision, applied) = (reader.revision(), reader.published().applied);
        let is_saved =
            last.is_some_and(|last| (last.revision, last.applied) == (revision, applied));
        let is_held = self.history.borrow().hold().is_some();
        if is_saved || is_held && !self.is_writer() && !self.delays_compaction() {
            return Ok(());
        }
        let Some(continued) = self.last_saved().await? else { return Ok(()) };
        if !self.is_writer() {
            return Ok(());
        }
        if !self.check_continued(&continued).await? {
            self.history.borrow_mut().require_full_backup();
            return Ok(());
        }
        let Some((view, held_after)) = self.held_view() else { return Ok(()) };
        let header = CheckpointHeader::of(&*view, self.folder.cluster())?;
        let (revision, applied) = (header.revision, header.applied_index);
        let now = Saved { revision, applied, tables: tables_digest(&*view)? };
        let is_same = |last: Saved| (last.revision, last.tables) == (now.revision, now.tables);
        if !last.is_some_and(is_same) {
            // While the last backup was read, a later hold may have replaced the one after it.
            let increment = Increment::new(view, continued.revision.max(held_after))?;
            let name = increment.name(now_ms());
            let checkpoint = CheckpointWriter::new(Arc::new(increment), self.folder.cluster())?;
            self.folder.write(&name, checkpoint, self.master_keys().as_ref()).await?;
            self.checked.set(Some(name));
            METRICS.backup("increment", true);
            self.history.borrow_mut().continue_after(revision, reader);
        }
        *last = Some(now);
        Ok(())
    }

    /// Reads the last backup back, unless this member has done it already. It must be whole, and the data must continue it.
    ///
    /// Returns `false` if it needs another key or a newer release. Nobody knows then whether it is whole, so
    /// a full backup must come first, from which everything later can be restored.
    pub(super) async fn check_continued(&self, last: &BackupName) -> Result<bool> {
        let written_full = self.written_full.get();
        if [self.checked.get(), written_full].contains(&Some(*last)) {
            return Ok(true);
        }
        self.catch_up(last.revision).await?;
        match self.folder.check(last, self.master_keys().as_ref()).await? {
            Stored::Whole(newest) => {
                if self.is_other_history(last, newest).await? {
                    return Err(self.other_history());
                }
            }
            Stored::Unreadable(_)
                if written_full.is_some_and(|full| full.revision >= last.revision) => {}
            Stored::Unreadable(_) => return Ok(false),
        }
        self.checked.set(Some(*last));
        Ok(true)
    }

    /// Looks for the backup that the next increment has to continue, and holds all changes after it. `None` if a full backup is
    /// necessary before.
    pub(super) async fn last_saved(&self) -> Result<Option<BackupName>> {
        let held = self.history.borrow().hold().map_or(Revision(0), HistoryHold::after);
        let names = self.folder.list_since(held).await?;
        let increments = names.iter().filter(|name| !name.is_full());
        // An increment continues the last one even if there is a newer full backup: the revisions between them may be compacted
        // in that.
        let ends = [increments.max(), names.iter().max()].into_iter().flatten();
        let mut history = self.history.borrow_mut();
        let mut ends = ends.copied();
        let last = ends.find(|name| history.continue_after(name.revision, self.handle.reader()));
        if last.is_none() {
            history.require_full_backup();
        }
        Ok(last)
    }

    /// The present state, and the revision after which it has all changes.
    fn held_view(&self) -> Option<(Arc<dyn EngineView>, Revision)> {
        let history = self.history.borrow();
        let hold = history.hold()?;
        Some((self.handle.reader().held_view(hold)?, hold.after()))
    }
}
