//! Converts replies to the messages of the protocol.

use api::{AddedMember, GrantedLease, MemberStatus, Reply};
use config::ETCD_VERSION;
use member::handle::Header;
use metastore_proto::etcdserverpb::{self as pb, ResponseHeader};
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::server::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseOp, TxnResponse, response_op::Response,
};
use prost::Message;
use replication::messages::LeaseInfo;
use state::members::Member;
use state::mvcc::hash::HashKv;
use state::outcome::{
    AlarmMember, DeleteOutcome, PutOutcome, RangeOutcome, TxnOutcome, TxnResponse as TxnStep,
};
use state::{LeaseId, Revision};

/// The remaining time of a lease that does not exist.
const TTL_S_OF_NO_LEASE: i64 = -1;
/// The quota if none is configured.
const QUOTA_BYTES_DEFAULT: i64 = 2 << 30;

pub(super) fn header(header: Header) -> Option<ResponseHeader> {
    let Header { cluster_id, member_id, revision, raft_term } = header;
    Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
}

pub(super) fn range(reply: Reply<RangeOutcome>) -> RangeResponse {
    let RangeOutcome { kvs, more, count, .. } = reply.outcome;
    RangeResponse { header: header(reply.header), kvs, more, count }
}

pub(super) fn put(reply: Reply<PutOutcome>) -> PutResponse {
    PutResponse { header: header(reply.header), prev_kv: reply.outcome.prev_kv.unwrap_or_default() }
}

pub(super) fn delete_range(reply: Reply<DeleteOutcome>) -> DeleteRangeResponse {
    let DeleteOutcome { deleted, prev_kvs, .. } = reply.outcome;
    DeleteRangeResponse { header: header(reply.header), deleted, prev_kvs }
}

pub(super) fn txn(reply: Reply<TxnOutcome>) -> TxnResponse {
    let TxnOutcome { succeeded, responses, .. } = reply.outcome;
    let responses = responses.into_iter().map(step).collect();
    TxnResponse { header: header(reply.header), succeeded, responses }
}

fn step(step: TxnStep) -> ResponseOp {
    let response = match step {
        TxnStep::Range(done) => Response::ResponseRange(range(inner(done.revision, done))),
        TxnStep::Put(done) => Response::ResponsePut(put(inner(done.revision, done))),
        TxnStep::DeleteRange(done) => {
            Response::ResponseDeleteRange(delete_range(inner(done.revision, done)))
        }
        // The header is present but empty, as etcd leaves it.
        TxnStep::Txn(done) => Response::ResponseTxn(txn(inner(Revision(0), done))),
    };
    ResponseOp { response: Some(response) }
}

/// The header of a step inside a transaction has nothing but a revision.
fn inner<T>(revision: Revision, outcome: T) -> Reply<T> {
    Reply { header: Header::default().at(revision), outcome }
}

/// All responses that consist of a header have the same encoding.
pub(super) fn only_header(reply: Reply<()>) -> impl Message {
    pb::CompactionResponse { header: header(reply.header) }
}

pub(super) fn lease_grant(reply: Reply<GrantedLease>) -> pb::LeaseGrantResponse {
    let GrantedLease { id, ttl_s } = reply.outcome;
    let header = header(reply.header);
    pb::LeaseGrantResponse { header, id: id.0, ttl: ttl_s, error: String::new() }
}

pub(super) fn lease_keep_alive(id: i64, reply: Reply<i64>) -> pb::LeaseKeepAliveResponse {
    pb::LeaseKeepAliveResponse { header: header(reply.header), id, ttl: reply.outcome }
}

pub(super) fn lease_time_to_live(
    id: i64,
    reply: Reply<Option<LeaseInfo>>,
) -> pb::LeaseTimeToLiveResponse {
    let header = header(reply.header);
    let lease = reply.outcome.unwrap_or(LeaseInfo {
        granted_s: 0,
        remaining_s: TTL_S_OF_NO_LEASE,
        keys: Vec::new(),
    });
    let (ttl, granted_ttl) = (lease.remaining_s, lease.granted_s);
    pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys: lease.keys }
}

pub(super) fn leases(reply: Reply<Vec<LeaseId>>) -> pb::LeaseLeasesResponse {
    let leases = reply.outcome.into_iter().map(|lease| pb::LeaseStatus { id: lease.0 }).collect();
    pb::LeaseLeasesResponse { header: header(reply.header), leases }
}

pub(super) fn member_add(reply: Reply<AddedMember>) -> pb::MemberAddResponse {
    let AddedMember { member: added, members } = reply.outcome;
    pb::MemberAddResponse {
        header: header(reply.header),
        member: Some(member(added)),
        members: members.into_iter().map(member).collect(),
    }
}

/// The responses of all calls about members have the same encoding.
pub(super) fn members(reply: Reply<Vec<Member>>) -> pb::MemberListResponse {
    let members = reply.outcome.into_iter().map(member).collect();
    pb::MemberListResponse { header: header(reply.header), members }
}

fn member(member: Member) -> pb::Member {
    pb::Member {
        id: member.id,
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.is_learner,
    }
}

pub(super) fn alarms(reply: Reply<Vec<AlarmMember>>) -> pb::AlarmResponse {
    let alarm = |alarm: AlarmMember| pb::AlarmMember {
        member_id: alarm.member.0,
        alarm: alarm.alarm.number(),
    };
    let alarms = reply.outcome.into_iter().map(alarm).collect();
    pb::AlarmResponse { header: header(reply.header), alarms }
}

/// `quota_setting` is the quota as configured: 0 means the default.
pub(super) fn status(reply: Reply<MemberStatus>, quota_setting: i64) -> pb::StatusResponse {
    let MemberStatus { node, errors, is_learner } = reply.outcome;
    pb::StatusResponse {
        header: header(reply.header),
        version: ETCD_VERSION.to_owned(),
        db_size: signed(node.db_size),
        leader: node.leader,
        raft_index: node.committed,
        raft_term: node.term,
        raft_applied_index: node.applied,
        errors,
        db_size_in_use: signed(node.db_size_in_use),
        is_learner,
        storage_version: node.storage_version().to_owned(),
        db_size_quota: if quota_setting == 0 { QUOTA_BYTES_DEFAULT } else { quota_setting },
        downgrade_info: Some(pb::DowngradeInfo {
            enabled: node.downgrade_target.is_some(),
            target_version: node.downgrade_target.unwrap_or_default(),
        }),
    }
}

pub(super) fn downgrade(reply: Reply<String>) -> pb::DowngradeResponse {
    pb::DowngradeResponse { header: header(reply.header), version: reply.outcome }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

pub(super) fn hash(reply: Reply<u32>) -> pb::HashResponse {
    pb::HashResponse { header: header(reply.header), hash: reply.outcome }
}

pub(super) fn hash_kv(reply: Reply<HashKv>) -> pb::HashKvResponse {
    let HashKv { hash, compact_revision, hash_revision, .. } = reply.outcome;
    pb::HashKvResponse { header: header(reply.header), hash, compact_revision, hash_revision }
}

pub(super) fn clients(reply: Reply<own_pb::ClientListResponse>) -> own_pb::ClientListResponse {
    own_pb::ClientListResponse { header: header(reply.header), ..reply.outcome }
}

pub(super) fn keyspace(reply: Reply<own_pb::Keyspace>) -> own_pb::KeyspaceResponse {
    own_pb::KeyspaceResponse { header: header(reply.header), keyspace: Some(reply.outcome) }
}

pub(super) fn keyspaces(reply: Reply<Vec<own_pb::Keyspace>>) -> own_pb::KeyspaceListResponse {
    own_pb::KeyspaceListResponse { header: header(reply.header), keyspaces: reply.outcome }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn steps_of_a_transaction_show_their_revision_and_inner_ones_nothing() {
        let read = RangeOutcome { revision: Revision(5), count: 1, ..RangeOutcome::default() };
        let written = PutOutcome { revision: Revision(6), prev_kv: Some(Bytes::from("kv")) };
        let inner = TxnOutcome {
            revision: Revision(6),
            succeeded: true,
            responses: vec![TxnStep::Put(PutOutcome { revision: Revision(6), prev_kv: None })],
        };
        let outcome = TxnOutcome {
            revision: Revision(6),
            succeeded: true,
            responses: vec![TxnStep::Range(read), TxnStep::Put(written), TxnStep::Txn(inner)],
        };
        let whole = Header { cluster_id: 1, member_id: 2, revision: 9, raft_term: 3 };
        let response = txn(Reply { header: whole.at(Revision(6)), outcome });

        let top = ResponseHeader { cluster_id: 1, member_id: 2, revision: 6, raft_term: 3 };
        assert_eq!(response.header, Some(top));
        let steps: Vec<_> = response.responses.iter().map(|op| op.response.as_ref()).collect();
        let [
            Some(Response::ResponseRange(range)),
            Some(Response::ResponsePut(put)),
            Some(Response::ResponseTxn(inner)),
        ] = &steps[..]
        else {
            panic!("other steps than taken: {steps:?}");
        };
        let only = |revision| Some(ResponseHeader { revision, ..ResponseHeader::default() });
        assert_eq!(range.header, only(5));
        assert_eq!(put.header, only(6));
        assert_eq!(put.prev_kv, "kv");
        assert_eq!(inner.header, Some(ResponseHeader::default()));
    }
}
