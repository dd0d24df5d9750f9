//! The progress of work on a backup. A terminal shows [the line of all commands](terminal), and a
//! file or a log gets lines that stay:
//!
//! ```text
//! write: 1.2 GB of 4.0 GB, 210 MB/s, 13 s left
//! ```

use std::io::Write as _;
use std::time::{Duration, Instant};

use conventions::progress::{self as terminal, Unit};
use conventions::size;
use storage::restore::Progress;

/// The time between two lines that are kept, in a file or a log.
const FILE_INTERVAL: Duration = Duration::from_secs(5);

/// Writes lines about the steps of the work.
pub struct Reporter {
    write: fn(&str),
    /// Takes the place of the lines.
    terminal: Option<terminal::Progress>,
    /// `None` before the first step.
    step: Option<Step>,
}

struct Step {
    name: &'static str,
    begun: Instant,
    /// When it was last reported.
    last: Instant,
}

impl Reporter {
    /// For a command.
    pub(crate) fn to_stderr() -> Reporter {
        let terminal =
            terminal::is_shown().then(|| terminal::Progress::new("open", Unit::Bytes, 0));
        // An error means that nobody reads it any more.
        let write = |text: &str| drop(writeln!(std::io::stderr(), "{text}"));
        Reporter { write, terminal, step: None }
    }

    /// For a member that starts. Its standard error may be a log in JSON.
    pub fn to_log() -> Reporter {
        Reporter { write: |text| tracing::info!("{text}"), terminal: None, step: None }
    }

    pub fn report(&mut self, progress: Progress) {
        let is_new_step = self.step.as_ref().is_none_or(|step| step.name != progress.step);
        let text = self.line(progress, Instant::now());

        if let Some(terminal) = &self.terminal {
            if is_new_step {
                terminal.begin(progress.step, Unit::Bytes, progress.total_bytes);
            }
            terminal.set(progress.done_bytes, progress.total_bytes);
        } else if let Some(text) = text {
            (self.write)(&text);
        }
    }

    /// The next line, if it is time for one.
    fn line(&mut self, progress: Progress, now: Instant) -> Option<String> {
        let Some(step) = self.step.as_mut().filter(|step| step.name == progress.step) else {
            self.step = Some(Step { name: progress.step, begun: now, last: now });
            return None;
        };
        if now - step.last < FILE_INTERVAL {
            return None;
        }
        step.last = now;
        Some(line(progress, now - step.begun))
    }
}

fn line(progress: Progress, elapsed: Duration) -> String {
    let Progress { step, done_bytes, total_bytes } = progress;
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    let rate = (done_bytes.saturating_mul(1000) / elapsed_ms).max(1);
    let left_s = total_bytes.saturating_sub(done_bytes) / rate;
    let (done, total, rate) = (size(done_bytes), size(total_bytes), size(rate));
    format!("{step}: {done} of {total}, {rate}/s, {left_s} s left")
}

#[test]
fn progress_has_a_rate_and_the_time_that_is_left() {
    let total_bytes = 4_000_000_000;
    let progress = Progress { step: "write", done_bytes: 1_200_000_000, total_bytes };
    let text = "write: 1.2 GB of 4.0 GB, 200 MB/s, 14 s left";
    assert_eq!(line(progress, Duration::from_secs(6)), text);
    let nothing = Progress { step: "check", done_bytes: 0, total_bytes: 0 };
    assert_eq!(line(nothing, Duration::ZERO), "check: 0 B of 0 B, 1 B/s, 0 s left");
}

#[test]
fn each_step_has_its_own_rate() {
    let (mut reporter, begun) = (Reporter::to_log(), Instant::now());
    let mut at = |second, step, done_bytes| {
        let progress = Progress { step, done_bytes, total_bytes: 40_000 };
        reporter.line(progress, begun + Duration::from_secs(second))
    };
    assert_eq!(at(0, "check", 0), None);
    assert_eq!(at(4, "check", 4000), None);
    let line = "check: 20 kB of 40 kB, 2.0 kB/s, 10 s left";
    assert_eq!(at(10, "check", 20_000).as_deref(), Some(line));
    assert_eq!(at(10, "check", 20_000), None);
    assert_eq!(at(20, "read", 0), None);
    let line = "read: 20 kB of 40 kB, 4.0 kB/s, 5 s left";
    assert_eq!(at(25, "read", 20_000).as_deref(), Some(line));
}
