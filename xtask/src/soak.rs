//! Starts a long test of a cluster: `cluster/soak.rs` or `drill.rs` in `dev/e2e/tests/operations`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use crate::steps::cargo;

const SOAK: &str = "cluster::soak::a_mixed_load_with_all_faults_breaks_no_promise";
const DRILL: &str = "drill::a_drill_breaks_no_promise";
const USAGE: &str = "usage: cargo xtask soak [--minutes N] [--engine memory|rocksdb] [--drill [--seed N] [--steps NAME,...]]";

const MINUTES: &str = "SOAK_MINUTES";
const ENGINE: &str = "SOAK_ENGINE";
const SEED: &str = "DRILL_SEED";
const STEPS: &str = "DRILL_STEPS";

/// A test, and the environment variables that it reads.
struct Selection {
    test: &'static str,
    variables: BTreeMap<&'static str, String>,
}

/// Loads a cluster under faults. Returns whether all promises were kept.
pub(crate) fn run(root: &Path, arguments: impl Iterator<Item = String>) -> anyhow::Result<bool> {
    let Selection { test, variables } = select(arguments)?;
    let mut command = cargo(root);
    command.args(["test", "--quiet", "--locked", "--package=e2e", "--features=rocksdb"]);
    command.args(["--test=operations", "--", "--exact", "--nocapture", test]);
    for name in [MINUTES, ENGINE, SEED, STEPS] {
        command.env_remove(name);
    }
    Ok(command.envs(variables).status().context("start cargo")?.success())
}

fn select(mut arguments: impl Iterator<Item = String>) -> anyhow::Result<Selection> {
    let (mut test, mut variables) = (SOAK, BTreeMap::new());
    while let Some(flag) = arguments.next() {
        if flag == "--drill" {
            test = DRILL;
            continue;
        }
        let value = arguments.next().context(USAGE)?;
        let name = match (flag.as_str(), value.as_str()) {
            ("--minutes", minutes) if minutes.parse::<u32>().is_ok_and(|it| it > 0) => MINUTES,
            ("--engine", "memory" | "rocksdb") => ENGINE,
            ("--seed", seed) if seed.parse::<u64>().is_ok() => SEED,
            ("--steps", _) => STEPS,
            _ => bail!(USAGE),
        };
        variables.insert(name, value);
    }
    ensure!(test == DRILL || ![SEED, STEPS].iter().any(|it| variables.contains_key(it)), USAGE);
    if !variables.contains_key(SEED) {
        variables.entry(MINUTES).or_insert_with(|| "60".to_owned());
    }
    Ok(Selection { test, variables })
}

#[test]
fn the_tests_exist() {
    // A name that selects no test would pass.
    let soak = include_str!("../../dev/e2e/tests/operations/cluster/soak.rs");
    let drill = include_str!("../../dev/e2e/tests/operations/drill.rs");
    for (file, test) in [(soak, SOAK), (drill, DRILL)] {
        let (_, name) = test.rsplit_once("::").expect("a path");
        assert!(file.contains(&format!("\nfn {name}()")), "{test}");
    }
}

#[test]
fn a_run_takes_an_hour_unless_it_repeats_one_seed() {
    let selected = |line: &str| {
        let mut selection = select(line.split_whitespace().map(str::to_owned)).ok()?;
        Some((selection.test, selection.variables.remove(MINUTES)))
    };
    assert_eq!(selected("--engine memory"), Some((SOAK, Some("60".to_owned()))));
    assert_eq!(selected("--drill --seed 7 --minutes 5"), Some((DRILL, Some("5".to_owned()))));
    assert_eq!(selected("--seed 7 --steps wipe --drill"), Some((DRILL, None)));
    for wrong in ["--seed 7", "--drill --seed x", "--drill --steps", "--minutes 0"] {
        assert_eq!(selected(wrong), None, "{wrong}");
    }
}
