//! Prints each failure at once, and counts the outcomes.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::fixture::{Fixture, SUBJECT};
use crate::image::Image;
use crate::promises;
use crate::selection::Selection;

/// A longer error or log line is cut.
const TEXT_CHARS_MAX: usize = 400;
const RUNS_PER_PROGRESS_LINE: usize = 500;

pub(crate) struct Report<'a> {
    pub(crate) selection: &'a Selection,
    start: Instant,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    runs: usize,
    failed_runs: usize,
    outcomes: BTreeMap<String, usize>,
}

/// The broken promises of one run. It goes on after those that leave something to check.
#[derive(Default)]
pub(crate) struct Findings(Vec<String>);

impl Findings {
    pub(crate) fn note<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.0.push(format!("{error:#}"))).ok()
    }
}

impl Report<'_> {
    pub(crate) fn new(selection: &Selection) -> Report<'_> {
        Report { selection, start: Instant::now(), counts: Mutex::default() }
    }

    /// Makes a run, which begins with the files `before`, and returns its outcome.
    pub(crate) fn run(
        &self,
        fixture: &Fixture,
        name: &str,
        before: &Image,
        run: impl FnOnce(&mut Findings) -> Result<&'static str>,
    ) {
        let name = format!("{}:{name}", fixture.settings);
        let log_files = || fixture.machines.iter().map(|machine| machine.log_file());
        let mut findings = Findings::default();
        findings.note(log_files().try_for_each(|file| Ok(fs::write(file, "")?)));

        let outcome = run(&mut findings);
        let outcome = findings.note(outcome);

        let logs = log_files().map(|file| fs::read(file).unwrap_or_default());
        let logs: Vec<_> = logs.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect();
        findings.note(promises::never_panics(&logs.concat()));
        findings.0.dedup();

        if let Some(folder) = self.selection.kept.as_ref().filter(|_| !findings.0.is_empty()) {
            findings.note(keep(&folder.join(name.replace('/', "_")), fixture, before));
        }
        for finding in &findings.0 {
            let line = last_relevant_line(&logs[SUBJECT]);
            say(&format!("FAILED {name} | {} | {}", shorten(finding), shorten(line)));
        }
        self.count(outcome, &findings);
    }

    fn count(&self, outcome: Option<&str>, Findings(findings): &Findings) {
        let mut counts = self.counts.lock().expect("counting does not panic");
        counts.runs += 1;
        counts.failed_runs += usize::from(!findings.is_empty());

        let promises = findings.iter().filter_map(|finding| finding.split(':').next());
        let passed = outcome.filter(|_| findings.is_empty()).map(|it| format!("ok: {it}"));
        for outcome in promises.map(|promise| format!("broken: {promise}")).chain(passed) {
            *counts.outcomes.entry(outcome).or_default() += 1;
        }

        if counts.runs.is_multiple_of(RUNS_PER_PROGRESS_LINE) {
            say(&format!("{} runs after {:.0?}", counts.runs, self.elapsed()));
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn finish(&self) -> Result<()> {
        let counts = self.counts.lock().expect("counting does not panic");
        for (outcome, count) in &counts.outcomes {
            say(&format!("{count:6} {outcome}"));
        }
        say(&format!("{:6} runs in {:.0?}", counts.runs, self.elapsed()));

        ensure!(counts.runs > 0, "no run is selected");
        ensure!(counts.failed_runs == 0, "{} runs have failed", counts.failed_runs);
        Ok(())
    }
}

fn keep(folder: &Path, fixture: &Fixture, before: &Image) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder)?;

    before.write(&folder.join("before"))?;
    fixture.subject().image()?.write(&folder.join("after"))?;
    fs::copy(fixture.subject().folder.path().join("key"), folder.join("key"))?;
    for (index, machine) in fixture.machines.iter().enumerate() {
        fs::copy(machine.log_file(), folder.join(format!("m{index}.log")))?;
    }
    Ok(())
}

fn last_relevant_line(log: &str) -> &str {
    let noise = [" INFO ", "no connection to another member", "self-test", "took too long"];
    let is_relevant = |line: &&str| !line.is_empty() && !noise.iter().any(|it| line.contains(it));
    log.lines().rfind(is_relevant).or(log.lines().last()).unwrap_or_default()
}

fn shorten(text: &str) -> String {
    text.trim().replace('\n', " ").chars().take(TEXT_CHARS_MAX).collect()
}

/// The line is visible although the test harness captures the output.
pub(crate) fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
