//! The metrics that have etcd's names: that none is missing, and that they count what etcd's do.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use testkit::client::put;
use testkit::http1::{get, send};
use testkit::metrics::metric;
use testkit::programs::{checkout, metastore};
use testkit::{Member, PATIENCE, Setup};
use tokio_stream::StreamExt as _;

use crate::process::metrics::await_metric;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Requests of each kind, because many metrics appear with their first value.
fn use_everything(port: u16) {
    for (path, body) in [
        ("kv/put", r#"{"key":"YQ==","value":"MTIz"}"#),
        ("kv/put", r#"{"key":"YQ==","value":"NDU="}"#),
        ("kv/range", r#"{"key":"YQ=="}"#),
        ("kv/txn", r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#),
        ("kv/compaction", r#"{"revision":3,"physical":true}"#),
        ("lease/grant", r#"{"TTL":60}"#),
        ("maintenance/hash", "{}"),
        ("maintenance/hashkv", "{}"),
        ("maintenance/snapshot", "{}"),
    ] {
        let (status, answer) = send(port, &format!("POST /v3/{path}"), "", body);
        assert_eq!(status, 200, "{path}: {answer}");
    }
    assert_ne!(send(port, "POST /v3/cluster/member/promote", "", r#"{"ID":1}"#).0, 200);
    for path in ["/health", "/readyz"] {
        assert_eq!(get(port, path).0, 200, "{path}");
    }
}

fn used_cluster(program: &Path) -> Vec<Member> {
    let members = Setup::of(program).start_cluster(2);
    use_everything(members[0].client_port);
    members
}

/// The type of each metric, by its name.
fn types(member: &Member) -> BTreeMap<String, String> {
    let text = get(member.client_port, "/metrics").1;
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

#[test]
fn every_metric_of_etcd_exists_or_is_listed_with_a_reason() {
    let Some(binaries) = e2e::binaries::find() else { return };
    let mut expected = types(&used_cluster(&binaries.etcd)[0]);
    let members = used_cluster(metastore());
    let list = std::fs::read_to_string(checkout().join("compat/metrics.txt")).expect("the list");
    let ours = types(&members[0]);
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (pattern, _reason) = line.split_once(' ').expect("a name and a reason");
        let count = expected.len();
        expected.retain(|name, _| !matches(pattern, name));
        assert!(expected.len() < count, "etcd has no {pattern}");
        assert!(!ours.keys().any(|name| matches(pattern, name)), "MetaStore has {pattern}");
    }
    assert!(expected.len() > 80, "{expected:?}");
    // Those of the other member appear with its connections.
    let deadline = Instant::now() + PATIENCE;
    loop {
        let ours = types(&members[0]);
        expected.retain(|name, kind| ours.get(name) != Some(kind));
        if expected.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "missing, or of another type: {expected:#?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[test]
fn requests_and_their_work_are_counted() {
    let member = Member::start(&[]);
    let port = member.client_port;
    use_everything(port);
    assert_eq!(send(port, "POST /v3/kv/range", "", r#"{"key":"YQ==","revision":1}"#).0, 400);
    for (name, expected) in [
        (r#"etcd_server_request_duration_seconds_count{success="true",type="Put"}"#, 2.0),
        (r#"etcd_server_request_duration_seconds_count{success="false",type="Range"}"#, 1.0),
        (r#"etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"}"#, 1.0),
        (r#"etcd_server_range_duration_seconds_count{success="true"}"#, 1.0),
        (r#"etcd_server_range_duration_seconds_count{success="false"}"#, 1.0),
        (r#"etcd_server_apply_duration_seconds_count{op="Put",success="true",version="v3"}"#, 2.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes", 7.0),
        ("etcd_debugging_mvcc_db_compaction_keys_total", 1.0),
        ("etcd_debugging_lease_ttl_total_sum", 60.0),
        ("etcd_mvcc_hash_duration_seconds_count", 1.0),
        ("etcd_mvcc_hash_rev_duration_seconds_count", 1.0),
        ("etcd_disk_backend_snapshot_duration_seconds_count", 1.0),
        ("etcd_server_health_success", 1.0),
        ("etcd_server_health_failures", 0.0),
        (r#"etcd_server_healthcheck{name="non_learner",type="readyz"}"#, 1.0),
        (r#"etcd_server_learner_promote_failures{Reason="etcdserver: member not found"}"#, 1.0),
        ("promhttp_metric_handler_requests_in_flight", 1.0),
    ] {
        await_metric(port, name, expected);
    }
    assert!(metric(port, "etcd_disk_wal_write_duration_seconds_count") >= 4.0);
    let log_bytes = metric(port, "etcd_disk_wal_write_bytes_total");
    let large = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "MTIz".repeat(1000));
    assert_eq!(send(port, "POST /v3/kv/put", "", &large).0, 200);
    assert!(metric(port, "etcd_disk_wal_write_bytes_total") > log_bytes + 3000.0);
}

#[tokio::test]
async fn the_messages_of_a_stream_are_counted_while_it_is_open() {
    let member = Member::start(&[]);
    let port = member.client_port;
    let create = pb::WatchCreateRequest { key: "a".into(), ..pb::WatchCreateRequest::default() };
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    let request = pb::WatchRequest { request_union: Some(union) };
    let requests = tokio_stream::iter([request.clone(), request]).chain(tokio_stream::pending());
    let mut client = WatchClient::new(member.channel().await);
    let mut responses = client.watch(requests).await.expect("a stream").into_inner();
    for _ in 0..2 {
        assert!(responses.message().await.expect("a response").expect("a response").created);
    }
    member.kv().await.put(put("a", &"1".repeat(10_000))).await.expect("it is written");
    for _ in 0..2 {
        responses.message().await.expect("an event").expect("an event");
    }
    let watch =
        r#"{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}"#;
    for (name, expected) in [
        (format!("grpc_server_msg_received_total{watch}").as_str(), 2.0),
        (&format!("grpc_server_msg_sent_total{watch}"), 4.0),
        ("etcd_debugging_mvcc_events_total", 2.0),
        ("etcd_debugging_mvcc_pending_events_total", 0.0),
        ("etcd_debugging_server_watch_send_loop_control_stream_duration_seconds_count", 2.0),
        ("etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds_count", 1.0),
    ] {
        await_metric(port, name, expected);
    }
    assert!(metric(port, "etcd_network_client_grpc_sent_bytes_total") > 20_000.0);
}
