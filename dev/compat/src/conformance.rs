//! Runs etcd's published end-to-end tests against a server, and compares the results with the list of tests that
//! MetaStore passes.
//!
//! ```text
//! list ─▶ Test ─▶ a process of the Go tests ─┬─▶ the server under test, as `etcd` and `etcdutl`
//!                               │            └─▶ etcdctl
//!                               └─▶ TestRun ─▶ is it as listed?
//! ```
//!
//! The tests are a [`Package`] of `go.etcd.io/etcd/tests/v3`, which `compat/conformance/build` builds. Each line of its
//! list runs in a process, in a folder and on ports of its own, several at a time, because most tests wait most of the
//! time.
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
use testkit::programs::try_build;
use testkit::{Follow, Running};

use crate::neighbors::Neighbors;
pub use list::{Expected, Test};

/// The longest line of the list takes half of this with etcd.
const TEST_TIMEOUT: Duration = Duration::from_secs(400);
/// Processes for each processor. With more of them the members start too slowly for the timeouts of the tests.
const TESTS_PER_PROCESSOR: usize = 2;
/// The end of the output that a failure prints.
const OUTPUT_LINES_MAX: usize = 40;
const OUTPUT_LINE_CHARACTERS_MAX: usize = 400;
/// Five ports for each member. One test begins its second member at the thirtieth.
const PORTS_PER_TEST: u16 = 40;
/// In a keyspace the members listen on as many ports below those of the test. This one has no TLS, and is the first member's.
const NEIGHBORS_PORT_INDEX: u16 = 2;
/// The first port of a test that runs alone. Ids are hashes of the URLs, and a test may know those that this port gives.
const ETCD_BASE_PORT: &str = "20000";

/// A package of etcd's tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Package {
    /// The API, through etcdctl.
    Common,
    /// The programs: flags, logs, metrics, HTTP and data directories.
    E2e,
}

impl Package {
    fn name(self) -> &'static str {
        match self {
            Package::Common => "common",
            Package::E2e => "e2e",
        }
    }

    /// The path of its list in the checkout.
    pub fn list(self) -> &'static str {
        match self {
            Package::Common => "compat/conformance/tests.txt",
            Package::E2e => "compat/conformance/e2e.txt",
        }
    }
}

/// The tests and the programs that they need.
#[derive(Clone, Debug)]
pub struct Suite {
    /// What `compat/conformance/build` has built.
    folder: PathBuf,
    /// The folder of etcd and its tools.
    etcd_folder: PathBuf,
    /// The client of most tests.
    pub etcdctl: PathBuf,
    /// The lines of the list.
    pub tests: Vec<Test>,
    /// The script that the tests start instead of the server, if they run in a keyspace.
    keyspace_script: Option<PathBuf>,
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
    pub fn load(checkout: &Path, package: Package) -> Result<Option<Suite>> {
        let Some(etcd_folder) = crate::run::etcd_folder(checkout)? else { return Ok(None) };
        let built = try_build(&checkout.join("compat/conformance/build"), &[package.name()])?;
        let Ok(folder) = built else { return Ok(None) };
        let path = checkout.join(package.list());
        let text = std::fs::read_to_string(&path).context("read the list of tests")?;
        let etcdctl = etcd_folder.join("etcdctl");
        let tests = list::parse(&text)?;
        let suite = Suite { folder, etcd_folder, etcdctl, tests, keyspace_script: None };
        let mut names = suite.command(PortBlock::reserve().port(0));
        let names = names.args(["-test.list", "."]).output().context("list the tests")?;
        ensure!(names.status.success(), "{}", String::from_utf8_lossy(&names.stderr));
        list::check(&suite.tests, &String::from_utf8_lossy(&names.stdout))?;
        Ok(Some(suite))
    }

    /// The tests of [`Package::Common`] that a keyspace must pass, which then run in one while [`Neighbors`] keep others busy.
    pub fn in_keyspace(mut self, checkout: &Path) -> Suite {
        self.tests.retain(|test| test.expected.is_pass() && !test.needs_default);
        Suite { keyspace_script: Some(checkout.join("compat/conformance/in-keyspace")), ..self }
    }

    /// The server that must pass all tests.
    pub fn etcd(&self) -> Subject {
        Subject { binary: self.etcd_folder.join("etcd"), environment: Vec::new() }
    }

    /// Runs these tests, except those that are listed with `never:`, and calls `report` with each result.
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
        let started = tests.iter().filter(|test| !matches!(test.expected, Expected::Never { .. }));
        let (alone, together): (Vec<&Test>, Vec<&Test>) = started.partition(|test| test.runs_alone);
        let processors_count = std::thread::available_parallelism().map_or(1, usize::from);
        self.run_on_threads(
            subject,
            &together,
            processors_count * TESTS_PER_PROCESSOR,
            &mut report,
        )?;
        self.run_on_threads(subject, &alone, 1, &mut report)
    }

    fn run_on_threads(
        &self,
        subject: &Subject,
        tests: &[&Test],
        threads_count: usize,
        report: &mut impl FnMut(TestRun),
    ) -> Result<()> {
        let next = AtomicUsize::new(0);
        let (sender, results) = channel();
        std::thread::scope(|scope| {
            for _ in 0..threads_count {
                let (sender, next) = (sender.clone(), &next);
                scope.spawn(move || {
                    while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
                        // After an error the receiver is gone, and nobody needs further results.
                        if sender.send(self.run_test(subject, test)).is_err() {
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

    /// Gives `folder` the layout of etcd's repository, in which the tests find their files. Returns their working directory.
    fn lay_out(&self, folder: &Path, subject: &Subject, test: &Test) -> std::io::Result<PathBuf> {
        let working = folder.join("tests/package");
        std::fs::create_dir_all(&working)?;
        std::fs::create_dir(folder.join("bin"))?;
        let is_etcd = subject.binary.starts_with(&self.etcd_folder);
        let etcdutl = match is_etcd || test.needs_etcdutl_of_etcd {
            true => self.etcd_folder.join("etcdutl"),
            false => subject.binary.clone(),
        };
        symlink(self.keyspace_script.as_ref().unwrap_or(&subject.binary), folder.join("bin/etcd"))?;
        symlink(&subject.binary, folder.join("bin/metastore"))?;
        symlink(&subject.binary, folder.join("bin/metastorectl"))?;
        symlink(&self.etcdctl, folder.join("bin/etcdctl"))?;
        symlink(etcdutl, folder.join("bin/etcdutl"))?;
        symlink(self.folder.join("fixtures"), folder.join("tests/fixtures"))?;
        symlink(self.folder.join("etcd.conf.yml.sample"), folder.join("etcd.conf.yml.sample"))?;
        Ok(working)
    }

    fn run_test(&self, subject: &Subject, test: &Test) -> Result<TestRun> {
        let is_in_keyspace = self.keyspace_script.is_some();
        let port_offset = if is_in_keyspace { PORTS_PER_TEST } else { 0 };
        let ports = PortBlock::of(port_offset + PORTS_PER_TEST);
        let neighbors =
            is_in_keyspace.then(|| Neighbors::start(ports.address(NEIGHBORS_PORT_INDEX)));
        // With the data of the members. It is removed even if the test is killed.
        let folder = tempfile::tempdir().context("make a folder for the test")?;
        let working =
            self.lay_out(folder.path(), subject, test).context("link the files of the test")?;
        let mut command = self.command(ports.port(port_offset));
        command
            .current_dir(working)
            .envs(test.runs_alone.then_some(("E2E_BASE_PORT", ETCD_BASE_PORT)))
            .envs(is_in_keyspace.then(|| ("ETCD_TEST_PORT_OFFSET", port_offset.to_string())))
            .env("TMPDIR", folder.path())
            .envs(subject.environment.iter().map(|(name, value)| (name, value)))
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
        let mut has_passed = test.has_passed(&output);
        if let Some(Err(fault)) = neighbors.as_ref().map(Neighbors::check) {
            output.push(fault.to_string());
            has_passed = false;
        }
        Ok(TestRun { test: test.clone(), has_passed, duration, output })
    }

    /// The tests as a command, whose standard output contains the standard error as well.
    fn command(&self, first_port: u16) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-c", "exec \"$@\" 2>&1", "sh"])
            .arg(self.folder.join("tests"))
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("E2E_BASE_PORT", first_port.to_string())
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
            (_, true) => write!(f, "\n    although its list says otherwise: write `pass` there"),
            (Expected::Skipped, false) => write!(f, ": skipped by etcd"),
            (Expected::Fail { reason } | Expected::Never { reason }, false) => {
                write!(f, ": {reason}")
            }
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
    fn a_test_that_must_never_run_is_not_started() {
        let tests = list::parse("TestA never: why\nTestB [alone] pass\nTestC pass").expect("valid");
        let nowhere = PathBuf::from("/nonexistent");
        let suite = Suite {
            folder: nowhere.clone(),
            etcd_folder: nowhere.clone(),
            etcdctl: nowhere,
            tests,
            keyspace_script: None,
        };
        let (tests, mut started): (Vec<&Test>, _) = (suite.tests.iter().collect(), Vec::new());
        suite
            .run(&suite.etcd(), &tests, |run| started.push(run.test.name))
            .expect("a shell starts");
        assert_eq!(started, ["TestC", "TestB"]);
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
