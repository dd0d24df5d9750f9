//! Members as child processes.

use std::path::Path;
use std::process::Command;

use crate::ports::on_free_ports;
use crate::{PATIENCE, Running, ServeError};
use metastore_client::{Client, Config};

/// A member, or several. Dropping it kills them and removes their data.
pub struct Cluster {
    members: Vec<Member>,
    flags: Vec<String>,
    folder: tempfile::TempDir,
}

struct Member {
    client_port: u16,
    peer_port: u16,
    running: Option<Running>,
}

impl Cluster {
    /// A cluster of one member.
    pub fn single(flags: &[&str]) -> Cluster {
        let started = on_free_ports(|[client, peer]| Cluster::start(&[[client, peer]], flags));
        started.unwrap_or_else(|error| panic!("{error}"))
    }

    pub fn three() -> Cluster {
        let started =
            on_free_ports(|[a, b, c, d, e, f]| Cluster::start(&[[a, b], [c, d], [e, f]], &[]));
        started.unwrap_or_else(|error| panic!("{error}"))
    }

    fn start(ports: &[[u16; 2]], flags: &[&str]) -> Result<Cluster, ServeError> {
        let folder = tempfile::tempdir().expect("make a folder");
        let member =
            |&[client_port, peer_port]: &[u16; 2]| Member { client_port, peer_port, running: None };
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let mut cluster = Cluster { members: ports.iter().map(member).collect(), flags, folder };
        let commands: Vec<Command> = (0..ports.len()).map(|index| cluster.command(index)).collect();
        // None is ready before most of them have started.
        let started: Vec<_> = std::thread::scope(|scope| {
            let serve = |mut command| scope.spawn(move || Running::serve(&mut command, PATIENCE));
            let starting: Vec<_> = commands.into_iter().map(serve).collect();
            starting.into_iter().map(|thread| thread.join().expect("no panic")).collect()
        });
        for (member, started) in cluster.members.iter_mut().zip(started) {
            let (mut running, _) = started?;
            running.ignore_lines();
            member.running = Some(running);
        }
        Ok(cluster)
    }

    fn command(&self, index: usize) -> Command {
        let Member { client_port, peer_port, .. } = self.members[index];
        let peer_url = |port| format!("http://127.0.0.1:{port}");
        let is_secure = self.flags.iter().any(|flag| flag.starts_with("--cert-file"));
        let client = format!("http{}://127.0.0.1:{client_port}", if is_secure { "s" } else { "" });
        let members = self.members.iter().enumerate();
        let members: Vec<String> = members
            .map(|(index, member)| format!("m{index}={}", peer_url(member.peer_port)))
            .collect();
        let mut command = Command::new(crate::programs::subject());
        command
            .current_dir(self.folder.path())
            .env_clear()
            .args([format!("--name=m{index}"), format!("--data-dir=m{index}")])
            .args([format!("--listen-client-urls={client}")])
            .args([format!("--advertise-client-urls={client}")])
            .args([format!("--listen-peer-urls={}", peer_url(peer_port))])
            .args([format!("--initial-advertise-peer-urls={}", peer_url(peer_port))])
            .args([format!("--initial-cluster={}", members.join(","))])
            // The tests end processes, and not the machine: what was written is there again.
            .arg("--unsafe-no-fsync")
            .args(&self.flags);
        command
    }

    /// `kill -9`.
    pub fn kill(&mut self, index: usize) {
        self.members[index].running.take().expect("it runs").kill();
    }

    /// Starts a killed member with the same data.
    pub fn start_again(&mut self, index: usize) {
        let served = Running::serve(&mut self.command(index), PATIENCE);
        let (mut running, _) = served.unwrap_or_else(|error| panic!("{error}"));
        running.ignore_lines();
        self.members[index].running = Some(running);
    }

    /// Kills a single member, and starts it again. A read then finds that the connection is broken, and is repeated; a write
    /// would be interrupted.
    pub async fn restart(&mut self, client: &Client) {
        self.kill(0);
        self.start_again(0);
        client.maintenance().status().await.expect("the member is ready again");
    }

    /// The member keeps its connections and does nothing.
    pub fn pause(&self, index: usize) {
        self.members[index].running.as_ref().expect("it runs").pause().expect("it runs");
    }

    pub fn resume(&self, index: usize) {
        self.members[index].running.as_ref().expect("it runs").resume().expect("it runs");
    }

    pub fn endpoint(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].client_port)
    }

    /// All members.
    pub fn config(&self) -> Config {
        Config::new((0..self.members.len()).map(|index| self.endpoint(index)))
            .request_timeout(PATIENCE)
    }

    /// A client of all members.
    pub async fn client(&self) -> Client {
        Client::connect(self.config()).await.expect("the members are ready")
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}
