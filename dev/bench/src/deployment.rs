//! The members of a measurement as child processes, each with a port for its metrics.

mod slow_syncs;

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::{StatusRequest, StatusResponse};
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use testkit::ports::PortBlock;
use testkit::{Authority, Member, PATIENCE, Setup, http1, serve_all};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;

use crate::client::{Connection, method};
use crate::process::{Program, cpu_time};
pub(crate) use slow_syncs::can_delay_syncs;

/// The time between two searches for the leader.
const POLL: Duration = Duration::from_millis(20);
/// The most intervals that a busy deployment gets to become idle.
const IDLE_INTERVALS_MAX: u32 = 60;

/// The members to start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) members: usize,
    pub(crate) links: Links,
    /// Each sync takes 3 ms longer. See [`can_delay_syncs`].
    pub(crate) has_slow_syncs: bool,
}

/// The connections that have mutual TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Links {
    Plain,
    ClientTls,
    /// Also those between the members.
    AllTls,
}

/// Where a client connects.
#[derive(Clone)]
pub(crate) struct Endpoint {
    address: SocketAddr,
    tls: Option<Tls>,
}

/// The TLS of a client for each protocol.
#[derive(Clone)]
struct Tls {
    grpc: TlsConnector,
    http1: TlsConnector,
}

/// Dropping it kills the members.
pub(crate) struct Deployment {
    /// The leader first.
    members: Vec<Member>,
    metrics_ports: PortBlock,
    tls: Option<Tls>,
    has_slow_syncs: bool,
    directory: TempDir,
}

impl Deployment {
    pub(crate) async fn start(
        program: &Program,
        layout: Layout,
        directory: TempDir,
    ) -> Result<Deployment> {
        let setup = program.setup(&directory.path().join("data"));
        Deployment::start_with(setup, layout, directory, |setup, _| setup).await
    }

    /// `adapt` changes the setup of the member with an index.
    pub(crate) async fn start_with(
        mut setup: Setup,
        layout: Layout,
        directory: TempDir,
        adapt: impl Fn(Setup, usize) -> Setup,
    ) -> Result<Deployment> {
        let tls = (layout.links != Links::Plain)
            .then(|| write_certificates(directory.path()))
            .transpose()?;
        if tls.is_some() {
            setup = setup.client_tls().flags(tls_flags(directory.path(), ""));
        }
        if layout.links == Links::AllTls {
            setup = setup.peer_tls().flags(tls_flags(directory.path(), "peer-"));
        }
        let has_slow_syncs = layout.has_slow_syncs;
        if has_slow_syncs {
            setup = slow_syncs::delay(setup, directory.path());
        }
        let mut members = setup.build_cluster(layout.members);
        let metrics_ports = PortBlock::of(layout.members.try_into()?);
        for (member, index) in members.iter_mut().zip(0..) {
            let address = metrics_ports.address(index);
            member.setup.flags.push(format!("--listen-metrics-urls=http://{address}"));
            member.setup = adapt(member.setup.clone(), index.into());
        }
        serve_all(&mut members)?;
        let mut deployment = Deployment { members, metrics_ports, tls, has_slow_syncs, directory };
        if layout.members > 1 {
            deployment.find_leader().await?;
        }
        Ok(deployment)
    }

    /// Makes the leader the first member. A lone client would be slower by chance if it got a follower.
    pub(crate) async fn find_leader(&mut self) -> Result<()> {
        let begin = Instant::now();
        loop {
            for index in 0..self.members.len() {
                let connection = self.endpoint(index).connect().await?;
                let status: StatusResponse =
                    connection.call(method::STATUS, &StatusRequest {}).await?;
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    self.members.swap(0, index);
                    return Ok(());
                }
            }
            ensure!(begin.elapsed() < PATIENCE, "the members are ready, and none is the leader");
            sleep(POLL).await;
        }
    }

    /// Kills the first member, and returns the CPU time of the others just before.
    pub(crate) fn kill_leader(&mut self) -> Result<Duration> {
        let leader = self.members.remove(0);
        let cpu = self.cpu_time();
        drop(leader);
        cpu
    }

    /// Connections to the members in turn.
    pub(crate) async fn connect(&self, count: usize) -> Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for index in 0..count {
            connections.push(self.endpoint(index % self.members.len()).connect().await?);
        }
        Ok(connections)
    }

    pub(crate) fn endpoint(&self, member: usize) -> Endpoint {
        Endpoint { address: self.members[member].client, tls: self.tls.clone() }
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = Endpoint> {
        (0..self.members.len()).map(|member| self.endpoint(member))
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process().id()).collect()
    }

    pub(crate) fn metrics_ports(&self) -> impl Iterator<Item = u16> {
        self.members.iter().zip(0..).map(|(_, index)| self.metrics_ports.port(index))
    }

    pub(crate) fn leader_metrics_port(&self) -> Result<u16> {
        // The members have changed their order, and the ports have not.
        let flags = &self.members[0].setup.flags;
        let is_own = |port: &u16| flags.iter().any(|flag| flag.ends_with(&format!(":{port}")));
        self.metrics_ports().find(is_own).context("the leader has no port for metrics")
    }

    pub(crate) fn members_mut(&mut self) -> &mut [Member] {
        &mut self.members
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Writes the page cache of the file system that has the data.
    pub(crate) fn sync_file_system(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(File::open(self.directory())?)?)
    }

    /// Waits for an interval in which the members use less than a fifth of a core.
    pub(crate) async fn wait_until_idle(&self, interval: Duration) -> Result<()> {
        for _ in 0..IDLE_INTERVALS_MAX {
            let before = self.cpu_time()?;
            sleep(interval).await;
            if self.cpu_time()? - before < interval / 5 {
                break;
            }
        }
        Ok(())
    }

    /// Of all members together.
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        self.processes().into_iter().map(cpu_time).sum()
    }

    /// Of all members together. Only slow syncs are counted.
    pub(crate) fn syncs(&self) -> Result<Option<u64>> {
        let each = self.processes().into_iter().map(|it| slow_syncs::count(self.directory(), it));
        self.has_slow_syncs.then(|| each.sum()).transpose()
    }

    /// Of all members together.
    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        let each = self.members.iter().map(|member| member.process().resident_bytes());
        each.sum::<Result<_, _>>().context("read the memory of a member")
    }
}

impl Endpoint {
    pub(crate) async fn connect(&self) -> Result<Connection> {
        match &self.tls {
            Some(tls) => Connection::open_tls(self.address, &tls.grpc).await,
            None => Connection::open(self.address).await,
        }
    }

    /// Requests `/health` on a new connection with TLS, as a probe does.
    pub(crate) async fn check_health(&self) -> Result<()> {
        let tls = self.tls.as_ref().context("the member has no TLS")?;
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let mut socket = tls.http1.connect(self.address.ip().into(), socket).await?;
        socket.write_all(http1::request("GET /health", "", "").as_bytes()).await?;
        socket.flush().await?;
        let mut received = Vec::new();
        socket.read_to_end(&mut received).await?;
        let http1::Response { status, body, .. } = http1::Response::parse(&received)?;
        ensure!(status == 200 && body.contains(r#""health":"true""#), "/health: {status} {body}");
        Ok(())
    }
}

/// Writes a CA and one certificate for everybody. Returns the TLS of a client.
fn write_certificates(directory: &Path) -> Result<Tls> {
    Authority::with_p256(directory, "ca").sign("all");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(directory.join("ca.pem"))?)?;
    let certificate = CertificateDer::from_pem_file(directory.join("all.pem"))?;
    let key = PrivateKeyDer::from_pem_file(directory.join("all.key"))?;
    // Like Go's client, it sends shares for X25519MLKEM768 and X25519.
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let mut config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate], key)?;
    // Each connection stands for another client, and etcd's client resumes no session anyway.
    config.resumption = Resumption::disabled();
    let connector = |protocol: &str| {
        let mut config = config.clone();
        config.alpn_protocols = vec![protocol.into()];
        Arc::new(config).into()
    };
    Ok(Tls { grpc: connector("h2"), http1: connector("http/1.1") })
}

fn tls_flags(directory: &Path, side: &str) -> [String; 4] {
    let directory = directory.display();
    [
        format!("--{side}cert-file={directory}/all.pem"),
        format!("--{side}key-file={directory}/all.key"),
        format!("--{side}trusted-ca-file={directory}/ca.pem"),
        format!("--{side}client-cert-auth"),
    ]
}
