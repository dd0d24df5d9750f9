//! Runs etcd's published end-to-end tests against the binary of this build: all that
//! `compat/conformance/tests.txt` lists with `pass`, and a few of them in a keyspace while others are busy.
//! `make conformance` runs the others as well.
//!
//! ```text
//! tests/common ─▶ metastore, as `etcd` │ etcdctl ─▶ passed, as listed?
//! ```
//!
//! Without Go the tests cannot be built, and are skipped with a message.

mod kubernetes;

use std::path::Path;

use compat::conformance::{Expected, Package, Subject, Suite, Test, TestRun};
use testkit::programs::{checkout, metastore, skipped};

#[test]
fn members_pass_the_listed_tests_of_etcd() {
    let Some(suite) = suite() else { return };
    let tests = suite.tests.iter().filter(|test| test.expected == Expected::Pass);
    assert_as_listed(&run(&suite, metastore(), "memory", &tests.collect::<Vec<_>>()));
}

/// One test each of keys, transactions, compaction, watches, leases, the quota and users, and one of three members with TLS.
const KEYSPACE_TESTS: [&str; 8] = [
    "TestKVPut/PeerTLS_and_ClientTLS",
    "TestKVDelete/NoTLS",
    "TestTxnSucc/NoTLS",
    "TestCompact",
    "TestWatch/NoTLS",
    "TestLeaseGrantRevoke/NoTLS",
    "TestAlarm",
    "TestAuthEnable",
];

#[test]
fn a_keyspace_passes_tests_of_etcd_with_the_memory_engine() {
    run_in_keyspace("memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_keyspace_passes_tests_of_etcd_with_rocksdb() {
    run_in_keyspace("rocksdb");
}

fn run_in_keyspace(engine: &str) {
    let Some(suite) = suite() else { return };
    let suite = suite.in_keyspace(checkout());
    let find = |name| suite.tests.iter().find(|test| test.name == name).expect("a listed test");
    assert_as_listed(&run(&suite, metastore(), engine, &KEYSPACE_TESTS.map(find)));
}

#[test]
fn a_server_that_does_not_start_passes_no_test() {
    let Some(suite) = suite() else { return };
    let test = suite.tests.iter().find(|test| test.name == "TestAlarm").expect("a listed test");
    let runs = run(&suite, Path::new("/bin/false"), "memory", &[test]);
    assert!(runs.iter().all(|run| !run.is_as_listed()), "{runs:?}");
}

fn assert_as_listed(runs: &[TestRun]) {
    let failed = runs.iter().filter(|run| !run.is_as_listed()).map(TestRun::to_string);
    let failed: Vec<String> = failed.collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

fn run(suite: &Suite, server: &Path, engine: &str, tests: &[&Test]) -> Vec<TestRun> {
    let environment = vec![("ETCD_ENGINE".to_owned(), engine.to_owned())];
    let subject = Subject { binary: server.to_owned(), environment };
    let mut runs = Vec::new();
    suite.run(&subject, tests, |run| runs.push(run)).expect("the tests can be started");
    assert_eq!(runs.len(), tests.len());
    runs
}

fn suite() -> Option<Suite> {
    let suite = Suite::load(checkout(), Package::Common).expect("the tests can be built");
    suite.or_else(|| skipped("Go is not installed, so the tests of etcd cannot be built"))
}
