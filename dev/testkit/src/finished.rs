//! Runs a command to its end.

use std::io::{self, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use crate::process::{PATIENCE, POLL_INTERVAL, keep_coverage};

/// The time to read the output of a killed command.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The output and the exit code of a command.
#[derive(Debug)]
pub struct Finished {
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
    /// `None` if a signal ended the command, as after the timeout.
    pub code: Option<i32>,
}

/// Runs a command with this standard input, and kills it after the timeout.
///
/// # Errors
/// If it cannot be run.
///
/// # Panics
/// If a thread cannot be started.
pub fn run(command: &mut Command, stdin: &[u8]) -> io::Result<Finished> {
    run_within(command, stdin, PATIENCE)
}

/// The same with another timeout.
///
/// # Errors
/// If it cannot be run.
///
/// # Panics
/// If a thread cannot be started.
pub fn run_within(command: &mut Command, stdin: &[u8], timeout: Duration) -> io::Result<Finished> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    keep_coverage(command);
    let mut child = command.spawn()?;
    let mut input = child.stdin.take().expect("piped above");
    let deadline = Instant::now() + timeout;
    // With threads for the pipes, a full pipe cannot block the others.
    std::thread::scope(|scope| {
        scope.spawn(move || {
            // A command may close its input without reading it.
            let _ = input.write_all(stdin);
        });
        let stdout = read_all(child.stdout.take().expect("piped above"));
        let stderr = read_all(child.stderr.take().expect("piped above"));
        let mut outputs = [stdout, stderr].map(|output| {
            let left = deadline.saturating_duration_since(Instant::now());
            match output.recv_timeout(left) {
                Ok(bytes) => bytes,
                Err(_) => {
                    // An error means that it has just ended.
                    let _ = child.kill();
                    // Another process may keep the pipe open; its output is lost.
                    output.recv_timeout(DRAIN_TIMEOUT).unwrap_or_default()
                }
            }
        });
        // The outputs are closed: usually the process has ended.
        let code = loop {
            if let Some(status) = child.try_wait()? {
                break status.code();
            }
            if Instant::now() >= deadline {
                // An error means that it has just ended.
                let _ = child.kill();
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let [stdout, stderr] = outputs.each_mut().map(std::mem::take);
        Ok(Finished { stdout, stderr, code })
    })
}

/// Reads a pipe to its end in the background.
fn read_all(mut pipe: impl Read + Send + 'static) -> Receiver<Vec<u8>> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        // After an error the output is incomplete, which the caller sees.
        let _ = pipe.read_to_end(&mut bytes);
        let _ = sender.send(bytes);
    });
    receiver
}
