//! What probes, metrics and clients get from a member without a quorum.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use prost::Message as _;
use testkit::grpc::{Call, Connection};
use testkit::http1;
use testkit::{PATIENCE, READY};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;

use crate::process::group::{Group, eventually};

const TIMING: [&str; 3] =
    ["--heartbeat-interval=20", "--election-timeout=200", "--request-timeout=500ms"];

fn serializable_get() -> pb::RangeRequest {
    pb::RangeRequest { key: "a".into(), serializable: true, ..pb::RangeRequest::default() }
}

fn assert_alive_and_not_ready(group: &Group) {
    let ports = group.ports[0];
    for port in [ports.client, ports.metrics] {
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
    assert_eq!(http1::get(ports.client, "/version").0, 200);
}

#[tokio::test]
async fn a_member_can_be_observed_at_its_first_start_after_losing_its_quorum_and_at_a_restart() {
    let mut group = Group::new(2, &TIMING);
    group.spawn(0, &[]);
    group.wait_for_ports(0).await;
    assert_alive_and_not_ready(&group);
    assert_eq!(http1::get(group.ports[0].client, "/config").0, 503, "no request waits for ever");
    assert!(!group.has_logged(0, READY));

    group.spawn(1, &[]);
    group.wait_for_line(0, READY);
    group.put(0, "a", "1").await;
    group.kill(1);
    eventually("no leader", async || group.status(0).await.leader == 0).await;
    assert_alive_and_not_ready(&group);
    let found = KvClient::new(group.channel(0)).range(serializable_get()).await;
    assert_eq!(found.expect("it needs no quorum").into_inner().count, 1);

    group.kill(0);
    group.spawn(0, &[]);
    group.wait_for_ports(0).await;
    assert_alive_and_not_ready(&group);
    assert!(!group.has_logged(0, READY));
    group.stop(0).await;
}

#[tokio::test]
async fn clients_wait_until_a_member_has_started() {
    let mut group = Group::new(2, &[TIMING[0], TIMING[1], "--request-timeout=1h"]);
    group.spawn(0, &[]);
    group.wait_for_ports(0).await;
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], group.ports[0].client));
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

    group.spawn(1, &[]);
    for socket in [&mut grpc, &mut settings] {
        let byte = tokio::time::timeout(PATIENCE, socket.read_u8()).await;
        byte.expect("the member starts").expect("the connection is open");
    }
}
