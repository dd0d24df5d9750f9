//! Writes the full backups, and deletes those that are no longer kept.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::holds::Held;
use anyhow::{Result, bail, ensure};
use config::BackupSettings;
use state::Term;
use state::checkpoint::{CheckpointHeader, CheckpointWriter};
use state::engine::EngineView;
use state::mvcc::index::HistoryHold;
use storage::archive::{BackupName, Branch, Retention};
use storage::encryption::MasterKeys;
use telemetry::metrics::METRICS;

use super::store::{Condition, Stored};
use super::{Archiver, Position, history, now_ms};

/// Deletions that fail before the rest is left to the next full backup. A locked bucket may reject
/// thousands, and one object that is held must not keep all others.
const FAILED_DELETIONS_MAX: usize = 10;

/// Decides when the next full backup of a keyspace is due.
#[derive(Default)]
pub(super) struct FullSchedule {
    /// When the last one was written, as far as this member knows, or was found to be current.
    last_ms: Cell<Option<u64>>,
    /// What the last one of this member contains.
    saved: Cell<Option<Position>>,
    /// The term in which the epoch of the last turn has begun.
    epoch: Cell<Term>,
    /// The key that has encrypted backups in the last turn.
    key: RefCell<Option<MasterKeys>>,
    /// The end of the pause after a failure. It stays until an attempt succeeds.
    retry: Cell<Option<Instant>>,
    /// The last one of this member, if it may be in the store and was not read back.
    unchecked: Cell<Option<BackupName>>,
    /// The last one was written to an empty directory.
    pub(super) was_first: Cell<bool>,
}

impl FullSchedule {
    /// Lets the next turn look at the store.
    pub(super) fn forget(&self) {
        self.last_ms.set(None);
        self.saved.set(None);
    }

    /// The cause of the last failure is gone.
    pub(super) fn end_pause(&self) {
        self.retry.set(None);
    }

    pub(super) fn is_failing(&self) -> bool {
        self.retry.get().is_some()
    }

    pub(super) fn has_saved(&self, position: Position) -> bool {
        self.saved.get() == Some(position)
    }
}

impl Archiver {
    /// Writes a full backup if one is due. Otherwise it sends no request to the store.
    pub(super) async fn poll_full(&self) {
        let schedule = &self.fulls;
        if !self.is_writer() || self.is_deleted() {
            // Another member writes them, or nobody.
            if !self.is_writer() {
                self.branch.set(None);
            }
            return schedule.forget();
        }
        let epoch = self.handle.inspect_cluster(|cluster| cluster.tables.recoveries.term());
        if schedule.epoch.replace(epoch) != epoch {
            schedule.forget();
        }
        let key = self.newest_key();
        if schedule.key.replace(key.clone()) != key {
            schedule.forget();
        }
        let is_old = schedule.last_ms.get().is_none_or(|last_ms| !self.is_recent(last_ms));
        let is_due = is_old || self.needs_full_backup();
        if !is_due || schedule.retry.get().is_some_and(|retry| Instant::now() < retry) {
            return;
        }
        match self.write_full_if_due().await {
            Ok(written_ms) => {
                schedule.last_ms.set(Some(written_ms));
                schedule.end_pause();
                // Otherwise there may be later increments.
                if self.settings.increment_interval.is_none() {
                    self.age.note_current(written_ms);
                }
            }
            Err(error) => {
                tracing::warn!(
                    keyspace = self.tenant_name(),
                    "failed to write a full backup: {}",
                    conventions::read_only::with_hint(&error)
                );
                METRICS.backup("full", false);
                self.age.note_failure();
                schedule.saved.set(None);
                schedule.retry.set(Some(Instant::now() + self.settings.failure_pause));
            }
        }
    }

    pub(super) fn needs_full_backup(&self) -> bool {
        self.history.borrow().needs_full_backup()
    }

    /// Whether no full backup is due after one of this time. A time far in the future is that of a wrong clock.
    fn is_recent(&self, time_ms: u64) -> bool {
        let difference = Duration::from_millis(now_ms().abs_diff(time_ms));
        difference < self.settings.interval
    }

    /// Returns the time of the newest full backup.
    pub(super) async fn write_full_if_due(&self) -> Result<u64> {
        let branch = self.own_branch().await?;
        // An increment that is written from now on may be missing in the list.
        let in_increments = self.increments.saved_revision();
        let backups = branch.select(&self.folder.list().await?);
        self.check_unchecked(&backups).await?;
        self.age.note_listed(&backups);
        let fulls = backups.iter().filter(|name| name.is_full() && !self.is_of_earlier_epoch(name));
        let fulls = fulls.map(|name| name.time_ms);
        let last_ms = fulls.filter(|time_ms| self.is_recent(*time_ms)).max();
        // An idle tenant keeps its old backup, which is checked once in each interval.
        let position = self.position();
        let is_idle = self.label.is_some() && self.fulls.has_saved(position);
        let saved = is_idle.then_some(position.revision).max(in_increments);

        let last_ms = match last_ms.or(is_idle.then(now_ms)) {
            Some(last_ms)
                if !self.needs_full_backup() && self.would_restore(&backups, saved).await? =>
            {
                last_ms
            }
            _ => {
                // Beside the backups of another history, a new one would let them expire.
                if let Some(newest) = backups.iter().max()
                    && !self.check_continued(newest).await?
                {
                    tracing::warn!(
                        keyspace = self.tenant_name(),
                        backup = %newest,
                        "the last backup is unusable, or needs another key or a newer release: a full one follows"
                    );
                }
                // Increments continue the last one, and not this backup, which lacks what is compacted by now.
                if self.settings.increment_interval.is_some() {
                    self.last_saved().await?;
                }
                let written = self.write_full(branch).await?;
                self.fulls.was_first.set(backups.is_empty());
                written.time_ms
            }
        };

        // The backups restore all the same, and a locked bucket rejects deletions on purpose.
        if let Err(error) = self.delete_expired(branch).await {
            tracing::warn!(
                keyspace = self.tenant_name(),
                "failed to delete old backups: {}",
                conventions::read_only::with_hint(&error)
            );
        }
        Ok(last_ms)
    }

    /// Completes a full backup that the store has taken, and has then failed to return.
    async fn check_unchecked(&self, backups: &[BackupName]) -> Result<()> {
        if let Some(name) = self.fulls.unchecked.get().filter(|name| backups.contains(name))
            && let Stored::Whole(_) = self.folder.check(&name, self.master_keys().as_ref()).await?
        {
            self.note_full(name);
        }

        self.fulls.unchecked.set(None);
        Ok(())
    }

    async fn write_full(&self, branch: Branch) -> Result<BackupName> {
        if let Some(label) = &self.label {
            self.folder.write_label(label).await?;
        }
        let position = self.position();
        let (view, hold) = self.held_state()?;
        ensure!(self.handle.has_sound_data(), "the data of this member needs a repair");
        let cluster = self.folder.cluster();
        let name = BackupName::full(&CheckpointHeader::of(&*view, cluster)?, branch, now_ms());
        let checkpoint = CheckpointWriter::new(view, cluster)?;
        self.fulls.unchecked.set(Some(name));
        self.folder.write(&name, checkpoint, self.master_keys().as_ref()).await?;
        self.fulls.saved.set(Some(position));
        if self.settings.increment_interval.is_some() {
            self.history.borrow_mut().begin(hold);
        }
        self.note_full(name);
        Ok(name)
    }

    fn note_full(&self, name: BackupName) {
        self.fulls.unchecked.set(None);
        self.written_full.set(Some(name));

        METRICS.backup("full", true);
        self.age.note_current(name.time_ms);
        tracing::info!(
            keyspace = self.tenant_name(),
            revision = name.revision.0,
            "wrote a full backup"
        );
    }

    /// Deletes what the policy does not keep. Only the member that has written the newest full backup does it: nobody else
    /// has read that one back.
    async fn delete_expired(&self, branch: Branch) -> Result<()> {
        let backups = branch.select(&self.folder.list().await?);
        let fulls = backups.iter().filter(|name| name.is_full());
        let newest = fulls.max_by_key(|full| (full.revision, full.time_ms));
        if newest != self.written_full.get().as_ref() {
            return Ok(());
        }
        let BackupSettings { fulls_max, age_max, interval, .. } = self.settings;
        let expired = Retention { fulls_max, age_max, interval }.expired(&backups, now_ms());
        let (mut deleted, mut kept) = (0, 0);
        let mut failures = Vec::new();
        for name in &expired {
            // It may be the only copy of an earlier cluster with the same id.
            if self.is_unreadable(name).await {
                kept += 1;
            } else if let Err(error) = self.folder.delete(name).await {
                failures.push(error);
                if failures.len() == FAILED_DELETIONS_MAX {
                    break;
                }
            } else {
                deleted += 1;
            }
        }
        if deleted > 0 {
            tracing::info!(keyspace = self.tenant_name(), count = deleted, "deleted old backups");
        }
        if kept > 0 {
            tracing::warn!(
                keyspace = self.tenant_name(),
                count = kept,
                "old backups cannot be read, or need another key or a newer release: delete them by hand"
            );
        }
        self.folder.delete_abandoned()?;
        failures.into_iter().next().map_or(Ok(()), Err)
    }

    /// An answer that lasts is remembered: after a change of the key, there are thousands of such backups.
    async fn is_unreadable(&self, name: &BackupName) -> bool {
        if self.unreadable.borrow().contains(name) {
            return true;
        }
        let read = self.folder.read_beginning(name, self.master_keys().as_ref()).await;
        if matches!(read, Ok(Condition::Unreadable)) {
            self.unreadable.borrow_mut().insert(*name);
        }
        matches!(read, Ok(Condition::Unreadable) | Err(_))
    }

    /// The present state, with a hold on what follows it. The hold must exist before the long write: meanwhile, a compaction can
    /// pass the state.
    fn held_state(&self) -> Result<(Arc<dyn EngineView>, Held<HistoryHold>)> {
        const ATTEMPTS: usize = 10;
        let reader = self.handle.reader();
        for _ in 0..ATTEMPTS {
            let revision = reader.revision();
            let Some(hold) = reader.hold_after(revision) else { continue };
            if let Some(view) = reader.held_view(&hold) {
                return Ok((self.own_part(view)?, history::keep(&self.handle, hold)));
            }
        }
        bail!("the data is compacted faster than it can be read")
    }
}
