//! The messages to the core thread and to the applier.
//!
//! ```text
//! handlers, log disk, peers, log reader ── CoreInput ─▶ core thread ── ApplierMessage ─▶ applier
//! ```

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use node::messages::{ApplierInput, ConsensusInput, EntryId, ProposalError, Query, QueryReply};
use node::peer::{PeerMessage, TracedRequest};
use state::alarms::Quota;
use state::apply::CommittedEntry;
use state::command::Principal;
use state::engine::EngineError;
use state::members::MemberChange;
use state::watch::{HubInput, StreamId};
use state::{LogIndex, MemberId, RequestId};
use storage::log_disk::LogEvent;
use telemetry::stages::LogTimes;
use telemetry::traces::SpanId;
use tokio::sync::oneshot;

use crate::peer_inbox::InboxReservation;
use crate::replies::{ProposalReply, ReplySender, RequestError};
use crate::watch_queue::WatchQueue;

/// Bytes of commands that wait for the core thread and for the log. Far above what a healthy member has: it bounds
/// memory, not load.
const COMMANDS_BYTES_MAX: usize = 256 << 20;
const _: () = assert!(config::REQUEST_BYTES_MAX < COMMANDS_BYTES_MAX as u64);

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
    Peer { from: MemberId, message: PeerMessage, memory: InboxReservation },
    /// From the applier, the log reader and the peers.
    Consensus(VecDeque<ConsensusInput>),
    /// The data cannot be read.
    EngineFailed(EngineError),
    /// Reply at once: somebody wants to know whether the core thread runs.
    Ping(oneshot::Sender<()>),
    /// Finish the writes in flight and end. A leader transfers the leadership before it gets this message.
    Stop,
}

/// A message to [`ApplierLoop`](super::applier_loop::ApplierLoop): an input of the machine, or what only the server knows,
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
    Release(InboxReservation),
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
        stream: StreamId,
        queue: Arc<WatchQueue>,
    },
    Watch(HubInput),
    /// The state was saved, or could not be.
    StateSaved(Result<SavedState, String>),
    /// Free disk space now, without waiting for more garbage. The reply says whether that has succeeded.
    FreeSpace(oneshot::Sender<bool>),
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

/// A state that was saved outside the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedState {
    /// The last entry that the saved state contains.
    pub index: LogIndex,
    /// The log is still needed after this entry; see [`node::messages::ConsensusInput::StateSaved`].
    pub log_kept_after: LogIndex,
}

/// Counts the bytes of commands that the log has not taken yet, also after their clients have gone.
#[derive(Debug, Default)]
pub struct CommandMemory(Arc<AtomicUsize>);

/// An encoded command. Its bytes are counted until the log has taken it.
struct CountedCommand {
    bytes: Vec<u8>,
    all_bytes: Arc<AtomicUsize>,
}

impl CommandMemory {
    /// Counts a command.
    ///
    /// # Errors
    /// [`RequestError::TooManyRequests`] if too much is on its way.
    pub fn reserve(&self, bytes: Vec<u8>) -> Result<Bytes, RequestError> {
        let all_bytes = self.0.fetch_add(bytes.len(), Ordering::Relaxed) + bytes.len();
        // Subtracts its bytes when it is dropped, here or later.
        let command = CountedCommand { bytes, all_bytes: Arc::clone(&self.0) };
        if all_bytes > COMMANDS_BYTES_MAX {
            return Err(RequestError::TooManyRequests);
        }
        Ok(Bytes::from_owner(command))
    }

    /// The bytes of all commands.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed) as u64
    }
}

impl AsRef<[u8]> for CountedCommand {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CountedCommand {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// Sends to the core thread.
pub type CoreSender = mpsc::Sender<CoreInput>;
/// The core thread's inbox.
pub type CoreReceiver = mpsc::Receiver<CoreInput>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_counted_until_the_log_has_taken_them() {
        let memory = CommandMemory::default();
        let large = memory.reserve(vec![0; COMMANDS_BYTES_MAX]).expect("it fits");
        let refused = memory.reserve(vec![0]).expect_err("it is full");
        assert_eq!(refused, RequestError::TooManyRequests);
        drop(large);
        memory.reserve(vec![0]).expect("there is room again");
    }
}
