//! All messages between the two machines, the disk, the peers and the clients.
//!
//! ```text
//!   clients ── Propose, ReadIndex ─▶ Consensus ── Apply ─▶ Applier ── CommandReply, QueryReply ─▶ clients
//!   peers ──── Peer ───────────────▶    │  ▲                  │ ▲ ◀─ Query, Watch, Peer ──────── clients, peers
//!   disk ◀──── Append, Release, Fetch ──┘  └── Applied, ──────┘
//!        ───── Persisted, Fetched ─────▶       StateSaved, Propose
//! ```
//!
//! Each turn is given the time, in milliseconds of a clock that never runs backwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
pub use state::EntryId;
use state::apply::{CommandReply, CommittedEntry};
use state::command::Principal;
use state::engine::Engine;
use state::members::MemberChange;
use state::outcome::Refusal;
use state::recovery::{Recoveries, Recovery};
use state::repair::Cause;
use state::state::StateError;
use state::tenant::{AlarmChange, Tenant};
use state::view::Tables;
use state::{KeyspaceId, LeaseId, LogIndex, MemberId, RequestId, Term};
use watch::HubInput;

use crate::disk_space::DiskRoom;
use crate::identity::{Outdated, Superseded};
use crate::peer::{ToApplier, ToConsensus};
use crate::recovery::Step;
use crate::repair::{Directory, RepairStatus};
use crate::roster::Handshake;
use crate::wal::LogRange;

/// Inputs of [`Consensus`](crate::consensus::Consensus).
#[derive(Debug)]
pub enum ConsensusInput {
    /// A heartbeat interval has passed.
    Tick,
    /// Put this encoded [`state::command::Command`] into the log.
    Propose { request: RequestId, command: Bytes },
    /// The same for a command that depends on the clock of this leader. It is dropped unless it enters the log in this term: the
    /// clock of a later leader may be far behind. It passes the other commands that wait.
    ProposeAsLeader { term: Term, request: RequestId, command: Bytes },
    /// Put a change of the membership into the log.
    ProposeMembership {
        request: RequestId,
        change: MembershipChange,
        /// For the applier; see [`state::members::MembershipEntry`].
        context: Bytes,
        /// The change was checked against the state after this entry.
        checked_at: LogIndex,
    },
    /// Confirm that a read that begins now sees every write acknowledged before.
    ReadIndex(ReadRound),
    /// A message of another member. The server has checked that `from` has sent it.
    Peer { from: MemberId, message: ToConsensus },
    /// The log write of this number is durable, and so are all before it.
    Persisted {
        /// See [`LogWrite::number`].
        number: u64,
    },
    /// The applier has applied everything up to this entry.
    Applied { index: LogIndex },
    /// The applier has new tables. It reports them in its first turn, and before the [`Applied`](ConsensusInput::Applied) of each change.
    Tables(Arc<Tables>),
    /// The state at this entry has been made durable outside the log.
    StateSaved {
        index: LogIndex,
        /// The log is still needed after this entry: an older saved state ends there, which is used if
        /// the newest cannot be read. The same as `index` if there is none.
        log_kept_after: LogIndex,
    },
    /// The room on the disk has changed.
    DiskRoom(DiskRoom),
    /// A snapshot begins to arrive, or was rejected for lack of room.
    RoomForSnapshot(bool),
    /// Whether the leader's state would fit if this member deleted its own.
    RoomWithoutState(bool),
    /// A process asks for its admission, and this member has found it at the listed peer URL. [`Position::verdicts`](crate::recovery::Position::verdicts) has the response.
    Application(crate::repair::Application),
    /// Entries that the log was asked for, from `low` on; none if they are not there or cannot be read.
    Fetched { low: u64, entries: Vec<crate::wal::Entry> },
    /// The state at this entry can be sent to other members, until
    /// [`SnapshotUnneeded`](ConsensusOutput::SnapshotUnneeded).
    SnapshotReady {
        entry: EntryId,
        /// Voters and learners at that entry, as in [`EngineState`](crate::consensus::EngineState).
        conf_state: Bytes,
    },
    /// A snapshot has arrived at its receiver, or has failed to. Each [`ConsensusOutput::SendSnapshot`] is answered.
    SnapshotSent { to: MemberId, is_complete: bool },
    /// Messages to this member were lost.
    Unreachable(MemberId),
    /// Another member has connected, or has sent its report. It comes before the messages of that connection.
    Connected { from: MemberId, handshake: Handshake },
    /// The report of `from` has these recoveries. The survivors of a confirmed one follow it, and
    /// any other member of an earlier epoch stops.
    Recoveries { from: MemberId, recoveries: Arc<Recoveries> },
    /// A request of a [`Procedure`](crate::recovery::Procedure). The position of this member shows the outcome.
    RecoveryStep(Step, Arc<Recovery>),
    /// The process of this member has ended: its machine refuses connections.
    Stopped(MemberId),
    /// Transfer the leadership to this member, or to the voter with the longest log.
    Transfer(Option<MemberId>),
    /// Replace the data of this member by that of the leader, which comes with [`ConsensusOutput::Install`]. From the format level
    /// for repairs on, the leader must admit that first.
    ReplaceState(Cause),
    /// Another member says that this one has been removed from the cluster, and that nobody needs it any more.
    Expelled {
        by: MemberId,
        /// It has a record of the removal. A bare status, which a proxy may send too, proves nothing.
        is_recorded: bool,
    },
    /// The snapshot of [`ConsensusOutput::Install`] cannot be loaded, and the applier drops all entries until the next one.
    InstallFailed(EntryId),
    /// One of the [`DurableFiles`](crate::consensus::DurableFiles) has lost its contents.
    Damaged(DamagedFile),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedFile {
    /// [`ConsensusOutput::SaveDirectory`] is repeated.
    Directory,
    /// It is released at the first [`ConsensusInput::StateSaved`] after which a startup does not need it.
    Segment(SegmentId),
}

/// How urgent a message to another member is. Messages of different lanes may overtake each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerLane {
    /// Small messages that must never wait behind large ones: heartbeats, votes, acknowledgements.
    Control,
    /// Entries and forwarded commands.
    Log,
    /// Large replies to queries. On the lane of the log, they would delay the commit of a renewal.
    Reply,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    Voter(MemberId),
    /// It receives the log and does not vote.
    Learner(MemberId),
    /// A learner, even if it has been a voter.
    Demoted(MemberId),
    Removed(MemberId),
}

impl MembershipChange {
    /// The member that it changes.
    pub fn member(self) -> MemberId {
        match self {
            MembershipChange::Voter(member)
            | MembershipChange::Learner(member)
            | MembershipChange::Demoted(member)
            | MembershipChange::Removed(member) => member,
        }
    }
}

/// One ReadIndex round, for all reads that wait together. A member never uses a number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadRound(pub u64);

/// Outputs of [`Consensus`](crate::consensus::Consensus).
#[derive(Debug)]
pub enum ConsensusOutput {
    /// Write this to the log; answer with [`ConsensusInput::Persisted`], in order.
    Append(LogWrite),
    /// The log no longer needs the segments before `first`: their files may be reused.
    Release { first: SegmentId },
    /// The log no longer needs these segments, which may be newer than others that it needs.
    Discard { segments: Vec<SegmentId> },
    /// A snapshot was received: replace the data by it, then answer with [`ConsensusInput::Applied`]. Its
    /// file is durable, and so is the record of it in the log.
    Install {
        /// The last entry that the snapshot contains.
        entry: EntryId,
        /// Voters and learners at that entry, as in [`EngineState`](crate::consensus::EngineState).
        conf_state: Bytes,
    },
    /// Send a message to a peer; see [`PeerMessage`](crate::peer::PeerMessage) for the encoding.
    Send { to: MemberId, lane: PeerLane, message: Bytes },
    /// Send the state at this entry to a peer, then this message, and answer with [`ConsensusInput::SnapshotSent`].
    SendSnapshot { to: MemberId, entry: EntryId, message: Bytes },
    /// A member needs a snapshot: answer with [`ConsensusInput::SnapshotReady`].
    SnapshotWanted,
    /// No member needs the state any more that was reported with [`ConsensusInput::SnapshotReady`].
    SnapshotUnneeded,
    /// Read these entries from the log; answer with [`ConsensusInput::Fetched`].
    Fetch(LogRange),
    /// These entries are committed: apply them in order.
    Apply(Vec<CommittedEntry>),
    /// Reads of this round may be served once this entry is applied.
    ReadAt { round: ReadRound, index: LogIndex },
    /// Leadership changed before the round was confirmed: ask again with a new one.
    ReadLost(ReadRound),
    /// The command did not enter the log.
    Refused { request: RequestId, why: ProposalError },
    /// The change of the membership did not enter the log.
    MembershipRefused { request: RequestId, why: ProposalError },
    /// The member's status in its cluster has changed.
    RaftStatus(RaftStatus),
    /// Make this durable before any later output is carried out, and give it to the next startup.
    SaveDirectory(Directory),
    /// What is wrong with this member has changed.
    RepairStatus(RepairStatus),
    /// The removal of that member is recorded, and nobody needs it any more: see [`Roster::expel`](crate::roster::Roster::expel).
    Expel(MemberId),
    /// This member was removed from the cluster, and nobody needs it any more: stop it.
    Retired,
}

/// Why a proposal did not enter the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposalError {
    #[error("too many requests in flight")]
    Overloaded,
    #[error("no leader")]
    NoLeader,
    /// The leader cannot read the command or must not log it at the active format level, or it has named a reason that this
    /// program does not know.
    #[error("the leader does not know this request")]
    Unknown,
    /// The command adds data while full members forbid that. It is sent to other members from format level 4 on.
    #[error("no space on the disk or in the memory")]
    NoSpace,
    /// Another change of the membership has not been applied yet.
    #[error("a membership change is in progress")]
    MembershipPending,
    /// A learner can become a voter when it has nearly all of the log.
    #[error("the learner is not in sync with the leader")]
    LearnerNotReady,
    /// The membership has changed since the proposal was checked.
    #[error("the membership has changed")]
    Obsolete,
}

/// Inputs of [`Applier`](crate::applier::Applier).
#[derive(Debug)]
pub enum ApplierInput {
    Apply(Vec<CommittedEntry>),
    RaftStatus(RaftStatus),
    Query {
        request: RequestId,
        /// The principal, whose permission is checked. A query of another member was checked there.
        principal: Principal,
        query: Query,
    },
    /// A watch stream begins or ends its interest in keys of its keyspace.
    Watch(KeyspaceId, HubInput),
    /// One of the member's own commands did not enter the log.
    Refused(RequestId),
    /// See [`ConsensusOutput::MembershipRefused`].
    MembershipRefused {
        request: RequestId,
        why: ProposalError,
    },
    /// A message of another member.
    Peer {
        from: MemberId,
        message: ToApplier,
    },
    /// Free the data. The shell loads a snapshot only after the turn with this input.
    Unload,
    /// Replace all data by this state, which another member has sent.
    Install(ReceivedSnapshot),
    /// The snapshot at this entry is damaged or missing. The applier takes no entries until another snapshot comes.
    InstallFailed(EntryId),
    /// The clients of these queries no longer wait.
    Withdrawn(BTreeSet<RequestId>),
    /// A disk or the memory of this member is full: raise the alarm that stops writes.
    MemberFull,
    /// Neither is full: clear the alarm of [`ApplierInput::MemberFull`], if it is active.
    MemberHasSpace,
    /// The machine has been suspended since the last turn, and its clock has stood still.
    Resumed,
}

/// An engine that holds the state which another member has sent.
pub struct ReceivedSnapshot(pub Box<dyn Engine>);

impl std::fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReceivedSnapshot").finish_non_exhaustive()
    }
}

/// A query that only the owner of the data can answer, for leases and members that of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// Renew a lease.
    KeepAlive(LeaseId),
    /// The remaining time of a lease, and its keys if the flag is set.
    TimeToLive {
        lease: LeaseId,
        with_keys: bool,
    },
    Leases,
    /// Wait until everything superseded so far has been removed.
    AwaitSweep,
    /// Check this change of the membership and put it into the log. Its reply is a [`CommandReply`].
    ChangeMember(MemberChange),
    /// A query for another keyspace than `default`.
    InKeyspace(KeyspaceId, Box<Query>),
}

impl Query {
    /// The same for a keyspace. Queries of `default` are not wrapped.
    pub fn in_keyspace(self, keyspace: KeyspaceId) -> Query {
        if keyspace.is_default() { self } else { Query::InKeyspace(keyspace, Box::new(self)) }
    }

    /// Its keyspace, and the query without the wrapper.
    pub fn unwrapped(&self) -> (KeyspaceId, &Query) {
        match self {
            Query::InKeyspace(keyspace, query) => (*keyspace, query),
            query => (KeyspaceId::DEFAULT, query),
        }
    }
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryReply {
    /// To [`Query::KeepAlive`]: the lifetime in seconds; `None` if there is no such lease.
    KeepAlive(Option<i64>),
    /// To [`Query::TimeToLive`]; `None` if there is no such lease.
    TimeToLive(Option<LeaseInfo>),
    /// To [`Query::Leases`]: in the order in which they end.
    Leases(Vec<LeaseId>),
    /// To [`Query::AwaitSweep`].
    SweepFinished,
    /// Only the leader can answer; the member that has forwarded the query asks again.
    NotLeader,
    /// The client may not ask this, or the change of [`Query::ChangeMember`] is not possible. If it is, the applied
    /// change is the answer.
    Refused(Refusal),
}

/// The answer to [`Query::TimeToLive`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    /// Granted lifetime in seconds.
    pub granted_s: i64,
    /// Whole seconds until it ends; 0 or less if it has expired and is about to be removed.
    pub remaining_s: i64,
    /// Its keys, if asked for.
    pub keys: Vec<Bytes>,
}

/// Outputs of [`Applier`](crate::applier::Applier).
#[derive(Debug)]
pub enum ApplierOutput {
    /// The answer to a command.
    CommandReply(CommandReply),
    QueryReply(RequestId, QueryReply),
    /// A command of this member, a change of the membership, or the last entry that has been applied.
    Consensus(ConsensusInput),
    /// Send a message to a peer.
    Send {
        to: MemberId,
        lane: PeerLane,
        message: Bytes,
    },
    /// Users or roles of a tenant have changed: its watch streams must check their permissions.
    PermissionsChanged(KeyspaceId),
    /// The alarms of a tenant have changed, which the operator should learn.
    AlarmsChanged(AlarmChange),
    /// Drop these on a thread that may take long.
    Discard(DeletedTenants),
}

pub struct DeletedTenants(pub Vec<Tenant>);

impl std::fmt::Debug for DeletedTenants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(Tenant::id)).finish()
    }
}

/// The status of a member in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    pub term: Term,
    /// `None` if no leader is known.
    pub leader: Option<MemberId>,
    /// Whether this member is the leader.
    pub is_leader: bool,
    /// This member leads and is the only one: then the state that it has published is the newest, and reads need no
    /// ReadIndex round. Even a learner, which has no vote, would acknowledge the writes of its clients.
    pub sole_member: bool,
    /// The last entry known to be committed.
    pub committed: LogIndex,
    /// How often a silent member has responded to this one again, while it was the leader.
    pub returned_members: u64,
}

/// The number of a log segment: ascending, never used twice by a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId(pub u64);

/// One write to the log. Writes are numbered from 1 and never overlap; the next may be started
/// before this one is durable, but each is acknowledged only after all before it.
#[derive(Clone, Debug)]
pub struct LogWrite {
    pub number: u64,
    /// A segment that no write has named before is a new one.
    pub segment: SegmentId,
    /// In bytes, within the segment.
    pub offset: u64,
    /// The bytes, framed with length and checksum.
    pub bytes: Bytes,
}

/// The member must stop: its disk or its state can no longer be trusted.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// The log holds something impossible.
    #[error("consensus: {0}")]
    Consensus(String),
    /// Another member knows a newer history than this one has.
    #[error(transparent)]
    Outdated(#[from] Outdated),
    /// The cluster has been recovered without this member.
    #[error(transparent)]
    Superseded(#[from] Superseded),
    /// The shell must set the files aside, and start again with this directory.
    #[error(
        "nothing proves that the source of a recovery has the history of this member, which takes the data of the source"
    )]
    StartOver(state::repair::DirectoryId),
    #[error("storage engine failed")]
    Engine(#[from] state::engine::EngineError),
    /// A committed batch cannot be read.
    #[error("decode the committed batch at {index}")]
    Batch { index: LogIndex, source: state::command::CommandError },
}

impl From<StateError> for Fatal {
    fn from(error: StateError) -> Fatal {
        match error {
            StateError::Engine(error) => Fatal::Engine(error),
            StateError::Batch { index, source } => Fatal::Batch { index, source },
        }
    }
}
