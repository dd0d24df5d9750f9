//! Runs etcd's published end-to-end tests against a server, and compares the results with the list of tests that
//! MetaStore passes.
//!
//! ```text
//! tests.txt ─▶ Test ─▶ a process of common.test ─┬─▶ the server under test, as `etcd`
//!                                    │           └─▶ etcdctl
//!                                    └─▶ TestRun ─▶ is it as listed?
//! ```
//!
//! The tests are the package `go.etcd.io/etcd/tests/v3/common`, which `compat/conformance/build` builds. Each line of
//! `compat/conformance/tests.txt` runs in a process and on ports of its own, several at a time, because most
//! tests wait most of the time.
//!
//! What it does not do: it does not repeat a failed test.

mod list;

use std::fmt;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testkit::ports::PortBlock;
use testkit::{Follow, Running};

pub use list::{Expected, Test};

/// The longest line of the list takes half of this with etcd.
const TEST_TIMEOUT: Duration = Duration::from_secs(400);
/// Processes for each processor. With more of them the members start too slowly for the timeouts of the tests.
const TESTS_PER_PROCESSOR: usize = 2;
/// The end of the output that a failure prints.
const OUTPUT_LINES_MAX: usize = 40;
const OUTPUT_LINE_CHARACTERS_MAX: usize = 400;

/// The tests and the programs that they need.
#[derive(Clone, Debug)]
pub struct Suite {
    /// The folder of `common.test`.
    folder: PathBuf,
    etcd: PathBuf,
    /// The client of most tests.
    pub etcdctl: PathBuf,
    /// The lines of the list.
    pub tests: Vec<Test>,
}

/// The server under test.
#[derive(Clone, Debug)]
pub struct Subject {
    pub binary: PathBuf,
    /// The tests only pass variables whose name begins with `ETCD_`.
    pub environment: Vec<(String, String)>,
}

/// The result of one line of the list.
#[derive(Clone, Debug)]
pub struct TestRun {
    pub test: Test,
    pub has_passed: bool,
    pub duration: Duration,
    output: Vec<String>,
}

impl Suite {
    /// Builds the tests and etcdctl if necessary, and reads the list. `None` if Go is not installed.
    ///
    /// # Errors
    ///
    /// If the build fails, or if the list does not name the same tests as the package.
    pub fn load(checkout: &Path) -> Result<Option<Suite>> {
        let Some(etcd_folder) = crate::run::etcd_folder(checkout)? else { return Ok(None) };
        let built = crate::run::built(&checkout.join("compat/conformance/build"))?;
        let Some(folder) = built else { return Ok(None) };
        let path = checkout.join("compat/conformance/tests.txt");
        let text = std::fs::read_to_string(&path).context("read the list of tests")?;
        let (etcd, etcdctl) = (etcd_folder.join("etcd"), etcd_folder.join("etcdctl"));
        let suite = Suite { folder, etcd, etcdctl, tests: list::parse(&text)? };
        let mut names = suite.command(&PortBlock::reserve());
        let names = names.args(["-test.list", "."]).output().context("list the tests")?;
        ensure!(names.status.success(), "{}", String::from_utf8_lossy(&names.stderr));
        list::check(&suite.tests, &String::from_utf8_lossy(&names.stdout))?;
        Ok(Some(suite))
    }

    /// The server that must pass all tests.
    pub fn etcd(&self) -> Subject {
        Subject { binary: self.etcd.clone(), environment: Vec::new() }
    }

    /// Runs these tests, and calls `report` with each result.
    ///
    /// # Errors
    ///
    /// If a test cannot be started.
    pub fn run(
        &self,
        subject: &Subject,
        tests: &[&Test],
        mut report: impl FnMut(TestRun),
    ) -> Result<()> {
        let programs = tempfile::tempdir().context("make a folder for the programs")?;
        symlink(&subject.binary, programs.path().join("etcd")).context("link the server")?;
        symlink(&self.etcdctl, programs.path().join("etcdctl")).context("link etcdctl")?;
        let processors_count = std::thread::available_parallelism().map_or(1, usize::from);
        let next = AtomicUsize::new(0);
        let (sender, results) = channel();
        std::thread::scope(|scope| {
            for _ in 0..processors_count * TESTS_PER_PROCESSOR {
                let (sender, next, programs) = (sender.clone(), &next, programs.path());
                scope.spawn(move || {
                    while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
                        // After an error the receiver is gone, and nobody needs further results.
                        if sender.send(self.run_test(subject, programs, test)).is_err() {
                            return;
                        }
                    }
                });
            }
            drop(sender);
            for result in results {
                report(result?);
            }
            Ok(())
        })
    }

    fn run_test(&self, subject: &Subject, programs: &Path, test: &Test) -> Result<TestRun> {
        let ports = PortBlock::reserve();
        // The data of the members. It is removed even if the test is killed.
        let folder = tempfile::tempdir().context("make a folder for the test")?;
        let mut command = self.command(&ports);
        command
            .env("TMPDIR", folder.path())
            .envs(subject.environment.iter().map(|(name, value)| (name, value)))
            .arg("-bin-dir")
            .arg(programs)
            .args(["-test.v", "-test.run", &test.pattern()]);
        let begun = Instant::now();
        let running = Running::start(&mut command, Follow::Stdout).context("start the test")?;
        let mut output = Vec::new();
        while let Some(line) = running.next_line(begun + TEST_TIMEOUT) {
            output.push(line);
        }
        // The members are in sessions of their own and end when the test closes their terminals.
        drop(running);
        let duration = begun.elapsed();
        if duration >= TEST_TIMEOUT {
            output.push(format!("killed after {} s", TEST_TIMEOUT.as_secs()));
        }
        let has_passed = test.has_passed(&output);
        Ok(TestRun { test: test.clone(), has_passed, duration, output })
    }

    /// The tests as a command, whose standard output contains the standard error as well.
    fn command(&self, ports: &PortBlock) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-c", "exec \"$@\" 2>&1", "sh"])
            .arg(self.folder.join("common.test"))
            // The certificates are found from here.
            .current_dir(self.folder.join("common"))
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("E2E_BASE_PORT", ports.address(0).port().to_string())
            // One member without TLS and three with TLS, and not all combinations.
            .env("E2E_TEST_MINIMAL", "true");
        command
    }
}

impl TestRun {
    /// Whether the result is the one in the list.
    pub fn is_as_listed(&self) -> bool {
        self.has_passed == self.test.expected.is_pass()
    }
}

/// The result, with the end of the output if it is not the one in the list.
impl fmt::Display for TestRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = if self.has_passed { "passed" } else { "failed" };
        write!(f, "{result} {:>4} s  {}", self.duration.as_secs(), self.test.name)?;
        match (&self.test.expected, self.has_passed) {
            (Expected::Pass | Expected::PassSlowly, true) => Ok(()),
            (_, true) => write!(f, "\n    although tests.txt says otherwise: write `pass` there"),
            (Expected::Skipped, false) => write!(f, ": skipped by etcd"),
            (Expected::Fail { reason }, false) => write!(f, ": {reason}"),
            (Expected::Pass | Expected::PassSlowly, false) => {
                // What the suite logs about its own steps is long and rarely helps.
                let lines = self.output.iter().filter(|line| !line.contains(" logger.go:"));
                let lines: Vec<&String> = lines.collect();
                for line in &lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..] {
                    let line: String = line.chars().take(OUTPUT_LINE_CHARACTERS_MAX).collect();
                    write!(f, "\n    {}", line.trim_end())?;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(expected: &str, output: &str) -> TestRun {
        let test = list::parse(&format!("TestA/b {expected}")).expect("a valid list").remove(0);
        let output: Vec<String> = output.lines().map(str::to_owned).collect();
        let has_passed = test.has_passed(&output);
        TestRun { test, has_passed, duration: Duration::ZERO, output }
    }

    #[test]
    fn a_result_that_differs_from_the_list_is_found() {
        let passed = "=== RUN TestA/b\n--- PASS: TestA (0.5s)\n    --- PASS: TestA/b (0.5s)";
        let failed = "    logger.go:1: x\n    no\n--- FAIL: TestA (0s)\n    --- FAIL: TestA/b (0s)";
        let skipped = "--- PASS: TestA (0s)\n    --- SKIP: TestA/b (0s)";
        let nested = "--- PASS: TestA (0s)\n    --- PASS: TestA/b/c (0s)";
        for (expected, output, is_as_listed) in [
            ("pass", passed, true),
            ("pass", nested, true),
            ("pass", failed, false),
            ("pass", skipped, false),
            ("pass", "panic", false),
            ("pass slowly", failed, false),
            ("needs roles", failed, true),
            ("needs roles", passed, false),
        ] {
            assert_eq!(run(expected, output).is_as_listed(), is_as_listed, "{expected} {output}");
        }
        let text = run("pass", failed).to_string();
        assert!(text.contains("    no\n") && !text.contains("logger"), "{text}");
    }
}
