//! Checks of the libraries that we depend on. `deny.toml` has the rules for licenses, sources, duplicates and advisories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::steps::{cargo, output, say, succeeds};

/// Runs cargo-deny. It checks the advisories only if it can fetch their database.
pub(crate) fn are_allowed(root: &Path) -> anyhow::Result<bool> {
    let mut check = cargo(root);
    check.args(["deny", "--locked", "--workspace", "check", "licenses", "sources", "bans"]);
    let fetched = cargo(root).args(["deny", "fetch", "db"]).output();
    if fetched.is_ok_and(|fetched| fetched.status.success()) {
        check.arg("advisories");
    } else {
        say("note: the advisories are not checked, because their database cannot be fetched")?;
    }
    succeeds(check)
}

/// Checks that `make run`, `make test` and `make test-full` compile each library with the same features. Otherwise each of them
/// would compile that library again, and all that depend on it.
pub(crate) fn are_shared(root: &Path) -> anyhow::Result<bool> {
    let tree = |options: &[&str]| {
        let mut tree = cargo(root);
        tree.args(["tree", "--locked", "--workspace", "--prefix=none", "--format={p} [{f}]"]);
        tree.args(options);
        output(tree)
    };
    let differences = differences(&tree(&["--edges=no-dev"])?, &tree(&["--features=rocksdb"])?);
    for difference in &differences {
        say(&format!("only the tests use {difference}: add the feature in dev/testkit"))?;
    }
    Ok(differences.is_empty())
}

/// The features that the libraries of the first tree have only in the second.
fn differences(run: &str, tests: &str) -> Vec<String> {
    let (run, tests) = (features(run), features(tests));
    let mut differences = Vec::new();
    for (library, of_tests) in &tests {
        let Some(of_run) = run.get(library) else { continue };
        differences.extend(of_tests.difference(of_run).map(|name| format!("{name} of {library}")));
    }
    differences
}

/// Reads the output of `cargo tree`, without our own crates, which have a path.
fn features(tree: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut libraries: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let lines = tree.lines().filter(|line| !line.contains(" (/"));
    for (library, rest) in lines.filter_map(|line| line.split_once(" [")) {
        let names = rest.split(']').next().unwrap_or_default().split_terminator(',');
        libraries.entry(library).or_default().extend(names);
    }
    libraries
}

#[test]
fn a_feature_that_only_tests_use_is_found() {
    let run = "api v0.0.0 (/src/api) []\ncc v1.0.0 []\ntokio v1.0.0 [rt] (*)\ntokio v1.0.0 [net]";
    let tests = "api v0.0.0 (/src/api) [testing]\nproptest v1.0.0 [std]\n\
                 cc v1.0.0 [parallel]\ntokio v1.0.0 [net,rt]";
    assert_eq!(differences(run, tests), ["parallel of cc v1.0.0"]);
}

/// With the features of two providers, rustls panics in a program that installs none.
#[test]
fn the_published_crates_give_rustls_only_ring() {
    let mut tree = cargo(&crate::root());
    tree.args(["tree", "--locked", "--package=metastore-client", "--edges=no-dev"]);
    tree.args(["--prefix=none", "--format={p} [{f}]"]);
    let tree = output(tree).expect("cargo runs");
    let rustls = features(&tree).into_iter().find(|(library, _)| library.starts_with("rustls v"));
    let (_, features) = rustls.expect("the client uses it");
    assert!(features.contains("ring") && !features.contains("aws_lc_rs"), "{features:?}");
}
