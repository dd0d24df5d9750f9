//! The commands of the tasks, and the output of their results.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::coverage::Coverage;
use crate::tidy::{self, tree::Tree};

/// Checks the project rules.
pub(crate) fn tidy(root: &Path) -> anyhow::Result<bool> {
    let tree = Tree::read(root).context("read the checkout")?;
    let report = tidy::check(&tree);
    for remark in &report.remarks {
        say(&format!("note: {remark}"))?;
    }
    for violation in &report.violations {
        say(&violation.to_string())?;
    }
    say(&format!("tidy: {} files, {} violations", tree.len(), report.violations.len()))?;
    Ok(report.violations.is_empty())
}

/// Runs format, clippy, documentation and tidy. It does not stop after an error, so that one run shows all.
pub(crate) fn lint(root: &Path) -> anyhow::Result<bool> {
    let mut passed = true;
    for (arguments, variables) in LINTS {
        say(&format!("cargo {}", arguments.join(" ")))?;
        let mut command = cargo(root);
        let status = command.args(*arguments).envs(variables.iter().copied()).status();
        passed &= status.context("start cargo")?.success();
    }
    passed &= tidy(root)?;
    say(if passed { "lint: passed" } else { "lint: FAILED" })?;
    Ok(passed)
}

/// The tests and lints run with RocksDB. The second run of the tests builds without it.
pub(crate) const EVERY_ENGINE: &str = "server/rocksdb";

/// The arguments of a cargo run, and its environment.
type CargoRun = (&'static [&'static str], &'static [(&'static str, &'static str)]);

const LINTS: &[CargoRun] = &[
    (&["fmt", "--all", "--check"], &[]),
    (&["fmt", "--manifest-path", "compat/clients/rust/Cargo.toml", "--check"], &[]),
    (
        &[
            "clippy",
            "--workspace",
            "--all-targets",
            "--features",
            EVERY_ENGINE,
            "--locked",
            "--",
            "-D",
            "warnings",
        ],
        &[],
    ),
    (
        &["doc", "--workspace", "--no-deps", "--features", EVERY_ENGINE, "--locked"],
        &[("RUSTDOCFLAGS", "-D warnings")],
    ),
];

/// The arguments of all test runs. The second one tests the errors of a binary without RocksDB.
const TESTS: &[&[&str]] = &[
    &["test", "--workspace", "--features", EVERY_ENGINE, "--no-fail-fast", "--locked"],
    &["test", "--workspace", "--test", "process", "--locked", "--", "engines::"],
];

/// The test programs that `coverage` runs beside the unit tests. The others take half of the time and execute few further lines:
/// most of that time goes to comparisons with etcd, other clients, and the commands of the documents.
const COVERAGE_TESTS: [&str; 12] = [
    "client",
    "cluster",
    "config_*",
    "crash",
    "guards",
    "knobs",
    "model",
    "power_loss",
    "process",
    "restore",
    "rocks",
    "sessions",
];

/// Runs all tests and prints `N passed, N failed` at the end; before that, if asked for, which lines they execute.
pub(crate) fn test(root: &Path, counts_lines: bool) -> anyhow::Result<bool> {
    run_tests(root, TESTS, counts_lines)
}

/// Prints which lines the unit tests and [`COVERAGE_TESTS`] execute.
pub(crate) fn coverage(root: &Path) -> anyhow::Result<bool> {
    let mut arguments = [TESTS[0], &["--lib"]].concat();
    arguments.extend(COVERAGE_TESTS.into_iter().flat_map(|name| ["--test", name]));
    run_tests(root, &[&arguments], true)
}

fn run_tests(root: &Path, runs: &[&[&str]], counts_lines: bool) -> anyhow::Result<bool> {
    let coverage = counts_lines.then(|| Coverage::begin(root, runs[0])).transpose()?;
    let mut counts = Counts::default();
    let mut succeeded = true;
    for arguments in runs {
        let mut cargo = cargo(root);
        if let Some(coverage) = &coverage {
            coverage.count(&mut cargo, root);
        }
        cargo.args(*arguments);
        succeeded &= test_run(cargo, &mut counts)?;
    }
    if let Some(coverage) = coverage {
        succeeded &= coverage.end(root)?;
    }
    say(&format!("{} passed, {} failed", counts.passed, counts.failed))?;
    Ok(succeeded && counts.failed == 0)
}

fn test_run(mut cargo: Command, counts: &mut Counts) -> anyhow::Result<bool> {
    let mut child = cargo.stdout(Stdio::piped()).spawn().context("start cargo")?;
    let output = child.stdout.take().context("cargo's output")?;
    let failed_before = counts.failed;
    for line in BufReader::new(output).split(b'\n') {
        let line = line.context("read cargo's output")?;
        let line = String::from_utf8_lossy(&line);
        counts.add(&line);
        say(&line)?;
    }
    let succeeded = child.wait().context("wait for cargo")?.success();
    // A test binary that crashes or does not compile prints no result.
    if !succeeded && counts.failed == failed_before {
        say("some tests could not be built or run")?;
        counts.failed += 1;
    }
    Ok(succeeded)
}

/// Builds the server and runs a program of `crates/compat` with these arguments.
pub(crate) fn compat(
    root: &Path,
    program: &str,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    let arguments: Vec<String> = arguments.collect();
    let is_rocksdb = arguments.iter().any(|argument| argument.contains("rocksdb"));
    let engine = if is_rocksdb { "rocksdb" } else { "memory" };
    let mut built = Command::new(root.join("scripts/build"));
    if !built.args([engine, "fast"]).status().context("build the server")?.success() {
        return Ok(false);
    }
    let target =
        Command::new(root.join("scripts/target-dir")).output().context("find the build")?;
    let target = String::from_utf8(target.stdout).context("a folder")?;
    let subject = Path::new(target.trim()).join("fast/metastore");
    let mut compared = cargo(root);
    compared.args(["run", "--quiet", "--package=compat", "--bin", program, "--locked", "--"]);
    compared.arg("--subject").arg(subject).args(arguments);
    Ok(compared.status().context("start cargo")?.success())
}

/// Updates the tables of `docs/compat.md`.
pub(crate) fn compat_table(root: &Path) -> anyhow::Result<bool> {
    let mut command = cargo(root);
    command.args(["test", "--quiet", "--package=compat", "--lib", "--locked", "surface"]);
    let status = command.env("UPDATE_GOLDENFILES", "1").status();
    Ok(status.context("start cargo")?.success())
}

/// Builds programs, and returns where they are.
pub(crate) fn build(mut cargo: Command) -> anyhow::Result<Vec<PathBuf>> {
    cargo.arg("--message-format=json-render-diagnostics").stdout(Stdio::piped());
    let mut build = cargo.spawn().context("start cargo")?;
    let output = build.stdout.take().context("cargo's output")?;
    let mut programs = Vec::new();
    for line in BufReader::new(output).lines() {
        let message: Value = serde_json::from_str(&line?).context("a message of cargo")?;
        programs.extend(message["executable"].as_str().map(PathBuf::from));
    }
    ensure!(build.wait()?.success(), "cargo could not build it");
    Ok(programs)
}

/// Lets cargo compile our own crates with a script of the checkout. The libraries stay those of the other builds. The task of cargo
/// must follow: its own arguments may end with some for the tests.
pub(crate) fn compile_with(cargo: &mut Command, root: &Path, script: &str) {
    let script = root.join("scripts").join(script).display().to_string();
    cargo.args(["--config", &format!("build.rustc-workspace-wrapper={script:?}")]);
}

/// The results of all test binaries.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    passed: u64,
    failed: u64,
}

impl Counts {
    /// Adds the result line of a test binary, and ignores other lines.
    fn add(&mut self, line: &str) {
        let Some(result) = line.strip_prefix("test result: ") else { return };
        let number_before = |label: &str| -> u64 {
            let words: Vec<&str> = result.split([' ', ';', '.']).collect();
            let at = words.iter().position(|word| *word == label);
            at.and_then(|at| words.get(at.checked_sub(1)?)?.parse().ok()).unwrap_or(0)
        };
        self.passed += number_before("passed");
        self.failed += number_before("failed");
    }
}

/// A cargo command in the checkout, with the environment of the user.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    // Cargo describes the package xtask in these variables. Some libraries are built again when one changes.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|start| name.as_encoded_bytes().starts_with(start.as_bytes()))
        {
            command.env_remove(name);
        }
    }
    command
}

/// Prints a line.
pub(crate) fn say(line: &str) -> anyhow::Result<()> {
    writeln!(std::io::stdout(), "{line}").context("write to standard output")
}

#[test]
fn the_results_of_all_test_binaries_are_added() {
    let mut counts = Counts::default();
    for line in [
        "running 3 tests",
        "test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 4 filtered out; finished in 1s",
        "test result: FAILED. 1 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished",
    ] {
        counts.add(line);
    }
    assert_eq!(counts, Counts { passed: 13, failed: 2 });
}
