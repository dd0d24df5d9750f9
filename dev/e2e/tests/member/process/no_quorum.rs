//! What probes, metrics and clients get from a member without a quorum.

use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::grpc::{Call, Connection};
use testkit::ports::free_ports;
use testkit::{Cluster, Member, PATIENCE, READY, Setup, eventually, http1};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;

const TIMING: [&str; 3] =
    ["--heartbeat-interval=20", "--election-timeout=200", "--request-timeout=500ms"];

fn serializable_get() -> pb::RangeRequest {
    pb::RangeRequest { key: "a".into(), serializable: true, ..pb::RangeRequest::default() }
}

/// Two members that are not started yet, and the port for the metrics of the first.
fn two_members(flags: &[&str]) -> (Cluster, u16) {
    let setup = Setup::new().flags(["--log-segment-bytes=1048576"]).flags(TIMING);
    let mut cluster = Cluster(setup.flags(flags).build_cluster(2));
    let [metrics_port] = free_ports();
    cluster[0].add_flag(format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}"));
    (cluster, metrics_port)
}

/// Waits until a member has bound its addresses, of which that for metrics is the last.
async fn wait_for_ports(metrics_port: u16) {
    let address = ("127.0.0.1", metrics_port);
    eventually("the member listens", async || TcpStream::connect(address).await.is_ok()).await;
}

fn assert_alive_and_not_ready(member: &Member, metrics_port: u16) {
    for port in [member.client_port, metrics_port] {
        for (path, status) in [
            ("/livez", 200),
            ("/health?serializable=true", 200),
            ("/readyz", 503),
            ("/health", 503),
        ] {
            assert_eq!(http1::get(port, path).0, status, "{path}");
        }
        assert!(http1::get(port, "/metrics").1.contains("\netcd_server_has_leader 0\n"));
    }
    assert_eq!(http1::get(member.client_port, "/version").0, 200);
}

#[tokio::test]
async fn a_member_can_be_observed_at_its_first_start_after_losing_its_quorum_and_at_a_restart() {
    let (mut cluster, metrics_port) = two_members(&[]);
    cluster.spawn(0, &[]);
    wait_for_ports(metrics_port).await;
    assert_alive_and_not_ready(&cluster[0], metrics_port);
    assert_eq!(http1::get(cluster[0].client_port, "/config").0, 503, "no request waits for ever");
    assert!(!cluster[0].log().contains(READY));

    cluster.spawn(1, &[]);
    cluster[0].wait_for_line(READY);
    cluster.put_eventually(0, "a", "1").await;
    cluster[1].kill();
    eventually("no leader", async || cluster.status(0).await.leader == 0).await;
    assert_alive_and_not_ready(&cluster[0], metrics_port);
    let found = cluster[0].kv().await.range(serializable_get()).await;
    assert_eq!(found.expect("it needs no quorum").into_inner().count, 1);

    cluster[0].kill();
    cluster.spawn(0, &[]);
    wait_for_ports(metrics_port).await;
    assert_alive_and_not_ready(&cluster[0], metrics_port);
    assert!(!cluster[0].log().contains(READY));
    cluster.stop(0).await;
}

#[tokio::test]
async fn clients_wait_until_a_member_has_started() {
    let (mut cluster, metrics_port) = two_members(&["--request-timeout=1h"]);
    cluster.spawn(0, &[]);
    wait_for_ports(metrics_port).await;
    let address = cluster.address(0);
    // As a gRPC client of Go: the preface and empty settings, and no call before the settings of the server.
    let mut grpc = TcpStream::connect(address).await.expect("connect");
    grpc.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("send");
    let mut settings = TcpStream::connect(address).await.expect("connect");
    settings.write_all(b"GET /config HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("send");

    // This client does not wait for the settings.
    let eager = Connection::open(address, 1 << 20).await.expect("connect");
    let call = Call {
        path: "/etcdserverpb.KV/Range".to_owned(),
        requests: vec![serializable_get().encode_to_vec().into()],
        headers: vec![("grpc-timeout".to_owned(), "200m".into())],
        ..Call::default()
    };
    let reply = tokio::time::timeout(PATIENCE, eager.call(&call)).await.expect("a response");
    assert_eq!(reply.code, Some(Code::DeadlineExceeded as i32), "{reply:?}");
    for socket in [&grpc, &settings] {
        socket.try_read(&mut [0]).expect_err("the member has sent nothing");
    }

    cluster.spawn(1, &[]);
    for socket in [&mut grpc, &mut settings] {
        let byte = tokio::time::timeout(PATIENCE, socket.read_u8()).await;
        byte.expect("the member starts").expect("the connection is open");
    }
}
