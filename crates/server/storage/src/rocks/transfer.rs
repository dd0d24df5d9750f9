//! Gives the files of an engine to another member.
//!
//! ```text
//!   sender     flush ─▶ hard links in rocksdb/outgoing-N ─▶ open them read-only: which entry?
//!   receiver   check cluster, entry and sizes ─▶ write its own name as the owner
//! ```
//!
//! Commits go on meanwhile. A flush is atomic, so the links have exactly the state at some entry, as the files do after a crash.
//! The snapshot is that of this entry. Links with the steps of an incomplete entry are made again,
//! because older releases cannot read them. [`crate::file_set`] has the bytes between the members.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rocksdb::DB;
use rocksdb::checkpoint::Checkpoint;
use state::EntryId;
use state::engine::{Engine as _, EngineError, EngineSize};
use state::schema::{Table, meta};

use super::folder::EngineFolder;
use super::layout::{FORMAT, OWNER, STEPS, Scope, TABLES, row_key};
use super::open::{self, KEYSPACES_FORMAT, Owner, decode_owner, encode_owner};
use super::read_back::{self, Position};
use super::rows::Rows;
use super::{Flusher, RocksEngine, Shared};
use crate::file_set::{Export, FileHead, FileSet, has_free_bytes};
use crate::files::{FileError, names_in, remove_durably};
use crate::read_back::Throttle;

/// The prefix of the directories with links, within that of the engine.
const OUTGOING: &str = "outgoing-";
/// Files that are this many times larger than their data are mostly garbage, which a stream leaves out.
const GARBAGE_FACTOR_MAX: u64 = 2;
/// Free disk space that the links need, in write buffers: a flush must never fail for lack of room.
const FREE_SPACE_BUFFERS: u64 = 4;

/// The pause before links are made again, and how often. A large entry takes some seconds.
const LINK_PAUSE: Duration = Duration::from_millis(200);
const LINK_ATTEMPTS_MAX: usize = 100;

type Cause = Box<dyn std::error::Error + Send + Sync>;

impl Flusher {
    /// Returns `None` if a stream is better: the data fits one write buffer, the files are mostly garbage, the disk is nearly
    /// full, or the rows are encrypted with keys that no other member has.
    pub fn export(&self, size: EngineSize) -> Option<Export> {
        let shared = Arc::clone(&self.shared);
        let buffer_bytes = shared.write_buffer_bytes;
        let free_bytes_min = buffer_bytes.saturating_mul(FREE_SPACE_BUFFERS);
        if size.in_use_bytes <= buffer_bytes
            || size.total_bytes / GARBAGE_FACTOR_MAX > size.in_use_bytes
            || !has_free_bytes(shared.folder.path(), free_bytes_min.saturating_add(buffer_bytes))
            || shared.rows.is_encrypted()
        {
            return None;
        }
        Some(Box::new(move || {
            static COUNT: AtomicU64 = AtomicU64::new(0);
            let name = format!("{OUTGOING}{}", COUNT.fetch_add(1, Ordering::Relaxed));
            let path = shared.folder.path().join(name);
            link(shared, &path, free_bytes_min).map_err(|cause| {
                // If this fails too, the next startup removes them.
                let _ = remove_durably(&path);
                EngineError::Storage {
                    operation: "link the files",
                    source: io::Error::other(cause),
                }
            })
        }))
    }
}

fn link(source: Arc<Shared>, path: &Path, free_bytes_min: u64) -> Result<FileSet, Cause> {
    let db = link_between_entries(&source, path)?;
    let mut files = Vec::new();
    for name in names_in(path)? {
        files.extend(FileHead::new(&name, path.join(&name).metadata()?.len()));
    }
    let options = read_back::small_options();
    let (owner, rows) = (owner_of(&db)?, Rows::new(None, options.compression));
    let opened = open::read_metadata(db, path, owner, &rows)?;
    let engine = RocksEngine::new(opened, EngineFolder::read_only(path), &options, rows);
    engine.shared.folder.discard();
    // The source is dropped last: if it was replaced meanwhile, it removes the directory above the links.
    let engines = [Arc::clone(&engine.shared), source];
    let position = Mutex::new(Position::default());
    let check = move |throttle: Throttle<'_>| {
        let ([links, source], mut position) = (engines.each_ref(), position.lock());
        let scanned = read_back::scan(&links.db, &mut position, throttle);
        scanned.map_err(|error| source.read_error("check the files", error))
    };
    let (view, path) = (engine.view(), path.to_path_buf());
    Ok(FileSet { view, path, files, check: Box::new(check), free_bytes_min })
}

fn link_between_entries(source: &Shared, path: &Path) -> Result<DB, Cause> {
    for _ in 0..LINK_ATTEMPTS_MAX {
        if source.db.get(STEPS)?.is_none() {
            Checkpoint::new(&source.db)?.create_checkpoint(path)?;
            let links = open_aside(path, false)?;
            if links.get(STEPS)?.is_none() {
                return Ok(links);
            }

            drop(links);
            remove_durably(path)?;
        }
        std::thread::sleep(LINK_PAUSE);
    }
    Err("the engine is still in the middle of a large entry".into())
}

/// Removes the links that a crash has left. The caller has locked the engine in `path`.
pub(super) fn remove_links(path: &Path) -> Result<(), FileError> {
    let mut links = names_in(path)?.into_iter().filter(|name| name.starts_with(OUTGOING));
    links.try_for_each(|name| remove_durably(&path.join(name)))
}

/// Makes the files of another member those of `owner`, durably. It can be repeated.
///
/// # Errors
/// They are not the state of the owner's cluster at `entry`, or cannot be opened or written.
pub(crate) fn claim(path: &Path, owner: Owner, entry: EntryId) -> Result<(), FileError> {
    check_and_stamp(path, owner, entry)
        .map_err(|cause| FileError::new("take over the files in", path)(io::Error::other(cause)))
}

fn check_and_stamp(path: &Path, owner: Owner, entry: EntryId) -> Result<(), Cause> {
    let db = open_aside(path, true)?;
    // RocksDB opens most files only when it needs them.
    for file in db.live_files()? {
        let name = file.name.trim_start_matches('/');
        if !path.join(name).metadata().is_ok_and(|found| found.len() == file.size as u64) {
            return Err(format!("{name} is missing or incomplete").into());
        }
    }
    let format = db.get(FORMAT)?.and_then(|row| row.try_into().ok()).map(u32::from_be_bytes);
    if format.is_none_or(|format| format > KEYSPACES_FORMAT) {
        return Err("this version cannot read their format".into());
    }
    let tables = db.cf_handle(TABLES).expect("every family was opened");
    let applied = db.get_cf(tables, row_key(Scope::default(), Table::Meta, meta::APPLIED))?;
    let applied = applied.as_deref().and_then(meta::decode_applied).ok_or("they have no entry")?;
    let found = owner_of(&db)?;
    if (found.cluster, applied) != (owner.cluster, entry) {
        return Err(format!("they have the state of {} at {}", found.cluster, applied.index).into());
    }
    if found != owner {
        db.put_opt(OWNER, encode_owner(owner), &open::without_log())?;
        db.flush()?;
    }
    Ok(())
}

fn owner_of(db: &DB) -> Result<Owner, Cause> {
    Ok(db.get(OWNER)?.as_deref().and_then(decode_owner).ok_or("they have no owner")?)
}

/// Opens existing files alongside the member's engine, with little memory and without compactions.
fn open_aside(path: &Path, is_writable: bool) -> Result<DB, rocksdb::Error> {
    open::open_existing(path, &read_back::small_options(), is_writable)
}
