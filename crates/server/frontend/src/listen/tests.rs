//! Sockets, protocols and the end, over real connections.

use std::io;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use api::ClusterApi;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest};
use telemetry::shutdown::Shutdown;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::grpc::Services;
use crate::test_server::TestServer;

async fn http1(port: u16, request: &str) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.expect("the member listens");
    socket.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.expect("text");
    answer
}

#[tokio::test]
async fn http_and_grpc_share_the_port() {
    let member = TestServer::start().await;
    let mut kv = KvClient::new(member.channel().await);
    kv.put(PutRequest { key: "a".into(), ..Default::default() }).await.expect("put");
    let request = "GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let answer = http1(member.port, request).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(answer.ends_with("{\"health\":\"true\",\"reason\":\"\"}"), "{answer}");
}

#[tokio::test]
async fn a_proxy_may_add_header_fields_to_a_hundred_of_its_client() {
    let member = TestServer::start().await;
    let fields = "Via: 1.1 proxy\r\n".repeat(120);
    let request = format!("GET /health HTTP/1.1\r\nHost: a\r\n{fields}Connection: close\r\n\r\n");
    let answer = http1(member.port, &request).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
}

#[tokio::test]
async fn a_request_without_host_is_a_bad_one() {
    let member = TestServer::start().await;
    let answer = http1(member.port, "GET /health HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{answer}");
}

/// The beginning of a connection, and a request: `Status` as etcdctl 3.4 sends it with `--endpoints
/// http://127.0.0.1:24790`, and the first headers of the same from the Go client 3.5.0.
const PREFACE_AND_SETTINGS: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
const STATUS_OF_A_URL: &[u8] = b"\x83\x86\x45\x97\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\xa0\x66\xa9\x25\
    \xa8\x75\x10\xac\x6e\x48\xd3\x6a\x3f\x41\x90\x9d\x29\xae\xe3\x0c\x04\x4e\xae\x05\xc0\xb8\x6e\x09\xa7\x5f\
    \x07\x5f\x8b\x1d\x75\xd0\x62\x0d\x26\x3d\x4c\x4d\x65\x64";
const STATUS_OF_INITIALLY: &[u8] = b"\x83\x86\x45\x97\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\xa0\x66\xa9\
    \x25\xa8\x75\x10\xac\x6e\x48\xd3\x6a\x3f\x41\x9c\xff\xa3\x54\x64\x98\x74\x51\xea\x0f\xfd\xce\x94\xd7\x71\
    \x86\x02\x27\x57\x02\xe0\x5c\x37\x04\xd3\xaf\x87\xff\x9f\x5f\x8b\x1d\x75\xd0\x62\x0d\x26\x3d\x4c\x4d\x65\
    \x64";
/// The same headers again: numbers in the table of those sent before.
const SAME_HEADERS: &[u8] = b"\x83\x86\xc0\xbf\xbe";

#[tokio::test]
async fn requests_with_the_authorities_of_old_clients_are_served() {
    let member = TestServer::start().await;
    for headers in [STATUS_OF_A_URL, STATUS_OF_INITIALLY] {
        let mut socket =
            TcpStream::connect(("127.0.0.1", member.port)).await.expect("the member listens");
        socket.write_all(PREFACE_AND_SETTINGS).await.expect("sent");
        for (stream, headers) in [(1, headers), (3, SAME_HEADERS)] {
            let length = u8::try_from(headers.len()).expect("short");
            let head = [0, 0, length, HEADERS, 4, 0, 0, 0, stream];
            let empty_message = [0, 0, 5, 0, 1, 0, 0, 0, stream, 0, 0, 0, 0, 0];
            let request = [&head[..], headers, &empty_message].concat();
            socket.write_all(&request).await.expect("sent");
            let answer = tokio::time::timeout(PATIENCE, first_answer(&mut socket, stream)).await;
            let (kind, first_byte) = answer.expect("in time");
            // Number 8 of the fixed table: `:status: 200`.
            assert_eq!((kind, first_byte), (HEADERS, 0x88), "{headers:x?}");
        }
    }
}

const HEADERS: u8 = 1;
const PATIENCE: Duration = Duration::from_secs(10);

/// The type and first byte of the first frame on a stream.
async fn first_answer(socket: &mut TcpStream, stream: u8) -> (u8, u8) {
    loop {
        let (head, payload) = next_frame(socket).await;
        if head[8] == stream {
            return (head[3], payload[0]);
        }
    }
}

async fn next_frame(socket: &mut TcpStream) -> ([u8; 9], Vec<u8>) {
    let mut head = [0; 9];
    socket.read_exact(&mut head).await.expect("a frame");
    let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
    socket.read_exact(&mut payload).await.expect("the rest of it");
    (head, payload)
}

#[tokio::test]
async fn a_request_that_comes_too_late_is_not_answered_with_a_reset() {
    const PING: u8 = 6;
    const GO_AWAY: u8 = 7;
    let member = TestServer::start().await;
    let mut socket =
        TcpStream::connect(("127.0.0.1", member.port)).await.expect("the member listens");
    socket.write_all(PREFACE_AND_SETTINGS).await.expect("sent");
    next_frame(&mut socket).await;
    member.shutdown.draining.cancel();
    // The first message announces the end, the last one names the last request that is executed: none.
    let last = loop {
        let (head, payload) = next_frame(&mut socket).await;
        match head[3] {
            PING => {
                let answer = [&[0, 0, 8, PING, 1, 0, 0, 0, 0][..], &payload].concat();
                socket.write_all(&answer).await.expect("sent");
            }
            GO_AWAY if payload[..4] != [0x7f, 0xff, 0xff, 0xff] => break payload,
            _ => {}
        }
    };
    assert_eq!(last[..8], [0; 8]);
    let length = u8::try_from(STATUS_OF_INITIALLY.len()).expect("short");
    let request = [&[0, 0, length, HEADERS, 5, 0, 0, 0, 1], STATUS_OF_INITIALLY].concat();
    for _ in 0..10 {
        socket.write_all(&request).await.expect("the client may not have read the message");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_stale_unix_socket_is_replaced_and_a_file_is_not() {
    let member = TestServer::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("client.sock");
    drop(UnixListener::bind(&path).expect("an earlier run"));
    let address = config::BindAddress::Unix(path.clone());
    let bound = Bound::bind(&address, false).expect("bound");

    let shutdown = Shutdown::default();
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    let grpc = Some(Services::new(Arc::clone(&api), shutdown.clone()));
    let routes = Routes { grpc, http: crate::http::router(api, crate::http::Origins::all(), None) };
    let settings = ListenSettings {
        threads: 1,
        grace: Duration::ZERO,
        ..ListenSettings::new(&member.handle.config(), member.handle.admission())
    };
    let frontend = Frontend::start(
        vec![Endpoint { bound, routes, tls: None, plain_routes: None, tenants: None }],
        &shutdown,
        &settings,
    );
    let frontend = frontend.expect("started");
    let socket_path = path.clone();
    let endpoint = tonic::transport::Endpoint::from_static("http://localhost");
    let connector = tower::service_fn(move |_| {
        let path = socket_path.clone();
        async move {
            let socket = tokio::net::UnixStream::connect(path).await?;
            Ok::<_, io::Error>(hyper_util::rt::TokioIo::new(socket))
        }
    });
    let channel = endpoint.connect_with_connector(connector).await.expect("connected");
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    KvClient::new(channel).range(range).await.expect("range");

    shutdown.draining.cancel();
    let joined = tokio::task::spawn_blocking(move || frontend.join());
    tokio::time::timeout(Duration::from_secs(10), joined).await.expect("in time").expect("joined");
    assert!(!path.exists(), "the socket file stays behind");

    std::fs::write(&path, "precious").expect("written");
    Bound::bind(&address, false).expect_err("a file is in the way");
    assert_eq!(std::fs::read_to_string(&path).expect("still there"), "precious");
}

#[tokio::test]
async fn a_panic_fails_its_own_http_request_only() {
    async fn defect() -> &'static str {
        panic!("a defect, made on purpose")
    }
    let http = Router::new()
        .route("/defect", axum::routing::get(defect))
        .route("/", axum::routing::get(async || "fine"));
    let config = config::Config::from_flags(&[]).expect("the defaults").config;
    let settings = ListenSettings {
        threads: 1,
        ..ListenSettings::new(
            &config,
            api::limits::memory_budget::MemoryBudget::default().admission(),
        )
    };
    let bound = bind(([127, 0, 0, 1], 0)).expect("a free port");
    let port = bound.port().expect("a port");
    let (shutdown, routes) = (Shutdown::default(), Routes { grpc: None, http });
    let endpoints = vec![Endpoint { bound, routes, tls: None, plain_routes: None, tenants: None }];
    let frontend = Frontend::start(endpoints, &shutdown, &settings).expect("started");
    // Both requests are on one connection.
    let requests = "GET /defect HTTP/1.1\r\nHost: a\r\n\r\n\
                    GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let answers = http1(port, requests).await;
    assert!(answers.starts_with("HTTP/1.1 500 Internal Server Error\r\n"), "{answers}");
    assert!(answers.ends_with("fine"), "{answers}");
    shutdown.draining.cancel();
    shutdown.closed.cancel();
    tokio::task::spawn_blocking(move || frontend.join()).await.expect("joined");
}

#[tokio::test]
async fn a_connection_that_idles_does_not_hold_back_the_end() {
    let mut member = TestServer::start().await;
    let silent = TcpStream::connect(("127.0.0.1", member.port)).await.expect("connected");
    let idle = member.channel().await;
    KvClient::new(idle.clone())
        .range(RangeRequest { key: "a".into(), ..Default::default() })
        .await
        .expect("range");
    member.shutdown.draining.cancel();
    let frontend = member.frontend.take().expect("running");
    let joined = tokio::task::spawn_blocking(move || frontend.join());
    tokio::time::timeout(Duration::from_secs(10), joined).await.expect("in time").expect("joined");
    let again = TcpStream::connect(("127.0.0.1", member.port)).await;
    assert!(again.is_err(), "the address is still taken");
    drop((silent, idle));
}

fn bind(address: impl Into<std::net::SocketAddr>) -> Result<Bound, BindError> {
    Bound::bind(&config::BindAddress::Tcp(address.into()), false)
}

#[test]
fn a_taken_port_is_an_error_that_names_it() {
    let first = bind(([127, 0, 0, 1], 0)).expect("a free port");
    let port = first.port().expect("a port");
    let error = bind(([127, 0, 0, 1], port)).expect_err("taken");
    assert_eq!(error.to_string(), format!("listen on 127.0.0.1:{port}"));
}

#[test]
fn every_address_means_both_families() {
    let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    if !has_ipv6 {
        testkit::programs::skipped::<()>("this machine has no IPv6");
    }

    for ip in ["0.0.0.0", "::"] {
        let ip: std::net::IpAddr = ip.parse().expect("an address");
        if ip.is_ipv6() && !has_ipv6 {
            continue;
        }
        let bound = bind((ip, 0)).expect("a free port");
        let port = bound.port().expect("a port");
        let reached = std::net::TcpStream::connect(("127.0.0.1", port));
        reached.unwrap_or_else(|error| panic!("{ip} by IPv4: {error}"));
        if has_ipv6 {
            let reached = std::net::TcpStream::connect(("::1", port));
            reached.unwrap_or_else(|error| panic!("{ip} by IPv6: {error}"));
        }
    }
    let bound = bind(([127, 0, 0, 1], 0)).expect("a free port");
    let port = bound.port().expect("a port");
    assert!(std::net::TcpStream::connect(("::1", port)).is_err(), "one address means one");
}

#[test]
fn a_port_is_shared_only_by_those_who_ask_for_it() {
    let address = |port| config::BindAddress::Tcp(([127, 0, 0, 1], port).into());
    let first = Bound::bind(&address(0), true).expect("a free port");
    let port = first.port().expect("a port");
    Bound::bind(&address(port), true).expect("shared");
    Bound::bind(&address(port), false).expect_err("not shared");
}
