//! Shows that the simulator catches each deliberate bug: by a search with the seeds from 0 on, or by the seed that a search has
//! recorded.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use sim::cluster::startups;
use sim::shrink::Replay;
use state::mutants::{Mutant, switch_to};

use crate::attempt::{attempt, guarded};
use crate::mutant_seeds::MutantSeeds;

/// Each must be found with so many seeds.
pub(crate) const SEEDS_MAX: u64 = 10_000;

/// The seeds of these are those of the search of startups.
const OF_STARTUPS: [Mutant; 8] = [
    Mutant::LostLogSetAsideAtOnce,
    Mutant::DatalessVoterForgetsMembers,
    Mutant::StandbyDeletesState,
    Mutant::AnyLeaderIsSource,
    Mutant::AnySenderConsents,
    Mutant::DatalessVoterForgetsProgress,
    Mutant::KeysOfOtherClusterIgnored,
    Mutant::AppliesWithoutRoom,
];

/// The fixed orders of faults catch these mutants. The search meets them rarely or never.
const OF_CASES: [Mutant; 3] =
    [Mutant::RecoveryMixesHistories, Mutant::RepairStopsQuorum, Mutant::ForcedWithoutData];

/// Searches those with the given names, or all, prints how many seeds each took, and records the last of these seeds. Returns
/// whether each was found.
pub(crate) fn search(jobs: usize, seeds: u64, names: &[String]) -> Result<bool, String> {
    let mutants = select(names)?;
    let recorded = Mutex::new(MutantSeeds::read()?);
    let found = count_in_parallel(jobs, &mutants, |mutant| {
        let finding = (0..seeds).find_map(|seed| Some((seed, catch(mutant, seed).ok()?)));
        let Some((seed, what)) = finding else {
            println!("{mutant:?}: NOT FOUND with {seeds} seeds");
            return false;
        };
        println!("{mutant:?}: {} seeds: {what}", seed + 1);
        // At once, because a search is long and may be interrupted.
        let written = recorded.lock().unwrap_or_else(PoisonError::into_inner).record(mutant, seed);
        written.inspect_err(|error| println!("{error}")).is_ok()
    });
    println!("{found} of {} found", mutants.len());
    Ok(found == mutants.len())
}

/// Runs the recorded seed of those with the given names, or of all. Returns whether each seed catches its mutant.
pub(crate) fn replay(jobs: usize, names: &[String]) -> Result<bool, String> {
    let (mutants, recorded) = (select(names)?, MutantSeeds::read()?);
    let passed = count_in_parallel(jobs, &mutants, |mutant| {
        let outcome = match recorded.get(mutant) {
            Some(seed) => catch(mutant, seed).map(|what| format!("seed {seed}: {what}")),
            None => Err("no seed is recorded".to_owned()),
        };
        match &outcome {
            Ok(what) => println!("{mutant:?}: caught by {what}"),
            Err(why) => println!("{mutant:?}: FAILED: {why}; run `cargo xtask mutants {mutant:?}`"),
        }
        outcome.is_ok()
    });
    println!("{passed} passed, {} failed", mutants.len() - passed);
    Ok(passed == mutants.len())
}

/// Switches on the first of the named mutants in this thread.
pub(crate) fn switch_on(names: &[String]) -> Result<(), String> {
    if !names.is_empty() {
        switch_to(select(names)?.first().copied());
    }
    Ok(())
}

/// The mutants with these names; all if there is no name.
fn select(names: &[String]) -> Result<Vec<Mutant>, String> {
    if names.is_empty() {
        return Ok(Mutant::ALL.to_vec());
    }
    let named = |name: &String| {
        let mutant = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == *name);
        mutant.copied().ok_or_else(|| format!("there is no mutant {name}"))
    };
    names.iter().map(named).collect()
}

/// Counts the mutants for which `passes` holds, in `jobs` threads.
fn count_in_parallel(
    jobs: usize,
    mutants: &[Mutant],
    passes: impl Fn(Mutant) -> bool + Sync,
) -> usize {
    let (next, passed) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
            passed.fetch_add(usize::from(passes(*mutant)), Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    passed.into_inner()
}

/// Returns the first line of what goes wrong in this seed with the mutant, or why the seed does not catch it.
fn catch(mutant: Mutant, seed: u64) -> Result<String, String> {
    let is_of_startup = OF_STARTUPS.contains(&mutant);
    let is_of_cases = OF_CASES.contains(&mutant);
    let failure = |mutant| {
        switch_to(mutant);
        let what = if is_of_startup {
            guarded(|| startups::run(seed)).err()?
        } else if is_of_cases {
            guarded(|| startups::run_cases(seed)).err()?
        } else {
            attempt(&Replay::of_seed(seed)).err()?
        };
        Some(what.lines().next().unwrap_or_default().to_owned())
    };
    let what = failure(Some(mutant)).ok_or_else(|| format!("seed {seed} passes with it"))?;
    // A seed that fails anyway says nothing about the mutant.
    match failure(None) {
        None => Ok(what),
        Some(what) => Err(format!("seed {seed} also fails without it: {what}")),
    }
}
