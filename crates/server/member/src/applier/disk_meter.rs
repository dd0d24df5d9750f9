//! Measures the free space for the saved state and for the log, and what the engine needs of it.
//!
//! Both may be on the same volume. The meter also owns the reserve, which is on that of the state.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use replication::save_schedule::DiskReading;
use state::State;
use state::view::Reader;
use storage::volume::{Reserve, Volume, frees_late, settle};

use super::engine_controls::DiskNeeds;
use crate::capacity::DataSize;

/// The margin is this part of the smaller volume, and at least two log segments.
const MARGINS_PER_VOLUME: u64 = 32;
const MARGIN_BYTES_MAX: u64 = 32 << 20;
/// The pause between two commits of a file system. Freed space must show before the planner raises the alarm.
const SETTLE_PAUSE: Duration = Duration::from_millis(400);

/// After this many log bytes, the free disk space is checked at once: a fast disk can be full
/// before the next regular check.
const FREE_SPACE_CHECK_BYTES: u64 = 256 << 10;

/// The least time between two counts of the keys. Each visits all keyspaces.
const KEY_COUNT_INTERVAL: Duration = Duration::from_millis(50);

/// The least space that is kept for each key, up to four margins in all. A compaction keeps the
/// tombstones of its own revision, which may be as large as the deleted data. Deleting all keys
/// must end the alarm even then, because no further revision can follow.
const KEY_DELETION_BYTES: u64 = 256;

pub(crate) struct DiskMeter {
    state: PathBuf,
    log: PathBuf,
    margin_bytes: u64,
    pub(super) reserve: Arc<Reserve>,
    settling: Option<JoinHandle<()>>,
    /// Log bytes since the last check.
    unchecked_bytes: u64,
    /// The space that is kept for deleting all keys.
    deletion_bytes: u64,
    next_key_count: Instant,
}

impl DiskMeter {
    /// `engine_bytes` is the engine's part of the reserve.
    pub(crate) fn new(
        state: PathBuf,
        log: PathBuf,
        segment_bytes: u64,
        engine_bytes: u64,
    ) -> DiskMeter {
        let total_bytes = Volume::of(&state).total_bytes.min(Volume::of(&log).total_bytes);
        let margin_bytes =
            (total_bytes / MARGINS_PER_VOLUME).min(MARGIN_BYTES_MAX).max(2 * segment_bytes);
        // A log that waits for space cannot take half a segment.
        let reserve = Arc::new(Reserve::new(state.clone(), engine_bytes + segment_bytes / 2));
        DiskMeter {
            state,
            log,
            margin_bytes,
            reserve,
            settling: None,
            unchecked_bytes: 0,
            deletion_bytes: 0,
            next_key_count: Instant::now(),
        }
    }

    /// Measures the disk, with `log_bytes` of log since the last save. The reserve counts as free
    /// for the state. The reading leaves out whether the engine rewrites files.
    pub(super) fn measure(
        &self,
        state: &State,
        needs: &dyn DiskNeeds,
        log_bytes: u64,
        is_log_full: bool,
    ) -> DiskReading {
        let data_bytes = state.reader().published().size.in_use_bytes;
        DiskReading {
            data_bytes,
            save_bytes: needs.save_bytes(data_bytes, log_bytes),
            working_bytes: needs.working_bytes() + self.deletion_bytes,
            free_bytes: Volume::of(&self.state)
                .free_bytes
                .saturating_add(self.reserve.allocated_bytes()),
            log_free_bytes: if is_log_full { 0 } else { Volume::of(&self.log).free_bytes },
            margin_bytes: self.margin_bytes,
            is_rewriting: false,
            is_unloaded: state.is_unloaded(),
        }
    }

    /// Counts the log anew, and estimates the space for deleting all keys if it is time.
    pub(super) fn begin_check(&mut self, reader: &Reader, needs: &dyn DiskNeeds) {
        self.unchecked_bytes = 0;

        if Instant::now() >= self.next_key_count {
            self.next_key_count = Instant::now() + KEY_COUNT_INTERVAL;
            self.deletion_bytes = self.estimate_deletion(reader, needs);
        }
    }

    fn estimate_deletion(&self, reader: &Reader, needs: &dyn DiskNeeds) -> u64 {
        let key_count =
            reader.key_count() + reader.tenants().values().map(Reader::key_count).sum::<u64>();
        let bytes_min = (key_count * KEY_DELETION_BYTES).min(4 * self.margin_bytes);
        needs.tombstone_bytes(key_count, DataSize::of(&*reader.engine_view())).max(bytes_min)
    }

    pub(super) fn count_log(&mut self, bytes: u64) {
        self.unchecked_bytes += bytes;
    }

    pub(super) fn request_check(&mut self) {
        self.unchecked_bytes = FREE_SPACE_CHECK_BYTES;
    }

    pub(super) fn is_check_due(&self) -> bool {
        self.unchecked_bytes >= FREE_SPACE_CHECK_BYTES
    }

    /// Lets the space of deleted files count as free soon. It does not wait for the disk.
    pub(super) fn settle(&mut self) {
        let folders = [&self.state, &self.log];
        if self.settling.as_ref().is_none_or(JoinHandle::is_finished)
            && folders.iter().any(|folder| frees_late(folder))
        {
            let folders = folders.map(PathBuf::clone);
            let work = move || {
                for folder in &folders {
                    settle(folder);
                }
                thread::sleep(SETTLE_PAUSE);
            };
            self.settling = thread_group::spawn("settle", work).ok();
        }
    }
}
