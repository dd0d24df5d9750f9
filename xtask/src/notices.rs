//! The file `THIRD-PARTY-NOTICES` of a release: its components, and the license texts that must accompany them.
//!
//! It collects the files of the libraries, and does not judge them: `deny.toml` says which licenses are allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::Value;

use crate::components::{FEATURES, components};
use crate::steps::{cargo, output, say};

const INTRODUCTION: &str = "\
The programs of MetaStore contain Rust's standard library (MIT OR Apache-2.0) and the libraries below.

The GNU C Library (glibc), copyright Free Software Foundation, Inc. and others, is linked statically. It is covered by the
GNU Lesser General Public License, version 2.1 or later: https://www.gnu.org/licenses/old-licenses/lgpl-2.1.html
To link the programs with another version of it, run `make dist` in the source of MetaStore on a machine with that version.

The console contains the names and numbers of fields from k8s.io/api and k8s.io/apimachinery, copyright The Kubernetes Authors,
which are licensed under the Apache License, version 2.0.

";

/// Where Debian and Fedora have the texts for glibc.
const GLIBC_FILES: &[&str] = &[
    "/usr/share/common-licenses/LGPL-2.1",
    "/usr/share/doc/libc6/copyright",
    "/usr/share/licenses/glibc/COPYING.LIB",
    "/usr/share/licenses/glibc/LICENSES",
];

/// How the names of the files begin. `COPYING` is left out: it is the GPL of libraries that offer another license too.
const FILE_NAMES: &[&str] = &["COPYRIGHT", "LICENCE", "LICENSE", "NOTICE"];

/// Directories of a crate whose code is not in the programs.
const UNUSED_DIRECTORIES: &[&str] = &["contrib", "examples", "external", "tests", "util"];

/// Prints the file.
pub(crate) fn print(root: &Path) -> anyhow::Result<bool> {
    say(&notices(root)?)?;
    Ok(true)
}

pub(crate) fn notices(root: &Path) -> anyhow::Result<String> {
    let mut metadata = cargo(root);
    metadata.args(["metadata", "--locked", "--format-version=1", FEATURES]);
    metadata.args(
        ["x86_64", "aarch64"].map(|name| format!("--filter-platform={name}-unknown-linux-gnu")),
    );
    let metadata: Value = serde_json::from_str(&output(metadata)?)?;
    let packages = metadata["packages"].as_array().context("read the list of packages")?;

    let mut notices = INTRODUCTION.to_owned();
    let mut libraries_by_text: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for component in components(root)? {
        let [name, version, license] = ["/name", "/version", "/licenses/0/expression"]
            .map(|field| component.pointer(field).and_then(Value::as_str).unwrap_or_default());
        writeln!(notices, "{name} {version}: {license}")?;
        let package = packages
            .iter()
            .find(|package| package["name"] == name && package["version"] == version);
        let directory =
            package.and_then(|package| Path::new(package["manifest_path"].as_str()?).parent());
        let files = match directory {
            Some(directory) => license_files(directory)?,
            None if name == "glibc" => {
                GLIBC_FILES.iter().map(PathBuf::from).filter(|path| path.exists()).collect()
            }
            None => Vec::new(),
        };
        for file in files {
            let text = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
            let text = String::from_utf8_lossy(&text).trim().to_owned();
            libraries_by_text.entry(text).or_default().insert(name.to_owned());
        }
    }
    for (text, libraries) in libraries_by_text {
        writeln!(notices, "\n======== {}\n\n{text}", Vec::from_iter(libraries).join(", "))?;
    }
    Ok(notices)
}

/// Also searches the subdirectories, where crates have the libraries of C that they compile.
fn license_files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            if !UNUSED_DIRECTORIES.contains(&name.as_str()) {
                files.extend(license_files(&entry.path())?);
            }
        } else if FILE_NAMES.iter().any(|start| name.to_uppercase().starts_with(start)) {
            files.push(entry.path());
        }
    }
    Ok(files)
}

#[test]
fn the_notices_have_the_texts_of_crates_and_of_the_libraries_in_them() {
    let notices = notices(&crate::root()).expect("cargo runs");
    for part in [
        "\nraft 0.7.0: Apache-2.0\n",
        "\nglibc 2.",
        "Tokio Contributors",
        "The LevelDB Authors",
        "Yann Collet",
    ] {
        assert!(notices.contains(part), "{part} is missing");
    }
    assert!(!notices.contains("proptest"), "only tests use it");
}
