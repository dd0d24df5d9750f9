//! A member with RocksDB under a low limit on open files.

use std::io::Write as _;
use std::net::TcpStream;

use metastore_proto::etcdserverpb as pb;
use testkit::Setup;
use testkit::client::put;
use testkit::ports::free_ports;

const FILES_MAX: usize = 260;
/// With the connections that the member once accepted under this limit, these are too many.
const TABLES: usize = 150;

#[tokio::test]
async fn connections_to_all_listeners_leave_files_for_the_data() {
    let [metrics] = free_ports();
    let member = Setup::new()
        .after_shell_line(&format!("ulimit -n {FILES_MAX}"))
        .flags([format!("--listen-metrics-urls=http://127.0.0.1:{metrics}")])
        .flags(["--engine=rocksdb", "--rocksdb-write-buffer-bytes=1048576", "--client-threads=1"])
        .flags(["--max-connections-per-source=1000", "--unsafe-no-fsync"])
        .start();
    let ports = [member.client_port, member.peer_port, metrics];
    let mut kv = member.kv().await;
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
