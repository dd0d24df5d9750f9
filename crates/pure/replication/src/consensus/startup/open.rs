//! The inputs of a start: settings, the state of the engine, and the first write of a new cluster.
//!
//! ```text
//! bootstrap ──▶ first write ──▶ disk ──▶ log ─────────────┐
//!                                        engine state ────┴─▶ Restart ──▶ Consensus
//! ```
//!
//! The engine may be behind the log, never ahead of it: it only holds entries whose records were
//! durable. A start applies the entries between them again.

use std::sync::Arc;

use bytes::Bytes;
use state::members::Member;
use state::mutants::{self, Mutant};
use state::terms::TermStart;
use state::view::Tables;
use state::{ClusterId, ClusterTime, LogIndex, MemberId, Term};

use crate::known_peers::KnownPeers;
use crate::limits;
use crate::messages::{EntryId, Fatal, LogWrite, MembershipChange, SegmentId};
use crate::repair::Directory;

use crate::wal::writer::Origin;
use crate::wal::{Entry, EntryKind, HardState, LogRecord, ReplayError, SnapshotMark, Writer};

use crate::consensus::queues::QueueLimits;
use crate::consensus::raft_adapter::wire::{self, ConfState, WireError};

/// Log writes in flight. One is being synced while the next is being written;
/// a third would only wait behind the second and make its batch smaller.
const WRITES_IN_FLIGHT_MAX: usize = 2;
/// Bytes of committed entries in one Ready.
const COMMITTED_BYTES_PER_READY_MAX: u64 = 8 << 20;
/// Bytes of entries in one message to a peer.
const PEER_MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Unanswered append messages per peer.
const PEER_APPENDS_IN_FLIGHT_MAX: usize = 256;
/// Ticks after which a command that has not reached the log is dropped: its client has been told that the request timed out.
/// Etcd's request timeout is 5 seconds and two election timeouts; this is longer at usual settings.
const PROPOSAL_ELECTIONS_MAX: usize = 8;
/// Milliseconds between two ticks; etcd's number.
const TICK_MS: u64 = 100;
/// Bytes of applied entries kept in memory for followers that are a little behind.
pub(crate) const CACHED_LOG_BYTES: u64 = 4 << 20;
/// Bytes of log segments kept for other members: those that were away for longer get a snapshot.
const FOLLOWER_LOG_BYTES_MAX: u64 = 1 << 30;
/// Bytes of entries that a follower takes before they are durable and applied. Further ones are dropped as if they were lost,
/// and the leader sends them again: its own limit counts messages, not what they need here.
pub(crate) const BACKLOG_BYTES_MAX: u64 = 256 << 20;

/// The settings of a member. [`crate::limits`] has the defaults and their reasons.
#[derive(Clone, Debug)]
pub struct Config {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Random for every start: it spreads elections, and makes ReadIndex contexts and the ids of terms and directories unique.
    pub seed: u64,
    /// Log writes in flight.
    pub writes_in_flight_max: usize,
    pub second_write_bytes_min: usize,
    pub tick_ms: u64,
    pub heartbeat_ticks: usize,
    pub election_ticks: usize,
    pub segment_bytes: u64,
    /// Whether the storage encrypts the log.
    pub has_encrypted_log: bool,
    pub cached_log_bytes: u64,
    /// Log on disk that is kept for other members, even if they do not progress.
    pub follower_log_bytes_max: u64,
    /// Log on disk that is kept although nobody needs it.
    pub kept_log_bytes: u64,
    /// Election timeouts after which a command that has not reached the log is dropped.
    pub proposal_elections_max: usize,
    pub rewrite_bytes: u64,
    /// Entries that may wait for the disk or the applier of a follower.
    pub backlog_bytes_max: u64,
    pub queues: QueueLimits,
    /// Ask whether an election can be won before beginning it, so that a member that was cut off does not depose the leader.
    pub pre_vote: bool,
    /// Begin the first election without the election timeout, only after its random part.
    pub early_election: bool,
    /// How long a sole voter waits after its startup before it leads: members that it has forgotten connect within this time.
    pub sole_voter_wait_ms: u64,
    /// The operator has once made this member go on alone, and has thereby chosen its history over any other.
    pub was_forced: bool,
    /// The last [`SaveDirectory`](crate::messages::ConsensusOutput::SaveDirectory).
    pub directory: Directory,
    /// The last term that an earlier run has applied, from a file outside the state.
    pub recorded_term: Option<TermStart>,
    /// Set if the state is lost: what stands in for its tables, until a snapshot arrives.
    pub lost_tables: Option<LostTables>,
    /// Whether an outdated member asks to be admitted again. Otherwise it stops.
    pub auto_repair: bool,
}

/// What a member without its state knows about the members and their directories.
#[derive(Clone, Debug)]
pub enum LostTables {
    Recorded(Arc<Tables>),
    /// It could take an emptied member for the registered one, so it neither votes nor leads.
    Unknown,
}

impl LostTables {
    pub fn of(peers: &KnownPeers) -> LostTables {
        match peers.tables() {
            _ if mutants::is(Mutant::DatalessVoterForgetsMembers) => {
                LostTables::Recorded(Arc::default())
            }
            Some(tables) => LostTables::Recorded(Arc::new(tables)),
            None => LostTables::Unknown,
        }
    }

    /// Without members if they are unknown.
    pub fn tables(&self) -> Arc<Tables> {
        match self {
            LostTables::Recorded(tables) => Arc::clone(tables),
            LostTables::Unknown => Arc::default(),
        }
    }
}

impl Config {
    pub fn new(cluster: ClusterId, member: MemberId, seed: u64) -> Config {
        Config {
            cluster,
            member,
            seed,
            writes_in_flight_max: WRITES_IN_FLIGHT_MAX,
            second_write_bytes_min: limits::SECOND_WRITE_BYTES_MIN,
            tick_ms: TICK_MS,
            heartbeat_ticks: limits::HEARTBEAT_TICKS,
            election_ticks: limits::ELECTION_TICKS,
            segment_bytes: limits::SEGMENT_BYTES,
            has_encrypted_log: false,
            cached_log_bytes: CACHED_LOG_BYTES,
            follower_log_bytes_max: FOLLOWER_LOG_BYTES_MAX,
            kept_log_bytes: 0,
            proposal_elections_max: PROPOSAL_ELECTIONS_MAX,
            rewrite_bytes: limits::REWRITE_BYTES_MAX,
            backlog_bytes_max: BACKLOG_BYTES_MAX,
            queues: QueueLimits::default(),
            pre_vote: true,
            early_election: false,
            sole_voter_wait_ms: 0,
            was_forced: false,
            directory: Directory::default(),
            recorded_term: None,
            lost_tables: None,
            auto_repair: false,
        }
    }
}

/// The saved state of an engine.
///
/// If the log begins after a snapshot that the engine lacks, the member stopped while it was installing it
/// ([`Recovered::snapshot`](crate::wal::Recovered::snapshot)). The file of the snapshot was durable before the
/// log named it: it must be installed before the log is replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineState {
    /// The last entry it has applied; 0 if none.
    pub index: LogIndex,
    pub term: Term,
    /// The time of the last batch.
    pub time: ClusterTime,
    /// Voters and learners at that entry, as [`state::apply::Payload::Membership`] gave them.
    pub conf_state: Bytes,
}

impl EngineState {
    /// The last entry it has applied.
    pub fn last_entry(&self) -> EntryId {
        EntryId { index: self.index, term: self.term }
    }
}

/// Log and engine do not fit together.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log has lost entries that were durable once.
    #[error("the log ends at {last}, but the engine holds {applied}")]
    LogBehind { last: LogIndex, applied: LogIndex },
    /// Entries between them are missing.
    #[error("the log begins at {first}, but the engine holds only {applied}")]
    LogAhead { first: LogIndex, applied: LogIndex },
    /// They have different entries at the same index.
    #[error("at {index} the log has {logged} and the engine {applied}")]
    Diverged { index: LogIndex, logged: Term, applied: Term },
    #[error("the log ends at {last}, but its commit index is {commit}")]
    CommitBeyondLog { last: LogIndex, commit: LogIndex },
    #[error("decode the membership")]
    Members(#[from] WireError),
    #[error("the membership names no voter")]
    NoVoter,
    #[error("the membership has an id twice, the id 0, or a joint consensus")]
    InvalidMembers,
    /// It cannot go on alone.
    #[error("{0} was removed from its cluster, or has not received the data of its cluster yet")]
    NotAMember(MemberId),
    /// The data before the log is lost.
    #[error(
        "the log continues after a snapshot at {0} that cannot be read, and no other member can send it"
    )]
    SnapshotLost(LogIndex),
    #[error("start raft")]
    Raft(#[from] raft::Error),
    #[error("replay the log")]
    Replay(#[from] ReplayError),
    #[error(transparent)]
    Entry(#[from] Fatal),
}

/// The first write of a member that joins a cluster: its log is empty, and the leader fills it.
pub fn join(config: &Config, salt: u32) -> LogWrite {
    let snapshot = Some(SnapshotMark::default());
    let log_record =
        LogRecord { hard: Some(HardState::default()), snapshot, ..LogRecord::default() };
    first_write(config, salt, HardState::default(), log_record)
}

/// The first write of a new cluster of these members, each with its encoded row for the applier. It must
/// be durable before the log is replayed for the first time.
///
/// All members of the cluster begin with the same committed entries: one for each member, in the order of
/// their ids.
pub fn bootstrap(config: &Config, salt: u32, members: &[(MemberId, Bytes)]) -> LogWrite {
    let mut members = members.to_vec();
    members.sort_by_key(|(member, _)| *member);
    let count = members.len() as u64;
    let voters = members.iter().map(|(member, _)| member.0).collect();
    let voters = ConfState { voters, ..ConfState::default() };
    let entries = members.into_iter().map(|(member, context)| Entry {
        term: 1,
        kind: EntryKind::ConfChange,
        data: wire::encode_conf_change(MembershipChange::Voter(member)),
        context,
    });
    let hard = HardState { term: 1, vote: 0, commit: count };
    let log_record = LogRecord {
        hard: Some(hard),
        snapshot: Some(SnapshotMark {
            index: 0,
            term: 0,
            conf_state: wire::encode_conf_state(&voters),
        }),
        first_index: 1,
        entries: entries.collect(),
        ..LogRecord::default()
    };
    first_write(config, salt, hard, log_record)
}

/// The first write of a member whose engine begins with a restored state: the log continues after `entry`, with the
/// members of [`encode_members`]. All members of the cluster must begin with the same state. The member begins in the term
/// of `entry`, or in `term_min` if that is higher.
pub fn restored(
    config: &Config,
    salt: u32,
    entry: EntryId,
    term_min: Term,
    conf_state: Bytes,
) -> LogWrite {
    let EntryId { index: LogIndex(index), term: Term(term) } = entry;
    let hard = HardState { term: term.max(term_min.0), vote: 0, commit: index };
    let log_record = LogRecord {
        hard: Some(hard),
        snapshot: Some(SnapshotMark { index, term, conf_state }),
        first_index: index + 1,
        ..LogRecord::default()
    };
    first_write(config, salt, hard, log_record)
}

/// The membership of these rows, as engine and log hold it.
pub fn encode_members(members: &[Member]) -> Bytes {
    let ids = |is_learner: bool| {
        let present = members.iter().filter(|member| !member.is_removed);
        present.filter(|member| member.is_learner == is_learner).map(|member| member.id).collect()
    };
    let (voters, learners) = (ids(false), ids(true));
    wire::encode_conf_state(&ConfState { voters, learners, ..ConfState::default() })
}

fn first_write(config: &Config, salt: u32, hard: HardState, log_record: LogRecord) -> LogWrite {
    let origin = Origin {
        cluster: config.cluster,
        member: config.member,
        salt,
        segment: SegmentId(1),
        number: 1,
        older: Vec::new(),
    };
    let writer = Writer::new(origin, hard, config.segment_bytes);
    writer.with_seals(config.has_encrypted_log).append(log_record, 0)
}

pub(crate) fn raft_config(config: &Config, applied: u64) -> raft::Config {
    raft::Config {
        id: config.member.0,
        election_tick: config.election_ticks,
        heartbeat_tick: config.heartbeat_ticks,
        applied,
        // Raft wants space for a whole message.
        max_size_per_msg: PEER_MESSAGE_BYTES_MAX.min(config.queues.uncommitted_bytes),
        max_inflight_msgs: PEER_APPENDS_IN_FLIGHT_MAX,
        check_quorum: true,
        pre_vote: config.pre_vote,
        max_uncommitted_size: if mutants::is(Mutant::UncommittedUnlimited) {
            raft::NO_LIMIT
        } else {
            config.queues.uncommitted_bytes
        },
        max_committed_size_per_ready: COMMITTED_BYTES_PER_READY_MAX,
        ..raft::Config::default()
    }
}
