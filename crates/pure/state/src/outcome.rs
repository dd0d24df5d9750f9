//! The answers to commands and reads.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::Definition;
use crate::members::Member;
use crate::mvcc::record::Record;
use crate::types::{KeyRange, LeaseId, MemberId, RangeEnd, Revision};

/// The answer to one command: the same on every member.
pub type CommandResult = Result<Outcome, Refusal>;

/// The result of a command.
#[derive(Clone, Debug)]
pub enum Outcome {
    Put(PutOutcome),
    DeleteRange(DeleteOutcome),
    Txn(TxnOutcome),
    /// A compaction: revisions below its own can no longer be read.
    Compact,
    LeaseGrant {
        id: LeaseId,
        /// Its lifetime in seconds, as raised to the minimum.
        ttl_s: i64,
    },
    LeaseRevoke,
    /// The alarms that the request concerns.
    Alarm(Vec<AlarmMember>),
    /// All members, after one of them was changed.
    Members(Vec<Member>),
    /// A keyspace after its change, or before its deletion.
    Keyspace(Arc<Definition>),
    /// One of the members' own commands was applied.
    Done,
}

/// The result of a put.
#[derive(Clone, Debug)]
pub struct PutOutcome {
    /// The revision of the put.
    pub revision: Revision,
    /// The previous `KeyValue`, if requested.
    pub prev_kv: Option<Bytes>,
}

#[derive(Clone, Debug)]
pub struct DeleteOutcome {
    /// The revision of the deletion, or of the store if no key existed.
    pub revision: Revision,
    /// How many keys were deleted.
    pub deleted: i64,
    /// The previous `KeyValue`s in key order, if requested.
    pub prev_kvs: Vec<Bytes>,
}

/// The result of a read.
#[derive(Clone, Debug, Default)]
pub struct RangeOutcome {
    /// The revision of the store when it was read, not the requested one.
    pub revision: Revision,
    /// `KeyValue` messages as they go out on the wire.
    pub kvs: Vec<Bytes>,
    /// There are more keys than the limit.
    pub more: bool,
    /// Existing keys in the range, regardless of limit and filters.
    pub count: i64,
}

#[derive(Clone, Debug)]
pub struct TxnOutcome {
    /// The new revision if anything changed, else that of the store.
    pub revision: Revision,
    /// Whether the compares held.
    pub succeeded: bool,
    /// One per step of the executed list.
    pub responses: Vec<TxnResponse>,
}

/// The result of a step of a transaction.
#[derive(Clone, Debug)]
pub enum TxnResponse {
    /// A read; its revision is what the inner header shows.
    Range(RangeOutcome),
    Put(PutOutcome),
    DeleteRange(DeleteOutcome),
    /// A transaction inside; its inner header stays empty.
    Txn(TxnOutcome),
}

/// One active alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlarmMember {
    /// Who raised it.
    pub member: MemberId,
    /// What is wrong.
    pub alarm: AlarmType,
}

/// The type of an alarm, as etcd's number. Any number can be raised, listed and cleared; only those with a name
/// here have an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlarmType(i32);

impl AlarmType {
    /// The quota is used up: the cluster refuses to grow.
    pub const NO_SPACE: AlarmType = AlarmType(1);
    /// Members disagree about the data: the cluster refuses to change it.
    pub const CORRUPT: AlarmType = AlarmType(2);
    /// The store follows another one, and takes no changes of clients. etcd does not have it.
    pub const FOLLOWING: AlarmType = AlarmType(1000);
    /// Another store has taken over, and expires the leases: this one renews none. etcd does not have it.
    pub const MOVED: AlarmType = AlarmType(1001);

    /// Reads etcd's number; 0 ("none") is `None`.
    pub fn from_number(number: i32) -> Option<AlarmType> {
        (number != 0).then_some(AlarmType(number))
    }

    /// etcd's number.
    pub fn number(self) -> i32 {
        self.0
    }
}

/// etcd's name, or the number of one that has none.
impl fmt::Display for AlarmType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            AlarmType::NO_SPACE => f.write_str("NOSPACE"),
            AlarmType::CORRUPT => f.write_str("CORRUPT"),
            AlarmType::FOLLOWING => f.write_str("FOLLOWING"),
            AlarmType::MOVED => f.write_str("MOVED"),
            AlarmType(number) => write!(f, "{number}"),
        }
    }
}

/// Why a command or a read was refused. It changed nothing, with one exception: [`Refusal::NoSpace`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The revision can no longer be read.
    #[error("required revision has been compacted")]
    Compacted,
    /// The revision does not exist yet.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// The quota is used up. The command that reached the quota of the member *has* taken effect, as in etcd.
    #[error("database space exceeded")]
    NoSpace,
    /// A CORRUPT alarm is active.
    #[error("corrupt cluster")]
    Corrupt,
    #[error("the cluster follows another one until the cut-over")]
    Following,
    /// A change of another store would get another revision than there.
    #[error("the change has another revision")]
    OtherRevision,
    /// A put keeps the value or lease of a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// No such lease.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// The lease id is taken.
    #[error("lease already exists")]
    LeaseExists,
    /// The lifetime of the lease is too long.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// The command is from a leader of an earlier term.
    #[error("leader changed")]
    StaleTerm,
    #[error("member not found")]
    MemberNotFound,
    #[error("member ID already exist")]
    MemberExists,
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// It is the last voter.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughVoters,
    #[error("can only promote a learner member")]
    NotLearner,
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// Authentication is on, and the client has not said who it is; or a new user has no name.
    #[error("user name is empty")]
    UserEmpty,
    /// Users or roles have changed since the client was identified.
    #[error("revision of auth store is old")]
    AuthOldRevision,
    #[error("permission denied")]
    PermissionDenied,
    #[error("root user does not exist")]
    RootUserNotExist,
    #[error("root user does not have root role")]
    RootRoleNotExist,
    #[error("user name already exists")]
    UserExists,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role name is empty")]
    RoleEmpty,
    #[error("permission not given")]
    PermissionNotGiven,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    #[error("authentication is not enabled")]
    AuthNotEnabled,
    /// A change that would lock everybody out, or a permission for no key.
    #[error("invalid auth management")]
    InvalidAuthManagement,
    /// The action of an alarm request does not exist.
    #[error("unknown alarm action")]
    UnknownAlarmAction,
    #[error("keyspace not found")]
    KeyspaceNotFound,
    #[error("keyspace already exists")]
    KeyspaceExists,
    #[error("another keyspace has this port offset, server name or common name")]
    RouteTaken,
    #[error("too many keyspaces")]
    TooManyKeyspaces,
    /// The keyspace has as many as its settings allow.
    #[error("too many leases")]
    TooManyLeases,
    /// A part of a restore is missing, out of order or malformed.
    #[error("invalid part of a restore")]
    BadRestore,
    /// A [`Deletion`](crate::tenant::Deletion) is under way. The command may be proposed again after it.
    #[error("a deletion is under way")]
    Deleting,
}

/// The bounds of the keys that a turn has deleted without an [`Event`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnlistedKeys {
    first: Vec<u8>,
    last: Vec<u8>,
}

impl UnlistedKeys {
    /// Widens the bounds, or creates them.
    pub fn add(bounds: &mut Option<UnlistedKeys>, key: &[u8]) {
        let UnlistedKeys { first, last } =
            bounds.get_or_insert_with(|| UnlistedKeys { first: key.into(), last: key.into() });
        if key > &last[..] {
            key.clone_into(last);
        } else if key < &first[..] {
            key.clone_into(first);
        }
    }

    /// The part of `range` within the bounds, unless that is empty.
    pub fn within(&self, range: &KeyRange) -> Option<KeyRange> {
        let start = (&range.start[..]).max(&self.first);
        if !range.contains(start) || start > &self.last[..] {
            return None;
        }

        let end = RangeEnd::Before([&self.last[..], &[0]].concat().into());
        Some(KeyRange { start: Bytes::copy_from_slice(start), end: end.min(range.end.clone()) })
    }
}

/// One change that a command made, for watchers.
#[derive(Clone, Debug)]
pub struct Event {
    /// The new version of the key.
    pub record: Record,
    /// The version before it, if it was a put and is still known.
    pub previous: Option<Record>,
}
