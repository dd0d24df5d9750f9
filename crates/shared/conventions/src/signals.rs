//! SIGTERM and SIGINT in a container, where the program is process 1.
//!
//! Linux discards a signal for process 1 unless it has a handler. So the programs install one that ends them at once, as the
//! signal ends any other process. Code that has something to finish first takes a signal over with [`catch`], never with tokio alone.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals, and whether each still ends the process at once.
static FATAL: [(i32, AtomicBool); 2] =
    [(SIGINT, AtomicBool::new(true)), (SIGTERM, AtomicBool::new(true))];

/// Lets the signals end process 1, with the exit code that a shell reports for them. `main` calls it first.
pub fn install_defaults() {
    if std::process::id() != 1 {
        return;
    }
    for (number, is_fatal) in &FATAL {
        register_conditional_shutdown(*number, 128 + number, is_fatal)
            .expect("SIGINT and SIGTERM can have handlers");
    }
}

/// From now on, the signal no longer ends the process.
///
/// # Errors
/// The runtime cannot receive signals.
pub fn catch(kind: SignalKind) -> io::Result<Signal> {
    // In the other order, a signal between the two steps would be lost.
    let caught = signal(kind)?;
    if let Some((_, is_fatal)) = FATAL.iter().find(|(number, _)| *number == kind.as_raw_value()) {
        is_fatal.store(false, Ordering::SeqCst);
    }
    Ok(caught)
}

/// Catches SIGINT, and waits for it.
///
/// # Errors
/// The runtime cannot receive signals.
pub async fn ctrl_c() -> io::Result<()> {
    catch(SignalKind::interrupt())?.recv().await;
    Ok(())
}
