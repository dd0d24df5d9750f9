//! Clients that open many connections, connect and say nothing, or begin requests and do not finish them.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::Member;
use testkit::PATIENCE;
use testkit::Setup;
use testkit::client::put;
use testkit::grpc::{Call, Connection};
use testkit::http1;
use testkit::ports::free_ports;

/// More than the member may have open in either case.
const SILENT_COUNT: usize = 2000;
/// What they send: less than the beginning of a protocol.
const OPENINGS: [&[u8]; 5] =
    [b"", b"P", b"PRI * HTTP/2.0\r\n", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"GET / HTTP/1.1\r\n"];

/// A get whose answer is `OK`.
pub(crate) async fn get(connection: &Connection) {
    let request = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
    let requests = vec![request.encode_to_vec().into()];
    let path = "/etcdserverpb.KV/Range".to_owned();
    let reply = connection.call(&Call { path, requests, ..Call::default() }).await;
    assert_eq!(reply.code, Some(0), "{reply:?}");
}

fn raise_files_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .expect("raise the soft limit");
}

#[tokio::test]
async fn one_proxy_gets_more_connections_than_their_share_while_memory_is_free() {
    raise_files_limit();
    let [http, metrics] = free_ports();
    // The share of this limit is 1,536 connections, of which monitoring gets 192.
    let member = Member::start(&[
        "--max-memory-bytes=268435456",
        "--client-threads=2",
        &format!("--listen-client-http-urls=http://127.0.0.1:{http}"),
        &format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
    ]);
    let mut connections = Vec::new();
    for _ in 0..1500 {
        let mut socket = TcpStream::connect(("127.0.0.1", http)).expect("connect");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        socket.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").expect("send");
        let mut status = [0; 12];
        socket.read_exact(&mut status).expect("a response");
        assert_eq!(&status, b"HTTP/1.1 200", "after {} connections", connections.len());
        connections.push(socket);
    }
    member.kv().await.put(put("a", "1")).await.expect("memory is not scarce");
}

#[tokio::test]
async fn an_idle_connection_does_not_keep_the_memory_of_its_last_response() {
    const VALUE_BYTES: usize = 1 << 20;
    let member = Member::start(&[]);
    member.kv().await.put(put("a", &"v".repeat(VALUE_BYTES))).await.expect("put");
    let resident_mib = || resident_kib(member.process().id()) >> 10;
    let before_mib = resident_mib();
    let read = |_| {
        let mut socket = TcpStream::connect(("127.0.0.1", member.client_port)).expect("connect");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        socket.write_all(b"GET /kv/a HTTP/1.1\r\nHost: x\r\n\r\n").expect("send");
        socket.read_exact(&mut vec![0; VALUE_BYTES]).expect("the value");
        socket
    };
    let _idle: Vec<TcpStream> = (0..200).map(read).collect();
    let grown_mib = resident_mib().saturating_sub(before_mib);
    assert!(grown_mib < 100, "{grown_mib} MiB");
}

#[tokio::test]
async fn connections_that_do_not_begin_keep_nobody_out() {
    raise_files_limit();
    // What systemd gives, and a container that allows no more.
    for limits in ["ulimit -Sn 1024", "ulimit -n 1024"] {
        let member = Setup::new().after_shell_line(limits).start();
        let (client_port, peer_port) = (member.client_port, member.peer_port);
        let idle = Connection::open(([127, 0, 0, 1], client_port).into(), 1 << 20).await;
        let idle = idle.expect("connect");
        get(&idle).await;
        let connect = |opening: &&[u8]| {
            let mut socket = TcpStream::connect(("127.0.0.1", client_port)).expect("connect");
            // The member may have closed it already, to make space for the next ones.
            let _ = socket.write_all(opening);
            socket
        };
        let silent: Vec<TcpStream> =
            OPENINGS.iter().cycle().take(SILENT_COUNT).map(connect).collect();
        let put = async {
            member.kv().await.put(put("a", "1")).await.expect("put");
        };
        tokio::time::timeout(PATIENCE, put).await.expect("a place for the client");
        assert_eq!(http1::get(client_port, "/health").0, 200, "{limits}");
        assert_eq!(http1::get(peer_port, "/version").0, 200, "{limits}");
        tokio::time::timeout(PATIENCE, get(&idle)).await.expect("an idle client keeps its place");
        drop(silent);
    }
}

/// Streams of a client that never finishes its requests, and the bytes of each: twice what it may take together, so that
/// thousands of frames arrive on streams that have been refused.
const UNFINISHED_COUNT: usize = 10_000;
const UNFINISHED_BYTES: usize = 30 << 10;
const GROWTH_MIB_MAX: u64 = 256;

#[tokio::test]
async fn requests_that_are_never_finished_take_bounded_memory() {
    let member = Member::start(&["--max-memory-bytes=734003200"]);
    let resident_mib = || resident_kib(member.process().id()) >> 10;
    let before_mib = resident_mib();
    let address = ([127, 0, 0, 1], member.client_port).into();
    let connection = Connection::open(address, 1 << 20).await.expect("connect");
    let request = put("a", &"v".repeat(UNFINISHED_BYTES)).encode_to_vec();
    let mut unfinished = Vec::new();
    for _ in 0..UNFINISHED_COUNT {
        let mut stream = connection.begin("/etcdserverpb.KV/Put", &[]).await.expect("a stream");
        stream.send(&request);
        unfinished.push(stream);
    }
    // A refused stream frees some memory, so a few of the last ones may fit.
    let last = &mut unfinished[UNFINISHED_COUNT - 200..];
    let answers = last.iter_mut().map(|stream| Box::pin(stream.next()));
    let first_answer = futures_util::future::select_all(answers);
    let (_, index, _) = tokio::time::timeout(PATIENCE, first_answer).await.expect("one is refused");
    let reply = &last[index].reply;
    assert_eq!(reply.text, "etcdserver: too many requests", "{reply:?}");
    let grown_mib = resident_mib().saturating_sub(before_mib);
    assert!(grown_mib <= GROWTH_MIB_MAX, "{grown_mib} MiB");
    member.kv().await.put(put("a", "1")).await.expect("others are served");
}

#[tokio::test]
async fn the_headers_of_unfinished_requests_count_as_their_memory() {
    let flags = ["--max-in-flight-bytes-per-connection=16777216"];
    let member = Member::start(&flags);
    let address = ([127, 0, 0, 1], member.client_port).into();
    let connection = Connection::open(address, 1 << 20).await.expect("connect");
    let path = format!("/etcdserverpb.KV/Put?{}", "x".repeat(50_000));
    let mut unfinished = Vec::new();
    for _ in 0..400 {
        unfinished.push(connection.begin(&path, &[]).await.expect("a stream"));
    }
    let answers = unfinished.iter_mut().map(|stream| Box::pin(stream.next()));
    let first_answer = futures_util::future::select_all(answers);
    let (_, index, _) = tokio::time::timeout(PATIENCE, first_answer).await.expect("one is refused");
    let reply = &unfinished[index].reply;
    assert_eq!(reply.text, "etcdserver: too many requests", "{reply:?}");
    member.kv().await.put(put("a", "1")).await.expect("others are served");
}

pub(crate) fn resident_kib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a line");
    resident.trim().trim_end_matches(" kB").parse().expect("a number")
}
