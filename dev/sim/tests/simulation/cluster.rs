//! Clusters of real members under faults: nothing acknowledged is lost, and they recover.

use fastrand::Rng;
use sim::cluster::{Fault, Planted, Rare, Report, Settings, run, run_with};
use sim::shrink::Replay;

use crate::scaled;

/// Seeds of a short run. They must meet every fault and every rare situation.
const SEEDS: u64 = 200;

/// Seeds that have found something once, or that meet a situation which the others miss.
const KNOWN: &[u64] = &[326, 357, 1292, 302_063, 280_001, 370_212, 380_356, 1_799_082_314_723];

fn passes(seed: u64) -> Report {
    match run(seed) {
        Ok(report) => report,
        Err(what) => panic!("{what}\n{}", Replay::of_seed(seed)),
    }
}

#[test]
fn clusters_keep_their_promises_under_faults() {
    let mut sum = Report::default();
    for seed in (0..scaled(SEEDS)).chain(KNOWN.iter().copied()) {
        sum.add(&passes(seed));
    }
    for fault in Fault::ALL {
        assert!(sum.faults.get(*fault) > 0, "no {}: {sum}", fault.text());
    }
    for rare in Rare::ALL {
        assert!(sum.rare.get(*rare) > 0, "it never happened that {}: {sum}", rare.text());
    }
}

#[test]
fn quiet_watchers_outlast_deletions_in_steps_and_compactions() {
    let mut rng = Rng::with_seed(47);
    let settings = Settings { has_quiet_watchers: true, ..Settings::new(&mut rng) };
    assert!(settings.deletes_in_steps && settings.compacts);
    run_with(settings, rng).expect("all promises are kept");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 1_000..1_000 + scaled(10) {
        let (first, second) = (passes(seed), passes(seed));
        assert_eq!(first, second, "seed {seed}");
        assert_ne!(first.trace, 0, "seed {seed} has no trace");
    }
}

#[test]
fn planted_faults_are_found() {
    for (planted, expected) in [
        (Planted::DiskAcknowledgesEarly, "there is no log"),
        (Planted::ShellAcknowledgesEarly, "was durable"),
        (Planted::ShellSkipsFirstWrite, "there is no log"),
        (Planted::RotIsCut, "was durable"),
        (Planted::LogCutAtNewest, "the log begins at"),
    ] {
        let is_found = |seed| {
            let mut rng = Rng::with_seed(seed);
            let settings = Settings { planted, ..Settings::new(&mut rng) };
            run_with(settings, rng).is_err_and(|broken| broken.contains(expected))
        };
        assert!((0..SEEDS).any(is_found), "{planted:?} was not found");
    }
}
