//! Client addresses: `localhost`, Unix sockets, several addresses. The place of the log.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use metastore_proto::etcdserverpb as pb;
use testkit::Member;
use testkit::client::put;
use testkit::http1;
use testkit::ports::free_ports;
use testkit::programs::bare;
use testkit::programs::metastore;

use crate::process::member::await_ready;

#[test]
fn localhost_is_a_valid_address() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let client_url = format!("http://localhost:{client}");
    let peer_url = format!("http://localhost:{peer}");
    let mut command = bare(metastore(), folder.path());
    command
        .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
        .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
        .args(["--initial-cluster", &format!("default={peer_url}")]);
    let (mut running, _) = await_ready(&mut command).expect("it starts");
    assert_eq!(http1::get(client, "/health").0, 200);
    TcpStream::connect(("127.0.0.1", peer)).expect("it listens for members");
    assert_eq!(running.terminate().expect("it ends").code(), Some(0));
}

#[test]
fn a_unix_socket_serves_clients_beside_a_tcp_address() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let mut arguments = crate::process::member::command(folder.path(), client, peer);
    let socket = folder.path().join("clients.sock");
    let both = format!("unix://{},http://127.0.0.1:{client}", socket.display());
    arguments.args(["--listen-client-urls", &both]);
    for _ in 0..2 {
        // The second start replaces the socket file that the killed process has left.
        let (mut running, _) = await_ready(&mut arguments).expect("it starts");
        let stream = UnixStream::connect(&socket).expect("connect");
        let response = http1::exchange(stream, &http1::request("GET /health", "", ""));
        assert_eq!(response.expect("a response").status, 200);
        assert_eq!(http1::get(client, "/health").0, 200, "the other address serves as well");
        running.kill();
    }
}

#[tokio::test]
async fn the_log_can_be_on_another_disk() {
    let outside = tempfile::tempdir().expect("make a folder");
    let folder = outside.path().join("log");
    let member = Member::start(&["--wal-dir", folder.to_str().expect("text")]);
    member.kv().await.put(put("a", "1")).await.expect("put");
    let mut member = member.stopped().await;
    assert!(folder.read_dir().expect("it was created").count() > 0);
    // The member finds it without the flag as well.
    member.set_flags(&[]).serve();
    let range = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
    let found = member.kv().await.range(range).await.expect("range").into_inner();
    assert_eq!(found.kvs[0].value, "1");
}
