//! Threads of low priority for the compression of rotated logs, which nobody waits for.
//!
//! Work on the state does not belong here, because compactions and writes wait for what it holds.
//! The priority also yields to every other program, so a busy machine would starve that work.

use std::io;
use std::thread::JoinHandle;

/// What is added to the nice value, which ends at 19. Beside a busy thread, the work still gets a tenth of a processor.
#[cfg(target_os = "linux")]
const NICE: i32 = 10;

/// Runs `work` on a new thread of low priority.
///
/// # Errors
/// The thread cannot be started.
pub(crate) fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    thread_group::spawn(name, move || {
        lower_priority();
        work()
    })
}

/// Lowers the priority of the current thread. On Linux threads have priorities of their own.
#[cfg(target_os = "linux")]
fn lower_priority() {
    if let Err(error) = rustix::process::nice(NICE) {
        tracing::debug!(%error, "failed to lower the priority of a background thread");
    }
}

#[cfg(not(target_os = "linux"))]
fn lower_priority() {}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn priority() -> i32 {
        rustix::process::getpriority_process(Some(rustix::thread::gettid())).expect("a priority")
    }

    #[test]
    fn only_background_threads_have_a_low_priority() {
        let before = priority();
        let background = spawn("test", priority).expect("a thread").join().expect("no panic");
        assert_eq!(background, (before + NICE).min(19));
        assert_eq!(priority(), before);
    }
}
