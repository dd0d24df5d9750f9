//! The time to apply each command, by its operation.
//!
//! The applier is pure and works by the batch, so a command has no time of its own. Each counts with the mean of its turn: sums
//! and counts are exact, and a slow command among many fast ones shows in `etcd_disk_backend_commit_duration_seconds`.

use std::time::Duration;

use prometheus::HistogramVec;
use prometheus::local::LocalHistogram;
use state::outcome::{CommandResult, Outcome};

use super::METRICS;

/// Owned by the thread of the applier, so that a command costs no atomic operation.
pub struct ApplyTimes {
    histograms: HistogramVec,
    series: Vec<Series>,
}

struct Series {
    labels: Labels,
    /// Commands of the present turn.
    commands: u32,
    seconds: LocalHistogram,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Labels {
    operation: &'static str,
    is_success: bool,
}

impl Default for ApplyTimes {
    fn default() -> ApplyTimes {
        ApplyTimes { histograms: METRICS.applied_commands.clone(), series: Vec::new() }
    }
}

impl ApplyTimes {
    /// A command of the present turn was applied.
    pub fn applied(&mut self, result: &CommandResult) {
        let labels = Labels { operation: operation(result), is_success: result.is_ok() };
        match self.series.iter_mut().find(|series| series.labels == labels) {
            Some(series) => series.commands += 1,
            None => {
                let values = ["v3", labels.operation, &labels.is_success.to_string()];
                let seconds = self.histograms.with_label_values(&values).local();
                self.series.push(Series { labels, commands: 1, seconds });
            }
        }
    }

    /// The turn took this long.
    pub fn end_turn(&mut self, took: Duration) {
        let commands: u32 = self.series.iter().map(|series| series.commands).sum();
        for series in self.series.iter_mut().filter(|series| series.commands > 0) {
            let mean = took.as_secs_f64() / f64::from(commands);
            for _ in 0..std::mem::take(&mut series.commands) {
                series.seconds.observe(mean);
            }
            series.seconds.flush();
        }
    }
}

/// etcd's name. A refusal does not tell its operation, nor does a change of users and roles.
fn operation(result: &CommandResult) -> &'static str {
    match result {
        Ok(Outcome::Put(_)) => "Put",
        Ok(Outcome::DeleteRange(_)) => "DeleteRange",
        Ok(Outcome::Txn(_)) => "Txn",
        Ok(Outcome::Compact) => "Compaction",
        Ok(Outcome::LeaseGrant { .. }) => "LeaseGrant",
        Ok(Outcome::LeaseRevoke) => "LeaseRevoke",
        Ok(Outcome::Alarm(_)) => "Alarm",
        _ => "unknown",
    }
}

#[test]
fn the_commands_of_a_turn_share_its_time() {
    let options = prometheus::HistogramOpts::new("a", "b");
    let histograms = HistogramVec::new(options, &["version", "op", "success"]).expect("valid");
    let mut times = ApplyTimes { histograms: histograms.clone(), series: Vec::new() };
    for outcome in [Outcome::Compact, Outcome::LeaseRevoke, Outcome::Compact] {
        times.applied(&Ok(outcome));
    }
    times.applied(&Err(state::outcome::Refusal::NoSpace));
    times.end_turn(Duration::from_secs(4));
    times.end_turn(Duration::from_secs(100));
    let total = |operation, success| {
        let series = histograms.with_label_values(&["v3", operation, success]);
        (series.get_sample_count(), Duration::from_secs_f64(series.get_sample_sum()).as_secs())
    };
    assert_eq!(total("Compaction", "true"), (2, 2));
    assert_eq!(total("LeaseRevoke", "true"), (1, 1));
    assert_eq!(total("unknown", "false"), (1, 1));
}
