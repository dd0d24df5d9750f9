//! Starts the long test of a cluster: `dev/e2e/tests/e2e/cluster/soak.rs`.

use std::path::Path;

use anyhow::{Context as _, bail};

use crate::steps::{END_TO_END, cargo, workspace};

const TEST: &str = "a_mixed_load_with_all_faults_breaks_no_promise";
const USAGE: &str = "usage: cargo xtask soak [--minutes N] [--engine memory|rocksdb]";

/// Loads a cluster under faults. Returns whether all promises were kept.
pub(crate) fn run(
    root: &Path,
    mut arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    let mut command = cargo(root);
    command.args(["test", "--quiet"]).args(workspace(root)?);
    command.args(END_TO_END).arg("--");
    command.args(["--exact", "--nocapture", &format!("cluster::soak::{TEST}")]);
    command.env("SOAK_MINUTES", "60").env_remove("SOAK_ENGINE");
    while let Some(flag) = arguments.next() {
        let value = arguments.next().context(USAGE)?;
        match (flag.as_str(), value.as_str()) {
            ("--minutes", minutes) if minutes.parse::<u32>().is_ok_and(|minutes| minutes > 0) => {
                command.env("SOAK_MINUTES", minutes);
            }
            ("--engine", "memory" | "rocksdb") => {
                command.env("SOAK_ENGINE", value);
            }
            _ => bail!(USAGE),
        }
    }
    Ok(command.status().context("start cargo")?.success())
}

#[test]
fn the_test_exists() {
    // A name that selects no test would pass.
    let file = include_str!("../../dev/e2e/tests/e2e/cluster/soak.rs");
    assert!(file.contains(&format!("\nfn {TEST}()")));
}
