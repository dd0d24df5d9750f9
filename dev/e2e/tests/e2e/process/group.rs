//! A cluster of any size, whose members are started one by one and need not become ready.

use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::client::put;
use testkit::ports::free_ports;
use testkit::{Member, PATIENCE, Setup};
use tonic::transport::{Channel, Endpoint};

/// The pause before a condition is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) client: u16,
    pub(crate) metrics: u16,
}

/// Dropping it kills the members and removes their directory.
pub(crate) struct Group {
    members: Vec<Member>,
    pub(crate) ports: Vec<Ports>,
    flags: Vec<String>,
}

impl Group {
    /// Starts no member yet. All get these flags.
    pub(crate) fn new(count: usize, flags: &[&str]) -> Group {
        let setup = Setup::new().flags(["--log-segment-bytes=1048576"]).flags(flags);
        let flags = setup.flags.clone();
        let members = setup.build_cluster(count);
        let ports = |member: &Member| {
            let [metrics] = free_ports();
            Ports { client: member.client_port, metrics }
        };
        Group { ports: members.iter().map(ports).collect(), members, flags }
    }

    /// Starts all members, and waits until they are ready.
    pub(crate) fn start(count: usize, flags: &[&str]) -> Group {
        let mut group = Group::new(count, flags);
        (0..count).for_each(|at| group.spawn(at, &[]));
        group.members.iter_mut().for_each(Member::wait_until_ready);
        group
    }

    /// Starts a member with further flags, and does not wait for it.
    pub(crate) fn spawn(&mut self, at: usize, flags: &[&str]) {
        let metrics = format!("--listen-metrics-urls=http://127.0.0.1:{}", self.ports[at].metrics);
        let shared: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        self.members[at].set_flags(&[&shared, flags, &[metrics.as_str()]].concat()).spawn();
    }

    pub(crate) fn wait_for_line(&self, at: usize, text: &str) {
        self.members[at].wait_for_line(text);
    }

    /// Whether a member has logged this text since it was started.
    pub(crate) fn has_logged(&self, at: usize, text: &str) -> bool {
        self.members[at].log().contains(text)
    }

    /// Waits until a member has bound its addresses, of which that for metrics is the last.
    pub(crate) async fn wait_for_ports(&self, at: usize) {
        let address = ("127.0.0.1", self.ports[at].metrics);
        eventually("the member listens", async || TcpStream::connect(address).is_ok()).await;
    }

    pub(crate) async fn stop(&mut self, at: usize) {
        let stopped = self.members.remove(at).stopped().await;
        self.members.insert(at, stopped);
    }

    pub(crate) fn kill(&mut self, at: usize) {
        self.members[at].kill();
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.members[at].data_dir()
    }

    pub(crate) fn channel(&self, at: usize) -> Channel {
        let endpoint = Endpoint::from_shared(self.members[at].client_url());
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
