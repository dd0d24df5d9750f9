//! Builds and starts the simulator: `dev/sim/examples/simulate`.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::steps::cargo;

/// Simulates clusters under faults. Returns whether all promises were kept.
pub(crate) fn run(root: &Path, arguments: impl Iterator<Item = String>) -> anyhow::Result<bool> {
    simulate(root, &["--"], "run", arguments)
}

/// Runs the search of startups. Returns whether all promises were kept.
pub(crate) fn startups(
    root: &Path,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    simulate(root, &["--"], "startups", arguments)
}

/// Searches deliberate bugs. Returns whether all were found.
pub(crate) fn mutants(
    root: &Path,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    simulate(root, &["--features", "mutants", "--"], "mutants", arguments)
}

/// Runs the recorded seed of each deliberate bug. The last line of its output has the counts.
pub(crate) fn replay_mutants(root: &Path) -> Command {
    let mut command = cargo(root);
    command.args(["run", "--locked", "--package=sim", "--features=mutants", "--example=simulate"]);
    command.args(["--", "mutants", "--replay"]);
    command
}

fn simulate(
    root: &Path,
    build: &[&str],
    task: &str,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    let mut command = cargo(root);
    command.args(["run", "--quiet", "--locked", "--profile", "fast"]);
    command.args(["--package", "sim", "--example", "simulate"]).args(build).arg(task);
    Ok(command.args(arguments).status().context("start the simulator")?.success())
}
