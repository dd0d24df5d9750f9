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
//! Meanwhile clients send requests on 500 connections, and none of those closes. No request fails in
//! the first two steps. The third closes the connections between members that have old
//! certificates, so a member may respond that it has lost a write on its way to the leader.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

use futures_util::future::join_all;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::block_on;
use testkit::client::put;
use testkit::{Member, Setup};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::process::dialer::Dialer;
use testkit::Authority;

const CONNECTIONS: usize = 500;
/// Requests at the same time.
const REQUESTS: usize = 50;

/// Waits until all members use the changed files.
fn wait_for_change(members: &[Member]) {
    for member in members {
        // Clients and members have the same files.
        for _ in 0..2 {
            let log = member.process().lines_until("new connections use the changed TLS files");
            assert!(!log.iter().any(|line| line.contains("cannot be used")), "{log:?}");
        }
    }
}

/// Connects to the members in turn.
async fn connect(
    urls: &[String],
    folder: &Path,
    own: &str,
    count: usize,
) -> Vec<KvClient<Channel>> {
    let dialer = Dialer::new(folder, "trusted.pem", Some(own));
    let mut connected = Vec::new();
    for url in urls.iter().cycle().take(count) {
        connected.push(dialer.kv(url).await);
    }
    connected
}

fn start_cluster(folder: &Path) -> Vec<Member> {
    Setup::new()
        .folder(folder)
        .client_tls()
        .peer_tls()
        .flags(["--cert-file=member.pem", "--key-file=member.key", "--client-cert-auth"])
        .flags(["--peer-cert-file=member.pem", "--peer-key-file=member.key"])
        .flags(["--peer-client-cert-auth"])
        .flags(["--trusted-ca-file=trusted.pem", "--peer-trusted-ca-file=trusted.pem"])
        .start_cluster(3)
}

/// Ends the requests, also after a failure of the test, which would otherwise wait for them.
struct EndOfRequests<'a>(&'a AtomicBool);

impl Drop for EndOfRequests<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Whether a request may fail with this status.
type IsExpected = fn(&Status) -> bool;

/// Sends requests on all connections, once and then until `is_done`. Returns their number.
async fn send_requests(
    clients: Vec<KvClient<Channel>>,
    is_done: &AtomicBool,
    is_expected: IsExpected,
) -> usize {
    let mut count = 0;
    loop {
        for some in clients.chunks(REQUESTS) {
            let request = async |mut client: KvClient<Channel>| client.put(put("a", "b")).await;
            for answer in join_all(some.iter().cloned().map(request)).await {
                assert!(answer.as_ref().err().is_none_or(is_expected), "{answer:?}");
                count += 1;
            }
        }
        if is_done.load(Ordering::Relaxed) {
            return count;
        }
    }
}

/// Makes a change while a client sends requests.
fn during_requests(
    urls: &[String],
    folder: &Path,
    client: &str,
    is_expected: IsExpected,
    change: impl FnOnce(),
) {
    let is_done = &AtomicBool::new(false);

    std::thread::scope(|scope| {
        let (connected, connecting) = mpsc::channel();
        let end = EndOfRequests(is_done);
        let requests = scope.spawn(move || {
            block_on(async {
                let clients = connect(urls, folder, client, CONNECTIONS).await;
                connected.send(()).expect("the test waits for it");
                send_requests(clients, is_done, is_expected).await
            })
        });
        connecting.recv().expect("all connect");

        change();

        drop(end);
        assert!(requests.join().expect("no request failed") >= CONNECTIONS);
    });
}

/// Replaces the authorities that everybody trusts.
fn trust(folder: &Path, names: &[&str]) {
    let read = |name: &&str| std::fs::read_to_string(folder.join(name)).expect("written before");
    let trusted: String = names.iter().map(read).collect();
    std::fs::write(folder.join("trusted.pem"), trusted).expect("written");
}

#[test]
fn a_new_authority_replaces_the_old_one_and_its_clients_stay_connected() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let old = Authority::new(folder, "old");
    trust(folder, &["old.pem"]);
    old.sign("member");
    old.sign("alice");
    let mut cluster = start_cluster(folder);
    let urls: Vec<String> = cluster.iter().map(Member::client_url).collect();

    let never: IsExpected = |_| false;
    during_requests(&urls, folder, "alice", never, || {
        let new = Authority::new(folder, "new");
        trust(folder, &["old.pem", "new.pem"]);
        wait_for_change(&cluster);

        new.sign("member");
        new.sign("bob");
        wait_for_change(&cluster);
        block_on(async {
            for client in ["alice", "bob"] {
                let clients = connect(&urls, folder, client, 3).await;
                send_requests(clients, &AtomicBool::new(true), |_| false).await;
            }
        });
    });

    // The last step would close the connections of alice.
    let is_lost: IsExpected =
        |it| it.code() == Code::Unavailable && it.message().starts_with("etcdserver: ");
    during_requests(&urls, folder, "bob", is_lost, || {
        trust(folder, &["new.pem"]);
        wait_for_change(&cluster);
    });

    // The old authority has no say any more, neither with clients nor between members.
    block_on(async {
        let former = Dialer::new(folder, "trusted.pem", Some("alice"));
        former.version(&urls[0]).await.expect_err("the old authority has signed it");
        connect(&urls, folder, "bob", 3).await;
    });
    cluster[0].kill();
    // The others accept it.
    cluster[0].serve();
}
