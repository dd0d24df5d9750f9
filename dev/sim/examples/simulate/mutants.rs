//! Searches each deliberate bug with the seeds from 0 on, and prints how many it took.

use std::sync::atomic::{AtomicUsize, Ordering};

use sim::shrink::Replay;
use state::mutants::{Mutant, switch_to};

use crate::attempt::attempt;

/// Each must be found with so many seeds.
pub(crate) const SEEDS_MAX: u64 = 10_000;

struct Finding {
    seeds: u64,
    /// What went wrong with the last seed.
    what: String,
}

/// Searches those with the given names, or all, and returns whether each was found.
pub(crate) fn run(jobs: usize, seeds: u64, names: &[String]) -> bool {
    let is_asked = |mutant: &Mutant| names.is_empty() || names.contains(&format!("{mutant:?}"));
    let mutants: Vec<Mutant> = Mutant::ALL.iter().copied().filter(is_asked).collect();
    let next = AtomicUsize::new(0);
    let found = AtomicUsize::new(0);
    let search = || {
        while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
            match search(*mutant, seeds) {
                Some(Finding { seeds, what }) => {
                    let first_line = what.lines().next().unwrap_or_default();
                    println!("{mutant:?}: {seeds} seeds: {first_line}");
                    found.fetch_add(1, Ordering::Relaxed);
                }
                None => println!("{mutant:?}: NOT FOUND with {seeds} seeds"),
            }
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(search))));
    let found = found.into_inner();
    println!("{found} of {} found", mutants.len());
    found == mutants.len()
}

fn search(mutant: Mutant, seeds: u64) -> Option<Finding> {
    let run = |seed, mutant| {
        switch_to(mutant);
        attempt(&Replay::of_seed(seed)).err()
    };
    // A seed that fails anyway says nothing about the mutant.
    let fails = |seed| run(seed, Some(mutant)).filter(|_| run(seed, None).is_none());
    let finding =
        (0..seeds).find_map(|seed| fails(seed).map(|what| Finding { seeds: seed + 1, what }));
    switch_to(None);
    finding
}
