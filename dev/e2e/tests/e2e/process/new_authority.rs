//! A new authority replaces the old one in a running cluster, in three steps:
//!
//! ```text
//!                      trusted      certificates of
//! at first             old          old
//! 1. trust both        old, new     old
//! 2. new certificates  old, new     new
//! 3. distrust the old  new          new
//! ```
//!
//! Meanwhile clients send requests on 500 connections, and none fails.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Instant;

use config::Url;
use futures_util::future::join_all;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::{PATIENCE, Running, ServeError};
use tonic::transport::Channel;

use crate::process::member::{bare, put};
use crate::process::tls::{dialer, kv, version};
use testkit::Authority;

const CONNECTIONS: usize = 500;
/// Requests at the same time.
const REQUESTS: usize = 50;

struct Cluster {
    members: [Running; 3],
    clients: [Url; 3],
    peers: [Url; 3],
}

impl Cluster {
    fn start(folder: &Path) -> Cluster {
        let started = on_free_ports(|[a, b, c, d, e, f]| {
            let url = |port| Url::parse(&format!("https://127.0.0.1:{port}")).expect("a URL");
            let (clients, peers) = ([a, b, c].map(url), [d, e, f].map(url));
            let starting = [0, 1, 2].map(|at| {
                let mut command = command(folder, at, &clients, &peers);
                std::thread::spawn(move || Running::serve(&mut command, PATIENCE))
            });
            let [a, b, c] = starting.map(|thread| thread.join().expect("it does not panic"));
            Ok(Cluster { members: [a?.0, b?.0, c?.0], clients, peers })
        });
        started.unwrap_or_else(|error: ServeError| panic!("{error}"))
    }

    /// Waits until all members use the changed files.
    fn wait_for_change(&self) {
        for member in &self.members {
            let deadline = Instant::now() + PATIENCE;
            // Clients and members have the same files.
            for _ in 0..2 {
                loop {
                    let line = member.next_line(deadline).expect("it notices the change");
                    assert!(!line.contains("cannot be used"), "{line}");
                    if line.contains("new connections use the changed TLS files") {
                        break;
                    }
                }
            }
        }
    }
}

/// Connects to the members in turn.
async fn connect(
    members: &[Url; 3],
    folder: &Path,
    own: &str,
    count: usize,
) -> Vec<KvClient<Channel>> {
    let dialer = dialer(folder, "trusted.pem", Some(own));
    let mut connected = Vec::new();
    for url in members.iter().cycle().take(count) {
        connected.push(kv(&dialer, url).await.expect("the certificates are accepted"));
    }
    connected
}

fn command(folder: &Path, at: usize, clients: &[Url; 3], peers: &[Url; 3]) -> Command {
    let initial_cluster: Vec<String> =
        peers.iter().enumerate().map(|(at, url)| format!("m{at}={url}")).collect();
    let (client, peer) = (clients[at].as_str(), peers[at].as_str());
    let mut command = bare(metastore(), folder);
    command
        .args(["--name", &format!("m{at}"), "--data-dir", &format!("m{at}")])
        .args(["--listen-client-urls", client, "--advertise-client-urls", client])
        .args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer])
        .args(["--initial-cluster", &initial_cluster.join(",")])
        .args(["--cert-file=member.pem", "--key-file=member.key", "--client-cert-auth"])
        .args([
            "--peer-cert-file=member.pem",
            "--peer-key-file=member.key",
            "--peer-client-cert-auth",
        ])
        .args(["--trusted-ca-file=trusted.pem", "--peer-trusted-ca-file=trusted.pem"]);
    command
}

/// Ends the requests, also after a failure of the test, which would otherwise wait for them.
struct EndOfRequests<'a>(&'a AtomicBool);

impl Drop for EndOfRequests<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Sends requests on all connections, once and then until `is_done`. Returns their number.
async fn send_requests(clients: Vec<KvClient<Channel>>, is_done: &AtomicBool) -> usize {
    let mut count = 0;
    loop {
        for some in clients.chunks(REQUESTS) {
            let request = async |mut client: KvClient<Channel>| client.put(put("a", "b")).await;
            for answer in join_all(some.iter().cloned().map(request)).await {
                answer.expect("no request fails");
                count += 1;
            }
        }
        if is_done.load(Ordering::Relaxed) {
            return count;
        }
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(work)
}

/// Replaces the authorities that everybody trusts.
fn trust(folder: &Path, names: &[&str]) {
    let read = |name: &&str| std::fs::read_to_string(folder.join(name)).expect("written before");
    let trusted: String = names.iter().map(read).collect();
    std::fs::write(folder.join("trusted.pem"), trusted).expect("written");
}

#[test]
fn a_new_authority_replaces_the_old_one_and_no_request_fails() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let old = Authority::new(folder, "old");
    trust(folder, &["old.pem"]);
    old.sign("member");
    old.sign("alice");
    let mut cluster = Cluster::start(folder);

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (connected, connecting) = mpsc::channel();
        let (members, is_done) = (&cluster.clients, &is_done);
        let end = EndOfRequests(is_done);
        let requests = scope.spawn(move || {
            block_on(async {
                let clients = connect(members, folder, "alice", CONNECTIONS).await;
                connected.send(()).expect("the test waits for it");
                send_requests(clients, is_done).await
            })
        });
        connecting.recv().expect("all connect");
        let new = Authority::new(folder, "new");
        trust(folder, &["old.pem", "new.pem"]);
        cluster.wait_for_change();
        new.sign("member");
        new.sign("bob");
        cluster.wait_for_change();
        block_on(async {
            for client in ["alice", "bob"] {
                let clients = connect(members, folder, client, 3).await;
                send_requests(clients, &AtomicBool::new(true)).await;
            }
        });
        trust(folder, &["new.pem"]);
        cluster.wait_for_change();
        drop(end);
        assert!(requests.join().expect("no request failed") >= CONNECTIONS);
    });

    // The old authority has no say any more, neither with clients nor between members.
    block_on(async {
        let former = dialer(folder, "trusted.pem", Some("alice"));
        version(&former, &cluster.clients[0]).await.expect_err("the old authority has signed it");
        connect(&cluster.clients, folder, "bob", 3).await;
    });
    cluster.members[0].kill();
    let mut again = command(folder, 0, &cluster.clients, &cluster.peers);
    let (running, _) = Running::serve(&mut again, PATIENCE).expect("the others accept it");
    cluster.members[0] = running;
}
