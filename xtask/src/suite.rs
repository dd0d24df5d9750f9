//! Runs stages of tests, prints the time of each, and ends with `N passed, N failed`.
//!
//! ```text
//! cargo xtask test-all --list            the stages, which `stages.rs` defines
//! cargo xtask test-all mutants chart     only these
//! cargo xtask test-full --skip=product   all others
//! ```
//!
//! `.config/nextest.toml` says which tests run at the same time, and which only `test-all` runs. A test that lacks a tool is
//! neither passed nor failed: the last line then ends with `, N skipped`.

mod counts;
pub(crate) mod stages;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::coverage::Coverage;
use crate::steps::{WORKSPACE, cargo, say, succeeds, timed};
use counts::{Counts, failures, skip_messages};

/// A part of a task that can run alone: it builds what it needs.
pub(crate) struct Stage {
    name: &'static str,
    about: &'static str,
    run: fn(&mut Suite<'_>) -> anyhow::Result<()>,
}

/// Runs the stages that the arguments select. A failed stage does not stop the others.
pub(crate) fn run(
    root: &Path,
    stages: &[Stage],
    arguments: impl IntoIterator<Item = String>,
) -> anyhow::Result<bool> {
    let arguments: Vec<String> = arguments.into_iter().collect();
    if arguments == ["--list"] {
        say(&list(stages))?;
        return Ok(true);
    }

    let mut suite = Suite::new(root);
    for stage in select(stages, &arguments)? {
        if let Err(error) = timed(&format!("stage {}", stage.name), || (stage.run)(&mut suite)) {
            suite.fail(&format!("the stage {}", stage.name), &error)?;
        }

        suite.variables.clear();
        suite.coverage = None;
    }

    suite.finish()
}

fn select<'a>(stages: &'a [Stage], arguments: &[String]) -> anyhow::Result<Vec<&'a Stage>> {
    let mut named = Vec::new();
    let mut skipped = Vec::new();
    for argument in arguments {
        match argument.strip_prefix("--skip=") {
            Some(name) => skipped.push(name),
            None => named.push(argument.as_str()),
        }
    }

    for name in named.iter().chain(&skipped) {
        let exists = stages.iter().any(|stage| stage.name == *name);
        ensure!(exists, "there is no stage {name:?}; the stages are:\n{}", list(stages));
    }

    let mut selected: Vec<&Stage> = stages.iter().collect();
    selected.retain(|stage| named.is_empty() || named.contains(&stage.name));
    selected.retain(|stage| !skipped.contains(&stage.name));
    ensure!(!selected.is_empty(), "every stage is skipped");
    Ok(selected)
}

fn list(stages: &[Stage]) -> String {
    let lines = stages.iter().map(|stage| format!("{:<16} {}", stage.name, stage.about));
    lines.collect::<Vec<_>>().join("\n")
}

/// The steps of one task, and their results so far.
struct Suite<'a> {
    root: &'a Path,
    /// The environment variables for the tests of the current stage.
    variables: BTreeMap<&'static str, OsString>,
    coverage: Option<Coverage>,
    counts: Counts,
    /// Repeated at the end, because a long output may be cut.
    failures: Vec<String>,
}

impl Suite<'_> {
    fn new(root: &Path) -> Suite<'_> {
        Suite {
            root,
            variables: BTreeMap::new(),
            coverage: None,
            counts: Counts::default(),
            failures: Vec::new(),
        }
    }

    /// Builds the programs and examples that tests start, so that no test has to call cargo.
    fn build_programs(&mut self) -> anyhow::Result<()> {
        let mut build = self.cargo(&["build", "--bins", "--examples"]);
        crate::steps::run(build.args(WORKSPACE))?;

        self.variables.insert("METASTORE_PROGRAMS_ARE_BUILT", "1".into());
        Ok(())
    }

    fn begin_coverage(&mut self) -> anyhow::Result<()> {
        let begin = || Coverage::begin(self.root, WORKSPACE);
        self.coverage = Some(timed("build the tests with coverage counters", begin)?);
        Ok(())
    }

    fn end_coverage(&mut self) -> anyhow::Result<()> {
        let coverage = self.coverage.take().expect("it has begun");
        let is_enough = timed("coverage", || coverage.end(self.root))?;
        self.add(Counts::default(), is_enough, "coverage")
    }

    /// Runs tests of the workspace with a profile of nextest.
    fn run_tests(&mut self, profile: &str, tests: &[&str]) -> anyhow::Result<()> {
        self.build_programs()?;
        self.run_nextest(profile, &[WORKSPACE, tests].concat())
    }

    fn run_nextest(&mut self, profile: &str, tests: &[&str]) -> anyhow::Result<()> {
        let path = self.root.join("target/nextest").join(profile).join("junit.xml");
        if path.exists() {
            std::fs::remove_file(&path).context("remove the report of the last run")?;
        }
        let mut nextest = self.cargo(&["nextest", "run", "--profile", profile]);
        nextest.args(tests);
        let succeeded = succeeds(nextest)?;
        // There is no report if the tests cannot be built.
        let report = std::fs::read_to_string(path).unwrap_or_default();
        for message in skip_messages(&report) {
            say(message)?;
        }
        self.failures.extend(failures(&report));
        let counts = Counts::of_report(&report);
        self.add(counts, succeeded && counts.passed + counts.skipped > 0, "nextest")
    }

    fn run_doctests(&mut self, packages: &[&str]) -> anyhow::Result<()> {
        self.build_programs()?;

        // Most doctests wait for a member.
        let mut doctests = self.cargo(&["test", "--doc", "--no-fail-fast"]);
        doctests.args(packages).args(["--", "--test-threads=8"]);
        self.run_and_count("doctests", doctests)
    }

    /// Runs tests that nextest cannot run, and reads their counts from their output.
    fn run_and_count(&mut self, name: &str, mut runner: Command) -> anyhow::Result<()> {
        runner.stdout(Stdio::piped());
        let mut counts = Counts::default();
        let succeeded = timed(name, || {
            let mut child = runner.spawn().context("start the tests")?;
            let output = child.stdout.take().context("the output of the tests")?;
            for line in BufReader::new(output).split(b'\n') {
                let line = line.context("read the output of the tests")?;
                let line = String::from_utf8_lossy(&line);
                counts.add_result_line(&line);
                say(&line)?;
            }
            Ok(child.wait().context("wait for the tests")?.success())
        })?;
        self.add(counts, succeeded && counts.passed + counts.skipped > 0, name)
    }

    fn cargo(&self, subcommand: &[&str]) -> Command {
        let mut cargo = cargo(self.root);
        cargo.args(subcommand).envs(&self.variables);
        if let Some(coverage) = &self.coverage {
            coverage.count(&mut cargo, self.root);
        }
        cargo
    }

    fn fail(&mut self, name: &str, error: &anyhow::Error) -> anyhow::Result<()> {
        self.failures.push(format!("{name} has failed: {error:#}"));
        self.add(Counts::default(), false, name)
    }

    /// A step that fails without a failed test counts as one.
    fn add(&mut self, counts: Counts, succeeded: bool, name: &str) -> anyhow::Result<()> {
        self.counts.passed += counts.passed;
        self.counts.skipped += counts.skipped;
        self.counts.failed += counts.failed.max(u64::from(!succeeded));
        if succeeded { Ok(()) } else { say(&format!("{name}: FAILED")) }
    }

    fn finish(self) -> anyhow::Result<bool> {
        self.failures.iter().try_for_each(|failure| say(failure))?;
        say(&self.counts.to_string())?;
        Ok(self.counts.failed == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_fails_without_a_failed_test_counts_as_one() {
        let root = crate::root();
        let mut suite = Suite::new(&root);
        suite.add(Counts { passed: 5, failed: 0, skipped: 1 }, false, "crashed").expect("output");
        suite.add(Counts { passed: 1, failed: 2, skipped: 3 }, false, "failed").expect("output");
        assert_eq!(suite.counts, Counts { passed: 6, failed: 3, skipped: 4 });
    }

    #[test]
    fn stages_are_selected_by_name() {
        let names = |line: &str| {
            let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let selected = select(stages::TEST_FULL, &arguments).ok()?;
            Some(selected.iter().map(|stage| stage.name).collect::<Vec<_>>())
        };

        let all = names("").expect("all stages");
        assert_eq!(all.len(), stages::TEST_FULL.len());
        assert_eq!(names("--skip=product").as_deref(), Some(&all[1..]));
        assert_eq!(names("e2e tools"), Some(vec!["tools", "e2e"]));

        for wrong in ["tea", "--skip=tea", "e2e --skip=e2e"] {
            assert_eq!(names(wrong), None, "{wrong}");
        }
    }
}
