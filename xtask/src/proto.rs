//! Keeps the generated code of `metastore-proto` current. `build.rs` generates it.
//!
//! The code is committed, so that neither the server nor a user of the client builds a generator.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

const GENERATED: &str = env!("OUT_DIR");
const COMMITTED: &str = "crates/client/metastore-proto/generated";

/// The files that the crate includes.
const FILES: &[&str] = &[
    "authpb.rs",
    "descriptors.bin",
    "etcdserverpb.rs",
    "grpc.health.v1.rs",
    "mvccpb.rs",
    "own/metastore.v1.rs",
    "server/etcdserverpb.rs",
    "server/v3electionpb.rs",
    "v3electionpb.rs",
    "v3lockpb.rs",
];

/// Replaces the outdated files. The others keep their times, so that cargo compiles nothing again.
pub(crate) fn write(root: &Path) -> anyhow::Result<bool> {
    for name in outdated(root) {
        let copied = fs::copy(Path::new(GENERATED).join(name), root.join(COMMITTED).join(name));
        copied.with_context(|| format!("write {COMMITTED}/{name}"))?;
    }

    Ok(true)
}

fn outdated(root: &Path) -> Vec<&'static str> {
    let is_outdated = |name: &&str| {
        let generated = fs::read(Path::new(GENERATED).join(name)).expect("build.rs has written it");
        fs::read(root.join(COMMITTED).join(name)).ok() != Some(generated)
    };

    FILES.iter().copied().filter(is_outdated).collect()
}

#[test]
fn the_generated_code_is_current() {
    assert_eq!(outdated(&crate::root()), [""; 0], "run `cargo xtask proto`");
}

#[test]
fn an_edited_file_is_found() {
    let root = tempfile::tempdir().expect("create a directory");
    let committed = root.path().join(COMMITTED);
    for directory in ["own", "server"] {
        fs::create_dir_all(committed.join(directory)).expect("create a directory");
    }

    write(root.path()).expect("write the files");
    fs::write(committed.join("mvccpb.rs"), "").expect("write a file");

    assert_eq!(outdated(root.path()), ["mvccpb.rs"]);
}
