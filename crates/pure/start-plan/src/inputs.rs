//! What a process knows before it asks anybody: its files and its flags.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use state::members::Member;
use state::repair::{Cause, DirectoryId};
use state::terms::TermHistory;
use state::{ClusterId, EntryId, FormatLevel, LogIndex, MemberId, Term};

use replication::consensus::OpenError;
use replication::known_peers::KnownPeers;
use replication::places::LeftOver;
use replication::repair::Directory;

/// What an inspection has found.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub has_etcd_data: bool,
    /// `None` if there is no manifest.
    pub files: Option<Files>,
    /// The peer URLs that have said that they have data, and have not taken that back.
    pub objections: BTreeSet<String>,
    /// Why the process could not set its files aside and create a log.
    pub lack_of_room: Option<String>,
}

/// The files of a member.
#[derive(Clone, Debug)]
pub struct Files {
    pub cluster: ClusterId,
    pub member: MemberId,
    pub level: FormatLevel,
    pub engine: String,
    pub is_encrypted: bool,
    pub directory: Directory,
    pub peers: KnownPeers,
    pub log: Log,
    /// The files were being set aside when the last run ended.
    pub is_moving: bool,
    /// Why an earlier run has found them to be older than their cluster.
    pub outdated: Option<String>,
    /// The cluster was recovered without them.
    pub is_superseded: bool,
    /// Their member was removed.
    pub left_over: Option<LeftOver>,
    /// The last run has found damage in the state.
    pub is_state_damaged: bool,
    /// A leader has logged that the state makes room for its own.
    pub is_giving_up_state: bool,
    pub was_restored: bool,
    pub loading: Loading,
    /// The largest fault that this startup has remedied.
    pub remedied: Option<Fault>,
}

/// What is wrong with [`Log::Other`].
pub const OTHER_LOG: &str = "the data directory was last used with another log: mount the disk that has that one. If it is lost \
    and the other members have a leader with the data, move this log and the data directory away";

/// The log of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Log {
    Sound,
    /// It is sound, but the directory was last used with another one. Neither the state nor the marks are about it.
    Other,
    /// It has never had an entry.
    Blank,
    /// The first startup has not created it yet.
    Unborn,
    /// It is lost or fails a checksum.
    Damaged(Finding),
    /// It belongs in `--wal-dir`, which has none. The text is the error.
    Unmounted(String),
}

/// How far the state is loaded. Only loading it shows whether it is sound and fits the log.
#[derive(Clone, Debug, Default)]
pub enum Loading {
    #[default]
    NotTried,
    Failed(Fault, Finding),
    Done(Replayed),
}

/// The texts of an error in the files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// A member that repairs itself logs only the cause.
    pub cause: String,
    /// A member that stops prints this whole message, which may tell the operator what to do.
    pub with_advice: String,
}

impl From<String> for Finding {
    /// The error has no advice.
    fn from(cause: String) -> Finding {
        Finding { with_advice: cause.clone(), cause }
    }
}

/// What is wrong with the files, in the order of growing remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The data does not fit the memory, and RocksDB can take it.
    Outgrown,
    /// The engine has no room for the entries of the log.
    DiskFull,
    StateDamaged,
    /// The log reaches back to no state.
    StateLost,
    /// The log ends before the state.
    LogDamaged,
}

/// A member after the replay of its log.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// None if it waits for a snapshot.
    pub members: Vec<Member>,
    pub terms: Arc<TermHistory>,
    pub applied: LogIndex,
    pub last: EntryId,
    pub term: Term,
}

/// `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    New,
    Existing,
    Auto,
}

/// The settings of the process.
#[derive(Clone, Debug)]
pub struct Flags {
    pub state: InitialState,
    /// For messages.
    pub data_dir: String,
    /// Its own, as they are written.
    pub peer_urls: Vec<String>,
    /// The other members in `--initial-cluster`, by peer URL.
    pub others: BTreeMap<String, Listed>,
    /// The members must first be found in DNS or a discovery service.
    pub needs_discovery: bool,
    /// What a bootstrap would create, or why the flags do not allow one.
    pub founder: Result<Founder, String>,
    /// Why the flags do not allow it to join.
    pub joining: Result<(), String>,
    pub rejoin: Vec<String>,
    pub force_new_cluster: bool,
    pub auto_repair: bool,
    pub has_key: bool,
    /// `None` keeps the engine of the directory.
    pub engine: Option<String>,
    pub learners_max: usize,
    /// The highest format level that its program reads.
    pub highest_level: FormatLevel,
    /// A random id for the directory that it may have to create.
    pub new_directory: DirectoryId,
}

/// A member in `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    /// The id that a bootstrap gives it.
    pub member: MemberId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founder {
    pub cluster: ClusterId,
    pub member: MemberId,
}

impl Fault {
    /// `None` if the error is no damage.
    pub fn of(error: &OpenError) -> Option<Fault> {
        match error {
            OpenError::LogAhead { .. } | OpenError::SnapshotLost(_) => Some(Fault::StateLost),
            // The log has released all its entries, so it ends where the older state does.
            OpenError::CommitBeyondLog { .. } => Some(Fault::StateLost),
            OpenError::LogBehind { .. } => Some(Fault::LogDamaged),
            _ => None,
        }
    }
}

impl Files {
    /// A directory of this member with a sound log, and without marks.
    pub fn new(cluster: ClusterId, member: MemberId) -> Files {
        Files {
            cluster,
            member,
            level: FormatLevel::FIRST,
            engine: String::new(),
            is_encrypted: false,
            directory: Directory::default(),
            peers: KnownPeers::default(),
            log: Log::Sound,
            is_moving: false,
            outdated: None,
            is_superseded: false,
            left_over: None,
            is_state_damaged: false,
            is_giving_up_state: false,
            was_restored: false,
            loading: Loading::NotTried,
            remedied: None,
        }
    }

    /// Why the directory has taken the place of a lost one, if it has not received an entry since.
    pub fn emptied(&self) -> Option<Cause> {
        let is_empty = matches!(self.log, Log::Blank | Log::Unborn);
        self.directory
            .fence
            .filter(|cause| is_empty && (*cause != Cause::Outdated || self.log == Log::Unborn))
    }

    /// Whether an interrupted first startup has left it.
    pub fn is_unused(&self) -> bool {
        self.log == Log::Unborn && self.directory.fence.is_none()
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Member> {
        self.peers.members.iter().filter(|it| it.member_id() != self.member)
    }
}

impl Flags {
    /// The settings of a member that is alone, and would bootstrap this cluster.
    pub fn new(founder: Founder, new_directory: DirectoryId) -> Flags {
        Flags {
            state: InitialState::New,
            data_dir: String::new(),
            peer_urls: Vec::new(),
            others: BTreeMap::new(),
            needs_discovery: false,
            founder: Ok(founder),
            joining: Ok(()),
            rejoin: Vec::new(),
            force_new_cluster: false,
            auto_repair: true,
            has_key: false,
            engine: None,
            learners_max: 1,
            highest_level: FormatLevel::HIGHEST,
            new_directory,
        }
    }

    /// Whether a process that is no member waits for a place.
    pub fn waits_for_place(&self) -> bool {
        self.state == InitialState::Auto && self.rejoin.is_empty() && !self.force_new_cluster
    }

    pub(super) fn allows_repair(&self) -> bool {
        self.auto_repair && !self.force_new_cluster
    }
}
