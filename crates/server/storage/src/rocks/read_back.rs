//! Checks the files of a running engine.
//!
//! The engine itself would respond from its caches. So the files are opened a second time, read-only and as a startup opens them,
//! and RocksDB checks each block that a scan passes.

use std::ops::ControlFlow;

use rocksdb::{DB, ReadOptions};
use state::engine::EngineError;

use super::block_cache::BlockCache;
use super::damage::is_damage;
use super::layout::FAMILIES;
use super::{RocksOptions, Shared};
use crate::read_back::{READ_BYTES, Throttle, UncachedFile};

/// The files are opened again after so many bytes, so that those which compactions have deleted free their space.
const SLICE_BYTES: usize = 256 << 20;
/// Failures in a row at one key until one counts. A compaction may have deleted a file, or RocksDB may be writing its manifest.
const ATTEMPTS: usize = 3;
/// For the indexes of the open files.
const CACHE_BYTES: usize = 1 << 20;
/// The lowest limit that RocksDB accepts. It keeps ten fewer files open.
const OPEN_FILES: usize = 20;

/// The last key that was read.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Position {
    family: usize,
    key: Vec<u8>,
}

pub(super) fn check(shared: &Shared, throttle: Throttle<'_>) -> Result<(), EngineError> {
    let (mut position, mut failures) = (Position::default(), 0);
    loop {
        let before = position.clone();
        match open(shared).and_then(|db| scan_slice(&db, &mut position, throttle)) {
            Ok(ControlFlow::Break(())) => return Ok(()),
            Ok(ControlFlow::Continue(())) => failures = 0,
            Err(error) => {
                failures = if position == before { failures + 1 } else { 1 };
                if failures == ATTEMPTS {
                    let is_damage = is_damage(error.as_ref());
                    let error = shared.read_error("read back the files", error);
                    return if is_damage { Ok(()) } else { Err(error) };
                }
            }
        }
    }
}

fn open(shared: &Shared) -> Result<DB, rocksdb::Error> {
    let path = shared.folder.path();
    let options = small_options();
    let cache = BlockCache::plain(&options);
    let mut database = options.database(path, &cache)?;
    database.create_if_missing(false);
    database.create_missing_column_families(false);
    database.set_avoid_unnecessary_blocking_io(false);
    database.set_use_direct_reads(
        UncachedFile::open(&path.join("CURRENT")).is_ok_and(|it| it.is_direct),
    );
    let families = options.families(&database, &cache.cache, options.write_buffer_bytes, false);
    // RocksDB takes a file that disappears while it opens for corruption.
    shared.db.disable_file_deletions()?;
    let opened = DB::open_cf_descriptors_read_only(&database, path, families, false);
    shared.db.enable_file_deletions()?;
    opened
}

/// For files that are open alongside the engine.
pub(super) fn small_options() -> RocksOptions {
    RocksOptions {
        cache_bytes: CACHE_BYTES as u64,
        background_jobs: 1,
        opening_threads: 1,
        open_files: OPEN_FILES,
        flush_at_close: false,
        ..RocksOptions::default()
    }
}

/// Continues until the last key, or until `throttle` breaks.
pub(super) fn scan(
    db: &DB,
    position: &mut Position,
    throttle: Throttle<'_>,
) -> Result<(), rocksdb::Error> {
    while scan_slice(db, position, throttle)?.is_continue() {}
    Ok(())
}

/// Breaks after the last key, or if `throttle` does.
fn scan_slice(
    db: &DB,
    position: &mut Position,
    throttle: Throttle<'_>,
) -> Result<ControlFlow<()>, rocksdb::Error> {
    let mut slice_bytes = 0;
    while let Some(name) = FAMILIES.get(position.family) {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READ_BYTES);
        let family = db.cf_handle(name).expect("every family was opened");
        let mut iterator = db.raw_iterator_cf_opt(family, options);
        iterator.seek(&position.key);
        if iterator.key() == Some(&position.key[..]) {
            iterator.next();
        }
        while let Some((key, value)) = iterator.item() {
            key.clone_into(&mut position.key);
            slice_bytes += key.len() + value.len();
            let flow = throttle(key.len() + value.len());
            if flow.is_break() || slice_bytes >= SLICE_BYTES {
                return Ok(flow);
            }
            iterator.next();
        }
        iterator.status()?;
        *position = Position { family: position.family + 1, key: Vec::new() };
    }
    Ok(ControlFlow::Break(()))
}
