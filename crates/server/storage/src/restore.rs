//! Creates the data directory of a member from a backup: the first one of a new cluster.
//!
//! ```text
//! backup ─▶ Backup: a view of the old state ─▶ RestoredState: the same data, other members ─▶ data directory
//!                                              └ snap/…0001-…0001.snap  log/…: "continues after entry 1"
//! ```
//!
//! All members of the new cluster are restored from the same backup, each on its own machine, and begin with the same state
//! at the same entry. So they need not send it to each other.
//!
//! The data keeps its revisions, versions, leases, users and roles. Leases begin anew with their whole lifetime. What
//! belongs to the old cluster is left out: its members, tokens, versions, and alarms about a full disk. The same holds for each
//! tenant, but a deletion in steps or a restore of a tenant that was under way has not happened.

mod backup;
mod backup_file;
mod checkpoint;
mod layered;
mod state;

use ::state::checkpoint::CheckpointWriter;
use ::state::engine::EngineError;
use ::state::members::Member;
use ::state::{LogIndex, Revision, Term};
use replication::consensus;
use replication::messages::EntryId;

use crate::data_dir::{DataDir, DataDirError, Location, Predecessor, Stamp};
use crate::encryption::MasterKeys;
use crate::files::FileError;
use crate::limits::RESTORE_SYNC_BYTES;
use crate::log_disk::{LogDir, LogOptions};
use crate::log_start::{LogStart, LogStartError};
use crate::snapshots::{SnapshotFiles, SnapshotName, WriteError};

pub use backup::{Backup, BackupError, BackupFormat};
pub use checkpoint::CheckpointFileError;
pub use etcd_files::digest::Digest;
pub use layered::LayeredEngine;
pub use state::RestoredState;

/// The entry that the restored state counts as, on every member.
const FIRST_ENTRY: EntryId = EntryId { index: LogIndex(1), term: Term(1) };

/// The member whose directory is created.
pub struct NewMember<'a> {
    pub location: Location<'a>,
    pub stamp: Stamp,
    /// All members of the new cluster.
    pub members: &'a [Member],
    /// Encrypts the directory.
    pub master: Option<&'a MasterKeys>,
    pub log_segment_bytes: u64,
    /// Differs from log to log.
    pub salt: u32,
}

/// How far a step of a restore is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// For people, such as `read` or `write`.
    pub step: &'static str,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// There is no new data directory.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("read the backup")]
    Backup(#[from] EngineError),
    #[error("write the restored state")]
    Write(#[from] WriteError<EngineError>),
    #[error("create the log")]
    Log(#[from] LogStartError),
}

/// Creates the data directory. After an error or a crash there is none that a member would start with.
///
/// # Errors
/// The backup cannot be read, the directory is not empty, or cannot be written.
pub fn restore(
    state: &RestoredState,
    member: &NewMember<'_>,
    report: &mut dyn FnMut(Progress),
) -> Result<(), RestoreError> {
    create(Predecessor::None, member, |data_dir| {
        write_state(state, data_dir, &mut |progress| {
            report(progress);
            true
        })?;
        write_log(member, Some(state.entry()), state.entry().term, data_dir)
    })
}

/// Creates a member alongside the files of an etcd, for [`EtcdDir::finish`](crate::etcd::EtcdDir::finish).
///
/// When the state is durable, `decide` returns the term in which the member begins. Until then, nothing keeps etcd from starting.
/// The files are removed if it returns `None`, or if `goes_on` returns `false`.
///
/// # Errors
/// The state cannot be read, a file cannot be written, or the conversion was abandoned.
pub fn convert(
    state: &RestoredState,
    member: &NewMember<'_>,
    goes_on: &mut dyn FnMut(Progress) -> bool,
    decide: impl FnOnce() -> Option<Term>,
) -> Result<(), RestoreError> {
    create(Predecessor::Etcd, member, |data_dir| {
        write_state(state, data_dir, goes_on)?;
        let term = decide().ok_or(EngineError::Interrupted)?;
        write_log(member, Some(state.entry()), term, data_dir)
    })
}

/// The same for a member that gets the data from its leader.
///
/// # Errors
/// A file cannot be written.
pub fn convert_empty(member: &NewMember<'_>) -> Result<(), RestoreError> {
    create(Predecessor::Etcd, member, |data_dir| write_log(member, None, Term(0), data_dir))
}

fn create(
    predecessor: Predecessor,
    member: &NewMember<'_>,
    fill: impl FnOnce(&DataDir) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    DataDir::create_whole(member.location, predecessor, &member.stamp, member.master, fill)
}

fn write_state(
    state: &RestoredState,
    data_dir: &DataDir,
    goes_on: &mut dyn FnMut(Progress) -> bool,
) -> Result<(), RestoreError> {
    data_dir.raise_level(state.level_min())?;
    let mut writer = CheckpointWriter::new(state.view(), data_dir.stamp().cluster)?;
    let total_bytes = writer.total_bytes();
    let name = SnapshotName::from(state.entry());
    let files = SnapshotFiles::of(data_dir)?.with_sync_bytes(RESTORE_SYNC_BYTES);
    files.write(name, || {
        let chunk = writer.next_chunk();
        let done_bytes = total_bytes - writer.remaining_bytes();
        let progress = Progress { step: "write", done_bytes, total_bytes };
        if goes_on(progress) { chunk } else { Err(EngineError::Interrupted) }
    })?;
    Ok(())
}

/// The engine of the member installs the snapshot file that its log names.
fn write_log(
    member: &NewMember<'_>,
    snapshot: Option<EntryId>,
    term: Term,
    data_dir: &DataDir,
) -> Result<(), RestoreError> {
    let Stamp { cluster, member: id, .. } = member.stamp;
    let options = LogOptions {
        segment_bytes: member.log_segment_bytes,
        keys: data_dir.keys(),
        ..LogOptions::default()
    };
    let log = || LogDir::new(&data_dir.log(), options.clone());
    let start =
        LogStart { cluster, member: id, log: &log, marker: data_dir, floor: data_dir.log_floor() };
    start.open_or_create(None, LogIndex(0), || {
        let mut config = consensus::Config::new(cluster, id, u64::from(member.salt));
        config.segment_bytes = member.log_segment_bytes;
        config.has_encrypted_log = data_dir.keys().is_some();
        let conf_state = consensus::encode_members(member.members);
        Ok::<_, LogStartError>(match snapshot {
            Some(entry) => consensus::restored(&config, member.salt, entry, term, conf_state),
            None => consensus::join(&config, member.salt),
        })
    })?;
    Ok(())
}

/// The revision that a restored store begins with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RevisionBump(
    /// Revisions that are left out after the newest one of the backup, so that clients which have seen newer ones never
    /// see the same revision with other data. Everything before is compacted: their watchers begin anew.
    pub Option<std::num::NonZeroU64>,
);

impl RevisionBump {
    fn apply(self, revision: Revision) -> Option<Revision> {
        let amount = i64::try_from(self.0?.get()).ok()?;
        Some(Revision(revision.0.checked_add(amount)?))
    }
}
