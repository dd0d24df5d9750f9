//! The parts of messages between members, as protobuf.

use bytes::Bytes;
use prost::Message;
use state::members::{Member, MemberChange};
use state::mutants::{self, Mutant};
use state::outcome::Refusal;
use state::{KeyspaceId, LeaseId, MemberId, RequestId};

use crate::messages::{LeaseInfo, ProposalError, Query, QueryReply};

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct CommandsRow {
    #[prost(message, repeated, tag = "1")]
    pub(super) commands: Vec<CommandRow>,
    #[prost(fixed64, tag = "2")]
    pub(super) origin: u64,
    #[prost(uint64, tag = "3")]
    pub(super) term: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct CommandRow {
    #[prost(fixed64, tag = "1")]
    pub(super) request: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) command: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct RefusedRow {
    #[prost(fixed64, tag = "1")]
    pub(super) request: u64,
    #[prost(uint32, tag = "2")]
    pub(super) why: u32,
    #[prost(uint64, tag = "3")]
    pub(super) term: u64,
}

const REFUSED: [ProposalError; 7] = [
    ProposalError::NoLeader,
    ProposalError::Overloaded,
    ProposalError::MembershipPending,
    ProposalError::LearnerNotReady,
    ProposalError::Obsolete,
    ProposalError::Unknown,
    ProposalError::NoSpace,
];

pub(super) fn refused_number(why: ProposalError) -> u32 {
    let at = REFUSED.iter().position(|other| *other == why).expect("all reasons are listed");
    u32::try_from(at).expect("a few")
}

/// A reason that this program does not know concerns only that command. [`ProposalError::NoLeader`] would end the whole term.
pub(super) fn refused_of(number: u32) -> ProposalError {
    let at = usize::try_from(number).unwrap_or(usize::MAX);
    let ends_term = mutants::is(Mutant::UnknownRejectionEndsTerm);
    let unknown = if ends_term { ProposalError::NoLeader } else { ProposalError::Unknown };
    REFUSED.get(at).copied().unwrap_or(unknown)
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct TracedRow {
    #[prost(fixed64, tag = "1")]
    pub(super) request: u64,
    /// 16 bytes, the highest first.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) trace_id: Vec<u8>,
    #[prost(fixed64, tag = "3")]
    pub(super) span_id: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct FreeMemoryRow {
    #[prost(uint64, tag = "1")]
    pub(super) free_bytes: u64,
    #[prost(bool, tag = "2")]
    pub(super) is_filled: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct QueryRow {
    #[prost(fixed64, tag = "1")]
    pub(super) request: u64,
    #[prost(oneof = "QueryKind", tags = "2, 3, 4, 5, 6, 8")]
    kind: Option<QueryKind>,
    /// From format level 3 on. A member rejects a query with a field that it does not know.
    #[prost(uint32, tag = "7")]
    keyspace: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
enum QueryKind {
    #[prost(int64, tag = "2")]
    KeepAlive(i64),
    #[prost(message, tag = "3")]
    TimeToLive(TimeToLiveRow),
    #[prost(message, tag = "4")]
    AddMember(Member),
    #[prost(fixed64, tag = "5")]
    RemoveMember(u64),
    #[prost(fixed64, tag = "6")]
    PromoteMember(u64),
    /// From format level 3 on.
    #[prost(fixed64, tag = "8")]
    DemoteMember(u64),
}

#[derive(Clone, PartialEq, Eq, Message)]
struct TimeToLiveRow {
    #[prost(int64, tag = "1")]
    lease: i64,
    #[prost(bool, tag = "2")]
    keys: bool,
}

impl QueryRow {
    /// # Panics
    /// If it is a query that no member forwards.
    pub(super) fn new(request: RequestId, query: &Query) -> QueryRow {
        let (keyspace, query) = query.unwrapped();
        let keyspace = if mutants::is(Mutant::RenewalInWrongKeyspace) { 0 } else { keyspace.0 };
        let kind = match query {
            Query::KeepAlive(lease) => QueryKind::KeepAlive(lease.0),
            Query::TimeToLive { lease, with_keys } => {
                QueryKind::TimeToLive(TimeToLiveRow { lease: lease.0, keys: *with_keys })
            }
            Query::ChangeMember(MemberChange::Add(member)) => QueryKind::AddMember(member.clone()),
            Query::ChangeMember(MemberChange::Remove(id)) => QueryKind::RemoveMember(id.0),
            Query::ChangeMember(MemberChange::Promote(id)) => QueryKind::PromoteMember(id.0),
            Query::ChangeMember(MemberChange::Demote(id)) => QueryKind::DemoteMember(id.0),
            Query::Leases | Query::AwaitSweep => panic!("each member answers {query:?} itself"),
            Query::InKeyspace(..) => panic!("{query:?} is wrapped twice"),
        };
        QueryRow { request: request.0, kind: Some(kind), keyspace }
    }

    pub(super) fn query(self) -> Option<Query> {
        let query = match self.kind? {
            QueryKind::KeepAlive(lease) => Query::KeepAlive(LeaseId(lease)),
            QueryKind::TimeToLive(row) => {
                Query::TimeToLive { lease: LeaseId(row.lease), with_keys: row.keys }
            }
            QueryKind::AddMember(member) => Query::ChangeMember(MemberChange::Add(member)),
            QueryKind::RemoveMember(id) => Query::ChangeMember(MemberChange::Remove(MemberId(id))),
            QueryKind::DemoteMember(id) => Query::ChangeMember(MemberChange::Demote(MemberId(id))),
            QueryKind::PromoteMember(id) => {
                Query::ChangeMember(MemberChange::Promote(MemberId(id)))
            }
        };
        let is_valid = self.keyspace == 0 || !matches!(query, Query::ChangeMember(_));
        is_valid.then(|| query.in_keyspace(KeyspaceId(self.keyspace)))
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct ReplyRow {
    #[prost(fixed64, tag = "1")]
    pub(super) request: u64,
    #[prost(oneof = "ReplyKind", tags = "2, 3, 4, 5, 6")]
    kind: Option<ReplyKind>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
enum ReplyKind {
    /// To a keep-alive: the lifetime in seconds.
    #[prost(int64, tag = "2")]
    Renewed(i64),
    #[prost(message, tag = "3")]
    TimeToLive(LeaseInfoRow),
    /// The lease does not exist. The value says which query this answers.
    #[prost(enumeration = "LeaseQuery", tag = "4")]
    NoLease(i32),
    /// The receiver does not lead.
    #[prost(bool, tag = "5")]
    NotLeader(bool),
    #[prost(uint32, tag = "6")]
    MemberRefused(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
enum LeaseQuery {
    KeepAlive = 0,
    TimeToLive = 1,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct LeaseInfoRow {
    #[prost(int64, tag = "1")]
    granted_s: i64,
    #[prost(int64, tag = "2")]
    remaining_s: i64,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    keys: Vec<Bytes>,
}

/// The reasons for which a change of the membership is refused.
const MEMBER_REFUSALS: [Refusal; 7] = [
    Refusal::MemberNotFound,
    Refusal::MemberExists,
    Refusal::PeerUrlExists,
    Refusal::TooManyLearners,
    Refusal::NotLearner,
    Refusal::LearnerNotReady,
    Refusal::NotEnoughVoters,
];

impl ReplyRow {
    /// # Panics
    /// If it answers a query that no member forwards.
    pub(super) fn new(request: RequestId, reply: &QueryReply) -> ReplyRow {
        let kind = match reply {
            QueryReply::KeepAlive(Some(ttl_s)) => ReplyKind::Renewed(*ttl_s),
            QueryReply::KeepAlive(None) => ReplyKind::NoLease(LeaseQuery::KeepAlive.into()),
            QueryReply::TimeToLive(None) => ReplyKind::NoLease(LeaseQuery::TimeToLive.into()),
            QueryReply::TimeToLive(Some(info)) => ReplyKind::TimeToLive(LeaseInfoRow {
                granted_s: info.granted_s,
                remaining_s: info.remaining_s,
                keys: info.keys.clone(),
            }),
            QueryReply::NotLeader => ReplyKind::NotLeader(true),
            QueryReply::Refused(refusal) => {
                let at = MEMBER_REFUSALS.iter().position(|other| other == refusal);
                let at = at.expect("all reasons are listed");
                ReplyKind::MemberRefused(u32::try_from(at).expect("a few"))
            }
            QueryReply::Leases(_) | QueryReply::SweepFinished => {
                panic!("{reply:?} is not forwarded")
            }
        };
        ReplyRow { request: request.0, kind: Some(kind) }
    }

    pub(super) fn reply(self) -> Option<QueryReply> {
        Some(match self.kind? {
            ReplyKind::Renewed(ttl_s) => QueryReply::KeepAlive(Some(ttl_s)),
            ReplyKind::NoLease(query) => match LeaseQuery::try_from(query).ok()? {
                LeaseQuery::KeepAlive => QueryReply::KeepAlive(None),
                LeaseQuery::TimeToLive => QueryReply::TimeToLive(None),
            },
            ReplyKind::TimeToLive(info) => QueryReply::TimeToLive(Some(LeaseInfo {
                granted_s: info.granted_s,
                remaining_s: info.remaining_s,
                keys: info.keys,
            })),
            ReplyKind::NotLeader(_) => QueryReply::NotLeader,
            ReplyKind::MemberRefused(number) => {
                let refusal = MEMBER_REFUSALS.get(usize::try_from(number).ok()?)?;
                QueryReply::Refused(*refusal)
            }
        })
    }
}
