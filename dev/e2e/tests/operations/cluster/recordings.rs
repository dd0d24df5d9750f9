//! What earlier releases have stored opens whole. The scripts in `dev/e2e/recordings` have recorded
//! it, and have the checks.
//!
//! An archive is named `COMMIT-levelN-ENGINE`, and is never replaced.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use testkit::finished::run_within;
use testkit::programs::{metastore, metastorectl};

/// Each wait of a script has a shorter deadline.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(600);

/// The commits of all releases, with the format level of each cluster.
const RECORDINGS: [&str; 8] = [
    "c537821-level1",
    "ca0a8d4-level1",
    "6485020-level2",
    "6485020-level3",
    "741b8fbc-level4",
    "d3c248cd-level5",
    "bc060651-level5",
    "2d4e1603-level5",
];

fn check(script: &str, archive: &str) {
    let e2e = Path::new(env!("CARGO_MANIFEST_DIR"));
    let archive = e2e.join(format!("testdata/recordings/{archive}.tar.xz"));

    let mut command = Command::new(e2e.join("recordings").join(script));
    command.args([metastore(), metastorectl(), &archive]);
    let finished = run_within(&mut command, b"", SCRIPT_TIMEOUT).expect("it can be run");

    let output = [finished.stdout, finished.stderr].concat();
    let output = String::from_utf8_lossy(&output);
    assert_eq!(finished.code, Some(0), "{}: {output}", archive.display());
}

#[test]
fn what_each_release_has_stored_with_the_memory_engine_opens() {
    RECORDINGS.iter().for_each(|name| check("check", &format!("{name}-memory")));
}

#[cfg(feature = "rocksdb")]
#[test]
fn what_each_release_has_stored_with_rocksdb_opens() {
    RECORDINGS.iter().for_each(|name| check("check", &format!("{name}-rocksdb")));
}

#[test]
fn repairs_that_level_4_has_begun_are_completed() {
    check("check-repairs", "741b8fbc-repairs");
}
