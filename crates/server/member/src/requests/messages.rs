//! The messages to the core thread and to the applier.
//!
//! ```text
//! handlers, log disk, peers, log reader ── CoreInput ─▶ core thread ── ApplierMessage ─▶ applier
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use admission::Reservation;
use bytes::Bytes;
use replication::consensus::DurableFiles;
use replication::messages::{
    ApplierInput, ConsensusInput, EntryId, ProposalError, Query, QueryReply,
};
use replication::peer::{PeerMessage, TracedRequest};
use replication::recovery::Position;
use state::alarms::Quota;
use state::apply::{CommittedEntry, Payload};
use state::command::Principal;
use state::members::MemberChange;
use state::{KeyspaceId, LogIndex, MemberId, RequestId};
use storage::log_disk::LogEvent;
use storage::read_back::{Damage, Throttle};
use telemetry::stages::LogTimes;
use telemetry::traces::SpanId;
use tokio::sync::oneshot;
use watch::{HubInput, StreamId};

use super::replies::{ProposalReply, ReplySender};
use super::watch_queue::WatchQueue;
use crate::error::CoreError;

/// A message to the core thread.
pub enum CoreInput {
    /// Put a command into the log.
    Propose {
        request: RequestId,
        /// The encoded command.
        command: Bytes,
        reply: ReplySender<ProposalReply>,
        /// The span of the request, if it is traced.
        span: Option<SpanId>,
    },
    /// Change the membership.
    ChangeMember { request: RequestId, change: MemberChange, reply: ReplySender<ProposalReply> },
    /// Reply when a new view contains every write acknowledged so far.
    ReadBarrier { reply: ReplySender<()> },
    /// Proposals, read barriers and queries of one connection thread.
    Requests(Vec<CoreInput>),
    /// For the applier. The core thread passes it on.
    Applier(ApplierMessage),
    /// The log disk reports.
    Log(LogEvent),
    /// Another member has sent something.
    Peer { from: MemberId, message: PeerMessage, memory: Reservation },
    /// From the applier, the log reader and the peers.
    Consensus(VecDeque<ConsensusInput>),
    /// The member must stop.
    Failed(CoreError),
    /// Reply at once: somebody wants to know whether the core thread runs.
    Ping(oneshot::Sender<()>),
    /// Reply after the next turn of the consensus.
    Position(oneshot::Sender<Position>),
    /// Reply at once.
    DurableFiles(oneshot::Sender<DurableFiles>),
    /// End, because a member with a quorum has a record of the removal of this one.
    Removed,
    /// Finish the writes in flight and end. A leader transfers the leadership before it gets this message.
    Stop,
    /// End without waiting for the log, as in a crash.
    Abort,
}

/// A message to `ApplierLoop`: an input of the machine, or what only the server knows,
/// such as reply channels and queues.
pub enum ApplierMessage {
    /// For the machine itself.
    Input(ApplierInput),
    /// These entries are committed. `times` are those of the first, if it was written since the start.
    Apply {
        entries: Vec<CommittedEntry>,
        times: Option<LogTimes>,
    },
    /// A client waits for the outcome of this command.
    Proposal {
        request: RequestId,
        reply: ReplySender<ProposalReply>,
    },
    /// The request of this command is traced. Another member got it.
    Traced(TracedRequest),
    /// The memory of the previous message, which another member has sent.
    Release(Reservation),
    /// The command has not entered the log.
    Refused {
        request: RequestId,
        why: ProposalError,
    },
    /// A client waits for the answer to this query.
    Query {
        request: RequestId,
        principal: Principal,
        query: Query,
        reply: ReplySender<QueryReply>,
    },
    /// These reads may go on when the entry is applied.
    ReadsConfirmed {
        index: LogIndex,
        replies: Vec<ReplySender<()>>,
    },
    /// A watch stream has been opened.
    OpenWatch {
        keyspace: KeyspaceId,
        stream: StreamId,
        queue: Arc<WatchQueue>,
    },
    Watch(KeyspaceId, HubInput),
    /// The state was saved, or could not be.
    StateSaved(std::thread::ThreadId, Result<SavedState, String>),
    /// Free disk space now, without waiting for more garbage. The reply says whether that has succeeded.
    FreeSpace(oneshot::Sender<bool>),
    /// Reply with a check of the present engine's files.
    CheckState(oneshot::Sender<StateCheck>),
    /// Save the state now, so that a startup needs no older file. The reply says whether that has succeeded.
    RewriteState(oneshot::Sender<bool>),
    /// Use these settings from now on.
    Settings {
        quota: Quota,
        slow_apply: Duration,
    },
    /// Whether the log disk lacks the space for another segment.
    LogFull(bool),
    /// Another member needs the present state.
    PrepareSnapshot,
    /// Replace all data by this snapshot, which was received.
    Install(EntryId),
}

impl From<ApplierInput> for ApplierMessage {
    fn from(input: ApplierInput) -> ApplierMessage {
        ApplierMessage::Input(input)
    }
}

impl ApplierMessage {
    /// A measure of the work that it causes: the bytes of its entries, or the maximum for work on files.
    pub(crate) fn work_bytes(&self) -> usize {
        let bytes = |entry: &CommittedEntry| match &entry.payload {
            Payload::Batch(batch) => batch.len(),
            _ => 0,
        };
        match self {
            ApplierMessage::Apply { entries, .. } => entries.iter().map(bytes).sum(),
            ApplierMessage::Install(_) | ApplierMessage::PrepareSnapshot => usize::MAX,
            _ => 0,
        }
    }

    /// Whether nothing has to be done before another message comes.
    pub fn can_wait(&self) -> bool {
        matches!(
            self,
            ApplierMessage::Proposal { .. }
                | ApplierMessage::Traced(_)
                | ApplierMessage::Release(_)
        )
    }
}

/// Reads the saved states from the disk, and returns the damaged files that [`ApplierMessage::RewriteState`] replaces.
pub type StateCheck = Box<dyn FnOnce(Throttle<'_>) -> anyhow::Result<Vec<Damage>> + Send>;

/// A state that was saved outside the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedState {
    /// The last entry that the saved state contains.
    pub index: LogIndex,
    /// The log is still needed after this entry; see [`replication::messages::ConsensusInput::StateSaved`].
    pub log_kept_after: LogIndex,
}
