//! What versions of etcd have permitted by mistake, each with the number of its advisory.

use std::sync::Arc;

use api::caller::{Connection, RemoteAddress};
use api::limits::memory_budget::MemoryBudget;
use api::{Caller, ClusterApi};
use http::{HeaderMap, HeaderValue};
use metastore_proto::etcdserverpb::request_op::Request as Operation;

use super::*;

/// Ada may read "a" to before "c" and "r", and write "w". Lease 7 has the key "x". Returns her token.
async fn member_and_token() -> (TestServer, String) {
    let (member, mut auth) = member_with_users().await;
    let root = log_in(&mut auth, "root").await.expect("right");
    grant(&mut auth, Some(&root), "r", "").await;
    let (perm_type, key) = (Type::Write.into(), Bytes::from("w"));
    let perm = Some(Permission { perm_type, key, range_end: Bytes::new() });
    let write = pb::AuthRoleGrantPermissionRequest { name: "ada".to_owned(), perm };
    auth.role_grant_permission(with(&root, write)).await.expect("a permission");
    let lease = with(&root, pb::LeaseGrantRequest { ttl: 100, id: 7 });
    LeaseClient::new(member.channel().await).lease_grant(lease).await.expect("granted");
    let attached = pb::PutRequest { lease: 7, ..put("x", "secret") };
    let mut kv = KvClient::new(member.channel().await);
    kv.put(with(&root, attached)).await.expect("root may do everything");
    let ada = log_in(&mut auth, "ada").await.expect("right");
    (member, ada)
}

/// Ada sends a transaction with another one, which has this operation.
async fn nested(operation: Operation) -> Result<(), Status> {
    let (member, ada) = member_and_token().await;
    let txn = |operation| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(operation) }],
        ..Default::default()
    };
    let outer = txn(Operation::RequestTxn(txn(operation)));
    KvClient::new(member.channel().await).txn(with(&ada, outer)).await.map(drop)
}

#[tokio::test]
async fn cve_2026_33343_nested_operations_need_permissions() {
    nested(Operation::RequestPut(put("w", "1"))).await.expect("she may write it");
    let read = pb::RangeRequest { key: "x".into(), ..Default::default() };
    for operation in [Operation::RequestPut(put("x", "1")), Operation::RequestRange(read)] {
        assert_eq!(refused(nested(operation).await), is(EtcdError::PermissionDenied));
    }
}

#[tokio::test]
async fn cve_2026_44283_a_nested_put_shows_no_value_and_takes_no_lease_of_others() {
    let previous = pb::PutRequest { prev_kv: true, ..put("w", "1") };
    let leased = pb::PutRequest { lease: 7, ..put("w", "1") };
    for put in [previous, leased] {
        let refusal = refused(nested(Operation::RequestPut(put)).await);
        assert_eq!(refusal, is(EtcdError::PermissionDenied));
    }
}

#[tokio::test]
async fn ghsa_xg4h_6gfc_h4m8_who_may_read_one_key_cannot_watch_those_after_it() {
    let (member, ada) = member_and_token().await;
    let (key, range_end) = (Bytes::from("r"), Bytes::from("\0"));
    let create = pb::WatchCreateRequest { key, range_end, ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
    let mut client = WatchClient::new(member.channel().await);
    let mut responses = client.watch(with(&ada, requests)).await.expect("opened").into_inner();
    let response = responses.message().await.expect("no error").expect("not the end");
    assert!(response.canceled && response.cancel_reason.contains("permission denied"));
}

#[tokio::test]
async fn cve_2026_33413_members_alarms_leases_and_compactions_need_a_user() {
    let (member, _) = member_with_users().await;
    let channel = member.channel().await;
    let list = pb::MemberListRequest { linearizable: true };
    let members = ClusterClient::new(channel.clone()).member_list(list).await.map(drop);
    let alarm = pb::AlarmRequest::default();
    let alarms = MaintenanceClient::new(channel.clone()).alarm(alarm).await.map(drop);
    let lease = pb::LeaseGrantRequest { ttl: 100, id: 0 };
    let leases = LeaseClient::new(channel.clone()).lease_grant(lease).await.map(drop);
    let compaction = pb::CompactionRequest { revision: 1, physical: false };
    let compactions = KvClient::new(channel).compact(compaction).await.map(drop);
    for answer in [members, alarms, leases, compactions] {
        assert_eq!(refused(answer), is(EtcdError::UserEmpty));
    }
}

#[tokio::test]
async fn cve_2018_16886_the_certificate_of_a_gateway_names_no_user() {
    let (member, _) = member_with_users().await;
    let api = ClusterApi::new(member.handle.clone(), None).expect("threads");
    let (certificate, memory) = (Some("ada".to_owned()), MemoryBudget::default());
    let connection = Arc::new(Connection::new(RemoteAddress::Local, certificate, memory));
    let read = async |key, headers: &HeaderMap| {
        let caller = Caller::new(Arc::clone(&connection), headers);
        api.default_keyspace().range(&caller, get(key)).await.map(drop)
    };
    let mut headers = HeaderMap::new();
    assert_eq!(read("a", &headers).await, Ok(()), "the certificate names ada");
    assert_eq!(read("c", &headers).await, Err(EtcdError::PermissionDenied));
    headers.insert("grpcgateway-accept", HeaderValue::from_static("*/*"));
    assert_eq!(read("a", &headers).await, Err(EtcdError::UserEmpty));
}

#[tokio::test]
async fn cve_2023_32082_a_lease_shows_no_keys_that_the_user_may_not_read() {
    let (member, ada) = member_and_token().await;
    let request = with(&ada, pb::LeaseTimeToLiveRequest { id: 7, keys: true });
    let shown = LeaseClient::new(member.channel().await).lease_time_to_live(request).await;
    assert_eq!(refused(shown), is(EtcdError::PermissionDenied));
}
