//! Compares MetaStore with etcd request by request: the driver of `dev/compat` with the binary of
//! this build and each of its engines.
//!
//! ```text
//! driver ─┬─▶ etcd      ─┐
//!         └─▶ metastore ─┴─▶ every field of every answer, every watch stream: the same
//! ```
//!
//! A failure prints the difference, the shortest sequence of steps that shows it, and how to repeat the
//! run. `cargo xtask compat --requests 1000000 --seed 7` sends more requests. Without Go etcd cannot be
//! built, and the tests are skipped with a message.

mod faults;
mod keyspace;
mod scenarios;
mod surface;

use compat::explained;
use compat::run::{Pair, ROUND_REQUESTS, Report};
use state::testing::search_scale;
use testkit::block_on;
use testkit::programs::{go_program, metastore, skipped};

/// The seed is fixed, so that a failure is caused by a change of the code.
const SEED: u64 = 1;
/// This many requests use every field, and need every explanation.
const COVERING_REQUESTS: usize = 20_000;

fn requests() -> usize {
    ROUND_REQUESTS * search_scale() as usize
}

/// Fewer, because members of a cluster have to catch up before each step.
fn cluster_requests() -> usize {
    requests() / 8
}

#[test]
fn answers_equal_those_of_etcd_with_the_memory_engine() {
    compare("memory", requests().max(COVERING_REQUESTS));
}

#[test]
fn answers_equal_those_of_etcd_with_rocksdb() {
    compare("rocksdb", requests());
}

fn compare(engine: &str, requests_count: usize) {
    let Some(pair) = pair(engine) else { return };
    let report = run(&pair, requests_count);
    assert!(report.failure.is_none(), "on {engine}\n{}", report.failure.unwrap_or_default());
    assert!(report.requests_count >= requests_count, "only {} requests", report.requests_count);
    if requests_count < COVERING_REQUESTS {
        return;
    }
    surface::must_be_covered(&report.coverage);
    // An explanation that is no longer needed would hide a new difference.
    let stale = explained::TABLE.iter().map(|entry| entry.name);
    let mut stale = stale.filter(|name| !report.explained.contains_key(name) && *name != BY_TIMING);
    assert_eq!(stale.next(), None, "this explanation is not needed");
}

/// This difference depends on the time between a grant and a restart.
const BY_TIMING: &str = "Lease expiry";

/// Differences between two runs of etcd are removed before the comparison. What the table explains is
/// therefore caused by MetaStore.
#[test]
fn two_runs_of_etcd_need_no_explanation() {
    let Some(pair) = pair("memory") else { return };
    let pair = Pair { subject: pair.etcd.clone(), subject_flags: Vec::new(), ..pair };
    let report = run(&pair, requests() / 2);
    assert!(report.failure.is_none(), "{}", report.failure.unwrap_or_default());
    // It is a hash of the pages of the database file.
    let explained: Vec<&str> = report.explained.keys().copied().collect();
    assert!(explained.iter().all(|name| *name == "`Maintenance.Hash`"), "{explained:?}");
}

#[test]
fn answers_of_three_members_equal_those_of_etcd() {
    let Some(pair) = pair("memory") else { return };
    let report = run(&Pair { is_cluster: true, ..pair }, cluster_requests());
    assert!(report.failure.is_none(), "{}", report.failure.unwrap_or_default());
}

#[test]
fn two_clusters_of_etcd_need_no_explanation() {
    let Some(pair) = pair("memory") else { return };
    let subject = pair.etcd.clone();
    let pair = Pair { subject, subject_flags: Vec::new(), is_cluster: true, ..pair };
    let report = run(&pair, cluster_requests());
    assert!(report.failure.is_none(), "{}", report.failure.unwrap_or_default());
}

fn run(pair: &Pair, requests_count: usize) -> Report {
    block_on(pair.run(requests_count, SEED)).expect("both servers start and stop")
}

/// etcd and the binary of this build with this engine; `None` if one of them is not available.
fn pair(engine: &str) -> Option<Pair> {
    let etcd = go_program("etcd")?;
    let subject = metastore().to_owned();
    if engine == "rocksdb" && cfg!(not(feature = "rocksdb")) {
        return skipped(&format!("this build has no engine {engine}"));
    }
    let subject_flags = vec![format!("--engine={engine}")];
    Some(Pair { etcd, subject, subject_flags, is_cluster: false, is_in_keyspace: false })
}
