//! Saves the state of the memory engine in snapshot files.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use replication::save_schedule::SaveKind;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineError;
use state::{ClusterId, LogIndex};
use storage::read_back::{Damage, Throttle};
use storage::snapshots::{SnapshotFiles, SnapshotName};
use telemetry::metrics::METRICS;

use super::engine_controls::{AppliedState, DiskNeeds, MemoryUse, SaveMethod, Upkeep};
use crate::requests::messages::SavedState;

/// Snapshot files kept while the disk has room: the newest, and one to fall back to.
const SNAPSHOT_FILES_KEPT: usize = 2;

/// Why the content of a snapshot ended early.
#[derive(Debug, thiserror::Error)]
enum ContentError {
    #[error("cancelled, because the member stops")]
    Cancelled,
    #[error("cancelled, because new writes need the memory of the old data that it kept")]
    Released,
    #[error(transparent)]
    State(#[from] EngineError),
}

/// Saves by writing a snapshot file.
pub(crate) struct SnapshotMethod {
    files: Arc<SnapshotFiles>,
    cluster: ClusterId,
    log_bytes_min: u64,
    /// The size of the newest file; `u64::MAX` if there is none.
    file_bytes: AtomicU64,
    /// The index of the last snapshot that [`Upkeep::shrink`] has read back.
    verified: AtomicU64,
    /// Has the view of the running save. It is never locked during a call to the disk.
    writer: Mutex<Option<CheckpointWriter>>,
}

impl SnapshotMethod {
    /// Writes into `files` after at least `log_bytes_min` of log.
    pub(crate) fn new(
        files: Arc<SnapshotFiles>,
        cluster: ClusterId,
        log_bytes_min: u64,
    ) -> SnapshotMethod {
        let newest = files.list().ok().and_then(|names| files.read(*names.first()?).ok());
        let file_bytes = AtomicU64::new(newest.map_or(u64::MAX, |file| file.size_bytes()));
        SnapshotMethod {
            files,
            cluster,
            log_bytes_min,
            file_bytes,
            verified: AtomicU64::new(0),
            writer: Mutex::new(None),
        }
    }

    fn write(
        &self,
        state: AppliedState,
        is_cancelled: &AtomicBool,
    ) -> anyhow::Result<SnapshotName> {
        let AppliedState { view, index, term } = state;
        *self.writer.lock() = Some(CheckpointWriter::new(view, self.cluster)?);

        let (mut encoding, mut encoded) = (Duration::ZERO, Instant::now());
        let written = self.files.write(SnapshotName { index, term }, || {
            if is_cancelled.load(Ordering::Relaxed) {
                return Err(ContentError::Cancelled);
            }
            let begun = Instant::now();
            let chunk = self.next_chunk()?;
            encoded = Instant::now();
            encoding += encoded - begun;
            Ok(chunk)
        });
        self.release_view();

        self.file_bytes.store(written?, Ordering::Relaxed);
        self.verified.store(0, Ordering::Relaxed);
        METRICS.data.snapshot_encodings.observe(encoding.as_secs_f64());
        METRICS.data.snapshot_syncs.observe(encoded.elapsed().as_secs_f64());
        Ok(SnapshotName { index, term })
    }

    fn next_chunk(&self) -> Result<Option<Bytes>, ContentError> {
        Ok(self.writer.lock().as_mut().ok_or(ContentError::Released)?.next_chunk()?)
    }
}

impl SaveMethod for SnapshotMethod {
    fn kind(&self) -> SaveKind {
        SaveKind::Snapshot { log_bytes_min: self.log_bytes_min }
    }

    fn save(
        &self,
        state: AppliedState,
        is_cancelled: &AtomicBool,
    ) -> Result<SavedState, anyhow::Error> {
        let index = self.write(state, is_cancelled)?.index;
        self.files.keep_newest(SNAPSHOT_FILES_KEPT)?;
        // Nobody has read the new file yet. If it turns out to be damaged, a start uses the one before it,
        // and needs the log from there on. Before the first snapshot that is the whole log.
        let older = self.files.list()?.into_iter().find(|name| name.index < index);
        let log_kept_after = older.map_or(LogIndex(0), |name| name.index);
        Ok(SavedState { index, log_kept_after })
    }

    fn rewrite(
        &self,
        state: AppliedState,
        is_cancelled: &AtomicBool,
    ) -> anyhow::Result<SavedState> {
        let name = self.write(state, is_cancelled)?;
        // It becomes the only copy, on a disk that has just lost data.
        if let Some(damage) = keep_only(&self.files, name, is_cancelled)? {
            self.files.discard(name)?;
            anyhow::bail!("{} is damaged as well: {}", damage.path.display(), damage.finding);
        }
        Ok(SavedState { index: name.index, log_kept_after: name.index })
    }

    /// The installed snapshot is the newest one. No log leads to it from the older ones.
    fn discard(&self) {
        if let Err(error) = self.files.keep_newest(1) {
            let error = anyhow::Error::new(error);
            tracing::warn!("failed to remove the snapshots of replaced data: {error:#}");
        }
    }
}

impl DiskNeeds for SnapshotMethod {
    /// The last file shows how well its data compresses. Nothing is known about the data after it.
    fn save_bytes(&self, data_bytes: u64, log_bytes: u64) -> u64 {
        data_bytes.min(self.file_bytes.load(Ordering::Relaxed).saturating_add(log_bytes))
    }
}

impl Upkeep for SnapshotMethod {
    fn read_back(&self, throttle: Throttle<'_>) -> anyhow::Result<Vec<Damage>> {
        let mut found = Vec::new();
        for name in self.files.list()? {
            found.extend(self.files.read_back(name, throttle)?);
        }
        Ok(found)
    }

    fn shrink(&self, applied: LogIndex, is_cancelled: &AtomicBool) -> anyhow::Result<LogIndex> {
        let newest = self.files.list()?.first().copied().filter(|name| name.index <= applied);
        let Some(newest) = newest else { return Ok(LogIndex(0)) };
        if self.verified.load(Ordering::Relaxed) != newest.index.0 {
            if let Some(damage) = keep_only(&self.files, newest, is_cancelled)? {
                anyhow::bail!("{} is damaged: {}", damage.path.display(), damage.finding);
            }
            self.verified.store(newest.index.0, Ordering::Relaxed);
        }
        Ok(newest.index)
    }
}

impl MemoryUse for SnapshotMethod {
    fn release_view(&self) {
        // Freeing takes long, so it follows the unlocking.
        let writer = self.writer.lock().take();
        drop(writer);
    }
}

/// Removes the older snapshots if the `newest` can be read from the disk. Otherwise returns its damage.
pub(crate) fn keep_only(
    files: &SnapshotFiles,
    newest: SnapshotName,
    is_cancelled: &AtomicBool,
) -> anyhow::Result<Option<Damage>> {
    let is_cancelled = || is_cancelled.load(Ordering::Relaxed);
    let mut throttle =
        |_| if is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    let damage = files.read_back(newest, &mut throttle)?;
    anyhow::ensure!(!is_cancelled(), ContentError::Cancelled);
    if damage.is_none() {
        files.keep_newest(1)?;
    }
    Ok(damage)
}
