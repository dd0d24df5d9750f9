//! Runs of many requests, in rounds with new servers. The first difference ends the run; then the steps that
//! cause it are minimised.
//!
//! Each round has its own seed, which repeats it.

mod minimise;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::coverage::Coverage;
use crate::driver::{Driver, Finding, Program};
use crate::generate::{Generator, Profile};
use crate::step::Step;

/// Requests of one round: enough for a long history, few enough to be minimised.
pub const ROUND_REQUESTS: usize = 4_000;
/// The number of last steps that a failure prints.
const STEPS_SHOWN: usize = 30;

/// The binaries of the two servers.
#[derive(Clone, Debug)]
pub struct Pair {
    pub etcd: PathBuf,
    /// The server under test.
    pub subject: PathBuf,
    pub subject_flags: Vec<String>,
    /// Compare clusters of three members instead of single ones.
    pub is_cluster: bool,
    /// Compare etcd with a keyspace of the subject, while others are busy.
    pub is_in_keyspace: bool,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of requests that each server got.
    pub requests_count: usize,
    /// How often each explanation was used.
    pub explained: BTreeMap<&'static str, usize>,
    pub coverage: Coverage,
    /// The first unexplained difference and how to repeat it.
    pub failure: Option<String>,
}

impl Pair {
    /// Starts both with the limits of this profile.
    ///
    /// # Errors
    ///
    /// If one does not start.
    pub async fn start(&self, profile: &Profile) -> Result<Driver> {
        self.start_with(&profile.flags()).await
    }

    /// Starts both with these flags.
    ///
    /// # Errors
    ///
    /// If one does not start.
    pub async fn start_with(&self, flags: &[String]) -> Result<Driver> {
        let etcd = Program { binary: &self.etcd, flags: &[] };
        let subject = Program { binary: &self.subject, flags: &self.subject_flags };
        Driver::start(etcd, subject, flags, self.is_cluster, self.is_in_keyspace).await
    }

    /// Sends this number of requests, in rounds whose seeds begin with this one.
    ///
    /// # Errors
    ///
    /// If a server does not start, or does not start again.
    pub async fn run(&self, requests_count: usize, seed: u64) -> Result<Report> {
        let mut report = Report::default();
        let mut round_seed = seed;
        while report.requests_count < requests_count && report.failure.is_none() {
            let left = requests_count - report.requests_count;
            self.round(left.min(ROUND_REQUESTS), round_seed, &mut report).await?;
            round_seed += 1;
        }
        Ok(report)
    }

    async fn round(&self, requests_count: usize, seed: u64, report: &mut Report) -> Result<()> {
        let profile = Profile::of(seed);
        let mut driver = self.start(&profile).await?;
        let mut generator = Generator::new(seed, profile.clone());
        let mut steps = Vec::new();
        while driver.requests_count < requests_count && driver.found.is_empty() {
            let step = generator.step(&driver.state);
            driver.step(&step).await?;
            steps.push(step);
        }
        if driver.found.is_empty() {
            driver.step(&Step::Settle).await?;
        }
        report.requests_count += driver.requests_count;
        report.coverage.add(&driver.coverage);
        for (name, count) in &driver.explained {
            *report.explained.entry(name).or_default() += count;
        }
        if let Some(first) = driver.found.first().cloned() {
            let all = std::mem::take(&mut driver.found);
            drop(driver);
            let small = minimise::minimise(self, &profile, &steps, &first).await;
            report.failure = Some(text(seed, &all, &steps, small.as_deref(), self));
        }
        Ok(())
    }
}

/// The text of a failure: the differences, the steps, and how to repeat the run.
fn text(
    seed: u64,
    found: &[Finding],
    steps: &[Step],
    small: Option<&[Step]>,
    pair: &Pair,
) -> String {
    let mut lines: Vec<String> = found.iter().map(Finding::to_string).collect();
    lines.push(String::new());
    let (steps, what) = match small {
        Some(small) => (small, "with new servers cause it"),
        None => (steps, "of this run cause it, and no part of them does"),
    };
    lines.push(format!("{} steps {what}; the last ones:", steps.len()));
    let shown = &steps[steps.len().saturating_sub(STEPS_SHOWN)..];
    lines.extend(shown.iter().map(|step| format!("    {step}")));
    lines.push(String::new());
    let cluster = if pair.is_cluster { " --cluster" } else { "" };
    let keyspace = if pair.is_in_keyspace { " --keyspace" } else { "" };
    lines.push(format!(
        "To repeat it: cargo xtask compat --seed {seed} --requests {ROUND_REQUESTS}{cluster}{keyspace}"
    ));
    lines.join("\n")
}

/// The folder of etcd's binaries, which `compat/build` builds if necessary. `None` if Go is not installed.
///
/// # Errors
///
/// If the build fails.
pub fn etcd_folder(checkout: &Path) -> Result<Option<PathBuf>> {
    built(&checkout.join("compat/build"))
}

/// Runs a build script and returns the folder that it prints. `None` if Go is not installed.
fn built(script: &Path) -> Result<Option<PathBuf>> {
    Ok(testkit::programs::try_build(script, &[])?.ok())
}
