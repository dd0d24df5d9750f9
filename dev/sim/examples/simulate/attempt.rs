//! One run whose panics are failures like others.

use std::cell::RefCell;
use std::panic::UnwindSafe;

use sim::checks::Violation;
use sim::cluster::Report;
use sim::shrink::Replay;

thread_local! {
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// From now on panics are not printed.
pub(crate) fn keep_panics_quiet() {
    std::panic::set_hook(Box::new(|panic| LAST_PANIC.set(panic.to_string())));
}

pub(crate) fn attempt(replay: &Replay) -> Result<Report, Violation> {
    guarded(|| replay.run())
}

pub(crate) fn guarded<T>(
    run: impl FnOnce() -> Result<T, Violation> + UnwindSafe,
) -> Result<T, Violation> {
    std::panic::catch_unwind(run).unwrap_or_else(|_| Err(LAST_PANIC.take()))
}
