//! Runs new seeds until enough time was simulated, or until several have failed. One of them is made simpler.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use rustix::time::{ClockId, clock_gettime};
use sim::checks::Violation;
use sim::cluster::Report;
use sim::shrink::Replay;

use crate::attempt::attempt;

/// Of so many seeds, one is run twice: both runs must be the same.
const REPEATED: u64 = 20;
/// Failures that end a search.
const FAILURES_MAX: usize = 8;

#[derive(Default)]
struct Found {
    total: Report,
    /// Seeds.
    failed: Vec<u64>,
}

/// Returns whether no seed failed.
pub(crate) fn run(hours: f64, jobs: usize, from: Option<u64>) -> bool {
    let goal_ms = std::time::Duration::from_secs_f64(hours * 3600.0).as_millis();
    // Each search tries seeds that no other has tried.
    let seconds = clock_gettime(ClockId::Realtime).tv_sec.unsigned_abs();
    let first_seed = from.unwrap_or(seconds * 1_000);
    let next_seed = AtomicU64::new(first_seed);
    let found = Mutex::new(Found::default());
    let search = || {
        loop {
            let seed = next_seed.fetch_add(1, Ordering::Relaxed);
            let outcome = run_seed(seed);
            let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
            match outcome {
                Ok(report) => found.total.add(&report),
                Err(what) => {
                    println!("seed {seed} fails: {what}\n");
                    found.failed.push(seed);
                }
            }
            if found.failed.len() >= FAILURES_MAX || u128::from(found.total.simulated_ms) >= goal_ms
            {
                return;
            }
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(search))));
    let Found { total, failed } = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    let processor = clock_gettime(ClockId::ProcessCPUTime);
    let processor_ms = processor.tv_sec.unsigned_abs() * 1_000 + 1;
    print!("{total}");
    println!("{} simulated hours in a processor hour", total.simulated_ms / processor_ms);
    println!("seeds from {first_seed} on");
    let Some(seed) = failed.first() else { return true };
    println!("\nsearching a simpler run than that of seed {seed}");
    let simpler = Replay::of_seed(*seed).shrink(&mut |replay| attempt(replay).is_err());
    if let Err(what) = attempt(&simpler) {
        println!("{what}");
    }
    println!("{simpler}");
    false
}

fn run_seed(seed: u64) -> Result<Report, Violation> {
    let replay = Replay::of_seed(seed);
    let report = attempt(&replay)?;
    if seed.is_multiple_of(REPEATED) && attempt(&replay)? != report {
        return Err("a second run with this seed is different".to_owned());
    }
    Ok(report)
}

/// Runs one seed again, and says what happens; with a level also what the members say.
pub(crate) fn replay(replay: &Replay, log: Option<tracing::Level>) -> bool {
    print_log(log);
    println!("{:#?}", replay.settings(&mut fastrand::Rng::with_seed(replay.seed)));
    match attempt(replay) {
        Ok(report) => {
            println!("{report}passed");
            true
        }
        Err(what) => {
            println!("failed: {what}");
            false
        }
    }
}

pub(crate) fn print_log(level: Option<tracing::Level>) {
    if let Some(level) = level {
        tracing_subscriber::fmt().with_max_level(level).without_time().with_ansi(false).init();
    }
}
