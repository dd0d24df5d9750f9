//! Checks that no common command of cargo compiles a library again. `dev/features-base` says why it
//! would.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;

use crate::steps::{cargo, output, say};

/// Cargo chooses the features of a library twice: for programs, and for macros and build scripts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Library {
    package: String,
    /// The section of a manifest that gives it features.
    section: &'static str,
}

type Features = BTreeMap<Library, BTreeSet<String>>;

/// Compares `cargo build`, `cargo xtask`, `make test` and each `cargo test -p CRATE` with a build
/// of all tests.
pub(crate) fn are_shared(root: &Path) -> anyhow::Result<bool> {
    // RocksDB may add features only to our own crates.
    let mut all = features(root, "test --workspace")?;
    let with_rocksdb = features(root, "test --workspace --features=rocksdb")?;
    all.extend(with_rocksdb.into_iter().filter(|(it, _)| !it.package.starts_with("path+")));

    let with_rocksdb = "test --features=rocksdb,testkit/rocksdb";
    let mut commands = Vec::from(["build", "build -p xtask", with_rocksdb].map(str::to_owned));
    commands.extend(packages(root)?.iter().map(|package| format!("test -p {package}")));

    let mut are_shared = true;
    for command in commands {
        for feature in missing(&features(root, &command)?, &all) {
            say(&format!("cargo {command} lacks {feature}"))?;
            are_shared = false;
        }
    }

    if !are_shared {
        say("add these features to dev/features-base or dev/features-shell")?;
    }
    Ok(are_shared)
}

fn packages(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut metadata = cargo(root);
    metadata.args(["metadata", "--no-deps", "--format-version=1"]);
    let metadata: Value = serde_json::from_str(&output(metadata)?)?;

    let packages = metadata["packages"].as_array().context("read the packages")?;
    Ok(packages.iter().filter_map(|it| it["name"].as_str().map(str::to_owned)).collect())
}

/// Asks cargo for its plan, and compiles nothing. The option is unstable, but the version of cargo
/// is pinned.
fn features(root: &Path, command: &str) -> anyhow::Result<Features> {
    let mut plan = cargo(root);
    plan.args(command.split(' ')).args(["--quiet", "--locked", "--target=host-tuple"]);
    plan.args(["--unit-graph", "-Zunstable-options"]).env("RUSTC_BOOTSTRAP", "1");
    let plan: Value = serde_json::from_str(&output(plan)?)?;

    let mut features = Features::new();
    let units = plan["units"].as_array().context("read the plan of cargo")?;
    for unit in units.iter().filter(|unit| unit["target"]["kind"][0] != "custom-build") {
        let library = Library {
            package: serde_json::from_value(unit["pkg_id"].clone())?,
            section: if unit["platform"].is_null() { "build-dependencies" } else { "dependencies" },
        };
        features.insert(library, serde_json::from_value(unit["features"].clone())?);
    }

    Ok(features)
}

/// The features that the libraries of one command have only in the build of all tests.
fn missing(of_command: &Features, all: &Features) -> Vec<String> {
    let mut missing = Vec::new();
    for (library, features) in all {
        let Some(present) = of_command.get(library) else { continue };

        let Library { package, section } = library;
        let describe = |feature| format!("{feature} of {package} in [{section}]");
        missing.extend(features.difference(present).map(describe));
    }

    missing
}

#[test]
fn a_command_without_the_features_of_the_tests_is_found() {
    let root = crate::root();
    let all = features(&root, "test --workspace").expect("cargo runs");
    let release = features(&root, "build -p metastore").expect("cargo runs");

    let missing = missing(&release, &all);
    assert!(missing.iter().any(|it| it.starts_with("test-util of ")), "{missing:?}");
}
