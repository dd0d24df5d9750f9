//! The state at one moment, read from the backups of a plan.
//!
//! ```text
//! history   full ─▶ increment ─▶ increment      one open at a time
//! tables    of the last one before the moment, in memory
//! ```
//!
//! A key can be attached to a lease that was granted after the tables were written. Such a lease is taken from the next backup.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message as _;
use state::checkpoint::CheckpointHeader;
use state::engine::{Engine, EngineError, EngineView, Write};
use state::lease::{self, LeaseRow};
use state::schema::{Table, meta};
use state::{ClusterId, ClusterTime, LeaseId, Revision, Version};

use super::name::BackupName;
use super::origin::Origin;
use super::plan::Plan;
use crate::encryption::MasterKeys;
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, copy_rows, in_memory, put};
use crate::restore::{Backup, BackupError, Digest};

/// Lifetime in seconds of a restored lease whose own is unknown, because it began and ended between two backups: it was short,
/// and the keys that are attached to it must end.
const UNKNOWN_LEASE_TTL_S: i64 = 60;

/// The files of the archive cannot be read as a state.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error("{} is cut off", path.display())]
    Cut { path: PathBuf },
    #[error("{} contains revision {}", path.display(), found.0)]
    Name { path: PathBuf, found: Revision },
    #[error("{} was stored as {stored_as}", path.display())]
    Renamed { path: PathBuf, stored_as: BackupName },
    #[error("{} has another history than the backup before it: move one of them out of the store", path.display())]
    OtherHistory { path: PathBuf },
    #[error("read the archive")]
    Content(#[from] EngineError),
}

pub type ArchivedState = JoinedView<Pieces>;

/// The history of an [`ArchivedState`].
pub struct Pieces {
    pieces: Vec<Piece>,
    master: Option<MasterKeys>,
    /// The piece that was read last, by its position.
    open: Mutex<Option<(usize, Arc<dyn EngineView>)>>,
}

/// The part of the history that is taken from one backup.
struct Piece {
    name: BackupName,
    path: PathBuf,
    /// Before the first revision.
    after: Revision,
    /// The last revision.
    until: Revision,
}

impl Piece {
    fn open(&self, master: Option<&MasterKeys>) -> Result<Arc<dyn EngineView>, ArchiveError> {
        let backup = match Backup::open_with(&self.path, Digest::Required, master, &mut |_| {}) {
            // Its advice is for snapshots: an archive is always checked.
            Err(BackupError::NoDigest { path }) => return Err(ArchiveError::Cut { path }),
            opened => opened?,
        };
        // With another name, it could hide that revisions are missing.
        if let Some(stored_as) = backup.stored_as.filter(|name| *name != self.name) {
            return Err(ArchiveError::Renamed { path: self.path.clone(), stored_as });
        }
        let view = backup.view;
        let found = CheckpointHeader::of(&*view, ClusterId::default())?.revision;
        if found != self.name.revision {
            return Err(ArchiveError::Name { path: self.path.clone(), found });
        }
        Ok(view)
    }

    fn end(&self) -> Version {
        Version::first_of(self.until.next())
    }
}

impl ArchivedState {
    /// Reads and checks all backups of the plan once. `path` returns their files, `master` has the keys of those that are
    /// encrypted, and `report` gets the bytes of the history in each step.
    ///
    /// # Errors
    /// One of them is missing, damaged, encrypted with another key, of another history, or not what its name says.
    pub fn open(
        plan: &Plan,
        path: &dyn Fn(&BackupName) -> PathBuf,
        master: Option<&MasterKeys>,
        report: &mut dyn FnMut(u64),
    ) -> Result<ArchivedState, ArchiveError> {
        let mut pieces = Vec::with_capacity(plan.history.len());
        let mut after = Revision(0);
        for name in &plan.history {
            let until = name.revision.min(plan.revision);
            pieces.push(Piece { name: *name, path: path(name), after, until });
            after = until;
        }
        let mut totals = HistoryTotals::default();
        let mut leases = BTreeSet::new();
        // Tables from after the moment may lack any lease of before.
        let is_known = plan.tables.revision <= plan.revision;
        let known = if is_known { plan.tables.revision } else { Revision(0) };
        let mut last: Option<Arc<dyn EngineView>> = None;
        for piece in &pieces {
            let view = piece.open(master)?;
            if let Some(last) = &last
                && have_diverged(&**last, &*view)?
            {
                return Err(ArchiveError::OtherHistory { path: piece.path.clone() });
            }
            view.scan_history(Version::first_of(piece.after.next()), piece.end(), &mut |record| {
                totals.add(record);
                report(record.wire_bytes());
                if record.is_put() && record.revision() > known {
                    leases.insert(record.fields().lease);
                }
                ControlFlow::Continue(())
            })?;
            last = Some(view);
        }
        leases.remove(&LeaseId::NONE);
        let tables = plan.tables;
        let tables = Piece { name: tables, path: path(&tables), after, until: tables.revision };
        let tables = tables.open(master)?;
        let mut writes = copy_rows(&*tables)?;
        for lease in leases {
            writes.extend(missing_lease(&*tables, last.as_deref(), lease)?);
        }
        writes.extend(revisions(plan, &*tables)?);
        let history = Pieces { pieces, master: master.cloned(), open: Mutex::default() };
        Ok(JoinedView::join(history, totals, in_memory(writes)?.view()))
    }
}

impl Pieces {
    fn piece(&self, position: usize) -> Result<Arc<dyn EngineView>, EngineError> {
        let mut open = self.open.lock();
        if let Some((opened, view)) = &*open
            && *opened == position
        {
            return Ok(Arc::clone(view));
        }
        let view = self.pieces[position].open(self.master.as_ref()).map_err(|error| {
            EngineError::Storage { operation: "read a backup", source: io::Error::other(error) }
        })?;
        *open = Some((position, Arc::clone(&view)));
        Ok(view)
    }
}

/// Two clusters with the same id can continue one backup at the same moment, before either notices the other.
fn have_diverged(one: &dyn EngineView, other: &dyn EngineView) -> Result<bool, EngineError> {
    let origins = Origin::read(one)?.zip(Origin::read(other)?);
    Ok(origins.is_some_and(|(one, other)| one.has_diverged_from(&other)))
}

/// A lease that keys of the history are attached to, unless the tables have it.
fn missing_lease(
    tables: &dyn EngineView,
    later: Option<&dyn EngineView>,
    id: LeaseId,
) -> Result<Option<Write>, EngineError> {
    let key = lease::row_key(id);
    if tables.get(Table::Lease, &key)?.is_some() {
        return Ok(None);
    }
    let row = match later {
        Some(later) => later.get(Table::Lease, &key)?,
        None => None,
    };
    let row = row.unwrap_or_else(|| {
        let deadline_ms = lease::deadline(ClusterTime(0), UNKNOWN_LEASE_TTL_S).0;
        LeaseRow { ttl_s: UNKNOWN_LEASE_TTL_S, deadline_ms, ..LeaseRow::default() }
            .encode_to_vec()
            .into()
    });
    Ok(Some(Write::Put(Table::Lease, key, row)))
}

/// The revision of the state and the lowest one that can be read. A full backup has no older ones, and after the next compaction
/// nobody can read them either.
fn revisions(plan: &Plan, tables: &dyn EngineView) -> Result<Vec<Write>, EngineError> {
    let full = plan.history.first().map_or(Revision(0), |full| full.after);
    let compacted = CheckpointHeader::of(tables, ClusterId::default())?.compacted;
    let compacted = compacted.max((full.0 > 0).then(|| full.next()));
    let rows = [(meta::REVISION, Some(plan.revision)), (meta::COMPACTED, compacted)];
    let rows = rows.into_iter().filter_map(|(name, revision)| {
        Some(put(Table::Meta, name, &meta::encode_revision(revision?)))
    });
    Ok(rows.collect())
}

impl History for Pieces {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let first = self.pieces.partition_point(|piece| piece.end() <= from);
        let mut is_stopped = false;
        for (position, piece) in self.pieces.iter().enumerate().skip(first) {
            let from = from.max(Version::first_of(piece.after.next()));
            if is_stopped || from >= until {
                break;
            }
            let view = self.piece(position)?;
            view.scan_history(from, until.min(piece.end()), &mut |record| {
                let next = visit(record);
                is_stopped = next.is_break();
                next
            })?;
        }
        if !is_stopped && until == Version::MAX {
            // A restore reads thousands of keyspaces, and cannot keep a file of each open.
            *self.open.lock() = None;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use state::checkpoint::CheckpointWriter;
    use state::engine::EngineBatch;
    use state::engine::memory::MemoryEngine;
    use state::mvcc::record::{PutFields, Record};

    use super::super::check::{BackupCheck, BadBackup};
    use super::super::content::BackupContent;
    use super::super::heading::KeyError;
    use super::super::increment::Increment;
    use super::super::name::Branch;
    use super::super::plan::Moment;
    use super::*;

    fn put(revision: i64, lease: i64) -> Write {
        let revision = Revision(revision);
        let (create_revision, mod_revision) = (revision, revision);
        let fields = PutFields { create_revision, mod_revision, version: 1, lease: LeaseId(lease) };
        Write::Append(Record::put(0, format!("key{}", revision.0).as_bytes(), fields, b"value"))
    }

    fn lease(id: i64, ttl_s: i64) -> Write {
        let row = LeaseRow { ttl_s, deadline_ms: 0, ..LeaseRow::default() }.encode_to_vec().into();
        Write::Put(Table::Lease, lease::row_key(LeaseId(id)), row)
    }

    fn write_file(
        folder: &Path,
        name: &BackupName,
        view: Arc<dyn EngineView>,
        master: Option<&MasterKeys>,
    ) {
        let checkpoint = CheckpointWriter::new(view, ClusterId(1)).expect("memory");
        let mut content = BackupContent::new(name, checkpoint, master).expect("random numbers");
        let mut bytes = Vec::new();
        while let Some(chunk) = content.next_chunk().expect("memory") {
            bytes.extend_from_slice(&chunk);
        }
        assert_eq!(bytes.len() as u64, content.total_bytes());
        std::fs::write(folder.join(name.to_string()), bytes).expect("write a file");
    }

    /// One key for each pair of digits.
    fn master(pairs: &[&str]) -> MasterKeys {
        let lines: Vec<String> = pairs.iter().map(|pair| pair.repeat(32)).collect();
        MasterKeys::parse(&lines.join("\n")).expect("keys")
    }

    /// A full backup at revision 3 with lease 1, and an increment up to revision 7 with leases 1 and 2, which is encrypted if there
    /// is a key.
    fn backups(folder: &Path, master: Option<&MasterKeys>) -> [BackupName; 2] {
        let mut engine = MemoryEngine::new();
        let writes = vec![lease(1, 100), put(2, 0), put(3, 1)];
        engine.commit(EngineBatch { writes }).expect("memory");
        let header = CheckpointHeader::of(&*engine.view(), ClusterId(1)).expect("memory");
        let full = BackupName::full(&header, Branch::FIRST, 30);
        write_file(folder, &full, engine.view(), None);
        let writes = vec![lease(2, 200), put(4, 1), put(5, 2), put(6, 3), put(7, 4)];
        engine.commit(EngineBatch { writes }).expect("memory");
        let increment = Increment::new(engine.view(), full.revision).expect("memory");
        let name = increment.name(Branch::FIRST, 70);
        write_file(folder, &name, Arc::new(increment), master);
        [full, name]
    }

    #[test]
    fn leases_that_were_granted_between_two_backups_are_restored() {
        let folder = tempfile::tempdir().expect("a folder");
        let names = backups(folder.path(), None);
        let path = |name: &BackupName| folder.path().join(name.to_string());
        let restored = |moment| {
            let plan = Plan::new(&names, moment).expect("it is in the backups");
            let state = ArchivedState::open(&plan, &path, None, &mut |_| {}).expect("sound files");
            let mut leases = Vec::new();
            let read = state.scan(Table::Lease, b"", &mut |key, row| {
                let ttl_s = LeaseRow::decode(row).expect("a lease").ttl_s;
                leases.push((key[7], ttl_s));
                ControlFlow::Continue(())
            });
            read.expect("memory");
            (state.newest().main.0, leases)
        };
        assert_eq!(restored(Moment::Revision(Revision(2))), (2, vec![(1, 100)]));
        assert_eq!(restored(Moment::Time(69)), (3, vec![(1, 100)]));
        assert_eq!(restored(Moment::Revision(Revision(5))), (5, vec![(1, 100), (2, 200)]));
        // The increment does not know lease 3, which has ended before it was written.
        let leases = vec![(1, 100), (2, 200), (3, UNKNOWN_LEASE_TTL_S)];
        assert_eq!(restored(Moment::Revision(Revision(6))), (6, leases));
        assert_eq!(restored(Moment::Newest), (7, vec![(1, 100), (2, 200)]));
    }

    #[test]
    fn a_damaged_or_renamed_file_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let [full, increment] = backups(folder.path(), None);
        let path = |name: &BackupName| folder.path().join(name.to_string());
        let open = |names: &[BackupName]| {
            let plan = Plan::new(names, Moment::Newest).expect("it is in the backups");
            let opened = ArchivedState::open(&plan, &path, None, &mut |_| {});
            opened.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(open(&[full, increment]), "");
        let renamed = BackupName { revision: Revision(8), ..increment };
        std::fs::copy(path(&increment), path(&renamed)).expect("copy a file");
        assert!(open(&[full, renamed]).ends_with("contains revision 7"));
        let mut bytes = std::fs::read(path(&increment)).expect("read a file");
        bytes[100] ^= 1;
        std::fs::write(path(&increment), bytes).expect("write a file");
        assert!(open(&[full, increment]).contains("is damaged"));
        std::fs::write(path(&increment), "x").expect("write a file");
        assert!(open(&[full, increment]).ends_with("is cut off"));
    }

    #[test]
    fn an_encrypted_backup_needs_its_key_and_its_name_and_continues_one_in_clear() {
        let folder = tempfile::tempdir().expect("a folder");
        let [full, increment] = backups(folder.path(), Some(&master(&["aa"])));
        let path = |name: &BackupName| folder.path().join(name.to_string());
        let open = |name: &BackupName, master: Option<&MasterKeys>| {
            let plan = Plan::new(&[full, *name], Moment::Newest).expect("it is in the backups");
            let opened = ArchivedState::open(&plan, &path, master, &mut |_| {});
            opened.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(open(&increment, Some(&master(&["aa"]))), "");
        assert_eq!(open(&increment, Some(&master(&["bb", "aa"]))), "", "an old key is enough");
        assert!(
            open(&increment, Some(&master(&["bb"]))).ends_with("is encrypted with another key")
        );
        assert!(open(&increment, None).contains("is encrypted: give its key with"));

        let bytes = std::fs::read(path(&increment)).expect("read a file");
        for text in ["key4", "value"] {
            assert!(!bytes.windows(text.len()).any(|part| part == text.as_bytes()), "{text}");
        }
        // It claims the revisions of the first backup as well.
        let renamed = BackupName { after: Revision(1), ..increment };
        std::fs::write(path(&renamed), &bytes).expect("write a file");
        let refused = open(&renamed, Some(&master(&["aa"])));
        assert!(refused.ends_with(&format!("was stored as {increment}")), "{refused}");
        for at in (0..bytes.len()).step_by(97) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            std::fs::write(path(&increment), &damaged).expect("write a file");
            assert_ne!(open(&increment, Some(&master(&["aa"]))), "", "byte {at}");
        }
    }

    #[test]
    fn a_stored_backup_is_checked_in_pieces_of_any_length() {
        let folder = tempfile::tempdir().expect("a folder");
        let names = backups(folder.path(), Some(&master(&["aa"])));
        let check = |bytes: &[u8], piece_bytes, master: &MasterKeys| {
            let mut check = BackupCheck::new(bytes.len() as u64, Some(master));
            bytes.chunks(piece_bytes).try_for_each(|piece| check.push(piece))?;
            check.finish().map(|checked| checked.newest)
        };
        for (name, newest) in names.iter().zip([3, 7]) {
            let bytes = std::fs::read(folder.path().join(name.to_string())).expect("read a file");
            for piece_bytes in [1, 500, 512, 513, 1 << 20] {
                let found = check(&bytes, piece_bytes, &master(&["bb", "aa"])).expect("sound");
                assert_eq!(found.map(|record| record.version().main), Some(Revision(newest)));
                let cut = check(&bytes[..bytes.len() - 1], piece_bytes, &master(&["aa"]));
                assert!(!matches!(cut, Ok(_) | Err(BadBackup::Key(_))), "{name}");
            }
            let other = check(&bytes, 1000, &master(&["bb"]));
            let is_encrypted = matches!(other, Err(BadBackup::Key(KeyError::Other)));
            assert_eq!(is_encrypted, !name.is_full());
        }
    }
}
