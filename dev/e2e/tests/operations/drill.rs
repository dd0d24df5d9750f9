//! A seeded drill: an operator works on a cluster of real processes while its machines fail.
//!
//! ```text
//! seed ─▶ set-up ─▶ step ─▶ checks ─▶ step ─▶ checks ─▶ …     clients write at every member meanwhile
//! ```
//!
//! It uses only what an operator has: flags, commands, the client API, `/readyz`, signals and volumes. A seed fixes the set-up, the
//! steps and their random choices. It does *not* fix the timing of the processes, or who wins an election.
//!
//! | file | job |
//! |---|---|
//! | [`plan`] | draws the set-up and the steps |
//! | [`run`], [`journal`] | carry out a plan, and report a failure |
//! | [`steps`] | the operations and the faults |
//! | [`checks`], [`health`], [`backups`] | ask the cluster after each step |
//! | [`verdicts`], [`budget`] | judge its responses |
//! | [`machines`], [`volume`] | the processes and their files |
//! | [`operator`], [`tenants`] | the commands, and their interruptions |
//! | [`client`], [`load`] | the requests |

mod backups;
mod budget;
mod checks;
mod client;
mod health;
mod journal;
mod load;
mod machines;
mod operator;
mod plan;
mod run;
mod steps;
mod tenants;
mod verdicts;
mod volume;

use std::time::{Duration, Instant};

use journal::say;
use plan::Plan;
use run::run;

/// The seeds and the steps of the tests below.
const FIXED: [(u64, &str); 8] = [
    (0, "kill,freeze,cut,full-disk,clone"),
    (171, "change-engine,compact,wipe,flip,wrong-key,old-copy"),
    (106, "wrong-mount,volume-returns,old-volumes"),
    (41, "switch,promote-dead,remove,add"),
    (132, "needless-recover,recover,restore"),
    (168, "wipe-most,old-copies"),
    (160, "abandoned-recover"),
    (8, "change-engine,small-disks"),
];

fn run_fixed((seed, steps): (u64, &str)) {
    run(&Plan::draw(seed).with_steps(steps));
}

/// `cargo xtask soak --drill` runs this test with other seeds.
#[test]
fn a_drill_breaks_no_promise() {
    let variable = |name| std::env::var(name).ok();
    let number = |name| variable(name).map(|text| text.parse::<u64>().expect(name));
    let (first, minutes) = match (number("DRILL_SEED"), number("SOAK_MINUTES")) {
        (None, None) => return run_fixed(FIXED[0]),
        (seed, minutes) => (seed.unwrap_or(fastrand::u32(..).into()), minutes.unwrap_or(0)),
    };
    let (begun, mut failed) = (Instant::now(), Vec::new());
    for seed in first..=u64::MAX {
        let mut plan = Plan::draw(seed);
        if let Some(steps) = variable("DRILL_STEPS") {
            plan = plan.with_steps(&steps);
        }
        if let Some(engine) = variable("SOAK_ENGINE") {
            plan.setup.has_rocksdb = engine == "rocksdb";
        }
        if std::panic::catch_unwind(|| run(&plan)).is_err() {
            failed.push(plan.command());
        }
        if begun.elapsed() >= Duration::from_mins(minutes) {
            say(&format!("seeds {first} to {seed} in {} s", begun.elapsed().as_secs()));
            break;
        }
    }
    assert!(failed.is_empty(), "these drills have failed:\n{}", failed.join("\n"));
}

#[test]
fn members_with_lost_or_damaged_files_return() {
    run_fixed(FIXED[1]);
}

#[test]
fn wrong_volumes_do_not_replace_the_cluster() {
    run_fixed(FIXED[2]);
}

#[test]
fn the_membership_changes_despite_faults() {
    run_fixed(FIXED[3]);
}

#[test]
fn a_recovery_and_a_restore_lose_only_what_they_announce() {
    run_fixed(FIXED[4]);
}

#[test]
fn a_majority_with_another_history_leaves_the_good_copy_alone() {
    run_fixed(FIXED[5]);
}

#[test]
fn an_abandoned_recovery_loses_nothing() {
    run_fixed(FIXED[6]);
}

#[test]
fn deleting_leads_both_engines_out_of_full_disks() {
    run_fixed(FIXED[7]);
}

/// Only `make test-all` runs it, because it builds another release.
#[test]
fn an_upgraded_cluster_repairs_itself() {
    run_fixed((75, "upgrade,wipe,recover"));
}

#[test]
fn the_fixed_seeds_have_every_step_and_each_option_both_on_and_off() {
    let plans = FIXED.map(|(seed, steps)| Plan::draw(seed).with_steps(steps));
    for step in steps::REPEATABLE {
        let mut taken = plans.iter().flat_map(|plan| &plan.steps);
        assert!(taken.any(|it| it.name == step.name), "{}", step.name);
    }
    let options = FIXED.map(|(seed, _)| plan::option_bits(seed));
    assert_eq!(options.iter().fold(0, |any, bits| any | bits), u8::MAX);
    assert_eq!(options.iter().fold(u8::MAX, |all, bits| all & bits), 0);
}
