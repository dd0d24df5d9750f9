//! A member as a child process in a temporary folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::{PATIENCE, Running, ServeError};
use tonic::transport::{Channel, Endpoint};

/// A link to the program with the name `etcd`.
pub(crate) fn as_etcd(folder: &Path) -> PathBuf {
    let link = folder.join("etcd");
    std::os::unix::fs::symlink(metastore(), &link).expect("make a link");
    link
}

/// A running member. Dropping it kills the process and removes the folder.
pub(crate) struct Member {
    pub(crate) running: Running,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
    /// The log up to the line that says that the member is ready.
    pub(crate) log: Vec<String>,
    pub(crate) folder: tempfile::TempDir,
}

impl Member {
    /// Starts a member with these flags, its addresses and its data directory.
    pub(crate) fn start(flags: &[&str]) -> Member {
        let started = on_free_ports(|[client_port, peer_port]| {
            let folder = tempfile::tempdir().expect("make a folder");
            let mut command = command(folder.path(), client_port, peer_port);
            let (running, log) = await_ready(command.args(flags))?;
            Ok(Member { running, client_port, peer_port, log, folder })
        });
        started.unwrap_or_else(|error: ServeError| panic!("{error}"))
    }

    /// Restarts it with the same ports and data.
    pub(crate) fn start_again(&mut self) {
        let mut command = command(self.folder.path(), self.client_port, self.peer_port);
        let (running, log) =
            await_ready(&mut command).unwrap_or_else(|error| panic!("restart: {error}"));
        (self.running, self.log) = (running, log);
    }

    /// Stops it with SIGTERM.
    pub(crate) fn stop(&mut self) {
        let status = self.running.terminate().expect("it ends in time");
        assert_eq!(status.code(), Some(0), "exit code");
    }

    /// As [`Member::stop`], while the clients of this runtime keep running.
    pub(crate) async fn stopped(self) -> Member {
        self.in_background(Member::stop).await
    }

    /// Waits until it has ended by itself, while the clients of this runtime keep running.
    pub(crate) async fn ended(self) -> Member {
        let wait = |member: &mut Member| {
            let status = member.running.wait().expect("it ends in time");
            assert_eq!(status.code(), Some(0), "exit code");
        };
        self.in_background(wait).await
    }

    async fn in_background(mut self, work: impl FnOnce(&mut Member) + Send + 'static) -> Member {
        let work = move || {
            work(&mut self);
            self
        };
        tokio::task::spawn_blocking(work).await.expect("the work does not panic")
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    pub(crate) async fn channel(&self) -> Channel {
        let address = format!("http://127.0.0.1:{}", self.client_port);
        let endpoint = Endpoint::from_shared(address).expect("an address");
        endpoint.connect().await.expect("the member is ready")
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }
}

pub(crate) fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..pb::PutRequest::default()
    }
}

/// The program in this folder, with no environment variables but `PATH`.
pub(crate) fn bare(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(folder)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command
}

/// The program with its addresses and the data directory `data` in the folder.
pub(crate) fn command(folder: &Path, client: u16, peer: u16) -> Command {
    let client = format!("http://127.0.0.1:{client}");
    let peer = format!("http://127.0.0.1:{peer}");
    let mut command = bare(metastore(), folder);
    command
        .args(["--data-dir", "data"])
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &format!("default={peer}")]);
    command
}

/// Starts the program and waits until it is ready: the process and its log.
pub(crate) fn await_ready(command: &mut Command) -> Result<(Running, Vec<String>), ServeError> {
    Running::serve(command, PATIENCE)
}
