//! Runs the tests, prints the time of each step, and ends with `N passed, N failed`.
//!
//! ```text
//! test      programs to compare with ─▶ one build ─▶ nextest ─▶ doctests
//! test-all  the same with coverage counters and all tests ─▶ a build without RocksDB ─▶ `make run` as a newcomer
//! ```
//!
//! `.config/nextest.toml` says which tests run at the same time, and which only `test-all` runs.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::coverage::Coverage;
use crate::steps::{END_TO_END, EVERY_ENGINE, cargo, say, succeeds, timed};

/// Every step has these arguments, so that all use the same build.
const BUILD: &[&str] = &["--workspace", "--features", EVERY_ENGINE, "--locked"];
/// Tests the errors of a binary without RocksDB.
const WITHOUT_ROCKSDB: &[&str] = &["--workspace", "--locked", "process::engines::"];
/// Most doctests wait for a member.
const DOCTEST_THREADS: &str = "--test-threads=8";

/// The scripts that put etcd, its tests, the client programs, Playwright, an older release and Kubernetes' API server into the user's cache.
const REFERENCE_BUILDS: &[&[&str]] = &[
    &["compat/build"],
    &["compat/conformance/build"],
    &["compat/gateway/build"],
    &["compat/clients/build", "java"],
    &["compat/clients/build", "node"],
    &["compat/clients/build", "python"],
    &["compat/clients/build", "rust"],
    &["crates/console/browser/install"],
    &["scripts/build-release", "ca0a8d4"],
    &["scripts/install-kube-apiserver"],
];

/// The tests that `coverage` runs. The others take half of the time and execute few further lines: most of that time goes to the
/// simulator, comparisons with etcd, other clients, and the commands of the documents.
const COVERAGE_TESTS: &str = "not (package(sim) & kind(test)) \
    & not (package(e2e) & test(/^(clients|compat|conformance|differential|measures)::/))";

/// Runs the tests that need only one build.
pub(crate) fn test(root: &Path) -> anyhow::Result<bool> {
    let mut suite = Suite::new(root);
    suite.build_references()?;
    let mut build = cargo(root);
    build.args(["test", "--no-run"]).args(BUILD);
    if suite.step("build the tests", build)? {
        suite.run_tests("tests", "default", BUILD)?;
        suite.run_doctests()?;
    }
    suite.finish()
}

/// Runs all tests, and prints which lines they execute.
pub(crate) fn test_all(root: &Path) -> anyhow::Result<bool> {
    let mut suite = Suite::new(root);
    suite.build_references()?;
    suite.begin_coverage(BUILD)?;
    suite.run_tests("tests", "all", BUILD)?;
    suite.run_doctests()?;
    suite.run_tests("tests without RocksDB", "all", &[WITHOUT_ROCKSDB, END_TO_END].concat())?;
    suite.end_coverage()?;
    let mut newcomer = Command::new(root.join(".ci/start-and-talk"));
    newcomer.arg("fast");
    // Cargo describes the package xtask in these variables, and some libraries are built again when one changes.
    for (name, _) in cargo(root).get_envs() {
        newcomer.env_remove(name);
    }
    suite.step("make run", newcomer)?;
    suite.finish()
}

/// Prints which lines [`COVERAGE_TESTS`] execute.
pub(crate) fn coverage(root: &Path) -> anyhow::Result<bool> {
    let mut suite = Suite::new(root);
    suite.begin_coverage(BUILD)?;
    suite.run_tests("tests", "default", &[BUILD, &["-E", COVERAGE_TESTS]].concat())?;
    suite.end_coverage()?;
    suite.finish()
}

/// The steps of one task, and their results so far.
struct Suite<'a> {
    root: &'a Path,
    coverage: Option<Coverage>,
    counts: Counts,
}

impl Suite<'_> {
    fn new(root: &Path) -> Suite<'_> {
        Suite { root, coverage: None, counts: Counts::default() }
    }

    /// The tests call these scripts as well, but a compiler would then take the cores from the members of other tests.
    fn build_references(&self) -> anyhow::Result<()> {
        timed("build etcd and the client programs", || {
            for build in REFERENCE_BUILDS {
                let mut script = Command::new(self.root.join(build[0]));
                script.args(&build[1..]).stdout(Stdio::null());
                // The test that needs the program decides whether a failure is a reason to skip or to fail.
                succeeds(script)?;
            }
            Ok(())
        })
    }

    fn begin_coverage(&mut self, tests: &[&str]) -> anyhow::Result<()> {
        let begin = || Coverage::begin(self.root, tests);
        self.coverage = Some(timed("build the tests with coverage counters", begin)?);
        Ok(())
    }

    fn end_coverage(&mut self) -> anyhow::Result<()> {
        let coverage = self.coverage.take().expect("it has begun");
        let is_enough = timed("coverage", || coverage.end(self.root))?;
        self.add(Counts::default(), is_enough, "coverage")
    }

    /// Runs a command that is not a test, and returns whether it has succeeded.
    fn step(&mut self, name: &str, command: Command) -> anyhow::Result<bool> {
        let succeeded = timed(name, || succeeds(command))?;
        self.add(Counts::default(), succeeded, name)?;
        Ok(succeeded)
    }

    fn run_tests(&mut self, name: &str, profile: &str, tests: &[&str]) -> anyhow::Result<()> {
        let path = self.root.join("target/nextest").join(profile).join("junit.xml");
        if path.exists() {
            std::fs::remove_file(&path).context("remove the report of the last run")?;
        }
        let mut nextest = self.cargo(&["nextest", "run", "--profile", profile]);
        nextest.args(tests);
        let succeeded = timed(name, || succeeds(nextest))?;
        // There is no report if the tests cannot be built.
        let report = std::fs::read_to_string(path).unwrap_or_default();
        for message in skip_messages(&report) {
            say(message)?;
        }
        let counts = Counts::of_report(&report);
        self.add(counts, succeeded && counts.passed > 0, name)
    }

    /// nextest does not run doctests.
    fn run_doctests(&mut self) -> anyhow::Result<()> {
        let mut cargo = self.cargo(&["test", "--doc", "--no-fail-fast"]);
        cargo.args(BUILD).args(["--", DOCTEST_THREADS]).stdout(Stdio::piped());
        let mut counts = Counts::default();
        let succeeded = timed("doctests", || {
            let mut child = cargo.spawn().context("start cargo")?;
            let output = child.stdout.take().context("cargo's output")?;
            for line in BufReader::new(output).split(b'\n') {
                let line = line.context("read cargo's output")?;
                let line = String::from_utf8_lossy(&line);
                counts.add_result_line(&line);
                say(&line)?;
            }
            Ok(child.wait().context("wait for cargo")?.success())
        })?;
        self.add(counts, succeeded, "doctests")
    }

    fn cargo(&self, subcommand: &[&str]) -> Command {
        let mut cargo = cargo(self.root);
        cargo.args(subcommand);
        if let Some(coverage) = &self.coverage {
            coverage.count(&mut cargo, self.root);
        }
        cargo
    }

    /// A step that fails without a failed test counts as one.
    fn add(&mut self, counts: Counts, succeeded: bool, name: &str) -> anyhow::Result<()> {
        self.counts.passed += counts.passed;
        self.counts.failed += counts.failed.max(u64::from(!succeeded));
        if succeeded { Ok(()) } else { say(&format!("{name}: FAILED")) }
    }

    fn finish(self) -> anyhow::Result<bool> {
        say(&format!("{} passed, {} failed", self.counts.passed, self.counts.failed))?;
        Ok(self.counts.failed == 0)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    passed: u64,
    failed: u64,
}

impl Counts {
    /// Reads the first element of a JUnit report.
    fn of_report(report: &str) -> Counts {
        let head = report.lines().find(|line| line.starts_with("<testsuites ")).unwrap_or_default();
        let number = |name: &str| -> u64 {
            let rest = head.split_once(&format!(" {name}=\"")).map(|(_, rest)| rest);
            rest.and_then(|rest| rest.split('"').next()?.parse().ok()).unwrap_or(0)
        };
        let failed = number("failures") + number("errors");
        Counts { passed: number("tests").saturating_sub(failed), failed }
    }

    /// Adds the result line of a test binary, and ignores other lines.
    fn add_result_line(&mut self, line: &str) {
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

/// The messages of tests that lack a tool. Such a test passes, so nextest does not show its output.
fn skip_messages(report: &str) -> BTreeSet<&str> {
    let messages = report.lines().filter_map(|line| Some(&line[line.find("SKIPPED")?..]));
    messages.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="nextest-run" tests="15" failures="2" errors="1" time="3.5">
    <testsuite name="server::compat" tests="4" disabled="0" errors="0" failures="0">
            <system-err>SKIPPED: Go is missing
</system-err>
            <system-err>comparison with etcd: SKIPPED: Go is missing
</system-err>
"#;

    #[test]
    fn the_results_of_all_test_binaries_are_added() {
        let mut counts = Counts::default();
        for line in [
            "running 3 tests",
            "test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 4 filtered out; finished in 1s",
            "test result: FAILED. 1 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished",
        ] {
            counts.add_result_line(line);
        }
        assert_eq!(counts, Counts { passed: 13, failed: 2 });
    }

    #[test]
    fn a_report_gives_the_counts_and_each_skip_message_once() {
        assert_eq!(Counts::of_report(REPORT), Counts { passed: 12, failed: 3 });
        assert_eq!(Counts::of_report(""), Counts::default());
        assert_eq!(skip_messages(REPORT), BTreeSet::from(["SKIPPED: Go is missing"]));
    }

    #[test]
    fn a_step_that_fails_without_a_failed_test_counts_as_one() {
        let mut suite = Suite::new(Path::new("."));
        suite.add(Counts { passed: 5, failed: 0 }, false, "crashed").expect("output");
        suite.add(Counts { passed: 1, failed: 2 }, false, "failed").expect("output");
        assert_eq!(suite.counts, Counts { passed: 6, failed: 3 });
    }
}
