//! What `/metrics` says about leases, watches, memory and the load, and to whom.

use std::time::Instant;

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use testkit::Member;
use testkit::PATIENCE;
use testkit::client::put;
use testkit::grpc::{Call, Connection};
use testkit::http1::get;
use testkit::http1::send;
use testkit::metrics::{metric, samples, value};
use testkit::ports::free_ports;
use tokio_stream::StreamExt as _;

/// Waits until a metric that is published from time to time has this value.
pub(super) fn await_metric(port: u16, name: &str, expected: f64) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let value = metric(port, name);
        if (value - expected).abs() < 0.5 {
            return;
        }
        assert!(Instant::now() < deadline, "{name} is {value}, and not {expected}");
    }
}

#[tokio::test]
async fn leases_are_counted_when_they_begin_and_end() {
    let member = Member::start(&["--heartbeat-interval=20", "--election-timeout=200"]);
    let port = member.client_port;
    let mut lease = LeaseClient::new(member.channel().await);
    for (id, ttl) in [(1, 60), (2, 60), (3, 1)] {
        lease.lease_grant(pb::LeaseGrantRequest { ttl, id }).await.expect("granted");
    }
    let renew = tokio_stream::once(pb::LeaseKeepAliveRequest { id: 1 });
    let mut renewals = lease.lease_keep_alive(renew).await.expect("a stream").into_inner();
    renewals.message().await.expect("an answer").expect("an answer");
    lease.lease_revoke(pb::LeaseRevokeRequest { id: 2 }).await.expect("revoked");
    await_metric(port, "etcd_debugging_server_lease_expired_total", 1.0);
    for (name, expected) in [
        ("etcd_debugging_lease_granted_total", 3.0),
        ("etcd_debugging_lease_renewed_total", 1.0),
        ("etcd_debugging_lease_revoked_total", 2.0),
        ("metastore_leases", 1.0),
    ] {
        await_metric(port, name, expected);
    }
}

#[tokio::test]
async fn watch_events_are_timed_and_connections_are_counted() {
    let member = Member::start(&[]);
    let port = member.client_port;
    let create = pb::WatchCreateRequest { key: "a".into(), ..pb::WatchCreateRequest::default() };
    let union = pb::watch_request::RequestUnion::CreateRequest(create);
    let request = pb::WatchRequest { request_union: Some(union) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut client = WatchClient::new(member.channel().await);
    let mut events = client.watch(requests).await.expect("a stream").into_inner();
    assert!(events.message().await.expect("an answer").expect("an answer").created);
    member.kv().await.put(put("a", "1")).await.expect("it is written");
    events.message().await.expect("an event").expect("an event");
    assert!(metric(port, "metastore_watch_delay_seconds_count") >= 1.0);
    assert!(metric(port, "metastore_watch_delay_seconds_sum") < PATIENCE.as_secs_f64());
    await_metric(port, "etcd_debugging_mvcc_watch_stream_total", 1.0);
    await_metric(port, "etcd_debugging_mvcc_slow_watcher_total", 0.0);
    let requests = metric(port, "metastore_memory_bytes{owner=\"requests\"}");
    assert!(requests > 0.0, "the watch takes memory");
    // That of the watch, and the one that asks.
    assert!(metric(port, "metastore_connections") >= 2.0);
}

#[test]
fn calls_in_json_count_like_those_of_grpc_clients() {
    let member = Member::start(&[]);
    let port = member.client_port;
    let bytes = "etcd_network_client_grpc_sent_bytes_total";
    assert!(metric(port, bytes) < 0.5);
    for (path, body, status) in [
        ("/v3/kv/put", r#"{"key":"YQ=="}"#, 200),
        ("/v3/kv/put", "{}", 400),
        ("/v3/kv/put", "no JSON, so no call", 400),
        ("/v3/kv/nothing", "{}", 404),
    ] {
        let answered = send(port, &format!("POST {path}"), "", body);
        assert_eq!(answered.0, status, "{answered:?}");
    }
    let method = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    let requests = |kind| {
        format!(
            "etcd_server_client_requests_total{{client_api_version=\"unknown\",type=\"{kind}\"}}"
        )
    };
    let handled = |code| format!("grpc_server_handled_total{{grpc_code=\"{code}\",{method}}}");
    for (name, expected) in [
        (format!("grpc_server_started_total{{{method}}}"), 2.0),
        (handled("OK"), 1.0),
        (requests("unary"), 2.0),
        (requests("stream"), 0.0),
        (handled("InvalidArgument"), 1.0),
        (handled("Canceled"), 0.0),
        (format!("grpc_server_handling_seconds_count{{{method}}}"), 2.0),
    ] {
        await_metric(port, &name, expected);
    }
    assert!(metric(port, bytes) > 0.5);
}

#[tokio::test]
async fn a_compaction_is_timed_until_its_data_is_removed() {
    let member =
        Member::start(&["--compaction-batch-limit=100", "--compaction-sleep-interval=10ms"]);
    let name = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
    let compaction = testkit::client::supersede_versions(member.channel().await).await;
    assert!(metric(member.client_port, &format!("{name}_count")) < 0.5);
    member.kv().await.compact(compaction).await.expect("compacted");
    await_metric(member.client_port, &format!("{name}_count"), 1.0);
    assert!(metric(member.client_port, &format!("{name}_sum")) >= 40.0, "four pauses");
}

#[tokio::test]
async fn memory_is_shown_by_owner_for_both_engines() {
    for (engine, owner) in [("memory", "data"), ("rocksdb", "block_cache")] {
        let member = Member::start(&[&format!("--engine={engine}")]);
        member.kv().await.put(put("a", &"1".repeat(1000))).await.expect("it is written");
        let deadline = Instant::now() + PATIENCE;
        loop {
            let metrics = get(member.client_port, "/metrics").1;
            let bytes = |owner| {
                let name = format!("metastore_memory_bytes{{owner=\"{owner}\"}}");
                // Some are published a moment after the start.
                value(&metrics, &name).unwrap_or_default()
            };
            if bytes(owner) >= 1000.0 {
                break;
            }
            assert!(Instant::now() < deadline, "{owner}: {}", bytes(owner));
        }
    }
}

const PREFIX: &str = "metastore_prefix_requests_total{prefix=\"/registry/pods/\"} ";

/// Puts until one of the requests has been looked at.
async fn put_until_counted(member: &Member) {
    let mut kv = member.kv().await;
    let deadline = Instant::now() + PATIENCE;
    while !get(member.client_port, "/metrics").1.contains(PREFIX) {
        assert!(Instant::now() < deadline, "no request was counted");
        for number in 0..100 {
            let key = format!("/registry/pods/default/secret{number}");
            kv.put(put(&key, "1")).await.expect("it is written");
        }
    }
}

#[tokio::test]
async fn only_who_may_read_all_keys_sees_prefixes() {
    let member = Member::start(&["--bcrypt-cost=4"]);
    let port = member.client_port;
    put_until_counted(&member).await;
    let call = |path: &str, headers: &str, body: &str| {
        let (status, answer) = send(port, &format!("POST /v3/auth/{path}"), headers, body);
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    };
    for user in ["root", "ada"] {
        call("user/add", "", &format!(r#"{{"name":"{user}","password":"p"}}"#));
    }
    call("user/grant", "", r#"{"user":"root","role":"root"}"#);
    call("enable", "", "{}");
    let metrics = |user: Option<&str>| {
        let token = user.map(|user| {
            let answer =
                call("authenticate", "", &format!(r#"{{"name":"{user}","password":"p"}}"#));
            let answer: serde_json::Value = serde_json::from_str(&answer).expect("JSON");
            format!("Authorization: {}\r\n", answer["token"].as_str().expect("a token"))
        });
        let (status, text) = send(port, "GET /metrics", &token.unwrap_or_default(), "");
        assert_eq!(status, 200);
        assert!(text.contains("\netcd_server_has_leader 1\n"), "{text}");
        text
    };
    assert!(metrics(Some("root")).contains(PREFIX));
    for user in [None, Some("ada")] {
        assert!(!metrics(user).contains("/registry"), "{user:?}");
    }
    let record = get(port, "/debug/flight-recorder").1;
    assert!(record.contains(" leads in term ") && !record.contains("registry"), "{record}");
}

#[tokio::test]
async fn neither_monitoring_nor_an_unknown_host_name_sees_a_part_of_a_key() {
    let [monitoring] = free_ports();
    let member = Member::start(&[&format!("--listen-metrics-urls=http://127.0.0.1:{monitoring}")]);
    put_until_counted(&member).await;

    let debug = ["/debug/flight-recorder", "/debug/repairs", "/debug/metrics-baseline"];
    for path in ["/metrics", "/health", "/readyz?verbose"].into_iter().chain(debug) {
        let (status, text) = get(monitoring, path);
        assert!(status == 200 && !text.contains("registry"), "{path}: {status} {text}");
    }

    let request = testkit::http1::request("GET /metrics", "", "");
    let request = request.replace("Host: x", "Host: other.test");
    let socket = std::net::TcpStream::connect(("127.0.0.1", member.client_port)).expect("connect");
    let text = testkit::http1::exchange(socket, &request).expect("a response").body;
    assert!(text.contains("\netcd_server_has_leader 1\n") && !text.contains("registry"), "{text}");
}

#[tokio::test]
async fn a_request_that_is_cancelled_before_its_answer_is_counted() {
    let member = Member::start(&[]);
    let port = member.client_port;
    let connection = testkit::grpc::Connection::open(([127, 0, 0, 1], port).into(), 1 << 20).await;
    let connection = connection.expect("connect");
    let reaches = async |name: &str, code: &str, count| {
        let labels = r#"grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary""#;
        let (name, deadline) = (format!("{name}{{{code}{labels}}}"), Instant::now() + PATIENCE);
        while value(&get(port, "/metrics").1, &name) != Some(count) {
            assert!(Instant::now() < deadline, "{name} is not {count}");
            tokio::task::yield_now().await;
        }
    };
    let (path, requests) = ("/v3lockpb.Lock/Lock".to_owned(), vec![bytes::Bytes::new()]);
    let lock = testkit::grpc::Call { path, requests, ..Default::default() };
    assert_eq!(connection.call(&lock).await.code, Some(0));
    tokio::select! {
        reply = connection.call(&lock) => panic!("{reply:?}"),
        () = reaches("grpc_server_started_total", "", 2.0) => {}
    }
    reaches("grpc_server_handled_total", r#"grpc_code="Canceled","#, 1.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_method_in_the_table_is_counted() {
    let member = Member::start(&[]);
    let port = member.client_port;
    let connection =
        Connection::open(([127, 0, 0, 1], port).into(), 1 << 20).await.expect("connect");

    for method in Method::ALL {
        // No request can be decoded from this, so none has an effect.
        let requests = vec![bytes::Bytes::from_static(&[0xff])];
        let path = method.path().to_owned();
        connection.call(&Call { path, requests, responses_max: 1, ..Call::default() }).await;
    }

    let is_counted = |metrics: &str, method: &Method| {
        let labels = [method.name(), method.service()].map(|it| format!("=\"{it}\""));
        let mut ended = samples(metrics).filter(|it| it.0.starts_with("grpc_server_handled_total"));
        ended.any(|(name, count)| count > 0.0 && labels.iter().all(|label| name.contains(label)))
    };
    testkit::eventually("all methods are counted", async || {
        let metrics = get(port, "/metrics").1;
        Method::ALL.iter().all(|method| is_counted(&metrics, method))
    })
    .await;
}
