//! The search of startups: a sample, or with long searches every combination.

use std::collections::BTreeSet;

use sim::cluster::startups::{COMBINATIONS, Condition, Plan, Report, SCRIPTS, run, run_cases};

use crate::scaled;

/// Ten times as many have every combination.
const SEEDS: u64 = COMBINATIONS.div_ceil(10);

#[test]
fn members_start_safely_and_their_advice_leads_out() {
    let run = |seed| {
        run(seed).unwrap_or_else(|broken| panic!("cargo xtask startups --seed {seed}: {broken}"))
    };
    let reports: Vec<Report> = (0..scaled(SEEDS)).map(run).collect();
    let remedies: BTreeSet<_> = reports.iter().flat_map(|it| &it.remedies).collect();
    let healed = reports.iter().filter(|it| it.has_healed).count();
    assert!(remedies.len() >= 5 && healed >= 20, "too few hard runs: {remedies:?}, {healed}");
}

#[test]
fn fixed_orders_of_faults_have_the_right_outcome() {
    for seed in 0..scaled(3) {
        run_cases(seed).unwrap_or_else(|broken| panic!("seed {seed}: {broken}"));
    }
}

#[test]
fn consecutive_seeds_have_every_combination() {
    let first_three = |seed| {
        format!("{:?}", &Plan::new(seed, &mut fastrand::Rng::with_seed(seed)).conditions[..3])
    };
    let all: BTreeSet<_> = (0..COMBINATIONS).map(first_three).collect();
    assert_eq!((all.len(), Condition::ALL.len()), (1_728, 12));
}

/// `UPDATE_GOLDENFILES=1` rewrites the files.
#[test]
fn members_exchange_the_messages_of_the_scripts() {
    for (name, play) in SCRIPTS {
        let (played, path) =
            (play().expect(name), format!("{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR")));
        assert!(name != "snapshot" || played.contains(": snapshot"), "{played}");
        match std::env::var_os("UPDATE_GOLDENFILES") {
            Some(_) => std::fs::write(&path, played).expect("write the script"),
            None => assert_eq!(
                played,
                std::fs::read_to_string(&path).expect("read the script"),
                "{path}"
            ),
        }
    }
}
