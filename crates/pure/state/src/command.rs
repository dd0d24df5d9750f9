//! The commands in the log, and their encoding.
//!
//! One entry of the raft log contains a *batch*: all commands that waited when the turn began, with
//! the cluster time at which the leader created it.
//!
//! ```text
//! byte 0      format version, 1
//! bytes 1-8   cluster time in ms, little-endian
//! then        per command: length as a varint, the command as protobuf
//! ```
//!
//! The schema is our own, not etcd's: the log must stay readable for years, whatever changes in the API.
//! Field numbers are never reused, and a new operation or field needs a new [format level](crate::format_level).
//! A command with anything that this program does not know is a [`CommandError`]. A leader keeps such a command out of the log.
//! If the log has one nevertheless, it stops the member before it could apply half of what others applied.
//!
//! Requests are stored as the client sent them (a put with `ignore_value` has no value), because only
//! the state at the time of apply can resolve them.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use crate::format_level::{FormatLevel, LevelTooHigh};
use crate::mutants::{self, Mutant};
use crate::placement::Placement;
use crate::repair::AllowRepair;
use crate::types::{ClusterTime, KeyspaceId, RequestId};

pub mod auth;
pub mod client_info;
mod cluster;
pub mod keyspace;
mod kv;
mod lease;
mod outline;
mod properties;

pub use cluster::{Alarm, ClusterVersion, Downgrade, MemberUpdate, Publish, RaiseLevel};
pub use kv::{Compact, Compare, DeleteRange, Put, Range, Replay, Txn, TxnOp, TxnOperation};
pub use lease::{LeaseExpire, LeaseGrant, LeaseRenew, LeaseRevoke};
pub use outline::only_passes_time;
pub(crate) use properties::{Adds, Changes, Needs};

/// The version of the batch encoding that this program writes.
pub const BATCH_FORMAT: u8 = 1;
/// Bytes in front of the first command of a batch.
pub const BATCH_HEADER_BYTES: usize = 9;

/// The first byte of an encoded command: field 1, eight bytes.
const REQUEST_KEY: u8 = 1 << 3 | 1;

/// One request on its way through the log.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// See [`Command::request_id`].
    #[prost(fixed64, tag = "1")]
    pub request: u64,
    /// The user who sent it; absent if the client has not said who it is.
    #[prost(message, optional, tag = "2")]
    pub user: Option<User>,
    /// A member acts for the cluster, so that no user needs a permission for it.
    #[prost(bool, tag = "3")]
    pub is_of_member: bool,
    /// An encoded [`ClientInfo`](client_info::ClientInfo). It stays encoded, because applying a command does not need it.
    #[prost(bytes = "bytes", tag = "4")]
    pub client_info: Bytes,
    /// `user` is one of `default`, although the operation is for a tenant. Needs format level 4.
    #[prost(bool, tag = "5")]
    pub is_of_host: bool,
    /// What to do.
    #[prost(
        oneof = "Operation",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32"
    )]
    pub operation: Option<Operation>,
}

impl Command {
    /// A command of a client that has not said who it is.
    pub fn new(request: RequestId, operation: Operation) -> Command {
        Command { request: request.0, operation: Some(operation), ..Command::default() }
    }

    /// A command of a member that acts for the cluster.
    pub fn of_member(request: RequestId, operation: Operation) -> Command {
        Command { is_of_member: true, ..Command::new(request, operation) }
    }

    /// A command on behalf of this principal.
    pub fn of(principal: Principal, request: RequestId, operation: Operation) -> Command {
        match principal {
            Principal::Member => Command::of_member(request, operation),
            Principal::Client(user) => Command { user, ..Command::new(request, operation) },
            Principal::Host(user) => {
                Command { user: Some(user), is_of_host: true, ..Command::new(request, operation) }
            }
        }
    }

    /// Reads one command.
    ///
    /// # Errors
    /// The bytes are no command, or one with an operation, a field or a format level that this program does not know.
    pub fn read(bytes: Bytes) -> Result<Command, CommandError> {
        let length = bytes.len();
        let command = Command::decode(bytes)?;
        // The decoder skips unknown fields and operations, at any depth. Without them the encoding is shorter.
        let is_whole = command.encoded_len() == length || mutants::is(Mutant::UnknownFieldDropped);
        let is_known = is_known(command.operation.as_ref())?;
        if is_whole && is_known {
            Ok(command)
        } else {
            Err(CommandError::Unknown { request: command.request_id() })
        }
    }

    /// On whose behalf it is executed.
    pub fn principal(&self) -> Principal {
        match self.user.clone() {
            _ if self.is_of_member => Principal::Member,
            Some(user) if self.is_of_host => Principal::Host(user),
            user => Principal::Client(user),
        }
    }

    /// The request that waits for the answer.
    pub fn request_id(&self) -> RequestId {
        RequestId(self.request)
    }
}

/// The user who sent a command.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct User {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Revision of the auth store when the user was identified.
    #[prost(uint64, tag = "2")]
    pub auth_revision: u64,
}

/// On whose behalf a command or a query is executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// A member, which acts for the cluster.
    Member,
    /// A client; `None` if it has not said who it is.
    Client(Option<User>),
    /// A user of `default` in a tenant; see [`Tables::rights`](crate::view::Tables::rights).
    Host(User),
}

impl Principal {
    pub fn is_host(&self) -> bool {
        matches!(self, Principal::Host(_))
    }

    /// The name of its user, who may be one of another keyspace.
    pub fn user_name(&self) -> Option<&str> {
        match self {
            Principal::Client(Some(user)) | Principal::Host(user) => Some(&user.name),
            Principal::Client(None) | Principal::Member => None,
        }
    }
}

/// What a command does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Operation {
    #[prost(message, tag = "10")]
    Put(Put),
    #[prost(message, tag = "11")]
    DeleteRange(DeleteRange),
    /// Evaluates conditions, then executes one of two lists.
    #[prost(message, tag = "12")]
    Txn(Txn),
    /// Make revisions below one unreadable.
    #[prost(message, tag = "13")]
    Compact(Compact),
    #[prost(message, tag = "14")]
    LeaseGrant(LeaseGrant),
    /// End a lease because a client asks for it, and delete its keys.
    #[prost(message, tag = "15")]
    LeaseRevoke(LeaseRevoke),
    /// End leases that have expired, unless they were renewed meanwhile.
    #[prost(message, tag = "16")]
    LeaseExpire(LeaseExpire),
    #[prost(message, tag = "17")]
    LeaseRenew(LeaseRenew),
    #[prost(message, tag = "18")]
    Alarm(Alarm),
    #[prost(message, tag = "19")]
    Publish(Publish),
    #[prost(message, tag = "20")]
    ClusterVersion(ClusterVersion),
    /// Not proposed by any member: a read inside a transaction is [`TxnOperation::Range`].
    #[prost(message, tag = "21")]
    Range(Range),
    #[prost(message, tag = "22")]
    MemberUpdate(MemberUpdate),
    #[prost(message, tag = "23")]
    Downgrade(Downgrade),
    /// Change who may do what.
    #[prost(message, tag = "24")]
    Auth(auth::Auth),
    /// Repeat a change of the store that this one follows.
    #[prost(message, tag = "25")]
    Replay(Replay),
    #[prost(message, tag = "26")]
    RaiseLevel(RaiseLevel),
    /// An operation for another keyspace than `default`.
    #[prost(message, tag = "27")]
    InKeyspace(Box<keyspace::InKeyspace>),
    /// Create, change, restore or delete a keyspace.
    #[prost(message, tag = "28")]
    Keyspace(Box<keyspace::KeyspaceChange>),
    /// Begin a [`Deletion`](crate::tenant::Deletion). It is answered after its last step.
    #[prost(message, tag = "29")]
    DeleteInSteps(keyspace::DeleteInSteps),
    /// Continue the deletion that has begun at this log index.
    #[prost(uint64, tag = "30")]
    DeleteStep(u64),
    #[prost(message, tag = "31")]
    Placement(Placement),
    #[prost(message, tag = "32")]
    AllowRepair(AllowRepair),
}

impl Operation {
    /// The same for a keyspace. Operations of `default` are not wrapped.
    pub fn in_keyspace(self, keyspace: KeyspaceId) -> Operation {
        if keyspace.is_default() {
            return self;
        }
        let wrapped = keyspace::InKeyspace { keyspace: keyspace.0, operation: Some(self) };
        Operation::InKeyspace(Box::new(wrapped))
    }

    /// Whether it concerns the whole cluster, so that only `default` may execute it.
    pub fn is_for_cluster(&self) -> bool {
        self.properties().scope == properties::Scope::Cluster
    }

    /// The format level that a member must read to apply it.
    pub fn level(&self) -> FormatLevel {
        self.properties().level
    }
}

/// Starts the encoding of a batch; commands are added with [`push_command`].
pub fn begin_batch(time: ClusterTime) -> BytesMut {
    let mut batch = BytesMut::with_capacity(512);
    batch.put_u8(BATCH_FORMAT);
    batch.put_u64_le(time.0);
    batch
}

/// Adds one encoded command to a batch.
pub fn push_command(batch: &mut BytesMut, command: &[u8]) {
    batch.reserve(pushed_bytes(command));
    prost::encoding::encode_varint(command.len() as u64, batch);
    batch.put_slice(command);
}

/// By how much [`push_command`] makes a batch longer.
pub fn pushed_bytes(command: &[u8]) -> usize {
    prost::length_delimiter_len(command.len()) + command.len()
}

/// The cluster time of a batch, without decoding its commands.
///
/// # Errors
/// The bytes are not a batch that this program can read.
pub fn batch_time(batch: &[u8]) -> Result<ClusterTime, CommandError> {
    match batch {
        [BATCH_FORMAT, rest @ ..] if rest.len() >= 8 => {
            let time = rest[..8].try_into().expect("eight bytes");
            Ok(ClusterTime(u64::from_le_bytes(time)))
        }
        [] => Err(CommandError::Torn),
        [BATCH_FORMAT, ..] => Err(CommandError::Torn),
        [version, ..] => Err(CommandError::Format { version: *version }),
    }
}

/// The requests of a batch, without decoding its commands. Ends at the first byte that cannot be read.
pub fn request_ids(batch: &[u8]) -> impl Iterator<Item = RequestId> {
    encoded_commands(batch).map_while(|command| {
        // The id is the first field, and never 0.
        let (&REQUEST_KEY, id) = command.split_first()? else { return None };
        Some(RequestId(u64::from_le_bytes(*id.first_chunk()?)))
    })
}

/// The commands of a batch. Ends at the first byte that cannot be read.
fn encoded_commands(batch: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = batch.get(BATCH_HEADER_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        let len = usize::try_from(prost::encoding::decode_varint(&mut rest).ok()?).ok()?;
        let (command, after) = rest.split_at_checked(len)?;
        rest = after;
        Some(command)
    })
}

/// Decodes a batch. Keys and values share the memory of `batch`, but no field that the state keeps
/// does: a token of a few bytes would keep the whole batch in memory.
///
/// # Errors
/// The bytes are not a batch that this program can read.
pub fn decode_batch(mut batch: Bytes) -> Result<(ClusterTime, Vec<Command>), CommandError> {
    let time = batch_time(&batch)?;
    batch.advance(BATCH_HEADER_BYTES);
    let mut commands = Vec::new();
    while batch.has_remaining() {
        let len = prost::encoding::decode_varint(&mut batch).map_err(|_| CommandError::Torn)?;
        let len = usize::try_from(len).map_err(|_| CommandError::Torn)?;
        if len > batch.remaining() {
            return Err(CommandError::Torn);
        }
        let mut command = Command::read(batch.split_to(len))?;
        if command.operation.as_ref().is_some_and(has_kept_fields) {
            // Decoding from a slice copies each field.
            command = Command::decode(&command.encode_to_vec()[..])?;
        }
        commands.push(command);
    }
    Ok((time, commands))
}

/// Whether the state keeps `Bytes` of an operation. It copies the others into records and rows.
fn has_kept_fields(operation: &Operation) -> bool {
    match operation {
        Operation::Auth(_) | Operation::DeleteInSteps(_) => true,
        Operation::InKeyspace(wrapped) => wrapped.operation.as_ref().is_some_and(has_kept_fields),
        _ => false,
    }
}

/// Whether this program knows an operation and all its parts.
fn is_known(operation: Option<&Operation>) -> Result<bool, LevelTooHigh> {
    Ok(match operation {
        None => false,
        Some(Operation::Txn(txn)) => knows_all_steps(txn),
        Some(Operation::Replay(replay)) => replay.txn.as_ref().is_some_and(knows_all_steps),
        Some(Operation::Auth(change)) => change.operation.is_some(),
        Some(Operation::InKeyspace(wrapped)) => is_known(wrapped.operation.as_ref())?,
        Some(Operation::Keyspace(change)) => change.operation.is_some(),
        Some(operation) => operation.level().readable_by(FormatLevel::HIGHEST).map(|_| true)?,
    })
}

/// Whether this program knows the type of every step of a transaction, nested ones included. The depth
/// is bounded: protobuf decoding refuses a hundred levels.
fn knows_all_steps(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| match &op.operation {
        None => false,
        Some(TxnOperation::Txn(inner)) => knows_all_steps(inner),
        Some(TxnOperation::Range(_) | TxnOperation::Put(_) | TxnOperation::DeleteRange(_)) => true,
    })
}

/// The log contains something that this program cannot read.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// A newer program wrote it.
    #[error("the log holds a batch of format {version}, this program reads {BATCH_FORMAT}")]
    Format { version: u8 },
    /// It ends inside a command.
    #[error("a batch ends inside a command")]
    Torn,
    /// A command is not protobuf.
    #[error("decode a command")]
    Command(#[from] prost::DecodeError),
    #[error("decode a change of the membership")]
    Membership(#[source] prost::DecodeError),
    /// A newer program wrote it.
    #[error("{request} has an operation or a field that this program does not know")]
    Unknown { request: RequestId },
    #[error(transparent)]
    Level(#[from] LevelTooHigh),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requests_of_a_batch_can_be_read_without_its_commands() {
        let mut batch = begin_batch(ClusterTime(7));
        for request in [3, u64::MAX, 4] {
            let put = Put { value: Bytes::from(vec![1; 200]), ..Put::default() };
            let command = Command::new(RequestId(request), Operation::Put(put));
            push_command(&mut batch, &command.encode_to_vec());
        }
        let requests = |batch: &[u8]| request_ids(batch).map(|id| id.0).collect::<Vec<_>>();
        assert_eq!(requests(&batch), [3, u64::MAX, 4]);
        assert_eq!(requests(&batch[..batch.len() - 1]), [3, u64::MAX]);
        assert!(requests(b"").is_empty());
    }

    #[test]
    fn an_unknown_field_is_an_error_at_any_depth() {
        use prost::encoding::{bytes, uint64};
        let nested = |tag, content: &[u8]| {
            let mut message = Vec::new();
            bytes::encode(tag, &content.to_vec(), &mut message);
            message
        };
        let mut unknown = Vec::new();
        uint64::encode(999, &42, &mut unknown);
        let put = Put { key: "k".into(), ..Put::default() }.encode_to_vec();
        let newer_put = [&put[..], &unknown].concat();
        let in_txn = |put: &[u8]| nested(12, &nested(2, &nested(2, put)));
        for known in [nested(10, &put), in_txn(&put)] {
            Command::read(known.into()).expect("all fields are known");
        }
        let beside_put = [nested(10, &put), unknown.clone()].concat();
        let in_user = [nested(2, &unknown), nested(10, &put)].concat();
        for newer in [beside_put, in_user, nested(10, &newer_put), in_txn(&newer_put)] {
            let error = Command::read(newer.into()).expect_err("a field would be dropped");
            assert!(matches!(error, CommandError::Unknown { .. }), "{error}");
        }
    }

    #[test]
    fn a_level_that_this_program_does_not_read_is_an_error() {
        let raise = |level| {
            let command =
                Command::of_member(RequestId(1), Operation::RaiseLevel(RaiseLevel { level }));
            Command::read(command.encode_to_vec().into())
        };
        raise(FormatLevel::HIGHEST.0).expect("it is known");
        let error = raise(FormatLevel::HIGHEST.0 + 1).expect_err("it is not");
        assert!(error.to_string().contains("use a newer version"), "{error}");
    }
}
