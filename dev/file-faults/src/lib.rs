//! Tries every fault of every file of a used data directory on real processes.
//!
//! ```text
//! fixture ─▶ list its files ─▶ fault ─┬▶ offline   `check` and `repair`
//!    │                                └▶ startup   alone, or as one of three
//!    └─▶ count the file operations of a life ─▶ io_errors   the Nth operation fails
//! ```
//!
//! The module `promises` judges what these runs observe. The crate links no code of the server,
//! so that it shares none of its beliefs. It does not lose unsynced writes: the tests of `storage`
//! and the simulator cut the power.

mod client;
mod fault;
mod fixture;
mod history;
mod image;
mod io_errors;
mod machine;
mod offline;
mod paths;
mod plan;
mod preload;
mod process;
mod promises;
mod rebuild;
mod report;
mod segment;
mod selection;
mod settings;
mod startup;

use std::sync::Mutex;

use anyhow::Result;

use crate::plan::{Case, Queue};
use crate::report::{Report, say};
use crate::selection::Selection;

/// Makes the runs that the environment selects, and prints each failure at once.
///
/// # Errors
/// If a run has failed, or if the directories cannot be prepared.
pub fn enumerate() -> Result<()> {
    if let Err(error) = machine::enforce_permissions() {
        testkit::programs::skipped::<()>(&format!("the faults of files need root: {error:#}"));
        return Ok(());
    }

    let selection = Selection::from_environment()?;
    preload::IO_ERRORS.build()?;
    preload::BAD_BLOCKS.build()?;

    let report = Report::new(&selection);
    let queues = Mutex::new(plan::prepare(&selection)?);
    say(&format!("prepared after {:.0?}", report.elapsed()));

    std::thread::scope(|scope| {
        for _ in 0..selection.workers_count {
            scope.spawn(|| work(&queues, &report));
        }
    });

    report.finish()
}

/// The files of a fixture contain its paths and ports, so it has one run at a time. The longest
/// queue goes first, which keeps all workers busy until the end.
fn work(queues: &Mutex<Vec<Queue>>, report: &Report<'_>) {
    let lock = || queues.lock().expect("no worker panics with the lock");

    loop {
        let mut idle = lock();
        idle.sort_by_key(|queue| queue.cases.len() * queue.fixture.machines.len());
        let Some(mut queue) = idle.pop() else { return };
        drop(idle);

        let Some(case) = queue.cases.pop() else { continue };
        match case {
            Case::File(fault) => startup::run_all(&queue.fixture, &fault, report),
            Case::Operation(failure) => io_errors::run(&queue.fixture, failure, report),
        }
        lock().push(queue);
    }
}
