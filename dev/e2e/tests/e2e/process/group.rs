//! A cluster of any size, whose members are started one by one and need not become ready.

use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::ports::free_ports;
use testkit::programs::metastore;
use testkit::{Follow, PATIENCE, READY, Running};
use tonic::transport::{Channel, Endpoint};

use crate::process::member::{bare, put};

/// The pause before a condition is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) client: u16,
    pub(crate) peer: u16,
    pub(crate) metrics: u16,
}

/// Dropping it kills the members and removes their directory.
pub(crate) struct Group {
    running: Vec<Option<Running>>,
    pub(crate) ports: Vec<Ports>,
    flags: Vec<String>,
    folder: tempfile::TempDir,
}

impl Group {
    /// Starts no member yet. All get these flags.
    pub(crate) fn new(count: usize, flags: &[&str]) -> Group {
        let ports = free_ports::<15>();
        let ports = ports.as_chunks().0[..count].iter();
        Group {
            running: (0..count).map(|_| None).collect(),
            ports: ports.map(|&[client, peer, metrics]| Ports { client, peer, metrics }).collect(),
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            folder: tempfile::tempdir().expect("make a directory"),
        }
    }

    /// Starts all members, and waits until they are ready.
    pub(crate) fn start(count: usize, flags: &[&str]) -> Group {
        let mut group = Group::new(count, flags);
        (0..count).for_each(|at| group.spawn(at, &[]));
        (0..count).for_each(|at| group.wait_for_line(at, READY));
        group
    }

    /// Starts a member with further flags, and does not wait for it.
    pub(crate) fn spawn(&mut self, at: usize, flags: &[&str]) {
        let running = Running::start(self.command(at).args(flags), Follow::Stderr);
        self.running[at] = Some(running.expect("it starts"));
    }

    fn command(&self, at: usize) -> Command {
        let url = |port| format!("http://127.0.0.1:{port}");
        let Ports { client, peer, metrics } = self.ports[at];
        let members = self.ports.iter().enumerate();
        let members: Vec<_> =
            members.map(|(at, ports)| format!("m{at}={}", url(ports.peer))).collect();
        let mut command = bare(metastore(), self.folder.path());
        command
            .args(["--name", &format!("m{at}"), "--data-dir", &format!("m{at}")])
            .args(["--listen-client-urls", &url(client), "--advertise-client-urls", &url(client)])
            .args(["--listen-peer-urls", &url(peer), "--initial-advertise-peer-urls", &url(peer)])
            .args(["--listen-metrics-urls", &url(metrics), "--initial-cluster", &members.join(",")])
            .arg("--log-segment-bytes=1048576")
            .args(&self.flags);
        command
    }

    /// Reads the log of a member up to the next line with this text.
    pub(crate) fn wait_for_line(&self, at: usize, text: &str) {
        let (running, deadline) = (self.running[at].as_ref(), Instant::now() + PATIENCE);
        let mut log = Vec::new();
        while let Some(line) = running.expect("it runs").next_line(deadline) {
            if line.contains(text) {
                return;
            }
            log.push(line);
        }
        panic!("m{at} has not logged {text:?}:\n{}", log.join("\n"));
    }

    /// Whether the lines that a member has logged by now, and that were not read before, contain this text.
    pub(crate) fn has_logged(&self, at: usize, text: &str) -> bool {
        let running = self.running[at].as_ref().expect("it runs");
        std::iter::from_fn(|| running.next_line(Instant::now())).any(|line| line.contains(text))
    }

    /// Waits until a member has bound its addresses, of which that for metrics is the last.
    pub(crate) async fn wait_for_ports(&self, at: usize) {
        let address = ("127.0.0.1", self.ports[at].metrics);
        eventually("the member listens", async || TcpStream::connect(address).is_ok()).await;
    }

    /// Stops a member with SIGTERM. The clients of this runtime keep running: it waits until they have closed their connections.
    pub(crate) async fn stop(&mut self, at: usize) {
        let mut running = self.running[at].take().expect("it runs");
        let status = tokio::task::spawn_blocking(move || running.terminate());
        let status = status.await.expect("it does not panic");
        assert_eq!(status.expect("it ends in time").code(), Some(0), "exit code");
    }

    pub(crate) fn kill(&mut self, at: usize) {
        self.running[at].take().expect("it runs").kill();
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.path().join(format!("m{at}"))
    }

    pub(crate) fn channel(&self, at: usize) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{}", self.ports[at].client));
        endpoint.expect("an address").timeout(PATIENCE).connect_lazy()
    }

    pub(crate) async fn status(&self, at: usize) -> pb::StatusResponse {
        let status = MaintenanceClient::new(self.channel(at)).status(pb::StatusRequest {}).await;
        status.expect("a status").into_inner()
    }

    /// Repeats a put until it succeeds: a busy machine causes elections.
    pub(crate) async fn put(&self, at: usize, key: &str, value: &str) {
        let mut kv = KvClient::new(self.channel(at));
        eventually("a put succeeds", async || kv.put(put(key, value)).await.is_ok()).await;
    }
}

/// Waits until the condition holds.
pub(crate) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds().await {
        assert!(Instant::now() < deadline, "never true: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
