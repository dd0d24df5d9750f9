//! All tests of the client with etcd in the place of MetaStore.

use std::io::Write as _;
use std::process::Command;

use testkit::programs::{SUBJECT, go_program};

#[test]
#[ignore = "make test-full runs it: it needs Go"]
fn the_client_works_with_etcd() {
    let Some(etcd) = go_program("etcd") else { return };
    let tests = std::env::current_exe().expect("the path of this test");
    let mut command = Command::new(tests);
    // The others have run with MetaStore, and use no other requests.
    command
        .args(["--skip=examples::", "--skip=go::", "--skip=public_api::", "--test-threads=2"])
        .env(SUBJECT, etcd);
    // etcd has no such limit, and no keyspaces.
    command.args(["--skip=rate_limit", "--skip=keyspaces::"]);
    let output = command.output().expect("the tests run");
    let _ = std::io::stderr().write_all(&output.stderr);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
