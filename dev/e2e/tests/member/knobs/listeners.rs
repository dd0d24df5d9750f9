//! The listeners of a member, what they serve, and keep-alive of connections.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use testkit::http1::get as http;
use testkit::ports::free_ports;
use testkit::programs::{bare, metastore};
use testkit::{Follow, PATIENCE, Running, http1};

use crate::knobs::member::{get, put, start};

/// The head of the response to a request from this origin, in lower case.
fn head_for_origin(port: u16, origin: &str) -> String {
    let response = http1::try_send(port, "GET /version", &format!("Origin: {origin}\r\n"), "");
    response.unwrap().head.to_ascii_lowercase()
}

/// Status and body of a GET request for this host, with further headers.
fn get_by_name(port: u16, host: &str, path: &str, headers: &str) -> (u16, String) {
    let request = http1::request(&format!("GET {path}"), headers, "");
    let request = request.replace("Host: x", &format!("Host: {host}"));

    let socket = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
    let response = http1::exchange(socket, &request).unwrap();
    (response.status, response.body)
}

const NOT_FOUND: &str = "404 page not found\n";
const VERSION: &str = r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
const HEALTHY: &str = r#"{"health":"true","reason":""}"#;

fn is(status: u16, body: &str) -> (u16, String) {
    (status, body.to_owned())
}

#[tokio::test]
async fn each_listener_serves_only_its_own_paths() {
    let [http_port, metrics_port] = free_ports();
    let member = start(&[
        &format!("--listen-client-http-urls=http://127.0.0.1:{http_port}"),
        &format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}"),
    ]);
    // With an HTTP listener, the client listener serves gRPC only.
    member.kv().await.put(put("a", "1")).await.unwrap();
    assert_eq!(http(member.client_port, "/health"), is(404, NOT_FOUND));

    assert_eq!(http(http_port, "/health"), is(200, HEALTHY));
    assert_eq!(http(http_port, "/version"), is(200, VERSION));

    assert_eq!(http(metrics_port, "/health"), is(200, HEALTHY));
    assert_eq!(http(metrics_port, "/livez"), is(200, "ok\n"));
    assert_eq!(http(metrics_port, "/readyz/linearizable_read"), is(200, "ok\n"));
    assert_eq!(http(metrics_port, "/version"), is(404, NOT_FOUND));
    let (status, metrics) = http(metrics_port, "/metrics");
    assert_eq!(status, 200);
    assert!(metrics.contains("\netcd_server_has_leader 1\n"), "{metrics}");

    assert_eq!(http(member.peer_port, "/version"), is(200, VERSION));
    assert_eq!(http(member.peer_port, "/health"), is(404, NOT_FOUND));
    let channel = format!("http://127.0.0.1:{}", member.peer_port);
    let channel = tonic::transport::Endpoint::from_shared(channel).unwrap().connect().await;
    let mut kv = metastore_proto::etcdserverpb::kv_client::KvClient::new(channel.unwrap());
    kv.range(get("a", 0)).await.expect_err("the peer listener does not serve clients");
}

#[tokio::test]
async fn the_client_listener_serves_http_by_default_to_allowed_origins() {
    let member = start(&["--cors=http://a.example,http://b.example"]);
    member.kv().await.put(put("a", "1")).await.unwrap();
    assert_eq!(http(member.client_port, "/health"), is(200, HEALTHY));
    // Browsers refuse a response without this header.
    let allowed = "access-control-allow-origin: http://b.example\r\n";
    let head = head_for_origin(member.client_port, "http://b.example");
    assert!(head.contains(allowed), "{head}");
    let head = head_for_origin(member.client_port, "http://c.example");
    assert!(head.starts_with("http/1.1 403") && !head.contains("access-control"), "{head}");
}

#[test]
fn each_listener_rejects_other_sites_and_serves_programs_by_any_name() {
    let [http_port, metrics_port] = free_ports();
    let member = start(&[
        &format!("--listen-client-http-urls=http://127.0.0.1:{http_port}"),
        &format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}"),
        "--host-whitelist=*,listed.test",
    ]);
    let browser = "User-Agent: Mozilla/5.0\r\n";

    for (port, of_etcd, own) in [
        (http_port, "/version", "/kv/?prefix"),
        (metrics_port, "/metrics", "/debug/flight-recorder"),
        (member.peer_port, "/members", "/metastore/peer/v1/progress"),
    ] {
        let (status, why) = get_by_name(port, "localhost", of_etcd, "Origin: http://a.test\r\n");
        assert!(status == 403 && why.contains("--cors"), "{of_etcd}: {status} {why}");

        let (status, why) = get_by_name(port, "a.test:1", own, browser);
        assert!(status == 421 && why.contains("--host-whitelist"), "{own}: {status} {why}");

        assert_ne!(get_by_name(port, "listed.test:1", own, browser).0, 421, "{own}");
        assert_eq!(get_by_name(port, "a.test:1", of_etcd, browser).0, 200, "{of_etcd}");
        assert_eq!(get_by_name(port, "a.test:1", "/v2/keys", browser), is(404, NOT_FOUND));
    }
}

#[test]
fn a_member_that_waits_for_its_cluster_rejects_other_sites() {
    let [client, peer, absent] = free_ports();
    let url = |port| format!("http://127.0.0.1:{port}");
    let folder = tempfile::tempdir().unwrap();
    let mut command = bare(metastore(), folder.path());
    command.args([
        format!("--listen-client-urls={}", url(client)),
        format!("--advertise-client-urls={}", url(client)),
        format!("--listen-peer-urls={}", url(peer)),
        format!("--initial-advertise-peer-urls={}", url(peer)),
        format!("--initial-cluster=default={},absent={}", url(peer), url(absent)),
        "--initial-cluster-state=auto".to_owned(),
    ]);
    let _member = Running::start(&mut command, Follow::Stderr).unwrap();

    e2e::until("the member waits", async || {
        let response = http1::try_send(client, "GET /readyz", "", "").ok()?;
        response.body.contains("place failed").then_some(())
    });

    for port in [client, peer] {
        assert_eq!(get_by_name(port, "localhost", "/version", "Origin: null\r\n").0, 403);
    }
    assert_eq!(get_by_name(client, "a.test:1", "/debug/repairs", "").0, 421);
    assert_eq!(get_by_name(client, "a.test:1", "/livez", ""), is(200, "ok\n"));
}

#[tokio::test]
async fn requests_for_another_host_name_are_refused_except_on_the_metrics_port() {
    // The requests of these tests name the host `x`.
    let member = start(&["--host-whitelist=b,x"]);
    assert_eq!(http(member.client_port, "/health"), is(200, HEALTHY));
    let [metrics] = free_ports();
    let metrics_urls = format!("--listen-metrics-urls=http://127.0.0.1:{metrics}");
    let member = start(&["--host-whitelist=b", &metrics_urls]);
    for path in ["/livez", "/readyz", "/health", "/metrics"] {
        assert_eq!(http(metrics, path).0, 200, "{path}");
    }
    let (status, reason) = http(member.client_port, "/health");
    assert_eq!(status, 421, "{reason}");
    member.kv().await.put(put("a", "1")).await.unwrap();
}

#[test]
fn a_unix_socket_serves_clients() {
    let member = start(&[]);
    let path = member.folder().join("client.sock");
    // The last of several flags counts; the port of the first one stays free.
    let url = format!("unix://{}", path.display());
    let other = start(&["--listen-client-urls", &url]);
    let socket = std::os::unix::net::UnixStream::connect(&path).unwrap();
    assert_eq!(http1::exchange(socket, "GET /health HTTP/1.0\r\n\r\n").unwrap().body, HEALTHY);
    drop(other);
}

/// Reads HTTP/2 frames from a connection on which the client sends nothing.
struct Frames(TcpStream);

struct Frame {
    kind: u8,
    flags: u8,
    payload: Vec<u8>,
}

const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;

impl Frames {
    async fn connect(port: u16) -> Frames {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        // An empty SETTINGS frame: all settings have their defaults.
        socket.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.unwrap();
        Frames(socket)
    }

    /// The next frame; `None` when the member closes the connection.
    async fn next(&mut self) -> Option<Frame> {
        tokio::time::timeout(PATIENCE, self.read()).await.expect("in time")
    }

    async fn read(&mut self) -> Option<Frame> {
        let mut head = [0; 9];
        self.0.read_exact(&mut head).await.ok()?;
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; usize::try_from(len).unwrap()];
        self.0.read_exact(&mut payload).await.ok()?;
        Some(Frame { kind: head[3], flags: head[4], payload })
    }
}

#[tokio::test]
async fn an_idle_connection_is_pinged_and_closed_if_the_ping_is_not_answered() {
    let member = start(&[
        "--grpc-keepalive-interval=100ms",
        "--grpc-keepalive-timeout=150ms",
        "--max-concurrent-streams=7",
    ]);
    let begun = Instant::now();
    let mut frames = Frames::connect(member.client_port).await;
    let settings = frames.next().await.unwrap();
    assert_eq!((settings.kind, settings.flags), (SETTINGS, 0));
    // SETTINGS_MAX_CONCURRENT_STREAMS has identifier 3.
    let streams = settings.payload.chunks(6).find(|entry| entry[..2] == [0, 3]);
    assert_eq!(streams.unwrap()[2..], [0, 0, 0, 7]);
    let mut is_pinged = false;
    while let Some(frame) = frames.next().await {
        is_pinged |= frame.kind == PING && frame.flags == 0;
    }
    assert!(is_pinged, "a ping before the end");
    let waited = begun.elapsed();
    assert!(waited >= Duration::from_millis(100 + 150), "closed after {waited:?}");
}

#[tokio::test]
async fn a_connection_is_not_pinged_if_the_timeout_is_zero() {
    let member = start(&["--grpc-keepalive-interval=50ms", "--grpc-keepalive-timeout=0s"]);
    let mut silent = Frames::connect(member.client_port).await;
    let mut kv = member.kv().await;
    // Long enough for several pings.
    let until = Instant::now() + Duration::from_millis(300);
    while Instant::now() < until {
        kv.put(put("a", "1")).await.unwrap();
    }
    while let Ok(frame) = tokio::time::timeout(Duration::ZERO, silent.read()).await {
        assert_ne!(frame.expect("still open").kind, PING);
    }
}

#[tokio::test]
async fn old_connections_of_clients_are_closed_and_those_of_peers_are_not() {
    let member = start(&["--max-connection-age=500ms", "--max-connection-age-grace=200ms"]);
    let mut peer = TcpStream::connect(("127.0.0.1", member.peer_port)).await.unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", member.client_port)).await.unwrap();
    for socket in [&mut peer, &mut client] {
        socket.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    }
    // This client does not respond, so only the grace time ends its connection.
    let mut frames = Frames::connect(member.client_port).await;
    let mut payloads = Vec::new();
    while let Some(frame) = frames.next().await {
        payloads.extend((frame.kind == GOAWAY).then_some(frame.payload));
    }
    assert_eq!(payloads, [[0x7f_u8, 0xff, 0xff, 0xff, 0, 0, 0, 0]], "all streams may finish");

    peer.write_all(http1::request("GET /version", "", "").as_bytes()).await.unwrap();
    for (mut socket, responses) in [(client, 1), (peer, 2)] {
        let mut text = String::new();
        tokio::time::timeout(PATIENCE, socket.read_to_string(&mut text)).await.unwrap().unwrap();
        assert_eq!(text.matches("200 OK").count(), responses, "{text}");
    }
}

#[test]
fn a_port_is_shared_by_processes_that_ask_for_it() {
    let first = start(&["--socket-reuse-port"]);
    let url = format!("http://127.0.0.1:{}", first.client_port);
    let second = start(&["--socket-reuse-port", "--listen-client-urls", &url]);
    drop(second);
}
