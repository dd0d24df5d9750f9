//! Names that DNS is silent about, addresses that drop packets, and peer URLs at which nobody listens yet.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::programs::{bare, metastorectl};
use testkit::{Authority, Member, Setup, serve_all};
use tokio::net::TcpSocket;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::catch_up::write_much;
use crate::cluster::disks::build_preload;
use crate::cluster::members::{Cluster, Settings};

#[test]
fn members_and_tools_wait_neither_for_silent_dns_nor_for_a_silent_address() {
    let directory = tempfile::tempdir().expect("make a temporary directory");
    let library = directory.path().join("test_names.so");
    build_preload(&library, &["test_names.c"]);
    let setup = with_certificate(directory.path(), &["silent.test", "two.test"]);
    let mut members = setup.peer_tls().envs([("LD_PRELOAD", &library)]).build_cluster(3);
    let ports = members.iter().flat_map(|member| [member.peer_port, member.client_port]);
    let _silent: Vec<_> = ports.map(drop_packets).collect();
    for (member, host) in members.iter_mut().zip(["two.test", "two.test", "silent.test"]) {
        let url = format!("https://{host}:{}", member.peer_port);
        member.setup = member.setup.clone().advertise_peer_url(&url);
    }
    let entries: Vec<String> = members.iter().map(Member::cluster_entry).collect();
    members.iter_mut().for_each(|member| member.setup.initial_cluster = entries.join(","));
    serve_all(&mut members[..2]).expect("two members are a quorum");
    members[1].stop();
    members[1].serve();

    let port = members[1].client_port;
    until("a write of the command line", async || {
        let mut ctl = bare(metastorectl(), directory.path());
        ctl.env("LD_PRELOAD", &library).args(["put", "a", "1"]);
        ctl.arg(format!("--endpoints=silent.test:{port},two.test:{port}"));
        ctl.output().expect("it starts").status.success().then_some(())
    });
}

#[test]
fn members_serve_while_they_turn_on_tls_in_turn() {
    let directory = tempfile::tempdir().expect("make a temporary directory");
    let mut members = with_certificate(directory.path(), &["127.0.0.1"]).start_cluster(3);
    for member in &members {
        update(member, &member.peer_url().replace("http:", "https:"));
        write(member);
    }
    // It returns with its old flags.
    members[2].kill();
    members[2].serve();
    for index in 0..members.len() {
        let member = &mut members[index];
        member.kill();
        member.setup = member.setup.clone().peer_tls();
        member.serve();
        for member in &members {
            write(member);
        }
    }
}

#[test]
fn a_member_gets_a_snapshot_at_its_old_url_and_is_called_at_the_new_one_once_that_works() {
    let mut settings = Settings::with_stable_leader();
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = Cluster::start(settings);
    let leader = cluster.wait_for_leader();
    let moved = leader % 3 + 1;
    let (old, new) = (cluster.peer_url(moved), cluster.peer_url(4));
    update(cluster.member(moved), &new);
    cluster.member(moved).kill();
    write_much(&cluster);
    cluster.start_again(&[moved]);
    write(cluster.member(moved));

    let last = cluster.peer_url(5);
    cluster.member(moved).kill();
    cluster.member(moved).add_flag(format!("--listen-peer-urls={old},{last}"));
    cluster.start_again(&[moved]);
    update(cluster.member(moved), &last);
    cluster.member(leader).wait_for_line("another member responds at its listed URL");
    write(cluster.member(moved));
}

fn with_certificate(directory: &Path, hosts: &[&str]) -> Setup {
    Authority::new(directory, "ca").sign_for("peer", hosts, |_| ());
    Setup::new().folder(directory).flags(Settings::quick().flags).flags([
        "--peer-cert-file=peer.pem",
        "--peer-key-file=peer.key",
        "--peer-trusted-ca-file=ca.pem",
        "--peer-client-cert-auth",
    ])
}

/// Fills the queue of a listener at the first address of `two.test`, so that Linux ignores further attempts.
fn drop_packets(port: u16) -> (TcpListener, TcpStream) {
    let address = SocketAddr::from(([127, 0, 0, 2], port));
    let listener = testkit::block_on(async {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(0)?.into_std()
    });
    (listener.expect("the port is reserved"), TcpStream::connect(address).expect("one fits"))
}

fn update(member: &Member, url: &str) {
    let request = pb::MemberUpdateRequest { id: write(member), peer_ur_ls: vec![url.to_owned()] };
    until("the new URL", async || {
        let mut client = ClusterClient::new(channel(member));
        client.member_update(request.clone()).await.ok()
    });
}

/// Waits until the member acknowledges a write, and returns its id.
fn write(member: &Member) -> u64 {
    until("a write", async || {
        let mut client = KvClient::new(channel(member));
        let put = client.put(pb::PutRequest { key: "a".into(), ..pb::PutRequest::default() });
        Some(put.await.ok()?.into_inner().header?.member_id)
    })
}

fn channel(member: &Member) -> Channel {
    Endpoint::from_shared(member.client_url()).expect("a valid URL").connect_lazy()
}
