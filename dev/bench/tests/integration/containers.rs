//! Runs a few cells of `bench containers` and a few seeds of `bench memory-search` on the server of
//! this build.

use std::process::Command;

use testkit::programs::{metastore, skipped};

#[test]
fn the_default_engine_serves_in_a_small_container() {
    // The memory engine cannot hold the data of the other loads.
    let loads =
        if cfg!(feature = "rocksdb") { "watches,readers,deletions,lists" } else { "watches" };

    let cells = ["containers", "--only=default", "--mib=128", "--cores=2", "--patience=60"];
    let Some(table) = run_in_cgroups(&[&cells[..], &["--loads", loads]].concat()) else { return };
    assert_eq!(table.matches("| served ").count(), loads.split(',').count(), "{table}");
}

#[cfg(feature = "rocksdb")]
#[test]
fn members_outlast_some_seeds_of_the_search() {
    outlast(&["0", "101", "2015", "5050"]);
}

#[cfg(feature = "rocksdb")]
#[test]
fn members_outlast_further_seeds_of_the_search() {
    outlast(&["1", "2", "103", "105", "2017", "4002", "5058", "8005"]);
}

/// The seeds have both engines, one and three members, restarts, backlogs and slow readers.
#[cfg(feature = "rocksdb")]
fn outlast(seeds: &[&str]) {
    for seed in seeds {
        let Some(steps) = run_in_cgroups(&["memory-search", "--first-seed", seed]) else { return };
        assert!(steps.contains(" passes"), "{steps}");
    }
}

/// Returns the output, or `None` if the test is skipped because it may not create cgroups.
fn run_in_cgroups(arguments: &[&str]) -> Option<String> {
    // The benchmark needs its own process: it handles signals, and may change its cgroup.
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(arguments).arg("--server").arg(metastore());
    let output = bench.output().expect("run the benchmark");
    let table = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);

    if errors.contains("cannot create memory cgroups") {
        assert!(!output.status.success() && table.is_empty(), "{table}");
        assert!(errors.contains("run as root") && errors.contains("Delegate=yes"), "{errors}");
        return skipped(errors.trim());
    }

    assert!(output.status.success(), "{table}{errors}");
    Some(table.into_owned())
}
