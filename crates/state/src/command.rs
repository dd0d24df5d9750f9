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
use crate::types::{ClusterTime, KeyRange, KeyspaceId, LeaseId, RequestId};

pub mod auth;
pub mod client_info;
pub mod keyspace;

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
    /// What to do.
    #[prost(
        oneof = "Operation",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31"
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
        if self.is_of_member { Principal::Member } else { Principal::Client(self.user.clone()) }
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
        match self {
            Operation::Publish(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::Placement(_)
            | Operation::RaiseLevel(_)
            | Operation::InKeyspace(_)
            | Operation::Keyspace(_) => true,
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Txn(_)
            | Operation::Compact(_)
            | Operation::LeaseGrant(_)
            | Operation::LeaseRevoke(_)
            | Operation::LeaseExpire(_)
            | Operation::LeaseRenew(_)
            | Operation::Alarm(_)
            | Operation::Range(_)
            | Operation::Auth(_)
            | Operation::Replay(_)
            | Operation::DeleteInSteps(_)
            | Operation::DeleteStep(_) => false,
        }
    }

    /// The format level that a member must read to apply it.
    pub fn level(&self) -> FormatLevel {
        match self {
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Txn(_)
            | Operation::Compact(_)
            | Operation::LeaseGrant(_)
            | Operation::LeaseRevoke(_)
            | Operation::LeaseExpire(_)
            | Operation::LeaseRenew(_)
            | Operation::Alarm(_)
            | Operation::Publish(_)
            | Operation::ClusterVersion(_)
            | Operation::Range(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::Auth(_)
            | Operation::Replay(_) => FormatLevel::FIRST,
            Operation::Placement(_) => FormatLevel::REGIONS,
            Operation::RaiseLevel(raise) => FormatLevel(raise.level.max(2)),
            Operation::InKeyspace(_)
            | Operation::Keyspace(_)
            | Operation::DeleteInSteps(_)
            | Operation::DeleteStep(_) => FormatLevel::KEYSPACES,
        }
    }
}

/// A read of keys, with the semantics of etcd's `RangeRequest`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Range {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The most keys to return; 0 and below: no limit.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at; 0 and below: the newest.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// 0 none, 1 ascending, 2 descending.
    #[prost(int32, tag = "5")]
    pub sort_order: i32,
    /// 0 key, 1 version, 2 create revision, 3 mod revision, 4 value.
    #[prost(int32, tag = "6")]
    pub sort_target: i32,
    #[prost(bool, tag = "7")]
    pub keys_only: bool,
    #[prost(bool, tag = "8")]
    pub count_only: bool,
    /// Bounds on the revisions of the keys, inclusive; 0: no bound.
    #[prost(int64, tag = "9")]
    pub min_mod_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "10")]
    pub max_mod_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "11")]
    pub min_create_revision: i64,
    /// See `min_mod_revision`.
    #[prost(int64, tag = "12")]
    pub max_create_revision: i64,
    /// The client accepts a stale answer. Only decides whether the read waits for the leader.
    #[prost(bool, tag = "13")]
    pub serializable: bool,
}

impl Range {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach it to; see [`Put::lease_id`].
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Return the previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keep the present value.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keep the present lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

impl Put {
    /// The lease to attach the key to.
    pub fn lease_id(&self) -> LeaseId {
        LeaseId(self.lease)
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteRange {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Return the previous values.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

impl DeleteRange {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

/// Evaluates conditions, then executes one of two lists.
#[derive(Clone, PartialEq, Message)]
pub struct Txn {
    /// `success` is executed if all of these hold.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// Executed in order if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<TxnOp>,
    /// Executed in order otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<TxnOp>,
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Message)]
pub struct TxnOp {
    /// What to do; a server never logs an empty one.
    #[prost(oneof = "TxnOperation", tags = "1, 2, 3, 4")]
    pub operation: Option<TxnOperation>,
}

/// What a step of a transaction does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum TxnOperation {
    #[prost(message, tag = "1")]
    Range(Range),
    #[prost(message, tag = "2")]
    Put(Put),
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRange),
    #[prost(message, tag = "4")]
    Txn(Txn),
}

/// A condition on one key or on all keys of a range.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compare {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// See [`KeyRange::from_request`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// 0 equal, 1 greater, 2 less, 3 not equal; others hold always, as in etcd.
    #[prost(int32, tag = "3")]
    pub result: i32,
    /// 0 version, 1 create revision, 2 mod revision, 3 value, 4 lease; others count as equal.
    #[prost(int32, tag = "4")]
    pub target: i32,
    /// What a number is compared with: the operand that belongs to `target`, or 0.
    #[prost(int64, tag = "5")]
    pub number: i64,
    /// What a value is compared with: the operand that belongs to `target`, or empty.
    #[prost(bytes = "bytes", tag = "6")]
    pub value: Bytes,
}

impl Compare {
    /// The keys it names.
    pub fn keys(&self) -> KeyRange {
        KeyRange::from_request(self.key.clone(), self.range_end.clone())
    }
}

/// Repeat a change of another store at its own revision.
#[derive(Clone, PartialEq, Message)]
pub struct Replay {
    /// The revision that the change had there. If it would get another one here, it is refused.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The change; always present.
    #[prost(message, optional, tag = "2")]
    pub txn: Option<Txn>,
}

/// Make revisions below one unreadable.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compact {
    /// The lowest revision that stays readable.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseGrant {
    /// Chosen by the client or by the member that took the request.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// As requested, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl_s: i64,
    /// The minimum, in seconds: part of the command so that members with different settings agree.
    #[prost(int64, tag = "3")]
    pub ttl_min_s: i64,
}

/// End a lease because a client asks for it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseRevoke {
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// End leases that have expired.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseExpire {
    /// The leases that have expired. A lease whose deadline is after the time of the batch is kept.
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
    /// The term of the leader that proposed it. In a later term, the command is refused.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// Record renewals, in bulk.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseRenew {
    #[prost(int64, repeated, tag = "1")]
    pub ids: Vec<i64>,
    /// The cluster time of each renewal, in the same order.
    #[prost(uint64, repeated, tag = "2")]
    pub at_ms: Vec<u64>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Alarm {
    /// 0 list, 1 raise, 2 clear.
    #[prost(int32, tag = "1")]
    pub action: i32,
    #[prost(uint64, tag = "2")]
    pub member: u64,
    /// 0 any, 1 NOSPACE, 2 CORRUPT.
    #[prost(int32, tag = "3")]
    pub alarm: i32,
    /// NOSPACE because the disk of the member is full, and not because of the quota.
    #[prost(bool, tag = "4")]
    pub is_disk: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Publish {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Where clients reach it.
    #[prost(string, repeated, tag = "3")]
    pub client_urls: Vec<String>,
    /// See [`Member::applied`](crate::members::Member::applied).
    #[prost(uint64, tag = "4")]
    pub applied: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct MemberUpdate {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// Sorted.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClusterVersion {
    /// `major.minor.patch`.
    #[prost(string, tag = "1")]
    pub version: String,
}

/// Make a [format level](crate::format_level) the active one, unless a higher one is. All members must read it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RaiseLevel {
    #[prost(uint64, tag = "1")]
    pub level: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Downgrade {
    /// `major.minor.patch`; empty to cancel it.
    #[prost(string, tag = "1")]
    pub target_version: String,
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
    batch.reserve(command.len() + 5);
    prost::encoding::encode_varint(command.len() as u64, batch);
    batch.put_slice(command);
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
    let mut rest = batch.get(BATCH_HEADER_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        let len = usize::try_from(prost::encoding::decode_varint(&mut rest).ok()?).ok()?;
        let (command, after) = rest.split_at_checked(len)?;
        rest = after;
        // The id is the first field, and never 0.
        let (&REQUEST_KEY, id) = command.split_first()? else { return None };
        Some(RequestId(u64::from_le_bytes(*id.first_chunk()?)))
    })
}

/// Decodes a batch. Keys and values share the memory of `batch`.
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
        commands.push(Command::read(batch.split_to(len))?);
    }
    Ok((time, commands))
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
