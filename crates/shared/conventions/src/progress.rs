//! How far a long command is: one line on a terminal, which disappears in the end.
//!
//! ```text
//! write: 30 %, 1.2 GB of 4.0 GB, 14 s left
//! read: 81000 keys, 3 s
//! ```
//!
//! A thread draws the line, so its clock also runs while the command waits. Nothing is written
//! unless standard error is a terminal. Other output must go through [`hidden`] meanwhile.

use std::io::{IsTerminal as _, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::size;

/// The time between two drawings. A command that ends sooner shows nothing.
const INTERVAL: Duration = Duration::from_millis(250);

const ERASE_LINE: &str = "\r\x1b[K";
/// A narrow terminal then cuts the line. Of a wrapped line, only the last row would be erased.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// Whether the line is on the screen. Whoever writes to the terminal holds this lock.
static IS_DRAWN: Mutex<bool> = Mutex::new(false);

/// Shows the line until it is dropped.
#[derive(Debug)]
pub struct Progress {
    step: Arc<Mutex<Step>>,
    /// `None` without a terminal.
    drawing: Option<Drawing>,
}

/// What a step counts.
#[derive(Clone, Copy, Debug)]
pub enum Unit {
    Bytes,
    /// A noun in the plural, such as `keys`.
    Items(&'static str),
}

#[derive(Debug)]
struct Step {
    name: &'static str,
    unit: Unit,
    done: u64,
    /// 0 if it is unknown.
    total: u64,
    begun: Instant,
}

#[derive(Debug)]
struct Drawing {
    /// The thread ends when this is dropped.
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Progress {
    /// Begins the first step. A `total` of 0 is unknown.
    pub fn new(name: &'static str, unit: Unit, total: u64) -> Progress {
        let step = Arc::new(Mutex::new(Step::new(name, unit, total)));
        let drawing = if is_shown() { Drawing::start(Arc::clone(&step)) } else { None };
        Progress { step, drawing }
    }

    /// Begins the next step.
    pub fn begin(&self, name: &'static str, unit: Unit, total: u64) {
        *lock(&self.step) = Step::new(name, unit, total);
    }

    pub fn add(&self, count: u64) {
        let mut step = lock(&self.step);
        step.done = step.done.saturating_add(count);
    }

    pub fn set(&self, done: u64, total: u64) {
        let mut step = lock(&self.step);
        step.done = done;
        step.total = total;
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        let Some(Drawing { stop, thread }) = self.drawing.take() else { return };
        drop(stop);
        // A panic of the thread has been reported already.
        let _ = thread.join();
    }
}

/// Whether standard error is a terminal that can erase a line.
pub fn is_shown() -> bool {
    std::io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

/// Keeps the line off the screen while `write` prints whole lines, or asks a question. Calls must
/// not be nested.
pub fn hidden<T>(write: impl FnOnce() -> T) -> T {
    let mut is_drawn = lock(&IS_DRAWN);
    if std::mem::take(&mut *is_drawn) {
        show(ERASE_LINE);
    }
    write()
}

impl Drawing {
    /// The command goes on without the line if no thread can be started.
    fn start(step: Arc<Mutex<Step>>) -> Option<Drawing> {
        let (stop, stopped) = mpsc::channel();
        let draw = move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let mut is_drawn = lock(&IS_DRAWN);
                let line = lock(&step).line(Instant::now());
                // The last column of a line that is cut shows its last character: the space.
                show(&format!("{ERASE_LINE}{WRAP_OFF}{line} {WRAP_ON}"));
                *is_drawn = true;
            }
            hidden(|| ());
        };

        let thread = std::thread::Builder::new().name("progress".to_owned()).spawn(draw).ok()?;
        Some(Drawing { stop, thread })
    }
}

impl Step {
    fn new(name: &'static str, unit: Unit, total: u64) -> Step {
        Step { name, unit, done: 0, total, begun: Instant::now() }
    }

    fn line(&self, now: Instant) -> String {
        let Step { name, unit, done, total, begun } = *self;
        let elapsed = now - begun;
        let amount = |count| match unit {
            Unit::Bytes => size(count),
            Unit::Items(noun) => format!("{count} {noun}"),
        };

        if done == 0 {
            return format!("{name}: {} s", elapsed.as_secs());
        }
        if done >= total {
            return format!("{name}: {}, {} s", amount(done), elapsed.as_secs());
        }

        let percent = u128::from(done) * 100 / u128::from(total);
        let left_ms = elapsed.as_millis() * u128::from(total - done) / u128::from(done);
        let part = if matches!(unit, Unit::Bytes) { size(done) } else { done.to_string() };
        let left_s = left_ms.div_ceil(1000);
        format!("{name}: {percent} %, {part} of {}, {left_s} s left", amount(total))
    }
}

/// Uses one write, so that a signal cannot leave the wrapping off.
fn show(text: &str) {
    // Nobody looks at a terminal that is closed.
    let _ = std::io::stderr().write_all(text.as_bytes());
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[test]
fn a_line_has_as_much_as_is_known() {
    let keys = Unit::Items("keys");
    for (unit, done, total, line) in [
        (keys, 0, 0, "read: 6 s"),
        (keys, 0, 9, "read: 6 s"),
        (keys, 500, 0, "read: 500 keys, 6 s"),
        (keys, 500, 400, "read: 500 keys, 6 s"),
        (keys, 500, 2000, "read: 25 %, 500 of 2000 keys, 18 s left"),
        (Unit::Bytes, 1_200_000, 4_000_000, "read: 30 %, 1.2 MB of 4.0 MB, 14 s left"),
        (Unit::Bytes, u64::MAX - 1, u64::MAX, "read: 99 %, 18 EB of 18 EB, 0 s left"),
    ] {
        let step = Step { done, ..Step::new("read", unit, total) };
        assert_eq!(step.line(step.begun + Duration::from_secs(6)), line);
    }
}
