//! `make cluster`: three members in the foreground.

use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::ports::PortBlock;
use testkit::programs::metastore;
use testkit::{Follow, PATIENCE, READY, Running};

/// The script. If a test fails, it has to end its members.
struct Script(Running);

impl Drop for Script {
    fn drop(&mut self) {
        self.0.terminate();
    }
}

impl Script {
    fn next_line(&self) -> String {
        self.0.next_line(Instant::now() + PATIENCE).expect("another line")
    }
}

#[test]
fn make_cluster_starts_three_members_and_ends_them_together() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let ports = PortBlock::reserve();
    let addresses = |first: u16| [0, 1, 2].map(|at| ports.address(first + at).to_string());
    let (clients, peers) = (addresses(0), addresses(3));
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/cluster"));
    command.arg("memory").arg(folder.path()).args([clients.join(" "), peers.join(" ")]);
    command.arg(metastore());
    let script = Script(Running::start(&mut command, Follow::Stdout).expect("start the script"));

    let (mut ready, mut kill) = (0, None);
    while ready < 3 || kill.is_none() {
        let line = script.next_line();
        ready += usize::from(line.contains(READY));
        kill = kill.or_else(|| Some(line.split_once("Kill the first:")?.1.to_owned()));
    }
    let put = async || {
        let mut client = KvClient::connect(format!("http://{}", clients[2])).await.ok()?;
        let put = pb::PutRequest { key: "greeting".into(), ..pb::PutRequest::default() };
        client.put(put).await.ok()
    };
    until("a write", put);
    let killed = Command::new("bash").args(["-c", &kill.expect("found above")]).status();
    assert!(killed.expect("start bash").success());
    until("a write without the first member", put);

    drop(script);
    for address in clients {
        assert!(TcpStream::connect(&address).is_err(), "a member still serves {address}");
    }
}
