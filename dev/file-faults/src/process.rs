//! The process of a member, and the waits for what becomes of it.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use testkit::{PATIENCE, READY};
use tonic::Code;

use crate::client::Client;
use crate::history::Keys;
use crate::promises;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// A member may name a reason and still go on after the next response or election. It counts as
/// waiting once it has named one this often, which takes longer than an election timeout.
const REASONS_COUNT_MIN: usize = 12;
const LISTENS: &str = "now serving peer/client/metrics";
const RESTARTS: &str = "this member must start again";
/// Parts of the reasons that end by themselves.
const TRANSIENT_REASONS: [&str; 3] =
    ["asks the other members", "is catching up", "has recorded its repair"];

/// Dropping it kills the process.
pub(crate) struct Process {
    child: Child,
    pub(crate) client: Client,
    log_file: PathBuf,
    /// The earlier bytes of the file belong to earlier processes.
    log_offset: usize,
}

pub(crate) enum State {
    Serves(Keys),
    /// It names this reason, or its reads fail with it.
    Waits(String),
    Ended,
}

impl Process {
    pub(crate) fn start(mut command: Command, client: Client, log_file: &Path) -> Result<Process> {
        let log = File::options().create(true).append(true).open(log_file)?;
        let log_offset = log.metadata()?.len().try_into()?;

        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().context("start the server")?;
        Ok(Process { child, client, log_file: log_file.into(), log_offset })
    }

    /// Waits until the member serves, ends, or says why it does not serve.
    pub(crate) fn settle(&mut self) -> Result<State> {
        let mut reasons_count = 0;

        let state = poll(|| {
            let state = self.observe()?;
            if let Some(State::Waits(reason)) = &state {
                reasons_count +=
                    usize::from(!TRANSIENT_REASONS.iter().any(|it| reason.contains(it)));
                return Ok(state.filter(|_| reasons_count >= REASONS_COUNT_MIN));
            }
            Ok(state)
        })?;
        state.context("the member neither serves nor says why")
    }

    /// Waits until the member serves reads and writes.
    pub(crate) fn serve(&mut self) -> Result<Keys> {
        let mut reason = String::new();

        let keys = poll(|| {
            match self.observe()? {
                Some(State::Serves(keys)) => match self.client.commit() {
                    Ok(()) => return Ok(Some(keys)),
                    Err(status) => reason = status.message().to_owned(),
                },
                Some(State::Waits(text)) => reason = text,
                Some(State::Ended) => bail!("it has ended"),
                None => {}
            }
            Ok(None)
        })?;
        keys.with_context(|| format!("it still waits: {reason}"))
    }

    /// Waits until the member responds to others, with or without a quorum.
    pub(crate) fn listen(&self) -> Result<()> {
        let listens = poll(|| Ok(self.log().contains(LISTENS).then_some(())))?;
        listens.context("a sound member does not listen")
    }

    fn observe(&mut self) -> Result<Option<State>> {
        if self.status()?.is_some() {
            return Ok(Some(State::Ended));
        }
        if let Some(reason) = self.client.reason() {
            return Ok(Some(State::Waits(reason)));
        }
        if !self.log().contains(READY) {
            return Ok(None);
        }

        Ok(match self.client.read() {
            Ok(keys) => Some(State::Serves(keys)),
            Err(status) if status.code() == Code::DeadlineExceeded => None,
            Err(status) if status.message().contains("leader") => None,
            Err(status) => Some(State::Waits(format!("a read fails: {}", status.message()))),
        })
    }

    /// Returns `None` while the process runs, and an error if it has crashed.
    pub(crate) fn status(&mut self) -> Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        if let Some(status) = status {
            promises::ends_in_order(status.code(), &self.log()).with_context(|| status)?;
        }
        Ok(status)
    }

    pub(crate) fn stop(&mut self) -> Result<ExitStatus> {
        if self.status()?.is_none() {
            kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        }

        let ended = poll(|| Ok(self.child.try_wait()?))?;
        let status = ended.context("the member hangs in its shutdown")?;

        // A member catches the signal only once it has loaded its data.
        if status.signal() == Some(Signal::TERM.as_raw()) && self.is_starting_again() {
            promises::never_panics(&self.log())?;
        } else {
            self.status()?;
        }

        Ok(status)
    }

    fn is_starting_again(&self) -> bool {
        self.log().rsplit_once(RESTARTS).is_some_and(|(_, after)| !after.contains(LISTENS))
    }

    pub(crate) fn kill(&mut self) {
        // An error means that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub(crate) fn while_paused<T>(&self, action: impl FnOnce() -> Result<T>) -> Result<T> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options)?;

        let result = action();
        kill_process(pid, Signal::CONT)?;
        result
    }

    pub(crate) fn has_run_consensus(&self) -> bool {
        let log = self.log();

        // The consensus starts after the self-test, and before the member reports its listeners.
        let is_starting = log.contains("self-test:") && !log.contains("FATAL");
        is_starting || log.contains(LISTENS)
    }

    pub(crate) fn snapshots_count(&self) -> usize {
        self.log().matches("saved snapshot").count()
    }

    pub(crate) fn log(&self) -> String {
        let bytes = fs::read(&self.log_file).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.log_offset..).unwrap_or_default()).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Repeats an attempt until it has a result, or returns `None` after [`PATIENCE`].
pub(crate) fn poll<T>(mut attempt: impl FnMut() -> Result<Option<T>>) -> Result<Option<T>> {
    let start = Instant::now();

    while start.elapsed() < PATIENCE {
        if let Some(result) = attempt()? {
            return Ok(Some(result));
        }
        std::thread::sleep((start.elapsed() / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
    }

    Ok(None)
}

#[test]
fn a_member_that_ends_does_not_serve_and_one_that_a_signal_ends_has_crashed() -> Result<()> {
    let log = tempfile::NamedTempFile::new()?;
    let [port] = testkit::ports::free_ports();
    let start = |script| {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        Process::start(shell, Client { port }, log.path())
    };

    assert!(matches!(start("exit 1")?.settle()?, State::Ended));
    assert!(start("exit 1")?.serve().is_err());
    assert!(start("kill -9 $$")?.settle().is_err());
    Ok(())
}

#[test]
fn the_signal_of_a_stop_may_end_a_member_only_while_it_starts_again() -> Result<()> {
    let [port] = testkit::ports::free_ports();
    let stop_after = |lines: &str| {
        let log = tempfile::NamedTempFile::new()?;
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo "$0" >&2; exec sleep 60"#, lines]);

        let mut process = Process::start(shell, Client { port }, log.path())?;
        process.listen()?;
        anyhow::Ok(process.stop().is_ok())
    };

    assert!(stop_after(&format!("{LISTENS}\n{RESTARTS}"))?);
    assert!(!stop_after(&format!("{LISTENS}\n{RESTARTS}\nit has panicked"))?);
    assert!(!stop_after(&format!("{RESTARTS}\n{LISTENS}"))?);
    assert!(!stop_after(LISTENS)?);
    Ok(())
}
