//! The components of a release: the crates in its programs, with versions and licenses, in the format of
//! [CycloneDX](https://cyclonedx.org). Scanners compare them with lists of known weaknesses.
//!
//! ```text
//! cargo tree ─▶ raft v0.7.0 │ Apache-2.0 ─▶ { "purl": "pkg:cargo/raft@0.7.0", "licenses": …
//! ```
//!
//! What only the build or the tests use is left out.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::steps;

/// Prints the list.
pub(crate) fn print(root: &Path) -> anyhow::Result<bool> {
    let list = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": { "type": "application", "name": "metastore" } },
        "components": components(root)?,
    });
    steps::say(&serde_json::to_string_pretty(&list)?)?;
    Ok(true)
}

fn components(root: &Path) -> anyhow::Result<Vec<Value>> {
    let mut command = steps::cargo(root);
    command.args(["tree", "--locked", "--package=metastore", "--package=ctl"]);
    command.args(["--features=metastore/rocksdb", "--edges=normal,no-proc-macro"]);
    command.args(["--prefix=none", "--no-dedupe", "--format={p}|{l}"]);
    let output = command.output().context("start cargo")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo tree failed: {errors}");
    let text = String::from_utf8(output.stdout).context("read the output of cargo tree")?;
    let crates: BTreeSet<&str> = text.lines().collect();
    Ok(crates.into_iter().filter_map(component).collect())
}

/// From a line such as `raft v0.7.0|Apache-2.0`. The crates of this project have no versions of their own.
fn component(line: &str) -> Option<Value> {
    let (package, license) = line.split_once('|')?;
    let (name, version) = package.split_once(" v")?;
    if version.contains(' ') {
        return None;
    }
    // Old crates write a slash for `or`.
    let license = license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
    Some(json!({
        "type": "library",
        "name": name,
        "version": version,
        "purl": format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")),
        "licenses": [{ "expression": license }],
    }))
}

#[test]
fn only_what_is_in_the_programs_is_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a folder of the checkout");
    let components = components(root).expect("cargo runs");
    let find = |name: &str| components.iter().find(|component| component["name"] == name);
    let raft = find("raft").expect("the server uses it");
    assert_eq!(raft["purl"], "pkg:cargo/raft@0.7.0");
    assert_eq!(raft["licenses"][0]["expression"], "Apache-2.0");
    assert!(find("librocksdb-sys").is_some() && find("clap").is_some());
    for absent in ["proptest", "bindgen", "clap_derive", "metastore"] {
        assert!(find(absent).is_none(), "{absent} is not a library in the programs");
    }
}

#[test]
fn licenses_are_expressions() {
    let component = component("a v1.0.0+b|MIT / Apache-2.0").expect("a crate");
    assert_eq!(component["licenses"][0]["expression"], "MIT OR Apache-2.0");
    assert_eq!(component["purl"], "pkg:cargo/a@1.0.0%2Bb");
}
