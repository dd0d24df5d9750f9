//! How far a long command is, on a terminal only.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::size;

const INTERVAL: Duration = Duration::from_millis(200);

/// A line on standard error that is written again and again, and disappears in the end.
#[derive(Debug)]
pub struct Progress {
    /// 0 if nobody knows it.
    total: u64,
    is_seen: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    done: u64,
    shown: Instant,
}

impl Progress {
    /// Counts up to `total` steps.
    pub fn new(total: u64) -> Progress {
        let state = Mutex::new(State { done: 0, shown: Instant::now() });
        Progress { total, is_seen: std::io::stderr().is_terminal(), state }
    }

    /// Counts bytes, of which nobody knows how many there are.
    pub fn of_bytes() -> Progress {
        Progress::new(0)
    }

    pub fn add(&self, steps: u64) {
        let mut state = self.state.lock();
        state.done += steps;
        if !self.is_seen || state.shown.elapsed() < INTERVAL {
            return;
        }
        state.shown = Instant::now();
        let done = match self.total {
            0 => size(state.done),
            total => format!("{} %", state.done * 100 / total),
        };
        // Nobody looks at it if standard error is closed.
        let _ = write!(std::io::stderr(), "\r\x1b[K{done}");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_seen {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
