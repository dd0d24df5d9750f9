//! Copies the saved state of one engine to the files of the other, as a stream. A snapshot file is on one side in both directions.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use config::{Config, Engine};
use conventions::size;
use replication::consensus::OpenError;
use state::checkpoint::{CheckpointReader, CheckpointSummary, CheckpointWriter};
use state::engine::EngineBatch;
use state::{EntryId, LogIndex};
use storage::data_dir::DataDir;
use storage::restore::Progress;
use storage::snapshots::{SnapshotFiles, SnapshotName};
use storage::volume::Volume;

use crate::applier::engines::{self, SNAPSHOT_READ_BYTES};
use crate::capacity::{Capacity, DataSize};
use crate::startup::{disk_room, load, log};

/// What RocksDB stores for a version besides its record: the row without the value, and both keys.
const ROW_BYTES: u64 = 64;

/// RocksDB compresses smaller blocks than a snapshot does, so its files are taken to be up to so many times as large.
const COMPRESSION_LOSS: u64 = 2;

/// The disk space that RocksDB needs to accept writes afterwards, in write buffers.
const SPARE_BUFFERS: u64 = 3;

/// Afterwards the directory can start with either engine.
pub(super) fn copy_state(
    old: &Config,
    new: &Config,
    data_dir: &Arc<DataDir>,
    report: &mut dyn FnMut(Progress),
) -> Result<()> {
    let [old, new] = &[old, new].map(|config| disk_room::fit_rocksdb(config, data_dir));
    match new.engine {
        Engine::Memory => to_snapshot(old, new, data_dir, report),
        Engine::RocksDb => to_rocksdb(old, new, data_dir, report),
    }
}

/// RocksDB replays the log first: only then is the size of the data known. It also installs a snapshot that only it can read.
fn to_snapshot(
    old: &Config,
    new: &Config,
    data_dir: &Arc<DataDir>,
    report: &mut dyn FnMut(Progress),
) -> Result<()> {
    let view = load::newest_data(old, data_dir)?;
    Capacity::new(new).excess(DataSize::of(&*view)).map_or(Ok(()), Err)?;
    let mut writer = CheckpointWriter::new(view, data_dir.stamp().cluster)?;
    let (header, total_bytes) = (*writer.header(), writer.total_bytes());
    if header.applied_index == LogIndex(0) {
        return Ok(());
    }
    check_disk(data_dir, total_bytes)?;
    let name = SnapshotName { index: header.applied_index, term: header.applied_term };
    let files = SnapshotFiles::of(data_dir)?;
    files.write(name, || {
        let done_bytes = total_bytes - writer.remaining_bytes();
        report(Progress { step: "convert", done_bytes, total_bytes });
        writer.next_chunk()
    })?;
    // It becomes the only copy.
    summarize(&files, name).map(drop).context("read the new snapshot back")
}

/// The startup replays the log on the copy, as it would on the snapshot.
fn to_rocksdb(
    old: &Config,
    new: &Config,
    data_dir: &DataDir,
    report: &mut dyn FnMut(Progress),
) -> Result<()> {
    let files = SnapshotFiles::of(data_dir)?;
    let spare_bytes = SPARE_BUFFERS * new.rocksdb.write_buffer_bytes;
    let Some((name, summary)) = newest_sound(&files)? else {
        return check_disk(data_dir, log_bytes_after(old, data_dir, LogIndex(0))? + spare_bytes);
    };
    let log_bytes = log_bytes_after(old, data_dir, name.index)?;
    data_dir.remove_rocksdb()?;
    let file_bytes = files.read(name)?.size_bytes();
    let copy_bytes = summary.bytes.min(COMPRESSION_LOSS * file_bytes) + summary.records * ROW_BYTES;
    // The snapshot is removed before the replay.
    let replay_bytes = log_bytes.saturating_sub(file_bytes);
    check_disk(data_dir, copy_bytes + replay_bytes + spare_bytes)?;
    let mut done_bytes = 0;
    let entry = EntryId { index: name.index, term: name.term };
    engines::rocks::fill(new, data_dir, &files, entry, &mut |bytes| {
        done_bytes += bytes;
        report(Progress { step: "convert", done_bytes, total_bytes: summary.bytes });
    })
    .map(drop)
}

/// The snapshot that the memory engine would start with.
fn newest_sound(files: &SnapshotFiles) -> Result<Option<(SnapshotName, CheckpointSummary)>> {
    for name in files.list()? {
        // A file that cannot be opened is not damaged.
        files.read(name)?;
        match summarize(files, name) {
            Ok(summary) => return Ok(Some((name, summary))),
            Err(error) => {
                let file = files.path_of(name).display().to_string();
                tracing::error!(file, "snapshot is damaged, trying the one before: {error:#}");
            }
        }
    }
    Ok(None)
}

fn summarize(files: &SnapshotFiles, name: SnapshotName) -> Result<CheckpointSummary> {
    let (mut file, mut reader) = (files.read(name)?, CheckpointReader::new());
    while let Some(chunk) = file.chunk(SNAPSHOT_READ_BYTES)? {
        reader.push(&chunk, &mut EngineBatch::default())?;
    }
    Ok(reader.finish(&mut EngineBatch::default())?)
}

/// Fails unless the log continues the state at `index`. A snapshot that has not arrived yet would
/// be of no use once the engine has changed.
fn log_bytes_after(config: &Config, data_dir: &DataDir, index: LogIndex) -> Result<u64> {
    let Some(log) = log::check(config, data_dir)? else { return Ok(0) };
    let failed = |error| load::replay_error(error, config, data_dir);

    let mark = log.snapshot().map_err(|error| failed(error.into()))?;
    let covered = mark.map_or(0, |mark| mark.index).max(index.0);
    // A member that has given up its state on purpose gets a snapshot with either engine.
    if covered > index.0 && !data_dir.marks().has_given_up_state() {
        return Err(failed(OpenError::SnapshotLost(LogIndex(covered))));
    }
    if let Some(first) = log.first_entry().filter(|first| first.0 > covered + 1) {
        return Err(failed(OpenError::LogAhead { first, applied: index }));
    }

    let log = log::check(config, data_dir)?.context("the log has disappeared")?;
    let mut replay = log.replay(index, 0);
    let mut bytes = 0;
    while let Some(next) = replay.next_committed().map_err(|error| failed(error.into()))? {
        bytes += if next.index > index { next.entry.data.len() as u64 } else { 0 };
    }
    Ok(bytes)
}

fn check_disk(data_dir: &DataDir, needed_bytes: u64) -> Result<()> {
    let Volume { free_bytes, .. } = Volume::of(&data_dir.snapshots());
    ensure!(
        free_bytes >= needed_bytes,
        "the conversion needs {} of free disk space, and {} has {}",
        size(needed_bytes),
        data_dir.path().display(),
        size(free_bytes)
    );
    Ok(())
}
