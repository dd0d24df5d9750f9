//! A full member.
//!
//! The size of the data differs between the servers, but both refuse a put that is larger than the quota. Most of
//! the scenario uses such puts, so that every field can be compared. The last part fills both servers, at
//! different revisions, and only compares codes and messages.

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::request_op::Request;
use prost::Message;

use super::{Servers, put};
use crate::answer::Answer;
use crate::process::End;
use crate::step::Step;

/// More than the quota, less than the largest request.
const TOO_MUCH_BYTES: usize = 1_200_000;
/// The size of the values that fill a member.
const VALUE_BYTES: usize = 64 << 10;
/// More values than fit: etcd checks the size of its file only ten times a second.
const PUTS_MAX: usize = 10_000;
/// etcd's number of the alarm.
const NOSPACE: i32 = 1;

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    servers.call("KV.Put", &put("a", "1")).await?;
    servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id: 1, ttl: 1000 }).await?;
    // A put that is too large raises the alarm, even if it is invalid or in the branch that is not taken.
    let large = || put("much", vec![b'x'; TOO_MUCH_BYTES]);
    for request in [
        Large::Put(large()),
        Large::Put(pb::PutRequest { key: "".into(), ..large() }),
        Large::Put(pb::PutRequest { ignore_value: true, ..large() }),
        Large::Put(pb::PutRequest { lease: 99, ..large() }),
        Large::Txn(txn(vec![], vec![Request::RequestPut(large())])),
        Large::Txn(txn(
            vec![Request::RequestTxn(txn(vec![], vec![Request::RequestPut(large())]))],
            vec![],
        )),
    ] {
        match &request {
            Large::Put(put) => servers.call("KV.Put", put).await?,
            Large::Txn(txn) => servers.call("KV.Txn", txn).await?,
        }
        read_alarm(servers).await?;
        while_full(servers).await?;
        disarm(servers).await?;
        servers.call("KV.Put", &put("a", "2")).await?;
    }
    // The alarm is kept over restarts.
    servers.call("KV.Put", &large()).await?;
    for end in [End::Graceful, End::Killed] {
        servers.driver.step(&Step::Restart(end)).await?;
        read_alarm(servers).await?;
        servers.call("KV.Put", &put("a", "3")).await?;
    }
    disarm(servers).await?;
    servers.call("KV.Put", &put("a", "4")).await?;
    fill(servers).await
}

enum Large {
    Put(pb::PutRequest),
    Txn(pb::TxnRequest),
}

fn txn(success: Vec<Request>, failure: Vec<Request>) -> pb::TxnRequest {
    let ops = |requests: Vec<Request>| {
        requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect()
    };
    pb::TxnRequest { compare: Vec::new(), success: ops(success), failure: ops(failure) }
}

fn alarm(action: AlarmAction, member_id: u64, alarm: i32) -> pb::AlarmRequest {
    pb::AlarmRequest { action: action.into(), member_id, alarm }
}

/// Reads the alarm in all ways.
async fn read_alarm(servers: &mut Servers) -> Result<()> {
    for kind in [0, NOSPACE, 2] {
        servers.call("Maintenance.Alarm", &alarm(AlarmAction::Get, 0, kind)).await?;
    }
    servers.call("Maintenance.Status", &pb::StatusRequest {}).await
}

/// Requests that a full member accepts and refuses.
async fn while_full(servers: &mut Servers) -> Result<()> {
    let range = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
    let delete = pb::DeleteRangeRequest { key: "b".into(), ..pb::DeleteRangeRequest::default() };
    let small = Request::RequestPut(put("b", "1"));
    let touch = pb::PutRequest { ignore_value: true, ignore_lease: true, ..put("a", "") };
    servers.call("KV.Put", &put("b", "1")).await?;
    servers.call("KV.Put", &touch).await?;
    servers.call("KV.Put", &put("", "")).await?;
    servers.call("KV.Range", &range).await?;
    servers.call("KV.RangeStream", &range).await?;
    for txn in [
        txn(vec![small.clone()], vec![]),
        txn(vec![Request::RequestRange(range.clone())], vec![small.clone()]),
        txn(vec![Request::RequestTxn(txn(vec![], vec![small]))], vec![]),
        txn(vec![Request::RequestRange(range)], vec![]),
        txn(vec![Request::RequestDeleteRange(delete.clone())], vec![]),
        txn(vec![], vec![]),
    ] {
        servers.call("KV.Txn", &txn).await?;
    }
    servers.call("KV.DeleteRange", &delete).await?;
    servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id: 2, ttl: 1000 }).await?;
    servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id: 1, ttl: i64::MAX }).await?;
    servers.call("Lease.LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id: 1 }).await?;
    servers
        .call("Lease.LeaseTimeToLive", &pb::LeaseTimeToLiveRequest { id: 1, keys: true })
        .await?;
    servers.call("Lease.LeaseRevoke", &pb::LeaseRevokeRequest { id: 2 }).await?;
    servers.call("Lease.LeaseLeases", &pb::LeaseLeasesRequest {}).await?;
    let revision = servers.driver.state.revision;
    servers.call("KV.Compact", &pb::CompactionRequest { revision, physical: true }).await?;
    servers.call("KV.Compact", &pb::CompactionRequest { revision: 1, physical: false }).await?;
    servers.call("Maintenance.Defragment", &pb::DefragmentRequest {}).await?;
    servers.call("Maintenance.Snapshot", &pb::SnapshotRequest {}).await?;
    servers.call("Cluster.MemberList", &pb::MemberListRequest { linearizable: true }).await
}

/// Clears the alarm, after requests with another member or kind, which do not.
async fn disarm(servers: &mut Servers) -> Result<()> {
    let own = own_id(servers).await?;
    for (member, kind) in [(0, NOSPACE), (own, 2), (own, 0), (own, NOSPACE), (own, NOSPACE)] {
        servers.call("Maintenance.Alarm", &alarm(AlarmAction::Deactivate, member, kind)).await?;
    }
    read_alarm(servers).await
}

/// The member's id, which is equal for both servers.
async fn own_id(servers: &mut Servers) -> Result<u64> {
    let request = pb::MemberListRequest { linearizable: false };
    let (etcd, _) = servers.call_each("Cluster.MemberList", (&request, &request)).await;
    let list: pb::MemberListResponse = message(&etcd)?;
    Ok(list.members.first().map_or(0, |member| member.id))
}

fn message<M: Message + Default>(answer: &Answer) -> Result<M> {
    let message = answer.messages.first().map(Message::encode_to_vec).unwrap_or_default();
    Ok(M::decode(&message[..])?)
}

/// Fills both servers until they refuse writes, frees space, and writes again.
async fn fill(servers: &mut Servers) -> Result<()> {
    let (etcd, subject) = servers.connections();
    let mut full_count = 0;
    for connection in [etcd, subject] {
        for number in 0..PUTS_MAX {
            let put = put(format!("fill{number}"), vec![b'x'; VALUE_BYTES]);
            let reply = connection.call(&crate::step::call(&super::path("KV.Put"), &put)).await;
            if reply.code != Some(0) {
                full_count += 1;
                break;
            }
        }
    }
    ensure!(full_count == 2, "only {full_count} servers of two have a quota");
    let one_more = put("fill", vec![b'x'; VALUE_BYTES]);
    servers.call_each("KV.Put", (&one_more, &one_more)).await;
    // Without free space the alarm is raised again.
    let disarm = alarm(AlarmAction::Deactivate, own_id(servers).await?, NOSPACE);
    for _ in 0..2 {
        servers.call_each("Maintenance.Alarm", (&disarm, &disarm)).await;
        servers.call_each("KV.Put", (&one_more, &one_more)).await;
    }
    let delete = pb::DeleteRangeRequest {
        key: "fill".into(),
        range_end: "film".into(),
        ..pb::DeleteRangeRequest::default()
    };
    let (one, other) = servers.call_each("KV.DeleteRange", (&delete, &delete)).await;
    let compact = |answer: &Answer| pb::CompactionRequest {
        revision: answer.revision().unwrap_or(0),
        physical: true,
    };
    servers.call_each("KV.Compact", (&compact(&one), &compact(&other))).await;
    let defragment = pb::DefragmentRequest {};
    servers.call_each("Maintenance.Defragment", (&defragment, &defragment)).await;
    servers.call_each("Maintenance.Alarm", (&disarm, &disarm)).await;
    // There is enough space again.
    for _ in 0..4 {
        servers.call_each("KV.Put", (&one_more, &one_more)).await;
    }
    let get = alarm(AlarmAction::Get, 0, 0);
    let (one, other) = servers.call_each("Maintenance.Alarm", (&get, &get)).await;
    let alarms = |answer: &Answer| {
        Ok::<_, anyhow::Error>(message::<pb::AlarmResponse>(answer)?.alarms.len())
    };
    let (one, other) = (alarms(&one)?, alarms(&other)?);
    servers.compare("alarms at the end", one, other);
    Ok(())
}
