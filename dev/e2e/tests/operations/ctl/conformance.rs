//! Runs etcd's published tests of its commands with `metastorectl`, against etcd and against MetaStore.
//! `cargo xtask conformance --own-etcdctl` runs the whole suite.

use compat::conformance::{Package, Subject, Suite, Test, TestRun};
use testkit::programs::{self};

use crate::ctl::binaries;

/// Tests of commands, with a single member. Others test the server.
const NAMES: [&str; 18] = [
    "TestKV",
    "TestTxn",
    "TestWatch/",
    "TestStatus/",
    "TestMemberList/",
    "TestLeaseGrantTimeToLive/",
    "TestLeaseGrantAndList/",
    "TestLeaseGrantKeepAliveOnce/",
    "TestLeaseGrantRevoke/",
    "TestCompact",
    "TestEndpoint",
    "TestAlarm",
    "TestAuthEnable",
    "TestAuthJWTOnly",
    "TestAuthStatus",
    "TestDefragOnline",
    "TestRoleGrantRevokePermission",
    "TestRoleDelete",
];

#[test]
fn commands_pass_the_tests_of_etcd() {
    // Without Go, it has said so.
    let Some(reference) = binaries::reference() else { return };
    let suite = Suite::load(programs::checkout(), Package::Common).expect("the tests can be built");
    let mut suite = suite.expect("Go is installed");
    suite.etcdctl = binaries::subject(&reference).etcdctl;
    let is_wanted = |test: &&Test| {
        let is_named = NAMES.iter().any(|name| test.name.starts_with(name));
        is_named && test.expected.is_pass() && !test.name.ends_with("ClientTLS")
    };
    let tests: Vec<&Test> = suite.tests.iter().filter(is_wanted).collect();
    assert!(tests.len() > 20, "{tests:?}");
    let metastore = Subject { binary: programs::metastore().into(), environment: Vec::new() };
    for server in [metastore, suite.etcd()] {
        let mut failed = Vec::new();
        let report = |run: TestRun| failed.extend((!run.has_passed).then(|| run.to_string()));
        suite.run(&server, &tests, report).expect("the tests can be started");
        assert!(failed.is_empty(), "{}: {}", server.binary.display(), failed.join("\n"));
    }
}
