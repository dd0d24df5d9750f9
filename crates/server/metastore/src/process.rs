//! The process around a member: its log, its limits, its signals, its restart and its exit.

mod restart;
mod signals;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::Instant;

use admission::memory;
use anyhow::{Context as _, Result};
use config::{Loaded, Program};
use conventions::read_only;
use thread_group::task;

use crate::run::{End, Restart, conclude, run};
use crate::{log_lines, systemd};

/// Starts the log, runs a member, and ends the process. Returns only if there can be no log.
pub fn run_process(program: Program, loaded: &Loaded) -> ExitCode {
    restart::restore_name();
    let log = match telemetry::start(&loaded.config.logging, program, &loaded.notices) {
        Ok(log) => log,
        Err(error) => {
            let error = read_only::with_hint(&anyhow::Error::new(error));
            let _ = writeln!(std::io::stderr(), "{}: {error}", program.name());
            return ExitCode::FAILURE;
        }
    };
    log_lines::starting(loaded);
    backup::archive::report_misspelled_store(loaded);
    let begun = Instant::now();
    let end = run_with_signals(loaded).unwrap_or_else(End::Failed);
    conclude(&loaded.config, &end);
    // The reason for the end is the last line: everything before it is written first.
    drop(log);
    let failure = match end {
        End::Stopped => None,
        End::Restart(Restart::PlaceLost) if signals::is_stop_requested() => None,
        End::Restart(reason) => Some(restart::exec(&reason, begun.elapsed())),
        End::Failed(error) => Some(error),
    };
    if let Some(error) = &failure {
        tracing::error!(target: telemetry::FATAL, "{}", read_only::with_hint(error));
    }
    // A normal exit destroys the static objects of RocksDB, and a hash or a backup that still reads from it would crash.
    signal_hook::low_level::exit(i32::from(failure.is_some()))
}

fn run_with_signals(loaded: &Loaded) -> Result<End> {
    systemd::connect();
    frontend::listen::raise_files_limit();
    memory::disable_huge_pages();
    if loaded.config.locks_memory {
        memory::lock().context("--memory-mlock")?;
    }
    let runtime = thread_group::runtime().enable_all().build().context("start the runtime")?;
    let control = task::block_on(&runtime, async { signals::control(loaded, restart::before()) })?;
    let end = run(loaded, &runtime, &control);
    // A reload or a lookup of a name may still be under way.
    runtime.shutdown_background();
    Ok(end)
}
