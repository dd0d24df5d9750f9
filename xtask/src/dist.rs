//! Builds the programs of a release with both engines, and packs them into the directory `dist`.
//!
//! The files of this version for the other processor stay, so two runs give a whole release.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::steps::{cargo, output, run, say, script};
use crate::{components, notices};

/// Packs the image, the archive, the packages and the list of components.
pub(crate) fn all(root: &Path) -> anyhow::Result<bool> {
    let programs = pack_image(root, &["--bin", "metastorectl"])?;

    let list = programs.join("components.cdx.json");
    fs::write(&list, components::list(root)? + "\n").context("write the list of components")?;
    run(script(root, "scripts/release/package").arg(programs).arg(list).arg("dist"))?;

    print_files(root)
}

/// Packs only the image.
pub(crate) fn image(root: &Path) -> anyhow::Result<bool> {
    pack_image(root, &[])?;
    print_files(root)
}

/// Returns the directory of the programs.
fn pack_image(root: &Path, build_options: &[&str]) -> anyhow::Result<PathBuf> {
    let programs = PathBuf::from(output(script(root, "scripts/release/directory"))?.trim());
    run(script(root, "scripts/release/build").arg("rocksdb").args(build_options))?;

    let notices = notices::notices(root)? + "\n";
    fs::write(programs.join("THIRD-PARTY-NOTICES"), notices).context("write the notices")?;

    for directory in ["dist", "dist/symbols"] {
        remove_outdated_files(&root.join(directory), &version(root)?)?;
    }

    run(script(root, "scripts/release/image").arg(programs.join("metastore")).arg("dist"))?;
    Ok(programs)
}

fn version(root: &Path) -> anyhow::Result<String> {
    let mut package = cargo(root);
    package.args(["pkgid", "--package=metastore"]);
    let package = output(package)?;
    let (_, version) = package.trim().rsplit_once(['#', '@']).context("read the version")?;
    Ok(version.to_owned())
}

/// Removes the files of other versions, and the checksums.
fn remove_outdated_files(directory: &Path, version: &str) -> anyhow::Result<()> {
    fs::create_dir_all(directory).context("create dist")?;
    for name in file_names(directory)?.iter().filter(|name| !has_version(name, version)) {
        fs::remove_file(directory.join(name)).with_context(|| format!("remove {name}"))?;
    }

    Ok(())
}

/// A deb has `_` around its version, and packages write a prerelease with `~`.
fn has_version(file_name: &str, version: &str) -> bool {
    let file_name = file_name.replace('_', "-");
    let contains = |version: &str| {
        file_name.contains(&format!("-{version}-")) || file_name.contains(&format!("-{version}."))
    };

    contains(version) || contains(&version.replacen('-', "~", 1))
}

fn print_files(root: &Path) -> anyhow::Result<bool> {
    say(&format!("packed:\n{}", file_names(&root.join("dist"))?.join("\n")))?;
    Ok(true)
}

fn file_names(directory: &Path) -> anyhow::Result<Vec<String>> {
    let entries = fs::read_dir(directory).context("list dist")?.flatten();
    let files = entries.filter(|entry| entry.path().is_file());

    let mut names: Vec<_> = files.filter_map(|file| file.file_name().into_string().ok()).collect();
    names.sort();
    Ok(names)
}

#[test]
fn only_the_files_of_this_version_stay() {
    for name in ["metastore_0.2.0_arm64.deb", "metastore-0.2.0.cdx.json"] {
        assert!(has_version(name, "0.2.0"), "{name}");
    }
    for name in ["SHA256SUMS", "metastore-10.2.0.cdx.json", "metastore_0.2.0~rc1_arm64.deb"] {
        assert!(!has_version(name, "0.2.0"), "{name}");
    }
    assert!(has_version("metastore_0.2.0~rc1_arm64.deb", "0.2.0-rc1"));
}
