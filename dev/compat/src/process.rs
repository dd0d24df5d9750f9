//! The servers of a comparison: etcd and MetaStore get the same names and addresses, and so have the same ids.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use testkit::ports::PortBlock;
use testkit::{Member, Setup, serve_all};

/// The number of members of every cluster in the comparisons.
pub const CLUSTER_MEMBERS: u16 = 3;
/// Leads from the client port of each member to an unused port of its block.
pub(crate) const KEYSPACE_PORT_OFFSET: u16 = 10;
const SIGTERM: i32 = 15;

/// How a server is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// SIGTERM.
    Graceful,
    /// SIGKILL.
    Killed,
}

/// A running server. Dropping it kills the process and removes the data.
#[derive(Debug)]
pub struct Server {
    member: Member,
    /// The client address.
    pub address: SocketAddr,
    /// The ports of a cluster, reserved as long as the server may start again.
    _ports: Option<Arc<PortBlock>>,
}

impl Server {
    /// Starts a single member and waits until it is ready.
    ///
    /// # Errors
    ///
    /// If it does not become ready. The error contains its log.
    pub fn start(binary: &Path, flags: &[String]) -> Result<Server> {
        let member = Setup::of(binary).constant_ids().without_log().flags(flags).try_start()?;
        Server::new(member, None)
    }

    /// The same, with a free port at [`KEYSPACE_PORT_OFFSET`].
    pub(crate) fn start_with_spare_port(binary: &Path, flags: &[String]) -> Result<Server> {
        let ports = Arc::new(PortBlock::of(KEYSPACE_PORT_OFFSET + 1));
        let setup = Setup::of(binary).constant_ids().without_log().flags(flags);
        Server::new(setup.ports(ports.port(0), ports.port(1)).try_start()?, Some(&ports))
    }

    /// Starts the members of a new cluster, which are called `m1`, `m2`, `m3`, and waits until they are ready. On the
    /// same ports they have the same ids.
    ///
    /// # Errors
    ///
    /// If one does not become ready. The error contains its log.
    pub fn start_cluster(
        binary: &Path,
        flags: &[String],
        ports: &Arc<PortBlock>,
    ) -> Result<Vec<Server>> {
        let all: Vec<u16> = (0..CLUSTER_MEMBERS).collect();
        let build = |index: &u16| setup(binary, ports, &all, *index).flags(flags).build();
        let mut members: Vec<Member> = all.iter().map(build).collect();
        serve_all(&mut members)?;
        members.into_iter().map(|member| Server::new(member, Some(ports))).collect()
    }

    /// Starts a member that was added to a cluster of these other members. The indexes count from 0.
    ///
    /// # Errors
    ///
    /// If it does not become ready. The error contains its log.
    pub fn join_cluster(
        binary: &Path,
        flags: &[String],
        ports: &Arc<PortBlock>,
        others: &[u16],
        index: u16,
    ) -> Result<Server> {
        let setup = setup(binary, ports, &[others, &[index]].concat(), index);
        let member = setup.flags(["--initial-cluster-state=existing"]).flags(flags).try_start()?;
        Server::new(member, Some(ports))
    }

    fn new(member: Member, ports: Option<&Arc<PortBlock>>) -> Result<Server> {
        member.wait_for_versions()?;
        Ok(Server { address: member.client, member, _ports: ports.cloned() })
    }

    /// Restarts it with the same data and addresses.
    ///
    /// # Errors
    ///
    /// If it does not stop cleanly, or does not become ready.
    pub fn restart(&mut self, end: End) -> Result<()> {
        self.stop(end)?;
        Ok(self.member.try_serve()?)
    }

    /// Stops it. The data is kept.
    ///
    /// # Errors
    ///
    /// If it does not stop cleanly.
    pub fn stop(&mut self, end: End) -> Result<()> {
        match end {
            End::Graceful => {
                if self.member.is_serving() {
                    self.request_stop()?;
                }
                let status = self.member.try_wait_for_end();
                let binary = self.member.setup.program.display();
                let status = status.with_context(|| format!("{binary} does not stop"))?;
                // After a clean stop etcd kills itself with the same signal, while MetaStore exits with 0.
                let is_clean = status.success() || status.signal() == Some(SIGTERM);
                ensure!(is_clean, "{binary} ended with {status}");
            }
            End::Killed => self.member.discard(),
        }
        Ok(())
    }

    /// Sends SIGTERM, without waiting.
    ///
    /// # Errors
    ///
    /// If the process has ended.
    pub fn request_stop(&self) -> Result<()> {
        self.member.process().request_stop().context("tell it to stop")
    }

    /// Waits until it has ended by itself, and returns whether it has.
    pub fn wait(&mut self) -> bool {
        self.member.try_wait_for_end().is_some()
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.member.process().id()
    }

    /// The folder that contains the data directory.
    pub fn folder(&self) -> &Path {
        self.member.folder()
    }
}

/// The peer URL of a member of a cluster.
pub fn peer_url(index: u16, ports: &PortBlock) -> String {
    format!("http://{}", ports.address(2 * index + 1))
}

/// For the member with this index in a cluster of `members`.
fn setup(binary: &Path, ports: &PortBlock, members: &[u16], index: u16) -> Setup {
    let name = |index: u16| format!("m{}", index + 1);
    let entry = |index: &u16| format!("{}={}", name(*index), peer_url(*index, ports));
    let entries: Vec<String> = members.iter().map(entry).collect();
    let setup = Setup::of(binary).member_of(&name(index), &entries.join(",")).without_log();
    setup.ports(ports.port(2 * index), ports.port(2 * index + 1))
}
