//! Messages between the members of a cluster.
//!
//! ```text
//! kind (1 byte)  content
//! 1 raft         a message of the raft crate, as it encodes it
//! 2 commands     commands of clients, for the leader
//! 3 refused      a forwarded command that did not enter the log
//! 4 query        a query that only the leader can answer
//! 5 reply        its answer
//! 6 traced       the request of a command is traced
//! 7 condition    the sender lacks a leader or needs a repair, or responds to that
//! 8 free memory  the memory that the sender has left
//! ```
//!
//! A member ignores kinds that it does not know, and requests with fields that it does not know. New ones need a new
//! [format level](state::format_level), or a handshake that shows which members know them.
//!
//! A member takes requests of clients whether it leads or not, and forwards what only the leader can do. The member that
//! has forwarded a command gets the outcome when it applies the entry itself.
//!
//! Messages may be lost and may overtake each other. The network neither repeats commands nor delivers them twice.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use state::memory_planner::FreeMemory;
use state::{MemberId, RequestId, Term};

use crate::messages::{ProposalError, Query, QueryReply};
use crate::repair::Condition;

mod rows;
#[cfg(test)]
mod tests;

use rows::{
    CommandRow, CommandsRow, FreeMemoryRow, QueryRow, RefusedRow, ReplyRow, TracedRow,
    refused_number, refused_of,
};

/// Content for the consensus of another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToConsensus {
    /// An encoded message of raft.
    Raft(Bytes),
    Commands(ForwardedCommands),
    Condition(Box<Condition>),
    Refused {
        request: RequestId,
        /// The term in which the command was forwarded.
        term: Term,
        why: ProposalError,
    },
}

/// Content for the applier of another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToApplier {
    Query { request: RequestId, query: Query },
    Reply { request: RequestId, reply: QueryReply },
}

/// Commands on their way to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardedCommands {
    /// The member that waits for the outcome.
    pub origin: MemberId,
    /// The receiver may append them in this term only.
    pub term: Term,
    pub commands: Vec<ForwardedCommand>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedCommand {
    pub request: RequestId,
    /// See [`state::command::Command`].
    pub command: Bytes,
}

/// A client, or the member that got its request, traces the request of this command. All members can add what they do with
/// the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TracedRequest {
    pub request: RequestId,
    pub trace_id: u128,
    /// The span of the request at the member that got it.
    pub span_id: u64,
}

/// A message between members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    Consensus(ToConsensus),
    Applier(ToApplier),
    /// For the server around the machines.
    Traced(TracedRequest),
    /// The same.
    FreeMemory(FreeMemory),
}

/// The bytes of a peer are not a message that this program knows.
#[derive(Debug, thiserror::Error)]
pub enum PeerMessageError {
    #[error("decode a message of a member")]
    Decode(#[from] prost::DecodeError),
    /// A newer program has sent it.
    #[error("a message of a member has the unknown kind {0}")]
    Unknown(u8),
    /// The same.
    #[error("a request of a member has an unknown field")]
    UnknownField,
    #[error("a message of a member lacks a part")]
    Incomplete,
}

const RAFT: u8 = 1;
const COMMANDS: u8 = 2;
const REFUSED: u8 = 3;
const QUERY: u8 = 4;
const REPLY: u8 = 5;
const TRACED: u8 = 6;
const CONDITION: u8 = 7;
const FREE_MEMORY: u8 = 8;

/// A buffer for a message of raft, which is encoded behind its kind.
pub(crate) fn begin_raft(message_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + message_bytes);
    bytes.push(RAFT);
    bytes
}

impl PeerMessage {
    /// Whether this encoded message holds forwarded commands, which nobody sends again.
    pub fn has_commands(bytes: &[u8]) -> bool {
        bytes.first() == Some(&COMMANDS)
    }

    pub fn encode(&self) -> Bytes {
        match self {
            PeerMessage::Consensus(ToConsensus::Raft(message)) => {
                let mut bytes = BytesMut::with_capacity(1 + message.len());
                bytes.put_u8(RAFT);
                bytes.put_slice(message);
                bytes.freeze()
            }
            PeerMessage::Consensus(ToConsensus::Commands(forwarded)) => {
                let commands = forwarded.commands.iter().map(|command| CommandRow {
                    request: command.request.0,
                    command: command.command.clone(),
                });
                let (origin, term) = (forwarded.origin.0, forwarded.term.0);
                let row = CommandsRow { commands: commands.collect(), origin, term };
                with_kind(COMMANDS, &row)
            }
            PeerMessage::Consensus(ToConsensus::Refused { request, term, why }) => {
                let why = refused_number(*why);
                with_kind(REFUSED, &RefusedRow { request: request.0, why, term: term.0 })
            }
            PeerMessage::Consensus(ToConsensus::Condition(condition)) => {
                with_kind(CONDITION, condition)
            }
            PeerMessage::Applier(ToApplier::Query { request, query }) => {
                with_kind(QUERY, &QueryRow::new(*request, query))
            }
            PeerMessage::Applier(ToApplier::Reply { request, reply }) => {
                with_kind(REPLY, &ReplyRow::new(*request, reply))
            }
            PeerMessage::Traced(TracedRequest { request, trace_id, span_id }) => {
                let trace_id = trace_id.to_be_bytes().to_vec();
                with_kind(TRACED, &TracedRow { request: request.0, trace_id, span_id: *span_id })
            }
            PeerMessage::FreeMemory(FreeMemory { free_bytes, is_filled }) => with_kind(
                FREE_MEMORY,
                &FreeMemoryRow { free_bytes: *free_bytes, is_filled: *is_filled },
            ),
        }
    }

    /// # Errors
    /// The bytes are no message that this program knows.
    pub fn decode(bytes: &Bytes) -> Result<PeerMessage, PeerMessageError> {
        let kind = *bytes.first().ok_or(PeerMessageError::Incomplete)?;
        let content = bytes.slice(1..);
        Ok(match kind {
            RAFT => PeerMessage::Consensus(ToConsensus::Raft(content)),
            COMMANDS => {
                let CommandsRow { commands, origin, term } = decode_whole(content)?;
                let commands = commands.into_iter().map(|row| ForwardedCommand {
                    request: RequestId(row.request),
                    command: row.command,
                });
                let (origin, term) = (MemberId(origin), Term(term));
                let forwarded = ForwardedCommands { origin, term, commands: commands.collect() };
                PeerMessage::Consensus(ToConsensus::Commands(forwarded))
            }
            REFUSED => {
                let RefusedRow { request, why, term } = RefusedRow::decode(content)?;
                let (request, term, why) = (RequestId(request), Term(term), refused_of(why));
                PeerMessage::Consensus(ToConsensus::Refused { request, term, why })
            }
            CONDITION => PeerMessage::Consensus(ToConsensus::Condition(decode_whole(content)?)),
            QUERY => {
                let row: QueryRow = decode_whole(content)?;
                let request = RequestId(row.request);
                let query = row.query().ok_or(PeerMessageError::Incomplete)?;
                PeerMessage::Applier(ToApplier::Query { request, query })
            }
            REPLY => {
                let row = ReplyRow::decode(content)?;
                let request = RequestId(row.request);
                let reply = row.reply().ok_or(PeerMessageError::Incomplete)?;
                PeerMessage::Applier(ToApplier::Reply { request, reply })
            }
            TRACED => {
                let TracedRow { request, trace_id, span_id } = TracedRow::decode(content)?;
                let trace_id = trace_id.try_into().map_err(|_| PeerMessageError::Incomplete)?;
                let (request, trace_id) = (RequestId(request), u128::from_be_bytes(trace_id));
                PeerMessage::Traced(TracedRequest { request, trace_id, span_id })
            }
            FREE_MEMORY => {
                let FreeMemoryRow { free_bytes, is_filled } = FreeMemoryRow::decode(content)?;
                PeerMessage::FreeMemory(FreeMemory { free_bytes, is_filled })
            }
            other => return Err(PeerMessageError::Unknown(other)),
        })
    }
}

/// Decodes a request. Without a field that this program does not know, it might mean something else.
fn decode_whole<T: Message + Default>(content: Bytes) -> Result<T, PeerMessageError> {
    let length = content.len();
    let row = T::decode(content)?;
    if row.encoded_len() == length { Ok(row) } else { Err(PeerMessageError::UnknownField) }
}

fn with_kind(kind: u8, row: &impl Message) -> Bytes {
    let mut bytes = BytesMut::with_capacity(1 + row.encoded_len());
    bytes.put_u8(kind);
    row.encode_raw(&mut bytes);
    bytes.freeze()
}
