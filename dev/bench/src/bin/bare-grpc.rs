//! A gRPC server that decodes puts, gets and transactions, and responds without storing anything.
//!
//! It shows what HTTP/2 and the kernel cost. Like MetaStore it has a thread for each core, and takes etcd's
//! `--listen-client-urls`; it ignores all other flags.

use std::io::Write as _;
use std::net::TcpListener;

use anyhow::{Context as _, Result, bail};
use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use metastore_proto::{etcdserverpb as pb, mvccpb};
use prost::Message;
use testkit::grpc::frame;
use tokio::io::BufReader;
use tokio::net::TcpStream;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PIPE_BYTES: usize = 16 << 10;

/// The value of every key, as long as those of the benchmarks.
const VALUE: &[u8] = &[b'v'; 256];
const HEADER: Option<pb::ResponseHeader> = Some(pb::ResponseHeader {
    cluster_id: u64::MAX,
    member_id: u64::MAX,
    revision: 100_000,
    raft_term: 2,
});

fn main() -> Result<()> {
    let flag = |word: String| word.strip_prefix("--listen-client-urls=http://").map(str::to_owned);
    let address = std::env::args().find_map(flag).context("--listen-client-urls is missing")?;
    let listener = TcpListener::bind(address)?;
    let mut threads = Vec::new();
    for _ in 0..std::thread::available_parallelism()?.get() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        threads.push(runtime.handle().clone());
        std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    }
    writeln!(std::io::stderr(), "{}", testkit::READY)?;
    for (socket, thread) in listener.incoming().zip(threads.iter().cycle()) {
        thread.spawn(serve(socket?));
    }
    Ok(())
}

async fn serve(socket: std::net::TcpStream) -> Result<()> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(1 << 20).initial_connection_window_size(8 << 20);
    let (reader, writer) = TcpStream::from_std(socket)?.into_split();
    // The library flushes after each response with a larger message. This pipe collects what it writes until it waits.
    #[expect(deprecated, reason = "another pipe would change the baseline of the benchmark")]
    let (collected, pipe) = tokio::io::simplex(PIPE_BYTES);
    tokio::spawn(async {
        let (mut collected, mut writer) = (BufReader::with_capacity(PIPE_BYTES, collected), writer);
        tokio::io::copy_buf(&mut collected, &mut writer).await
    });
    let mut connection = builder.handshake(tokio::io::join(reader, pipe)).await?;
    while let Some((request, respond)) = connection.accept().await.transpose()? {
        tokio::spawn(call(request, respond));
    }
    Ok(())
}

async fn call(request: Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Result<()> {
    let (head, mut body) = request.into_parts();
    let mut framed = BytesMut::new();
    while let Some(chunk) = body.data().await.transpose()? {
        body.flow_control().release_capacity(chunk.len())?;
        framed.extend_from_slice(&chunk);
    }
    anyhow::ensure!(framed.len() >= 5, "no message");
    let message = response(head.uri.path(), framed.freeze().slice(5..))?;
    let mut head = Response::new(());
    head.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    let mut stream = respond.send_response(head, false)?;
    stream.send_data(message, false)?;
    let status = (const { HeaderName::from_static("grpc-status") }, HeaderValue::from_static("0"));
    Ok(stream.send_trailers(HeaderMap::from_iter([status]))?)
}

fn response(path: &str, request: Bytes) -> Result<Bytes> {
    Ok(match path {
        "/etcdserverpb.KV/Put" => {
            pb::PutRequest::decode(request)?;
            encode(&pb::PutResponse { header: HEADER, prev_kv: None })
        }
        "/etcdserverpb.KV/Txn" => {
            pb::TxnRequest::decode(request)?;
            encode(&pb::TxnResponse { header: HEADER, succeeded: true, responses: Vec::new() })
        }
        "/etcdserverpb.KV/Range" => {
            let (key, value) = (pb::RangeRequest::decode(request)?.key, VALUE.into());
            let (create_revision, mod_revision, version, lease) = (1000, 1000, 1, 0);
            let found =
                mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease };
            encode(&pb::RangeResponse { header: HEADER, kvs: vec![found], more: false, count: 1 })
        }
        _ => bail!("unknown method {path}"),
    })
}

fn encode(message: &impl Message) -> Bytes {
    frame(message.encoded_len(), |frame| message.encode(frame).expect("the buffer grows"))
}
