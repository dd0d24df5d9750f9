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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

use futures_util::future::join_all;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::block_on;
use testkit::client::put;
use testkit::{Member, Setup};
use tonic::transport::Channel;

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

/// Makes a change while a client sends requests.
fn during_requests(urls: &[String], folder: &Path, client: &str, change: impl FnOnce()) {
    let is_done = &AtomicBool::new(false);

    std::thread::scope(|scope| {
        let (connected, connecting) = mpsc::channel();
        let end = EndOfRequests(is_done);
        let requests = scope.spawn(move || {
            block_on(async {
                let clients = connect(urls, folder, client, CONNECTIONS).await;
                connected.send(()).expect("the test waits for it");
                send_requests(clients, is_done).await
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
fn a_new_authority_replaces_the_old_one_and_no_request_fails() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let old = Authority::new(folder, "old");
    trust(folder, &["old.pem"]);
    old.sign("member");
    old.sign("alice");
    let mut cluster = start_cluster(folder);
    let urls: Vec<String> = cluster.iter().map(Member::client_url).collect();

    during_requests(&urls, folder, "alice", || {
        let new = Authority::new(folder, "new");
        trust(folder, &["old.pem", "new.pem"]);
        wait_for_change(&cluster);

        new.sign("member");
        new.sign("bob");
        wait_for_change(&cluster);
        block_on(async {
            for client in ["alice", "bob"] {
                let clients = connect(&urls, folder, client, 3).await;
                send_requests(clients, &AtomicBool::new(true)).await;
            }
        });
    });

    // The last step would close the connections of alice.
    during_requests(&urls, folder, "bob", || {
        trust(folder, &["new.pem"]);
        wait_for_change(&cluster);
    });

    // A closed connection between members loses a write only now and then.
    for member in &cluster {
        let log = member.process().log();
        let is_closure = |line: &&str| line.contains("whose certificate is now rejected");
        assert!(log.lines().filter(is_closure).all(|line| line.contains("alice")), "{log}");
    }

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

#[test]
fn a_member_keeps_its_connections_if_the_others_reject_its_new_certificate() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let authority = Authority::new(folder, "ca");
    trust(folder, &["ca.pem"]);
    ["member", "own", "alice"].into_iter().for_each(|name| authority.sign(name));

    // Its certificate as a client stays valid, so only the call back fails.
    let mut cluster = start_cluster(folder);
    let member = &mut cluster[0];
    member.kill();
    member.add_flag("--peer-cert-file=own.pem");
    member.add_flag("--peer-key-file=own.key");
    member.add_flag("--peer-client-cert-file=member.pem");
    member.add_flag("--peer-client-key-file=member.key");
    member.serve();

    let urls = [member.client_url()];
    during_requests(&urls, folder, "alice", || {
        authority.sign_for("own", &["elsewhere.example"], |_| {});
        member.process().wait_for_line("new connections use the changed TLS files");
    });
    during_requests(&urls, folder, "alice", || {});
}
