//! Prints differences, counts comparisons and measures latencies.

use std::fmt::{self, Display};
use std::time::Duration;

use ctl_core::failure::Failure;
use ctl_core::output::{print_json, print_line};
use serde_json::json;

use super::answers::Answer;

/// Since the start, except for the latencies.
#[derive(Debug, Default)]
pub(super) struct Report {
    is_json: bool,
    compared: u64,
    pub(super) different: u64,
    /// Calls that cannot be repeated, and those that came too fast.
    pub(super) left_out: u64,
    pub(super) primary: Latencies,
    pub(super) secondary: Latencies,
}

/// The latencies since the last line.
#[derive(Debug, Default)]
pub(super) struct Latencies(Vec<Duration>);

impl Latencies {
    pub(super) fn add(&mut self, latency: Duration) {
        self.0.push(latency);
    }

    /// The latency that this share of the calls does not exceed, in milliseconds.
    fn percentile_ms(&self, percent: usize) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        let rank = (sorted.len() * percent).div_ceil(100).max(1);
        sorted.get(rank - 1).map_or(0.0, |latency| latency.as_secs_f64() * 1000.0)
    }
}

impl Report {
    pub(super) fn new(is_json: bool) -> Report {
        Report { is_json, ..Report::default() }
    }

    /// Prints a line about something that has happened.
    pub(super) fn note(&self, line: impl Display) -> Result<(), Failure> {
        if self.is_json {
            print_json(&json!({"message": line.to_string()}))
        } else {
            print_line(line)
        }
    }

    /// Prints the numbers, and forgets the latencies.
    pub(super) fn print(&mut self, changes_behind: i64) -> Result<(), Failure> {
        let latencies = |it: &Latencies| json!({"p50_ms": it.percentile_ms(50), "p99_ms": it.percentile_ms(99)});
        match self.is_json {
            true => print_json(&json!({
                "compared": self.compared,
                "different": self.different,
                "left_out": self.left_out,
                "primary": latencies(&self.primary),
                "secondary": latencies(&self.secondary),
                "changes_behind": changes_behind,
            }))?,
            false => print_line(format_args!("{self}; {changes_behind} changes behind"))?,
        }
        self.primary.0.clear();
        self.secondary.0.clear();
        Ok(())
    }

    /// Counts an answer, and prints a line if the secondary has another one.
    pub(super) fn compare(
        &mut self,
        expected: &Answer,
        found: &Answer,
        revision: i64,
        what: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        self.compared += 1;
        if found == expected {
            return Ok(());
        }
        self.different += 1;
        let refusal = |name, answer: &Answer| match answer {
            Answer::Refused(message) => format!("; {name}: {message}"),
            _ => String::new(),
        };
        let refusals = refusal("primary", expected) + &refusal("secondary", found);
        self.note(format_args!("different answers to {} at revision {revision}{refusals}", what()))
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { compared, different, left_out, primary, secondary, .. } = self;
        write!(f, "{compared} answers compared, {different} different, {left_out} left out")?;
        for (name, latencies) in [("primary", primary), ("secondary", secondary)] {
            let (half, most) = (latencies.percentile_ms(50), latencies.percentile_ms(99));
            write!(f, "; {name} p50 {half:.2} ms, p99 {most:.2} ms")?;
        }
        Ok(())
    }
}

#[test]
fn latencies_are_percentiles() {
    let mut latencies = Latencies::default();
    assert!(latencies.percentile_ms(50).abs() < 0.001);
    (1..=100).rev().for_each(|ms| latencies.add(Duration::from_millis(ms)));
    assert!((latencies.percentile_ms(50) - 50.0).abs() < 0.001);
    assert!((latencies.percentile_ms(99) - 99.0).abs() < 0.001);
}
