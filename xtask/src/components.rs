//! The components of a release: the libraries in its programs, with versions and licenses, in the format of
//! [CycloneDX](https://cyclonedx.org). Scanners compare them with lists of known weaknesses.
//!
//! ```text
//! cargo tree ─▶ raft v0.7.0 │ Apache-2.0 ─▶ { "purl": "pkg:cargo/raft@0.7.0", "licenses": …
//! ```
//!
//! What only the build or the tests use is left out.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::steps::{self, output};

/// The features of a release.
pub(crate) const FEATURES: &str = "--features=metastore/rocksdb";

/// Prints the list.
pub(crate) fn print(root: &Path) -> anyhow::Result<bool> {
    steps::say(&list(root)?)?;
    Ok(true)
}

/// The list as JSON.
pub(crate) fn list(root: &Path) -> anyhow::Result<String> {
    let list = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": { "type": "application", "name": "metastore" } },
        "components": components(root)?,
    });
    Ok(serde_json::to_string_pretty(&list)?)
}

/// The crates, and then the libraries of C and C++ that are no part of one.
pub(crate) fn components(root: &Path) -> anyhow::Result<Vec<Value>> {
    let mut components = crates(root, "normal,no-proc-macro")?;
    components.extend(of_compiler(root)?);
    Ok(components)
}

/// Those of both processors, whose releases share one list.
fn crates(root: &Path, edges: &str) -> anyhow::Result<Vec<Value>> {
    let mut command = steps::cargo(root);
    command.args(["tree", "--locked", "--package=metastore", "--package=ctl", FEATURES]);
    command.args(["--target=x86_64-unknown-linux-gnu", "--target=aarch64-unknown-linux-gnu"]);
    command.args(["--edges", edges, "--prefix=none", "--format={p}|{l}"]);
    let text = output(command)?;
    let crates: BTreeSet<&str> = text.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    Ok(crates.into_iter().filter_map(component).collect())
}

/// The libraries that the C compiler links into a static program.
fn of_compiler(root: &Path) -> anyhow::Result<Vec<Value>> {
    let mut prefix = Command::new(root.join("scripts/release/target"));
    prefix.arg("--tool-prefix");
    let mut compiler = Command::new(match output(prefix)?.trim() {
        "" => "cc".to_owned(),
        prefix => format!("{prefix}gcc"),
    });
    compiler.args(["-dM", "-E", "-include", "features.h", "-xc", "/dev/null"]);
    let macros = output(compiler)?;
    let value = |name: &str| {
        macros.lines().find_map(|line| line.strip_prefix(&format!("#define __{name}__ ")))
    };
    let version =
        |name: &str| Some(format!("{}.{}", value(name)?, value(&format!("{name}_MINOR"))?));
    let libraries = [
        ("glibc", "gnu:glibc", "GLIBC", "LGPL-2.1-or-later"),
        ("libgcc", "gnu:gcc", "GNUC", "GPL-3.0-or-later WITH GCC-exception-3.1"),
        ("libstdc++", "gnu:gcc", "GNUC", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    ];
    let found = libraries.into_iter().filter_map(|(name, product, version_macro, license)| {
        Some(native(name, product, &version(version_macro)?, license))
    });
    Ok(found.collect())
}

/// Scanners know a library without a registry by its vendor and product.
fn native(name: &str, product: &str, version: &str, license: &str) -> Value {
    json!({
        "type": "library",
        "name": name,
        "version": version,
        "cpe": format!("cpe:2.3:a:{product}:{version}:*:*:*:*:*:*:*"),
        "licenses": [{ "expression": license }],
    })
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
    for present in ["librocksdb-sys", "clap", "aws-lc-sys", "glibc", "libstdc++"] {
        assert!(find(present).is_some(), "{present} is in the programs");
    }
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
