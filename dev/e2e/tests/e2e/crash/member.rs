//! A member of this build as a child process, and its client.
//!
//! ```text
//! test ──▶ Member: metastore --data-dir … ──stderr──▶ lines of the log, until the member is ready
//!   └────▶ Client: the plain gRPC clients of metastore-proto
//! ```
//!
//! The tests wait for lines of the log or for the end of the process, with a timeout that a slow
//! machine does not reach. A failed test prints the log of the member.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Instant;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use testkit::ports::free_ports;
use testkit::programs::metastore;
use testkit::{Follow, PATIENCE, READY, Running};
use tonic::transport::{Channel, Endpoint};

pub(crate) const IN_USE: &str = "Address already in use";
/// Attempts with other ports before a test fails.
const PORT_ATTEMPTS_MAX: u32 = 5;

/// A member that can be started, killed and started again on the same data.
#[derive(Debug)]
pub(crate) struct Member {
    data_dir: PathBuf,
    flags: Vec<String>,
    client_port: u16,
    running: Option<Running>,
    /// The lines of the log since the last start.
    log: Vec<String>,
}

/// How a member ended before it was ready.
#[derive(Debug)]
pub(crate) struct Ended {
    /// The exit code; `None` after a signal.
    pub(crate) code: Option<i32>,
    pub(crate) log: String,
}

impl Member {
    /// Starts no process yet.
    pub(crate) fn new(data_dir: &Path, flags: &[&str]) -> Member {
        let mut member = Member {
            data_dir: data_dir.to_owned(),
            flags: Vec::new(),
            client_port: 0,
            running: None,
            log: Vec::new(),
        };
        member.set_flags(flags);
        member
    }

    /// Sets the flags of the next start.
    pub(crate) fn set_flags(&mut self, flags: &[&str]) {
        self.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    }

    /// Starts the process and waits until it is ready.
    pub(crate) fn start(&mut self) -> Result<(), Ended> {
        // Another process may take a free port before the member does.
        for _ in 1..PORT_ATTEMPTS_MAX {
            match self.start_once() {
                Err(ended) if ended.log.contains(IN_USE) => {}
                started => return started,
            }
        }
        self.start_once()
    }

    /// Starts the member and fails the test if it does not become ready.
    pub(crate) fn must_start(&mut self) {
        if let Err(Ended { code, log }) = self.start() {
            panic!("the member did not become ready, exit code {code:?}; its log:\n{log}");
        }
    }

    fn start_once(&mut self) -> Result<(), Ended> {
        self.spawn();
        self.wait_until_ready()
    }

    /// Starts the process without waiting.
    pub(crate) fn spawn(&mut self) {
        assert!(self.running.is_none(), "the member runs already");
        let [client_port, peer_port] = free_ports();
        let client_url = format!("http://127.0.0.1:{client_port}");
        let mut command = Command::new(metastore());
        command
            .arg("--data-dir")
            .arg(&self.data_dir)
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &format!("http://127.0.0.1:{peer_port}")])
            // The ids are computed from these two flags, and the ports change with each start.
            .args(["--initial-advertise-peer-urls", "http://127.0.0.1:2380"])
            .args(["--initial-cluster", "default=http://127.0.0.1:2380"])
            .args(&self.flags)
            .env_clear()
            .env("RUST_BACKTRACE", "1");
        let running = Running::start(&mut command, Follow::Stderr);
        self.client_port = client_port;
        self.log.clear();
        self.running = Some(running.expect("start the member's process"));
    }

    /// Waits for the line that says that the member is ready, or for the end of the process.
    pub(crate) fn wait_until_ready(&mut self) -> Result<(), Ended> {
        let deadline = Instant::now() + PATIENCE;
        while let Some(line) = self.next_line(deadline) {
            if line.contains(READY) {
                return Ok(());
            }
        }
        let code = self.wait_for_end(deadline).and_then(|status| status.code());
        Err(Ended { code, log: self.log() })
    }

    /// The next line of the log; `None` at the end of the process or after the deadline.
    fn next_line(&mut self, deadline: Instant) -> Option<String> {
        let line = self.running.as_ref()?.next_line(deadline)?;
        self.log.push(line.clone());
        Some(line)
    }

    /// Waits until `count` lines of the log contain this text, earlier ones included.
    pub(crate) fn wait_for_lines(&mut self, text: &str, count: usize) {
        let deadline = Instant::now() + PATIENCE;
        while self.log.iter().filter(|line| line.contains(text)).count() < count {
            let line = self.next_line(deadline);
            assert!(line.is_some(), "fewer than {count} lines with {text:?}:\n{}", self.log());
        }
    }

    /// Whether a line of the log contains this text by now.
    pub(crate) fn has_logged(&mut self, text: &str) -> bool {
        while self.next_line(Instant::now()).is_some() {}
        self.log.iter().any(|line| line.contains(text))
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        let Some(running) = &mut self.running else { return };
        running.kill();
        self.wait_for_end(Instant::now() + PATIENCE);
        self.must_not_have_panicked();
    }

    /// Stops the process with SIGTERM and expects exit code 0.
    pub(crate) fn terminate(&mut self) {
        let running = self.running.as_ref().expect("the member runs");
        running.request_stop().expect("it was not waited for");
        let status = self.wait_for_end(Instant::now() + PATIENCE);
        self.must_not_have_panicked();
        let code = status.and_then(|status| status.code());
        assert_eq!(code, Some(0), "exit code of a clean stop; the log:\n{}", self.log());
    }

    /// Reads the log until the process ends, and kills it after the deadline.
    fn wait_for_end(&mut self, deadline: Instant) -> Option<ExitStatus> {
        while self.next_line(deadline).is_some() {}
        let mut running = self.running.take()?;
        if Instant::now() >= deadline {
            running.kill();
        }
        running.wait()
    }

    fn must_not_have_panicked(&self) {
        assert!(!self.log().contains("panicked"), "the member panicked:\n{}", self.log());
    }

    /// The log since the last start.
    pub(crate) fn log(&self) -> String {
        self.log.join("\n")
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// A client with a new connection.
    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.client_port).await.expect("a ready member takes connections")
    }
}

/// Clients of all services over one connection.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) kv: KvClient<Channel>,
    pub(crate) watch: WatchClient<Channel>,
    pub(crate) lease: LeaseClient<Channel>,
    pub(crate) maintenance: MaintenanceClient<Channel>,
}

impl Client {
    async fn connect(port: u16) -> Result<Client, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
        let channel = endpoint.connect_timeout(PATIENCE).connect().await?;
        Ok(Client {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        })
    }
}

/// Runs the asynchronous part of a test on this thread.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("build a runtime").block_on(future)
}
