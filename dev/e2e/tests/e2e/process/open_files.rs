//! A member with RocksDB under a low limit on open files.

use std::io::Write as _;
use std::net::TcpStream;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::ports::on_free_ports;
use tonic::transport::Endpoint;

use crate::process::member::{await_ready, bare, command, put};

const FILES_MAX: usize = 260;
/// With the connections that the member once accepted under this limit, these are too many.
const TABLES: usize = 150;

#[tokio::test]
async fn connections_to_all_listeners_leave_files_for_the_data() {
    let folder = tempfile::tempdir().expect("make a directory");
    let (_running, ports) = on_free_ports(|ports @ [client, peer, metrics]| {
        let member = command(folder.path(), client, peer);
        let mut shell = bare("/bin/sh".as_ref(), folder.path());
        shell
            .args(["-c", &format!("ulimit -n {FILES_MAX} && exec \"$0\" \"$@\"")])
            .arg(member.get_program())
            .args(member.get_args())
            .arg(format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"))
            .args([
                "--engine=rocksdb",
                "--rocksdb-write-buffer-bytes=1048576",
                "--client-threads=1",
            ])
            .args(["--max-connections-per-source=1000", "--unsafe-no-fsync"]);
        await_ready(&mut shell).map(|(running, _)| (running, ports))
    })
    .unwrap_or_else(|error| panic!("{error}"));
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{}", ports[0]));
    let mut kv = KvClient::new(endpoint.expect("an address").connect().await.expect("connect"));
    kv.put(put("first", "")).await.expect("the connection has its slot");

    let connect = |port| {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("connect");
        socket.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").expect("send");
        socket
    };
    let _connections: Vec<_> = ports.repeat(120).into_iter().map(connect).collect();
    // Each value fills the write buffer, and so becomes a table file.
    let value = "v".repeat(1 << 20);
    for number in 0..TABLES {
        kv.put(put(&format!("k{number}"), &value)).await.expect("put");
    }
    for number in 0..TABLES {
        let get = pb::RangeRequest { key: format!("k{number}").into(), ..Default::default() };
        assert_eq!(kv.range(get).await.expect("get").into_inner().count, 1);
    }
}
