//! Runs seeds of the search of startups, and prints each failure.

use std::sync::atomic::{AtomicU64, Ordering};

use sim::cluster::startups::COMBINATIONS;

use crate::attempt::guarded;
use crate::{Options, hours};

/// Returns whether all have passed.
pub(crate) fn run(options: &Options, run_seed: fn(u64) -> Result<(), String>) -> bool {
    hours::print_log(options.log);
    let first = options.seed.or(options.from).unwrap_or(0);
    let count = options.seed.map_or(options.seeds.unwrap_or(COMBINATIONS), |_| 1);
    let (next, failed) = (AtomicU64::new(first), AtomicU64::new(0));
    let work = || {
        for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
            .take_while(|seed| *seed < first + count)
        {
            if let Err(what) = guarded(|| run_seed(seed)) {
                println!("seed {seed}: {what}");
                failed.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        // A mutant is switched on only in this thread, which therefore takes a single seed.
        (1..count).take(options.jobs - 1).for_each(|_| drop(scope.spawn(work)));
        work();
    });
    let failed = failed.into_inner();
    println!("{} passed, {failed} failed", count - failed);
    failed == 0
}
