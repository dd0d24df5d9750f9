//! Keeps the log in the home too, because scripts copy `member/snap/db` as a backup, and the saved state alone may be hours old.
//!
//! ```text
//! wal/0000000000000007.wal ─┬─ same file system: a hard link ───────┬─▶ <home>/log-copy/7
//!                           └─ another one: its records are copied ─┘
//! ```
//!
//! The member never reads the copy, does not sync it, and lets no write wait for it. A copy that cannot be kept current is removed,
//! so that a restore fails instead of returning old data.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use replication::messages::SegmentId;
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{Segment, record};

use super::DataDir;
use super::layout::segments_in;
use super::log_folder::is_same_file;
use crate::files::{
    FileError, create_dir, create_truncated, names_in, remove_durably, temporary_name,
};
use crate::log_disk::LogChanges;
use crate::volume::Volume;

pub(super) const LOG_COPY: &str = "log-copy";

/// Records are collected for this long before they are copied. etcd commits its database at the same interval.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);
/// After a failure the whole log is copied again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// A disk that hangs must not keep the process from ending.
const LAST_REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// A write to a segment can still be in flight when the next segment begins.
const GROWING_SEGMENTS_COUNT: usize = 2;
/// Copied records leave this many times their size free, because the next saved state needs the room more.
const FREE_BYTES_PER_COPIED_BYTE: u64 = 2;

/// Records the end of the log and refreshes the copy when the log changes, and once more when it is
/// dropped.
#[derive(Debug)]
pub struct LogCopier {
    changes: Arc<LogChanges>,
    stop: Sender<()>,
    ended: Receiver<()>,
}

impl LogCopier {
    /// # Errors
    /// The thread cannot be started.
    pub fn start(data_dir: Arc<DataDir>) -> io::Result<LogCopier> {
        let changes = data_dir.log_changes();
        let ((stop, stopped), (ending, ended)) = (mpsc::channel(), mpsc::channel());
        thread_group::spawn("log-copy", move || {
            refresh_until(&data_dir, &stopped);
            // The directory is unlocked first.
            drop(data_dir);
            drop(ending);
        })?;
        Ok(LogCopier { changes, stop, ended })
    }
}

impl Drop for LogCopier {
    fn drop(&mut self) {
        // Both fail when the thread has ended.
        let _ = self.stop.send(());
        self.changes.report();
        let _ = self.ended.recv_timeout(LAST_REFRESH_TIMEOUT);
    }
}

fn refresh_until(data_dir: &DataDir, stopped: &Receiver<()>) {
    let (mut copy, changes) = (LogCopy::of(data_dir), &data_dir.log_changes);
    let mut is_stopped = false;
    let mut retry_at: Option<Instant> = None;
    loop {
        // Before the files are read, so that no write is missed.
        changes.want_write(true);
        if let Err(error) = data_dir.record_log_end() {
            // The disk may be full. The earlier record stays true.
            tracing::debug!("failed to record the end of the log: {error}: {}", error.source);
        }

        retry_at.take_if(|at| is_stopped || *at <= Instant::now());
        // The flat layout has no `member/snap/db`.
        if retry_at.is_none() && !data_dir.is_flat() && data_dir.is_in_place() && !copy.refresh() {
            retry_at = Some(Instant::now() + RETRY_INTERVAL);
        }
        if is_stopped {
            return;
        }

        let copies_records = copy.copied_bytes.values().any(Option::is_some);
        if !copies_records {
            changes.want_write(false);
        }
        changes.wait(retry_at);
        let pause = if copies_records { REFRESH_INTERVAL } else { Duration::ZERO };
        is_stopped = stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout);
    }
}

pub(super) struct LogCopy {
    log: PathBuf,
    folder: PathBuf,
    /// How much of each segment was copied; `None` for a link.
    copied_bytes: BTreeMap<SegmentId, Option<u64>>,
}

impl LogCopy {
    pub(super) fn of(data_dir: &DataDir) -> LogCopy {
        let folder = data_dir.home.join(LOG_COPY);
        LogCopy { log: data_dir.log(), folder, copied_bytes: BTreeMap::new() }
    }

    /// Returns whether there is a copy now.
    pub(super) fn refresh(&mut self) -> bool {
        let Err(error) = self.try_refresh() else { return true };
        tracing::warn!(
            "a copy of member/snap/db alone is no backup for now: {error}: {}",
            error.source
        );
        self.copied_bytes.clear();
        // The first error says more.
        let _ = fs::remove_dir_all(&self.folder);
        false
    }

    fn try_refresh(&mut self) -> Result<(), FileError> {
        let segments = segments_in(&self.log)?;
        if segments.is_empty() {
            // If somebody has removed the log, the copy is all that is left of it.
            return Ok(());
        }
        if self.copied_bytes.is_empty() {
            create_dir(&self.folder)?;
        }
        let has_changed = !segments.keys().eq(self.copied_bytes.keys());
        let growing = self.copied_bytes.keys().rev().nth(GROWING_SEGMENTS_COUNT - 1).copied();
        for (&id, segment) in &segments {
            let target = self.folder.join(id.0.to_string());
            let copied = match self.copied_bytes.get(&id) {
                None => add(id, segment, &target),
                Some(Some(_)) if Some(id) >= growing => append(id, segment, &target).map(Some),
                Some(_) => continue,
            };
            // It may have been released since it was listed.
            if copied.is_ok() || segment.exists() {
                self.copied_bytes.insert(id, copied?);
                check_room(&self.folder, self.copied_bytes.values().flatten().sum())?;
            }
        }
        if has_changed {
            self.copied_bytes.retain(|id, _| segments.contains_key(id));
            self.remove_others()?;
        }
        Ok(())
    }

    fn remove_others(&self) -> Result<(), FileError> {
        for name in names_in(&self.folder)? {
            if !name.parse().is_ok_and(|id| self.copied_bytes.contains_key(&SegmentId(id))) {
                let path = self.folder.join(name);
                fs::remove_file(&path).map_err(FileError::new("remove", &path))?;
            }
        }
        Ok(())
    }
}

/// Links or copies a segment. What an earlier run has copied is replaced, because it was never synced.
fn add(id: SegmentId, segment: &Path, target: &Path) -> Result<Option<u64>, FileError> {
    if is_same_file(segment, target) {
        return Ok(None);
    }
    let temporary = temporary_name(target);
    // A kill may have left a link to the segment, which must never be truncated.
    remove_durably(&temporary)?;
    let mut copied_bytes = None;
    if fs::hard_link(segment, &temporary).is_err() && !temporary.exists() {
        create_truncated(&temporary)?;
        check_room(&temporary, segment.metadata().map_or(0, |file| file.len()))?;
        copied_bytes = Some(append(id, segment, &temporary)?);
    }
    fs::rename(&temporary, target).map_err(FileError::new("rename to", target))?;
    Ok(copied_bytes)
}

fn check_room(path: &Path, copied_bytes: u64) -> Result<(), FileError> {
    if Volume::of(path).free_bytes < FREE_BYTES_PER_COPIED_BYTE * copied_bytes {
        return Err(FileError::new("copy the log to", path)(io::ErrorKind::StorageFull.into()));
    }
    Ok(())
}

/// Appends the whole records that `target` lacks, and returns its size.
fn append(id: SegmentId, segment: &Path, target: &Path) -> Result<u64, FileError> {
    let copy = || -> io::Result<u64> {
        let mut to = BufWriter::new(OpenOptions::new().append(true).open(target)?);
        let mut end = to.get_ref().metadata()?.len();
        let (mut from, mut bytes) = (BufReader::new(File::open(segment)?), Vec::new());
        let segment_bytes = from.get_ref().metadata()?.len();
        from.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut bytes)?;
        // A segment gets its name before its header.
        let Some(header) = Segment::decode(&bytes).ok().filter(|header| header.id == id) else {
            return Ok(end);
        };
        if end == 0 {
            to.write_all(&bytes)?;
            end = HEADER_BYTES as u64;
        }
        from.seek(SeekFrom::Start(end))?;
        loop {
            bytes.clear();
            from.by_ref().take(record::FRAME_BYTES as u64).read_to_end(&mut bytes)?;
            // A record begins with its length. After the last one, a recycled segment has arbitrary bytes.
            let length = bytes.first_chunk().map_or(0, |it| u64::from(u32::from_le_bytes(*it)));
            if end + length <= segment_bytes {
                let rest = length.saturating_sub(record::FRAME_BYTES as u64);
                from.by_ref().take(rest).read_to_end(&mut bytes)?;
            }
            if record::decode(&bytes, header.seed()).is_none() {
                return to.flush().map(|()| end);
            }
            to.write_all(&bytes)?;
            end += length;
        }
    };
    copy().map_err(FileError::new("copy the log to", target))
}
