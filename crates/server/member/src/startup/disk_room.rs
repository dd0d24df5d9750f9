//! Fits the sizes of files to a small volume, and makes room for a startup on a full one.
//!
//! Each startup begins a log segment, and a member that cannot start cannot delete anything.

use std::sync::atomic::AtomicBool;

use anyhow::Result;
use config::Config;
use storage::data_dir::DataDir;
use storage::snapshots::SnapshotFiles;
use storage::volume::{Volume, adjust_startup_space, settle};

use super::{location, log};
use crate::applier::snapshot_method::keep_only;

/// A volume holds at least this many log segments or write buffers. A member needs about twenty apart from its data.
const FILES_PER_VOLUME: u64 = 64;
/// No volume makes them smaller than the flags can.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// The free space holds at least this many segments: the first, two spares, and one for a small saved state. Whatever the log
/// leaves free, another program may take before the next startup.
const FREE_SEGMENTS: u64 = 4;
/// The size of a segment on a disk that is all but full.
const SEGMENT_BYTES_MIN: u64 = 64 << 10;

/// Returns `config` with the sizes for this run.
pub(super) fn prepare(config: &Config, data_dir: &DataDir) -> Config {
    if let Err(error) = adjust_startup_space(&data_dir.snapshots(), &data_dir.log()) {
        tracing::warn!(%error, "failed to keep or free disk space for a startup");
    }
    let measure = || {
        [data_dir.log(), data_dir.snapshots()].map(|path| {
            if Volume::of(&path).free_bytes / FILES_PER_VOLUME < config.log.segment_bytes {
                settle(&path);
            }
            Volume::of(&path)
        })
    };
    let [log, state] = measure();
    let mut fitted = fit_rocksdb(config, data_dir);
    let mut segment_bytes =
        config.log.segment_bytes.min(file_bytes_max(log.total_bytes.min(state.total_bytes)));
    if log.free_bytes.min(state.free_bytes) < FREE_SEGMENTS * segment_bytes {
        if let Err(error) = free_unused(config, data_dir) {
            // The startup itself reports damage, and knows the remedies.
            tracing::warn!("failed to make room on the disk: {error:#}");
        }
        let [log, _] = measure();
        segment_bytes = segment_bytes.min((log.free_bytes / FREE_SEGMENTS).max(SEGMENT_BYTES_MIN));
    }
    if segment_bytes < config.log.segment_bytes {
        tracing::info!(
            segment_bytes,
            "the disk is small or nearly full: this run uses smaller log segments"
        );
    }
    fitted.log.segment_bytes = segment_bytes;
    fitted
}

/// Why a process could not begin a new log. With its `locked` directory, it frees spare files for
/// that.
pub(super) fn lack_of_room(config: &Config, locked: Option<&DataDir>) -> Option<String> {
    let check = || location(config).check_room(FREE_SEGMENTS * SEGMENT_BYTES_MIN);
    if let Some(data_dir) = locked.filter(|_| check().is_err_and(|it| it.is_lack_of_room())) {
        // The second check reports what remains.
        let _ = adjust_startup_space(&data_dir.snapshots(), &data_dir.log());
        let _ = log::folder(config, data_dir).trim(&[]);
        settle(&data_dir.log());
    }

    check().err().map(|error| format!("{error}: {}", error.source))
}

/// Returns `config` with a write buffer that fits the volume, and with the defaults for the data that it can hold.
#[cfg(feature = "rocksdb")]
pub(super) fn fit_rocksdb(config: &Config, data_dir: &DataDir) -> Config {
    let bytes_max = file_bytes_max(Volume::of(&data_dir.snapshots()).total_bytes);
    let mut fitted = config.clone();
    fitted.rocksdb.write_buffer_bytes = config.rocksdb.write_buffer_bytes.min(bytes_max);
    super::large_defaults::apply(&mut fitted, data_dir);
    fitted
}

#[cfg(not(feature = "rocksdb"))]
fn fit_rocksdb(config: &Config, _: &DataDir) -> Config {
    config.clone()
}

/// A power of two, so that the spares of one run usually fit the next.
fn file_bytes_max(volume_bytes: u64) -> u64 {
    1 << (volume_bytes / FILES_PER_VOLUME).max(FILE_BYTES_MIN).ilog2()
}

fn free_unused(config: &Config, data_dir: &DataDir) -> Result<()> {
    if let Some(checked) = log::check(config, data_dir)? {
        log::folder(config, data_dir).trim(&checked.ends())?;
    }
    let files = SnapshotFiles::of(data_dir)?;
    if let [newest, _, ..] = files.list()?[..] {
        keep_only(&files, newest, &AtomicBool::new(false))?;
    }
    Ok(())
}
