//! Servers as child processes with empty data directories: a single member, or the members of a cluster.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::slice;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use testkit::{PATIENCE, Running};

use crate::ports::PortBlock;

/// The number of members of every cluster in the comparisons.
pub const CLUSTER_MEMBERS: u16 = 3;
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
    /// The first field, so that the process has ended when its data is removed.
    running: Running,
    folder: tempfile::TempDir,
    binary: PathBuf,
    flags: Vec<String>,
    /// The client address.
    pub address: SocketAddr,
    /// Reserved as long as the server may start again.
    _ports: Arc<PortBlock>,
}

impl Server {
    /// Starts a single member and waits until it is ready.
    ///
    /// # Errors
    ///
    /// If it does not become ready. The error contains its log.
    pub fn start(binary: &Path, flags: &[String]) -> Result<Server> {
        let ports = Arc::new(PortBlock::reserve()?);
        // The ids are computed from these flags, so that all servers have the same ids.
        let cluster_flags = [
            "--name=default",
            "--initial-advertise-peer-urls=http://127.0.0.1:2380",
            "--initial-cluster=default=http://127.0.0.1:2380",
        ];
        let flags = [&cluster_flags.map(str::to_owned)[..], flags].concat();
        Server::launch(binary, flags, &ports, 0)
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
        let members: Vec<u16> = (0..CLUSTER_MEMBERS).collect();
        let cluster_flags = initial_cluster(&members, ports);
        // None is ready before most of them have started.
        std::thread::scope(|scope| {
            let start = |index| {
                let flags =
                    [&member_flags(index, ports)[..], slice::from_ref(&cluster_flags), flags]
                        .concat();
                scope.spawn(move || Server::launch(binary, flags, ports, index))
            };
            let starting: Vec<_> = members.iter().copied().map(start).collect();
            let started = starting.into_iter().map(|server| server.join());
            started.map(|server| server.expect("a start returns its errors")).collect()
        })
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
        let joining = [
            initial_cluster(&[others, &[index]].concat(), ports),
            "--initial-cluster-state=existing".into(),
        ];
        let flags = [&member_flags(index, ports)[..], &joining, flags].concat();
        Server::launch(binary, flags, ports, index)
    }

    fn launch(
        binary: &Path,
        flags: Vec<String>,
        ports: &Arc<PortBlock>,
        index: u16,
    ) -> Result<Server> {
        let folder = tempfile::tempdir().context("make a folder for the server's data")?;
        let address = ports.address(2 * index);
        let addresses = [
            format!("--listen-client-urls=http://{address}"),
            format!("--advertise-client-urls=http://{address}"),
            format!("--listen-peer-urls={}", peer_url(index, ports)),
        ];
        let flags = [&addresses[..], &flags].concat();
        let running = serve(binary, &flags, folder.path())?;
        let (binary, _ports) = (binary.to_owned(), Arc::clone(ports));
        Ok(Server { running, folder, binary, flags, address, _ports })
    }

    /// Restarts it with the same data and addresses.
    ///
    /// # Errors
    ///
    /// If it does not stop cleanly, or does not become ready.
    pub fn restart(&mut self, end: End) -> Result<()> {
        self.stop(end)?;
        self.running = serve(&self.binary, &self.flags, self.folder.path())?;
        Ok(())
    }

    /// Stops it. The data is kept.
    ///
    /// # Errors
    ///
    /// If it does not stop cleanly.
    pub fn stop(&mut self, end: End) -> Result<()> {
        let binary = self.binary.display();
        match end {
            End::Graceful => {
                let status = self.running.terminate();
                let status = status.with_context(|| format!("{binary} does not stop"))?;
                // After a clean stop etcd kills itself with the same signal, while MetaStore exits with 0.
                let is_clean = status.success() || status.signal() == Some(SIGTERM);
                ensure!(is_clean, "{binary} ended with {status}");
            }
            End::Killed => self.running.kill(),
        }
        Ok(())
    }

    /// Sends SIGTERM, without waiting.
    ///
    /// # Errors
    ///
    /// If the process has ended.
    pub fn request_stop(&self) -> Result<()> {
        self.running.request_stop().context("tell it to stop")
    }

    /// Waits until it has ended by itself, and returns whether it has.
    pub fn wait(&mut self) -> bool {
        self.running.wait().is_some()
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.running.id()
    }

    /// The folder that contains the data directory.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

/// The peer URL of a member of a cluster.
pub fn peer_url(index: u16, ports: &PortBlock) -> String {
    format!("http://{}", ports.address(2 * index + 1))
}

fn member_flags(index: u16, ports: &PortBlock) -> [String; 2] {
    [
        format!("--name=m{}", index + 1),
        format!("--initial-advertise-peer-urls={}", peer_url(index, ports)),
    ]
}

fn initial_cluster(members: &[u16], ports: &PortBlock) -> String {
    let members = members.iter().map(|index| format!("m{}={}", index + 1, peer_url(*index, ports)));
    format!("--initial-cluster={}", members.collect::<Vec<_>>().join(","))
}

fn serve(binary: &Path, flags: &[String], folder: &Path) -> Result<Running> {
    let mut command = Command::new(binary);
    command.current_dir(folder).env_clear().arg("--data-dir=data").args(flags);
    let (mut running, _) = Running::serve(&mut command, PATIENCE)?;
    running.ignore_lines();
    Ok(running)
}
