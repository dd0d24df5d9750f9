//! Checks of the libraries that we depend on. `deny.toml` has the rules for licenses, sources, duplicates and advisories.

use std::collections::BTreeSet;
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
    let (run, tests) = (tree(&["--edges=no-dev"])?, tree(&["--features=rocksdb"])?);
    let (run, tests) = (libraries(&run), libraries(&tests));
    for library in run.difference(&tests) {
        say(&format!("the tests give {library} further features: add them in dev/testkit"))?;
    }
    Ok(run.is_subset(&tests))
}

/// The lines of `cargo tree`, without our own crates, which have a path.
fn libraries(tree: &str) -> BTreeSet<&str> {
    let lines = tree.lines().filter(|line| !line.contains(" (/"));
    lines.map(|line| line.trim_end_matches(" (*)")).collect()
}

#[test]
fn a_library_is_listed_once_with_its_features() {
    let tree = "api v0.0.0 (/src/crates/api) []\ntokio v1.0.0 [rt]\ntokio v1.0.0 [rt] (*)\ntokio v1.0.0 [net]";
    assert_eq!(libraries(tree), BTreeSet::from(["tokio v1.0.0 [net]", "tokio v1.0.0 [rt]"]));
}
