//! Members that bootstrap a cluster, join one, and lose their data. They connect with TLS.

use std::path::Path;
use std::process::Command;

use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{MemberAddRequest, RangeRequest};
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::{Running, ServeError};
use tonic::transport::{Channel, Endpoint};

use crate::process::member::{await_ready, bare, put};
use crate::process::tls::write_certificate;

/// The ports of a member.
#[derive(Clone, Copy)]
struct Ports {
    client: u16,
    peer: u16,
}

/// A member called `name` with its data in a folder of this name.
fn command(folder: &Path, name: &str, ports: Ports, initial_cluster: &str, state: &str) -> Command {
    let client = format!("http://127.0.0.1:{}", ports.client);
    let peer = format!("https://127.0.0.1:{}", ports.peer);
    let mut command = bare(metastore(), folder);
    command
        .args(["--name", name, "--data-dir", name])
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--peer-cert-file=member.pem", "--peer-key-file=member.key"])
        .args(["--peer-trusted-ca-file=member.pem", "--peer-client-cert-auth"])
        // Otherwise members are added only after the others have been connected for five seconds.
        .arg("--strict-reconfig-check=false")
        .args(["--initial-cluster", initial_cluster, "--initial-cluster-state", state]);
    command
}

async fn channel(ports: Ports) -> Channel {
    let address = format!("http://127.0.0.1:{}", ports.client);
    let endpoint = Endpoint::from_shared(address).expect("an address");
    endpoint.connect().await.expect("the member is ready")
}

/// Starts two members, which are ready only together.
fn start_two(
    folder: &Path,
    one: Ports,
    two: Ports,
    initial_cluster: &str,
) -> Result<[Running; 2], ServeError> {
    std::thread::scope(|scope| {
        let start = |name, ports| {
            let mut command = command(folder, name, ports, initial_cluster, "new");
            scope.spawn(move || await_ready(&mut command))
        };
        let (one, two) = (start("a", one), start("b", two));
        let (one, two) = (one.join().expect("no panic")?, two.join().expect("no panic")?);
        Ok([one.0, two.0])
    })
}

#[tokio::test]
async fn members_found_and_join_a_cluster_and_never_return_without_their_data() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    write_certificate(folder, "member");
    let started = on_free_ports(|[a, b, c, d, e, f]| {
        for name in ["a", "b"] {
            let _ = std::fs::remove_dir_all(folder.join(name));
        }
        let (one, two) = (Ports { client: a, peer: b }, Ports { client: c, peer: d });
        let initial_cluster = format!("a=https://127.0.0.1:{b},b=https://127.0.0.1:{d}");
        let members = start_two(folder, one, two, &initial_cluster)?;
        Ok((members, one, two, Ports { client: e, peer: f }, initial_cluster))
    });
    let (members, one, two, three, initial_cluster) =
        started.unwrap_or_else(|error: ServeError| panic!("{error}"));
    let [mut first, mut second] = members;
    KvClient::new(channel(one).await).put(put("k", "v")).await.expect("put");

    let peer_url = format!("https://127.0.0.1:{}", three.peer);
    let grown_cluster = format!("{initial_cluster},c={peer_url}");
    let mut joining = command(folder, "c", three, &grown_cluster, "existing");
    let refused = await_ready(&mut joining).expect_err("it has not been added").to_string();
    assert!(refused.contains("member count is unequal"), "{refused}");
    let add = MemberAddRequest { peer_ur_ls: vec![peer_url], is_learner: false };
    ClusterClient::new(channel(one).await).member_add(add).await.expect("added");
    let (mut third, _) = await_ready(&mut joining).unwrap_or_else(|error| panic!("{error}"));
    let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    let read = KvClient::new(channel(three).await).range(range).await.expect("range");
    assert_eq!(read.into_inner().kvs.len(), 1, "it has the data of the others");

    // The data directory says who a member is: other flags of the first start do not matter.
    third.kill();
    let mut again = command(folder, "c", three, "x=http://127.0.0.1:1", "new");
    let (mut third, _) = await_ready(&mut again).unwrap_or_else(|error| panic!("{error}"));

    for (name, ports, running, state) in
        [("c", three, &mut third, "existing"), ("b", two, &mut second, "new")]
    {
        running.kill();
        std::fs::remove_dir_all(folder.join(name)).expect("it has data");
        let cluster = if state == "new" { &initial_cluster } else { &grown_cluster };
        let mut command = command(folder, name, ports, cluster, state);
        let refused = await_ready(&mut command).expect_err("its data is lost").to_string();
        assert!(refused.contains("has already been bootstrapped"), "{refused}");
    }
    first.kill();
}
