//! Child processes: reads the output of a running program line by line, writes to it and stops it.
//!
//! ```text
//! Running::start ─▶ next_line, next_line, … │ send_line │ terminate · kill · wait │ pause · resume │ dropped: killed
//!          serve ─▶ the same, once a server is ready
//! finished::run  ─▶ outputs and exit code of a command that ends by itself
//! ```
//!
//! ```
//! use std::process::Command;
//! use std::time::Instant;
//!
//! use testkit::{Follow, PATIENCE, Running};
//!
//! let mut echo = Running::start(&mut Command::new("cat"), Follow::Stdout)?;
//! echo.send_line("hello");
//! assert_eq!(echo.next_line(Instant::now() + PATIENCE).as_deref(), Some("hello"));
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! Callers wait for a line or for the end of the process, with a timeout that a slow machine does not reach.
//!
//! What it does not do: it does not know the flags of a server.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// The timeout of most operations.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The message that etcd and MetaStore log when they are ready.
pub const READY: &str = "ready to serve client requests";

/// The interval of checks whether a process has ended.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running process. Dropping it kills the process.
#[derive(Debug)]
pub struct Running {
    child: Child,
    stdin: Option<ChildStdin>,
    /// `None` after [`Running::ignore_lines`].
    lines: Option<Receiver<String>>,
    /// The lines that were received so far.
    log: RefCell<Vec<String>>,
    /// The index in `log` of the line that [`Running::next_line`] returns.
    next: Cell<usize>,
    program: String,
}

/// The output that is read; the other one is discarded, unless the variant says otherwise.
#[derive(Clone, Copy, Debug)]
pub enum Follow {
    Stdout,
    /// The standard error becomes that of the test, so a failure shows it.
    StdoutShowingStderr,
    Stderr,
}

/// A server has ended before it was ready, or the timeout has passed.
#[derive(Debug, thiserror::Error)]
#[error("{program} did not become ready, exit code {code:?}; its log:\n{log}")]
pub struct ServeError {
    pub program: String,
    /// `None` after a signal or the timeout.
    pub code: Option<i32>,
    pub log: String,
}

impl ServeError {
    pub(crate) fn not_started(command: &Command, error: &io::Error) -> ServeError {
        let log = format!("it cannot be run: {error}");
        ServeError { program: program_name(command), code: None, log }
    }
}

fn program_name(command: &Command) -> String {
    command.get_program().to_string_lossy().into_owned()
}

/// The name of the file that counts how often each line runs, in builds that do.
const COVERAGE: &str = "LLVM_PROFILE_FILE";

/// Lets a program count its lines, even if it gets no other variable of the environment.
pub(crate) fn keep_coverage(command: &mut Command) {
    if let Some(file) = std::env::var_os(COVERAGE) {
        command.env(COVERAGE, file);
    }
}

impl Running {
    /// Starts a command with an open standard input.
    ///
    /// # Errors
    /// If it cannot be run.
    pub fn start(command: &mut Command, follow: Follow) -> io::Result<Running> {
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        match follow {
            Follow::Stdout => command.stdout(Stdio::piped()),
            Follow::StdoutShowingStderr => command.stdout(Stdio::piped()).stderr(Stdio::inherit()),
            Follow::Stderr => command.stderr(Stdio::piped()),
        };
        keep_coverage(command);
        let mut child = command.spawn()?;
        let stdin = child.stdin.take();
        let output: Box<dyn Read + Send> = match follow {
            Follow::Stdout | Follow::StdoutShowingStderr => {
                Box::new(child.stdout.take().expect("piped above"))
            }
            Follow::Stderr => Box::new(child.stderr.take().expect("piped above")),
        };
        let (sender, lines) = channel();
        // The thread ends when the process closes the pipe.
        std::thread::spawn(move || {
            for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
                // Without a receiver it continues to read: a full pipe would block the process.
                let _ = sender.send(String::from_utf8_lossy(&line).into_owned());
            }
        });
        let (log, next, program) = (RefCell::default(), Cell::new(0), program_name(command));
        Ok(Running { child, stdin, lines: Some(lines), log, next, program })
    }

    /// Starts a server, waits until it is ready, and returns its log up to that line.
    ///
    /// # Errors
    /// If it cannot be run, ends, or is not ready within `timeout`.
    pub fn serve(
        command: &mut Command,
        timeout: Duration,
    ) -> Result<(Running, Vec<String>), ServeError> {
        let started = Running::start(command, Follow::Stderr);
        let mut running = started.map_err(|error| ServeError::not_started(command, &error))?;
        running.wait_until_ready(timeout)?;
        let log = running.startup_log();
        Ok((running, log))
    }

    /// Waits for the line [`READY`]. [`Running::next_line`] continues after it.
    pub(crate) fn wait_until_ready(&mut self, timeout: Duration) -> Result<(), ServeError> {
        let deadline = Instant::now() + timeout;
        let Some(index) = self.find(0, deadline, |line| line.contains(READY)) else {
            let code = self.wait_until(deadline).and_then(|status| status.code());
            return Err(ServeError { program: self.program.clone(), code, log: self.log() });
        };
        self.next.set(index + 1);
        Ok(())
    }

    /// The log of a ready server up to the line [`READY`].
    pub fn startup_log(&self) -> Vec<String> {
        let ready = self.wait_for(0, READY, |line| line.contains(READY));
        self.log.borrow()[..=ready].to_vec()
    }

    /// The next line, or `None` at the deadline or the end of the process.
    pub fn next_line(&self, deadline: Instant) -> Option<String> {
        let index = self.find(self.next.get(), deadline, |_| true)?;
        self.next.set(index + 1);
        Some(self.log.borrow()[index].clone())
    }

    /// Reads the next lines up to one with this text, and returns those before it.
    pub fn lines_until(&self, text: &str) -> Vec<String> {
        let first = self.next.get();
        let index = self.wait_for(first, text, |line| line.contains(text));
        self.next.set(index + 1);
        self.log.borrow()[first..index].to_vec()
    }

    /// Waits for a line with this text, which may have come before, and returns it.
    pub fn wait_for_line(&self, text: &str) -> String {
        self.wait_for_match(text, |line| line.contains(text))
    }

    /// The same for any condition. `what` describes it in the failure of a test.
    pub fn wait_for_match(&self, what: &str, is_wanted: impl FnMut(&str) -> bool) -> String {
        let index = self.wait_for(0, what, is_wanted);
        self.log.borrow()[index].clone()
    }

    /// Waits until `count` lines contain this text, earlier ones included.
    pub fn wait_for_lines(&self, text: &str, count: usize) {
        (0..count).fold(0, |first, _| self.wait_for(first, text, |line| line.contains(text)) + 1);
    }

    /// How many lines contain this text so far.
    pub fn count_lines(&self, text: &str) -> usize {
        self.receive_pending();
        self.log.borrow().iter().filter(|line| line.contains(text)).count()
    }

    /// All lines so far.
    pub fn log(&self) -> String {
        self.receive_pending();
        self.log.borrow().join("\n")
    }

    /// Forgets all but the newest lines.
    pub(crate) fn shorten_log(&self, lines_kept: usize) {
        self.receive_pending();
        let excess = self.log.borrow().len().saturating_sub(lines_kept);
        self.log.borrow_mut().drain(..excess);
        self.next.set(self.next.get().saturating_sub(excess));
    }

    fn wait_for(&self, first: usize, what: &str, is_wanted: impl FnMut(&str) -> bool) -> usize {
        let found = self.find(first, Instant::now() + PATIENCE, is_wanted);
        found.unwrap_or_else(|| panic!("no line with {what:?} in:\n{}", self.log()))
    }

    /// The index of the first wanted line from `first` on; `None` at the deadline or the end of the process.
    fn find(
        &self,
        first: usize,
        deadline: Instant,
        mut is_wanted: impl FnMut(&str) -> bool,
    ) -> Option<usize> {
        let mut log = self.log.borrow_mut();
        let mut index = first;
        loop {
            if index == log.len() {
                let left = deadline.saturating_duration_since(Instant::now());
                log.push(self.lines.as_ref()?.recv_timeout(left).ok()?);
            }
            if is_wanted(&log[index]) {
                return Some(index);
            }
            index += 1;
        }
    }

    fn receive_pending(&self) {
        self.log.borrow_mut().extend(self.lines.iter().flat_map(Receiver::try_iter));
    }

    /// Discards the output from now on.
    pub fn ignore_lines(&mut self) {
        self.lines = None;
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The resident memory of the process.
    ///
    /// # Errors
    /// If the process does not exist any more.
    pub fn resident_bytes(&self) -> io::Result<u64> {
        self.status_bytes("VmRSS:")
    }

    /// The most memory that the process has had, without the pages of its program, which the kernel
    /// can take back.
    ///
    /// # Errors
    /// If the process does not exist any more.
    pub fn peak_bytes(&self) -> io::Result<u64> {
        let file_bytes = self.status_bytes("RssFile:")?;
        Ok(self.status_bytes("VmHWM:")?.saturating_sub(file_bytes))
    }

    fn status_bytes(&self, name: &str) -> io::Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kibibytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        // A process that has ended has no such line until its parent has waited for it.
        kibibytes.map(|count| count * 1024).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Writes a line to the standard input of the process.
    ///
    /// # Panics
    /// After a `wait`, which closes the standard input.
    pub fn send_line(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("open until `wait`");
        // If the process has ended, the caller finds out by its output.
        let _ = writeln!(stdin, "{line}").and_then(|()| stdin.flush());
    }

    /// Sends SIGTERM, without waiting.
    ///
    /// # Errors
    /// If the process does not exist any more.
    pub fn request_stop(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?)
    }

    /// Sends SIGSTOP and waits for its effect: the process keeps its connections and does nothing until [`Running::resume`].
    ///
    /// # Errors
    /// If the process does not exist any more.
    pub fn pause(&self) -> io::Result<()> {
        let process = Pid::from_child(&self.child);
        kill_process(process, Signal::STOP)?;
        // The signal reaches one thread first. Until that runs, the others go on answering requests.
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(process), stopped))?;
        Ok(())
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// If the process does not exist any more.
    pub fn resume(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::CONT)?)
    }

    /// Sends SIGTERM and waits for the end; `None` after the timeout.
    pub fn terminate(&mut self) -> Option<ExitStatus> {
        // An error means that it has ended already.
        let _ = self.request_stop();
        self.wait()
    }

    /// Waits until the process has ended; `None` after the timeout.
    pub fn wait(&mut self) -> Option<ExitStatus> {
        self.wait_until(Instant::now() + PATIENCE)
    }

    fn wait_until(&mut self, deadline: Instant) -> Option<ExitStatus> {
        drop(self.stdin.take());
        // The output ends with the process, usually. Waiting for that needs no polling.
        while self.next_line(deadline).is_some() {}
        loop {
            match self.child.try_wait() {
                Ok(Some(status)) => return Some(status),
                Ok(None) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
                Ok(None) | Err(_) => return None,
            }
        }
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) {
        // Errors mean that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("bash");
        command.args(["-c", script]);
        command
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_paused_process_has_stopped_already() {
        let mut running = Running::start(&mut shell("read"), Follow::Stderr).expect("it starts");
        for _ in 0..100 {
            running.pause().expect("it runs");
            let status = std::fs::read_to_string(format!("/proc/{}/status", running.id()));
            assert!(status.expect("it runs").contains("State:\tT"));
            running.resume().expect("it runs");
        }
        running.send_line("");
        assert_eq!(running.wait().and_then(|status| status.code()), Some(0));
    }

    #[test]
    fn serve_returns_with_the_line_that_says_ready() {
        let mut server = shell(&format!("echo one >&2; echo {READY} >&2; read; echo two >&2"));
        let (mut running, log) = Running::serve(&mut server, PATIENCE).expect("it is ready");
        assert_eq!(log, ["one", READY]);
        running.send_line("");
        assert_eq!(running.next_line(Instant::now() + PATIENCE).as_deref(), Some("two"));
        assert_eq!(running.wait().and_then(|status| status.code()), Some(0));
    }

    #[test]
    fn a_wait_finds_earlier_lines_and_reading_continues_where_it_was() {
        let mut script = shell("printf '%s\\n' a1 b2 a3 c4");
        let running = Running::start(&mut script, Follow::Stdout).expect("bash");
        assert_eq!(running.wait_for_line("c"), "c4");
        assert_eq!((running.wait_for_line("a"), running.count_lines("a")), ("a1".to_owned(), 2));
        assert_eq!(running.lines_until("b"), ["a1"]);
        running.shorten_log(3);
        assert_eq!(running.lines_until("c"), ["a3"]);
        assert_eq!(running.log(), "b2\na3\nc4");
    }

    #[test]
    fn the_error_of_a_server_that_is_not_ready_contains_its_log() {
        let error = Running::serve(&mut shell("echo no >&2; exit 1"), PATIENCE).expect_err("none");
        assert_eq!(error.to_string(), "bash did not become ready, exit code Some(1); its log:\nno");
        let silent = Running::serve(&mut shell("read"), Duration::ZERO).expect_err("none");
        assert_eq!(silent.log, "");
        let absent = Running::serve(&mut Command::new("/absent"), PATIENCE).expect_err("none");
        assert!(absent.program == "/absent" && absent.log.starts_with("it cannot be run: "));
    }

    #[test]
    fn a_paused_process_continues_where_it_was() {
        let mut echo = Running::start(&mut Command::new("cat"), Follow::Stdout).expect("cat");
        echo.pause().expect("it runs");
        echo.send_line("hello");
        assert_eq!(echo.next_line(Instant::now() + Duration::from_millis(50)), None);
        echo.resume().expect("it runs");
        assert_eq!(echo.next_line(Instant::now() + PATIENCE).as_deref(), Some("hello"));
        assert!(echo.resident_bytes().expect("it runs") > 0);
    }

    #[test]
    fn terminate_wait_and_kill_end_a_process() {
        let mut obedient = shell("echo begun; exec cat");
        let mut running = Running::start(&mut obedient, Follow::Stdout).expect("bash");
        let begun = running.next_line(Instant::now() + PATIENCE);
        assert_eq!(begun.as_deref(), Some("begun"));
        let status = running.terminate().expect("it ends");
        assert_eq!(status.signal(), Some(Signal::TERM.as_raw()));

        let mut reader = Running::start(&mut shell("cat; exit 3"), Follow::Stdout).expect("bash");
        assert_eq!(reader.wait().and_then(|status| status.code()), Some(3), "its input has ended");

        let mut ignoring = shell("trap '' TERM; echo begun; while :; do read -t 60; done");
        let mut running = Running::start(&mut ignoring, Follow::Stdout).expect("bash");
        assert!(running.next_line(Instant::now() + PATIENCE).is_some());
        running.request_stop().expect("it runs");
        assert_eq!(running.wait_until(Instant::now() + Duration::from_millis(1)), None);
        running.kill();
        assert_eq!(running.next_line(Instant::now() + PATIENCE), None, "it has ended");
    }
}
