//! Clients that send what HTTP/2 has and nobody needs in such numbers. The member closes their connections, and serves others
//! meanwhile. With default flags, it serves the bursts of honest clients that look alike.

use std::io;
use std::time::Instant;

use metastore_proto::etcdserverpb::LeaseKeepAliveRequest;
use prost::Message as _;
use testkit::Member;
use testkit::PATIENCE;
use testkit::Setup;
use testkit::grpc::{Call, Connection};
use testkit::http1;
use testkit::metrics::{samples, value};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::process::connections::{get, resident_kib};

const PREFACE_AND_SETTINGS: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";

/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
/// Flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const RANGE: &str = "/etcdserverpb.KV/Range";
const GRPC: &str = "application/grpc";

/// An empty message of gRPC.
const MESSAGE: &[u8] = &[0; 5];

/// One more than this, and a client loses its connection.
const RESET_STREAMS_MAX: usize = 10;
/// Frames of a flood: far more than any limit.
const FLOOD_FRAMES: usize = 1000;
/// Floods of each kind, one after the other.
const FLOODS: usize = 50;

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// Headers that do not end.
    Continuations,
    /// A request without bytes, which does not end.
    EmptyFrames,
    /// Requests that are cancelled at once.
    Resets,
}

impl Kind {
    /// The beginning of a connection with so many of the frames in question, and a whole request at the end.
    fn bytes(self, count: usize) -> Vec<u8> {
        let headers = headers_of_a_post(RANGE, GRPC);
        let mut bytes = PREFACE_AND_SETTINGS.to_vec();
        match self {
            Kind::Continuations => {
                bytes.extend(frame(HEADERS, 0, 1, &headers));
                bytes.extend(frame(CONTINUATION, 0, 1, b"").repeat(count));
                bytes.extend(frame(CONTINUATION, END_HEADERS, 1, b""));
                bytes.extend(frame(DATA, END_STREAM, 1, MESSAGE));
            }
            Kind::EmptyFrames => {
                bytes.extend(frame(HEADERS, END_HEADERS, 1, &headers));
                bytes.extend(frame(DATA, 0, 1, b"").repeat(count));
                bytes.extend(frame(DATA, END_STREAM, 1, MESSAGE));
            }
            Kind::Resets => {
                const CANCEL: [u8; 4] = [0, 0, 0, 8];
                let mut streams = (1..).step_by(2);
                for stream in streams.by_ref().take(count) {
                    bytes.extend(frame(HEADERS, END_HEADERS, stream, &headers));
                    bytes.extend(frame(RESET, 0, stream, &CANCEL));
                }
                let last = streams.next().expect("there are more");
                bytes.extend(frame(HEADERS, END_HEADERS, last, &headers));
                bytes.extend(frame(DATA, END_STREAM, last, MESSAGE));
            }
        }
        bytes
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [high, low] = u16::try_from(payload.len()).expect("short").to_be_bytes();
    [&[0, high, low, kind, flags][..], &stream.to_be_bytes(), payload].concat()
}

/// `POST` and `http` have numbers, and so have the names of the other headers.
fn headers_of_a_post(path: &str, content_type: &str) -> Vec<u8> {
    let mut bytes = vec![0x83, 0x86];
    for (name, value) in [(&[4][..], path), (&[1], "a"), (&[0x0f, 0x10], content_type)] {
        bytes.extend(name);
        bytes.push(u8::try_from(value.len().min(127)).expect("short"));
        if let Some(rest) = value.len().checked_sub(127) {
            prost::encode_length_delimiter(rest, &mut bytes).expect("it grows");
        }
        bytes.extend(value.as_bytes());
    }
    bytes
}

/// Whether a request is answered after so many frames. Otherwise the member closes the connection.
async fn is_served_after(port: u16, kind: Kind, count: usize) -> bool {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.expect("connect");
    // The member may have closed it before the end.
    let _ = socket.write_all(&kind.bytes(count)).await;
    let served = async {
        loop {
            match next_kind(&mut socket).await {
                Ok(HEADERS) => return true,
                Ok(_) => {}
                Err(_) => return false,
            }
        }
    };
    tokio::time::timeout(PATIENCE, served).await.expect("an answer, or the end of the connection")
}

/// The type of the next frame.
async fn next_kind(socket: &mut TcpStream) -> io::Result<u8> {
    let mut head = [0; 9];
    socket.read_exact(&mut head).await?;
    let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
    socket.read_exact(&mut payload).await?;
    Ok(head[3])
}

#[tokio::test]
async fn floods_of_frames_end_the_connection_and_others_are_served() {
    let resets = format!("--max-reset-streams={RESET_STREAMS_MAX}");
    let member = Member::start(&[&resets]);
    let port = member.client_port;
    let honest = Connection::open(([127, 0, 0, 1], port).into(), 1 << 20).await.expect("connect");
    for kind in [Kind::Continuations, Kind::EmptyFrames, Kind::Resets] {
        assert!(is_served_after(port, kind, 3).await, "a few of them are no flood: {kind:?}");
        let floods = tokio::spawn(async move {
            for _ in 0..FLOODS {
                assert!(!is_served_after(port, kind, FLOOD_FRAMES).await, "{kind:?}");
            }
        });
        loop {
            tokio::time::timeout(PATIENCE, get(&honest)).await.expect("others are served");
            if floods.is_finished() {
                break;
            }
        }
        floods.await.expect("each connection was closed");
    }
    await_refusals(port, "frames", 3 * FLOODS);
}

/// A member that was paused finds each call together with its cancellation.
#[tokio::test]
async fn a_backlog_of_calls_that_have_timed_out_neither_ends_nor_slows_their_connection() {
    let member = Member::start(&[]);
    assert!(is_served_after(member.client_port, Kind::Resets, 15_000).await);
    let (_, metrics) = http1::get(member.client_port, "/metrics");
    let mut refusals = samples(&metrics).filter(|(name, _)| name.contains("metastore_refused"));
    assert_eq!(refusals.find(|(_, count)| *count > 0.0), None);
}

#[tokio::test]
async fn a_client_renews_tens_of_thousands_of_leases_at_once() {
    const LEASES: i64 = 40_000;
    let member = Member::start(&[]);
    let address = ([127, 0, 0, 1], member.client_port).into();
    let connection = Connection::open(address, 1 << 16).await.expect("connect");
    let renewal = |number| LeaseKeepAliveRequest { id: i64::MAX - number }.encode_to_vec().into();
    let path = "/etcdserverpb.Lease/LeaseKeepAlive".to_owned();
    let call = Call { path, requests: (0..LEASES).map(renewal).collect(), ..Call::default() };
    let reply = connection.call(&call).await;
    assert_eq!((reply.code, reply.broken), (Some(0), None));
}

#[tokio::test]
async fn requests_with_too_large_headers_are_counted() {
    let member = Member::start(&["--max-header-bytes=8192"]);
    let (port, long) = (member.client_port, "x".repeat(9000));
    let call = Call {
        path: RANGE.to_owned(),
        headers: vec![("token".to_owned(), long.clone().into())],
        ..Call::default()
    };
    let connection =
        Connection::open(([127, 0, 0, 1], port).into(), 1 << 20).await.expect("connect");
    assert_eq!(connection.call(&call).await.text, "etcdserver: headers exceed --max-header-bytes");
    get(&connection).await;
    // The member closes a connection of HTTP/1, so the client may get no answer.
    let _ = http1::try_send(port, "GET /health", &format!("token: {long}\r\n"), "");
    await_refusals(port, "headers", 2);
}

#[tokio::test]
async fn unfinished_requests_do_not_keep_the_buffers_that_they_were_read_from() {
    const STREAMS: u32 = 2000;
    const UNKNOWN_KIND: u8 = 0xf0;
    let padding = "x".repeat(16_000);
    // The HTTP library cuts a path at `#`, so the member does not see the padding.
    let padded = |path| format!("{path}#{padding}");
    let grown_kib = async |path: &str, content_type, frames: &[(u8, &[u8])]| {
        // Otherwise the pages that the startup has freed count for one more second.
        let member = Setup::new().envs([("MIMALLOC_PURGE_DELAY", "0")]).start();
        let mut socket =
            TcpStream::connect(("127.0.0.1", member.client_port)).await.expect("connect");
        socket.write_all(PREFACE_AND_SETTINGS).await.expect("sent");
        let before_kib = resident_kib(member.process().id());
        for stream in (1..2 * STREAMS).step_by(2) {
            let headers = headers_of_a_post(path, content_type);
            let mut bytes = frame(HEADERS, END_HEADERS, stream, &headers);
            bytes.extend(frames.iter().flat_map(|(kind, bytes)| frame(*kind, 0, stream, bytes)));
            bytes.extend(frame(PING, 0, 0, &[0; 8]));
            socket.write_all(&bytes).await.expect("sent");
            loop {
                match next_kind(&mut socket).await.expect("a frame") {
                    PING => break,
                    kind => assert!(kind != HEADERS && kind != RESET, "the request has ended"),
                }
            }
        }
        resident_kib(member.process().id()).saturating_sub(before_kib)
    };
    let (json_path, json) = ("/v3/kv/range", "application/json");
    let grpc_kib = grown_kib(RANGE, GRPC, &[]).await;
    let json_kib = grown_kib(json_path, json, &[]).await;
    let message = (DATA, &b"\0\0\0\0\x03\x0a\x01a"[..]);
    let noise = (UNKNOWN_KIND, padding.as_bytes());
    for (case, kib, plain_kib) in [
        ("gRPC, path", grown_kib(&padded(RANGE), GRPC, &[]).await, grpc_kib),
        ("gRPC, message", grown_kib(RANGE, GRPC, &[message, noise]).await, grpc_kib),
        ("JSON, path", grown_kib(&padded(json_path), json, &[]).await, json_kib),
        ("JSON, body", grown_kib(json_path, json, &[(DATA, b"{"), noise]).await, json_kib),
    ] {
        let more_kib_each = kib.saturating_sub(plain_kib) / u64::from(STREAMS);
        assert!(more_kib_each < 4, "{case}: {more_kib_each} KiB more for each stream");
    }
}

/// Waits for this count of refusals: a connection may be counted after its end.
fn await_refusals(port: u16, limit: &str, count: usize) {
    let name = format!("metastore_refused_total{{limit=\"{limit}\"}}");
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (_, metrics) = http1::get(port, "/metrics");
        if value(&metrics, &name) == Some(count as f64) {
            break;
        }
        assert!(Instant::now() < deadline, "{name} is not {count} in\n{metrics}");
    }
}

#[tokio::test]
async fn a_flood_below_the_limits_of_a_connection_is_slowed_down() {
    let member = Member::start(&["--max-useless-frames-per-second=1"]);
    assert!(is_served_after(member.client_port, Kind::EmptyFrames, 90).await);
    let is_throttled = || {
        let (_, metrics) = http1::get(member.client_port, "/metrics");
        samples(&metrics).any(|(name, value)| name.contains("useless_frames") && value > 0.0)
    };
    assert!(!is_throttled());
    assert!(is_served_after(member.client_port, Kind::EmptyFrames, 90).await);
    assert!(is_throttled());
}

#[tokio::test]
async fn a_client_that_pings_too_often_is_told_so_if_a_flag_limits_pings() {
    const GOAWAY: u8 = 7;
    for (flags, expected) in [(&[][..], PING), (&["--grpc-keepalive-min-time=1h"], GOAWAY)] {
        let member = Member::start(flags);
        let mut socket =
            TcpStream::connect(("127.0.0.1", member.client_port)).await.expect("connect");
        socket.write_all(PREFACE_AND_SETTINGS).await.expect("sent");
        let last_answer = async {
            for _ in 0..10 {
                socket.write_all(&frame(PING, 0, 0, &[0; 8])).await.expect("sent");
                loop {
                    match next_kind(&mut socket).await.expect("a whole frame") {
                        PING => break,
                        GOAWAY => return GOAWAY,
                        _ => {}
                    }
                }
            }
            PING
        };
        assert_eq!(tokio::time::timeout(PATIENCE, last_answer).await, Ok(expected), "{flags:?}");
    }
}
