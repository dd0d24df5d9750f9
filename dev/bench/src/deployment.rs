//! The members of a measurement as child processes, each with a port for its metrics.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::{StatusRequest, StatusResponse};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use testkit::ports::PortBlock;
use testkit::{Authority, Member, serve_all};
use tokio_rustls::TlsConnector;

use crate::client::{Connection, method};
use crate::process::Program;

/// The members to start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) members: usize,
    /// Clients and members show certificates.
    pub(crate) has_tls: bool,
}

/// Dropping it kills the members.
pub(crate) struct Deployment {
    /// The leader first.
    members: Vec<Member>,
    metrics_ports: PortBlock,
    tls: Option<TlsConnector>,
    directory: TempDir,
}

impl Deployment {
    pub(crate) async fn start(
        program: &Program,
        layout: Layout,
        directory: TempDir,
    ) -> Result<Deployment> {
        let mut setup = program.setup(&directory.path().join("data"));
        let tls = layout.has_tls.then(|| write_certificates(directory.path())).transpose()?;
        if tls.is_some() {
            setup = setup.client_tls().peer_tls().flags(tls_flags(directory.path()));
        }
        let mut members = setup.build_cluster(layout.members);
        let metrics_ports = PortBlock::of(layout.members.try_into()?);
        for (member, index) in members.iter_mut().zip(0..) {
            let address = metrics_ports.address(index);
            member.setup.flags.push(format!("--listen-metrics-urls=http://{address}"));
        }
        serve_all(&mut members)?;
        let mut deployment = Deployment { members, metrics_ports, tls, directory };
        if layout.members > 1 {
            deployment.find_leader().await?;
        }
        Ok(deployment)
    }

    /// A lone client would be slower by chance if it got a follower.
    async fn find_leader(&mut self) -> Result<()> {
        for index in 0..self.members.len() {
            let connection = self.connect_to(index).await?;
            let status: StatusResponse = connection.call(method::STATUS, &StatusRequest {}).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                self.members.swap(0, index);
                return Ok(());
            }
        }
        anyhow::bail!("the members are ready, and none is the leader")
    }

    /// Connections to the members in turn.
    pub(crate) async fn connect(&self, count: usize) -> Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for index in 0..count {
            connections.push(self.connect_to(index % self.members.len()).await?);
        }
        Ok(connections)
    }

    async fn connect_to(&self, member: usize) -> Result<Connection> {
        let address = self.members[member].client;
        match &self.tls {
            Some(tls) => Connection::open_tls(address, tls).await,
            None => Connection::open(address).await,
        }
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process().id()).collect()
    }

    pub(crate) fn metrics_ports(&self) -> impl Iterator<Item = u16> {
        self.members.iter().zip(0..).map(|(_, index)| self.metrics_ports.port(index))
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Of all members together.
    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        let each = self.members.iter().map(|member| member.process().resident_bytes());
        each.sum::<Result<_, _>>().context("read the memory of a member")
    }
}

/// Writes a CA and one certificate for everybody. Returns the TLS of a client.
#[expect(deprecated, reason = "the provider with post-quantum algorithms needs a C library")]
fn write_certificates(directory: &Path) -> Result<TlsConnector> {
    Authority::new(directory, "ca").sign("all");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(directory.join("ca.pem"))?)?;
    let certificate = CertificateDer::from_pem_file(directory.join("all.pem"))?;
    let key = PrivateKeyDer::from_pem_file(directory.join("all.key"))?;
    let mut config =
        ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

fn tls_flags(directory: &Path) -> impl Iterator<Item = String> {
    let directory = directory.display();
    ["", "peer-"].into_iter().flat_map(move |side| {
        [
            format!("--{side}cert-file={directory}/all.pem"),
            format!("--{side}key-file={directory}/all.key"),
            format!("--{side}trusted-ca-file={directory}/ca.pem"),
            format!("--{side}client-cert-auth"),
        ]
    })
}
