//! Checks of the libraries that we depend on. `deny.toml` has the rules for licenses, sources, duplicates and advisories.

use std::path::Path;

use crate::steps::{cargo, say, succeeds};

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

/// With the features of two providers, rustls panics in a program that installs none.
#[test]
fn the_published_crates_give_rustls_only_ring() {
    let mut tree = cargo(&crate::root());
    tree.args(["tree", "--locked", "--package=metastore-client", "--edges=no-dev"]);
    tree.args(["--prefix=none", "--format={p} [{f}]"]);
    let tree = crate::steps::output(tree).expect("cargo runs");
    let rustls = tree.lines().find(|line| line.starts_with("rustls v"));
    let features = rustls.expect("the client uses it");
    assert!(features.contains("ring") && !features.contains("aws_lc_rs"), "{features:?}");
}

/// `cargo install` and a program that embeds a member get these features.
#[test]
fn the_server_neither_replaces_the_allocator_of_c_nor_has_the_features_of_tests() {
    let mut tree = cargo(&crate::root());
    tree.args(["tree", "--locked", "--package=metastore", "--all-features", "--edges=no-dev"]);
    tree.args(["--prefix=none", "--format={lib} [{f}]"]);
    let tree = crate::steps::output(tree).expect("cargo runs");

    assert!(tree.contains("mimalloc [no_thp]"), "{tree}");
    for absent in ["override", "test-util", "features_base", "protox"] {
        assert!(!tree.contains(absent), "{absent} in {tree}");
    }
}
