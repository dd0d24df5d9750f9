//! How far a long command is: one line on a terminal, which disappears in the end.
//!
//! ```text
//! write: 30 %, 1.2 GB of 4.0 GB, 14 s left
//! read: 81000 keys, 3 s
//! ```
//!
//! Nothing is written unless standard error is a terminal. Other output must go through [`hidden`]
//! meanwhile.

use std::fmt::Write;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressState, ProgressStyle};

use crate::size;

/// The time between two drawings, so that the clock also runs while the command waits. A command
/// that ends sooner shows nothing.
const INTERVAL: Duration = Duration::from_millis(250);

static TERMINAL: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Shows the line until it is dropped.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    created: Instant,
}

/// What a step counts.
#[derive(Clone, Copy, Debug)]
pub enum Unit {
    Bytes,
    /// A noun in the plural, such as `keys`.
    Items(&'static str),
}

impl Progress {
    /// Begins the first step. A `total` of 0 is unknown.
    pub fn new(name: &'static str, unit: Unit, total: u64) -> Progress {
        let bar = ProgressBar::hidden().with_finish(ProgressFinish::AndClear);
        let progress = Progress { bar: TERMINAL.add(bar), created: Instant::now() };

        progress.begin(name, unit, total);
        if is_shown() {
            progress.bar.enable_steady_tick(INTERVAL);
        }
        progress
    }

    /// Begins the next step.
    pub fn begin(&self, name: &'static str, unit: Unit, total: u64) {
        let created = self.created;
        let write = move |state: &ProgressState, line: &mut dyn Write| {
            if created.elapsed() < INTERVAL {
                return;
            }

            let counts = counts(unit, state.pos(), state.len().unwrap_or(0), state.elapsed());
            write!(line, "{name}: {counts}").expect("a string takes any text");
        };
        let style = ProgressStyle::with_template("{line}").expect("the template is valid");

        self.bar.set_style(style.with_key("line", write));
        self.bar.reset();
        self.bar.set_length(total);
    }

    pub fn add(&self, count: u64) {
        self.bar.inc(count);
    }

    pub fn set(&self, done: u64, total: u64) {
        self.bar.set_position(done);
        self.bar.set_length(total);
    }
}

/// Whether standard error is a terminal that can erase a line.
pub fn is_shown() -> bool {
    !TERMINAL.is_hidden()
}

/// Keeps the line off the screen while `write` prints whole lines, or asks a question. Calls must
/// not be nested.
pub fn hidden<T>(write: impl FnOnce() -> T) -> T {
    TERMINAL.suspend(write)
}

fn counts(unit: Unit, done: u64, total: u64, elapsed: Duration) -> String {
    let amount = |count| match unit {
        Unit::Bytes => size(count),
        Unit::Items(noun) => format!("{count} {noun}"),
    };

    if done == 0 {
        return format!("{} s", elapsed.as_secs());
    }
    if done >= total {
        return format!("{}, {} s", amount(done), elapsed.as_secs());
    }

    let percent = u128::from(done) * 100 / u128::from(total);
    let left_ms = elapsed.as_millis() * u128::from(total - done) / u128::from(done);
    let part = if matches!(unit, Unit::Bytes) { size(done) } else { done.to_string() };
    format!("{percent} %, {part} of {}, {} s left", amount(total), left_ms.div_ceil(1000))
}

#[test]
fn a_line_has_as_much_as_is_known() {
    let keys = Unit::Items("keys");
    for (unit, done, total, line) in [
        (keys, 0, 0, "6 s"),
        (keys, 0, 9, "6 s"),
        (keys, 500, 0, "500 keys, 6 s"),
        (keys, 500, 400, "500 keys, 6 s"),
        (keys, 500, 2000, "25 %, 500 of 2000 keys, 18 s left"),
        (Unit::Bytes, 1_200_000, 4_000_000, "30 %, 1.2 MB of 4.0 MB, 14 s left"),
        (Unit::Bytes, u64::MAX - 1, u64::MAX, "99 %, 18 EB of 18 EB, 0 s left"),
    ] {
        assert_eq!(counts(unit, done, total, Duration::from_secs(6)), line);
    }
}
