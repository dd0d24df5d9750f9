//! A clean restart keeps all data.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::Member;
use testkit::client::put;

/// Everything that a client can read.
#[derive(Debug, PartialEq)]
struct Contents {
    keys: pb::RangeResponse,
    old: Result<pb::RangeResponse, String>,
    leases: Vec<i64>,
    granted_s: i64,
    alarms: Vec<pb::AlarmMember>,
    hash: (u32, i64, i64),
    members: Vec<pb::Member>,
}

async fn read_all(member: &Member) -> Contents {
    let mut kv = member.kv().await;
    let mut lease = LeaseClient::new(member.channel().await);
    let mut maintenance = MaintenanceClient::new(member.channel().await);
    let mut cluster =
        metastore_proto::etcdserverpb::cluster_client::ClusterClient::new(member.channel().await);
    let all = pb::RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..pb::RangeRequest::default()
    };
    let old = pb::RangeRequest { revision: 4, ..all.clone() };
    let gone = pb::RangeRequest { revision: 3, ..all.clone() };
    kv.range(gone).await.expect_err("compacted");
    let without_term = |response: pb::RangeResponse| {
        // Each start begins a new term.
        let header = response.header.map(|header| pb::ResponseHeader { raft_term: 0, ..header });
        pb::RangeResponse { header, ..response }
    };
    let old = kv.range(old).await.map(|response| without_term(response.into_inner()));
    let leases = lease.lease_leases(pb::LeaseLeasesRequest {}).await.expect("leases").into_inner();
    let asked = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let left = lease.lease_time_to_live(asked).await.expect("time to live").into_inner();
    assert_eq!(left.keys, ["leased"]);
    assert!(left.ttl > 1 && left.ttl <= left.granted_ttl, "{left:?}");
    let alarms = maintenance.alarm(pb::AlarmRequest::default()).await.expect("alarms");
    let hash = maintenance.hash_kv(pb::HashKvRequest::default()).await.expect("hash").into_inner();
    let members = cluster.member_list(pb::MemberListRequest::default()).await.expect("members");
    Contents {
        keys: without_term(kv.range(all).await.expect("range").into_inner()),
        old: old.map_err(|status| status.to_string()),
        leases: leases.leases.into_iter().map(|lease| lease.id).collect(),
        granted_s: left.granted_ttl,
        alarms: alarms.into_inner().alarms,
        hash: (hash.hash, hash.compact_revision, hash.hash_revision),
        members: members.into_inner().members,
    }
}

#[tokio::test]
async fn a_restart_keeps_keys_history_leases_and_alarms() {
    let mut member = Member::start(&[]);
    let mut kv = member.kv().await;
    let mut lease = LeaseClient::new(member.channel().await);
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 7 }).await.expect("grant");
    for round in 0..20 {
        kv.put(put("often", &round.to_string())).await.expect("put");
        kv.put(put(&format!("key{round}"), "1")).await.expect("put");
    }
    kv.put(pb::PutRequest { lease: 7, ..put("leased", "1") }).await.expect("put");
    let delete = pb::DeleteRangeRequest { key: "key3".into(), ..Default::default() };
    kv.delete_range(delete).await.expect("delete");
    kv.compact(pb::CompactionRequest { revision: 4, physical: true }).await.expect("compact");
    let mut maintenance = MaintenanceClient::new(member.channel().await);
    let alarm = pb::AlarmRequest { action: 1, member_id: 99, alarm: 1 };
    maintenance.alarm(alarm).await.expect("alarm");
    let before = read_all(&member).await;
    assert_eq!(before.keys.count, 21);
    for round in 0..3 {
        member = member.stopped().await;
        member.set_flags(&[]).serve();
        assert_eq!(read_all(&member).await, before, "start {round}");
    }
    // The alarm is active and can be cleared.
    let mut kv = member.kv().await;
    let full = kv.put(put("often", "x")).await.expect_err("the alarm is active");
    assert_eq!(full.code(), tonic::Code::ResourceExhausted);
    let mut maintenance = MaintenanceClient::new(member.channel().await);
    let disarm = pb::AlarmRequest { action: 2, member_id: 99, alarm: 1 };
    maintenance.alarm(disarm).await.expect("alarm");
    let response = kv.put(put("often", "x")).await.expect("put").into_inner();
    let revision = before.keys.header.expect("a header").revision;
    assert_eq!(response.header.expect("a header").revision, revision + 1);
    member.stopped().await;
}

/// The most memory that the process has used so far.
#[cfg(target_os = "linux")]
fn peak_memory_bytes(member: &Member) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.process().id()));
    let status = status.expect("the process is running");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = peak.and_then(|peak| peak.trim().strip_suffix(" kB")).expect("it has a peak");
    kib.parse::<u64>().expect("a number") * 1024
}

/// 300 MB of log for 10 MB of data: everything else is superseded and compacted.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_restart_uses_little_more_memory_than_the_member_before_it() {
    let mut member = Member::start(&["--snapshot-log-bytes=4294967296"]);
    let mut kv = member.kv().await;
    for _ in 0..60 {
        let mut revision = 0;
        for key in 0..5 {
            let value = "x".repeat(1_000_000);
            let response = kv.put(put(&format!("key{key}"), &value)).await.expect("put");
            revision = response.into_inner().header.expect("a header").revision;
        }
        kv.compact(pb::CompactionRequest { revision, physical: true }).await.expect("compact");
    }
    let before = peak_memory_bytes(&member);
    member.kill();
    member.set_flags(&[]).serve();
    let after = peak_memory_bytes(&member);
    // It reads the log by segments of 16 MiB.
    assert!(after < before + (64 << 20), "{after} bytes after a restart, {before} before");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_restart_with_much_data_uses_at_most_three_tenths_more_memory() {
    let mut member = Member::start(&["--snapshot-log-bytes=4294967296", "--unsafe-no-fsync"]);
    let mut kv = member.kv().await;
    for key in 0..400 {
        kv.put(put(&format!("key{key}"), &"x".repeat(1_000_000))).await.expect("put");
    }
    let before = peak_memory_bytes(&member);
    member.kill();
    member.set_flags(&[]).serve();
    let after = peak_memory_bytes(&member);
    assert!(after < before / 10 * 13, "{after} bytes after a restart, {before} before");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_start_after_a_clean_stop_does_not_repeat_a_large_compacted_deletion() {
    let mut member = Member::start(&["--engine=memory", "--unsafe-no-fsync"]);
    let mut kv = member.kv().await;
    let value = "x".repeat(8000);
    for batch in 0..100 {
        let puts = (0..100).map(|key| put(&format!("gone/{batch}/{key}"), &value));
        let success = puts
            .map(|put| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) });
        let txn = pb::TxnRequest { success: success.collect(), ..Default::default() };
        kv.txn(txn).await.expect("txn");
    }

    let delete = pb::DeleteRangeRequest {
        key: "gone/".into(),
        range_end: "gone0".into(),
        ..Default::default()
    };
    kv.delete_range(delete).await.expect("delete");

    let mut lease = LeaseClient::new(member.channel().await);
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 7 }).await.expect("grant");
    let kept = kv.put(pb::PutRequest { lease: 7, ..put("leased", "1") }).await.expect("put");
    let revision = kept.into_inner().header.expect("a header").revision;
    kv.compact(pb::CompactionRequest { revision, physical: true }).await.expect("compact");

    let contents = read_all(&member).await;
    let before = peak_memory_bytes(&member);
    member = member.stopped().await;
    member.serve();

    // The deleted values have 80 MB.
    let after = peak_memory_bytes(&member);
    assert!(after + 40_000_000 < before, "{after} bytes after a restart, {before} before");
    assert_eq!(read_all(&member).await, contents);
}
