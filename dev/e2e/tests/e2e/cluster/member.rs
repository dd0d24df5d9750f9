//! A member as a process, which can be started again on its data.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Instant;

use testkit::programs::metastore;
use testkit::{Follow, PATIENCE, READY, Running};
use tonic::transport::Channel;

/// Lines of the log that [`Member::shorten_log`] keeps.
const LINES_KEPT: usize = 20_000;

pub(crate) struct Member {
    pub(crate) program: PathBuf,
    pub(crate) data_dir: PathBuf,
    /// Where clients reach it.
    pub(crate) client: SocketAddr,
    pub(crate) channel: OnceLock<Channel>,
    pub(crate) flags: Vec<String>,
    pub(crate) environment: Vec<(&'static str, OsString)>,
    running: Option<Running>,
    is_paused: bool,
    /// The lines of all its runs.
    log: Vec<String>,
    /// The first line of the last run.
    log_of_run: usize,
}

impl Member {
    pub(crate) fn new(data_dir: PathBuf, client: SocketAddr, flags: Vec<String>) -> Member {
        Member {
            program: metastore().into(),
            data_dir,
            client,
            channel: OnceLock::new(),
            flags,
            environment: Vec::new(),
            running: None,
            is_paused: false,
            log: Vec::new(),
            log_of_run: 0,
        }
    }

    /// A cluster of one member.
    pub(crate) fn single(
        data_dir: PathBuf,
        client: SocketAddr,
        peer: SocketAddr,
        mut flags: Vec<String>,
    ) -> Member {
        flags.extend([
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            // A member fills four segments with zeros when it starts.
            "--log-segment-bytes=2097152".to_owned(),
        ]);
        Member::new(data_dir, client, flags)
    }

    /// Starts the process without waiting, and returns its id.
    pub(crate) fn spawn(&mut self) -> u32 {
        assert!(self.running.is_none(), "{} runs already", self.client);
        let mut command = Command::new(&self.program);
        command.arg("--data-dir").arg(&self.data_dir).args(&self.flags).env_clear();
        command.env("RUST_BACKTRACE", "1").envs(self.environment.iter().cloned());
        let running = Running::start(&mut command, Follow::Stderr).expect("start a member");
        let id = running.id();
        self.log_of_run = self.log.len();
        (self.running, self.is_paused) = (Some(running), false);
        id
    }

    pub(crate) fn wait_until_ready(&mut self) {
        self.wait_for_line(READY);
    }

    /// Waits for a line with this text. Lines of this run that have come before count as well.
    pub(crate) fn wait_for_line(&mut self, text: &str) {
        let deadline = Instant::now() + PATIENCE;
        let mut next = self.log_of_run;
        while !self.log[next..].iter().any(|line| line.contains(text)) {
            next = self.log.len();
            let line = self.running.as_ref().and_then(|running| running.next_line(deadline));
            let Some(line) = line else { panic!("no line with {text:?}:\n{}", self.log_of_run()) };
            self.log.push(line);
        }
    }

    /// How many lines of this run contain the text so far.
    pub(crate) fn count_lines(&mut self, text: &str) -> usize {
        self.read_log(Instant::now());
        self.log[self.log_of_run..].iter().filter(|line| line.contains(text)).count()
    }

    /// Whether it runs and answers.
    pub(crate) fn is_serving(&self) -> bool {
        self.running.is_some() && !self.is_paused
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        if let Some(running) = &mut self.running {
            running.kill();
            self.wait_for_end();
        }
    }

    /// `kill -9` for a member whose log may contain a panic.
    pub(crate) fn discard(&mut self) {
        self.running = None;
    }

    /// Stops it with SIGTERM.
    pub(crate) fn terminate(&mut self) {
        let running = self.running.as_ref().expect("it runs");
        running.request_stop().expect("it runs");
        assert_eq!(self.wait_for_end(), Some(0), "a clean stop:\n{}", self.log_of_run());
    }

    /// Waits until the process has ended, and returns its exit code; `None` after a signal.
    pub(crate) fn wait_for_end(&mut self) -> Option<i32> {
        self.read_log(Instant::now() + PATIENCE);
        let mut running = self.running.take().expect("it was started");
        let status = running.wait();
        let log = self.log_of_run();
        assert!(!log.contains("panicked"), "a member panicked:\n{log}");
        status.unwrap_or_else(|| panic!("a member does not end:\n{log}")).code()
    }

    pub(crate) fn pause(&mut self) {
        self.running.as_ref().expect("it runs").pause().expect("it runs");
        self.is_paused = true;
    }

    pub(crate) fn resume(&mut self) {
        self.running.as_ref().expect("it runs").resume().expect("it runs");
        self.is_paused = false;
    }

    /// The log since the last start.
    pub(crate) fn log_of_run(&self) -> String {
        self.log[self.log_of_run..].join("\n")
    }

    /// The log of all runs.
    pub(crate) fn whole_log(&mut self) -> String {
        self.read_log(Instant::now());
        self.log.join("\n")
    }

    /// Forgets all but the newest lines, so that a long test needs little memory.
    pub(crate) fn shorten_log(&mut self) {
        self.read_log(Instant::now());
        let excess = self.log.len().saturating_sub(LINES_KEPT);
        self.log.drain(..excess);
        self.log_of_run = self.log_of_run.saturating_sub(excess);
    }

    /// The resident memory of the process. It fails the test if the process has ended by itself.
    pub(crate) fn resident_bytes(&mut self) -> u64 {
        let bytes = self.running.as_ref().expect("it was started").resident_bytes();
        bytes.unwrap_or_else(|_| panic!("a member has ended:\n{}", self.whole_log()))
    }

    fn read_log(&mut self, deadline: Instant) {
        let lines = std::iter::from_fn(|| self.running.as_ref()?.next_line(deadline));
        self.log.extend(lines);
    }
}
