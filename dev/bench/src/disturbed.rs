//! The latency of puts at a fixed rate during an activity, compared with puts alone.
//!
//! ```text
//! alone ── during a list ── alone ── during a snapshot ── alone      each for some seconds
//!    └────── a trial ─────────┴─────────── a trial ───────────┘
//! ```
//!
//! The speed of a shared machine changes. Each run with an activity is therefore between two runs without, and the
//! result is the median of the ratios of several trials.

use std::fmt;

use crate::activity::{Activity, Done};
use crate::latency::{Samples, median};
use crate::load::Data;
use crate::loaded::{Loaded, Pace};

/// The p99 of a run with an activity, and of the runs before and after it.
#[derive(Clone, Copy, Debug)]
struct Trial {
    before_us: f64,
    beside_us: f64,
    after_us: f64,
}

impl Trial {
    fn ratio(self) -> f64 {
        self.beside_us / self.before_us.midpoint(self.after_us)
    }

    /// The ratio of the two runs without activity.
    fn noise(self) -> f64 {
        self.before_us.max(self.after_us) / self.before_us.min(self.after_us)
    }
}

/// All trials of one activity.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trials {
    trials: Vec<Trial>,
    did: Done,
}

impl Trials {
    /// Adds a trial after a run alone with this p99, and returns the p99 of the run alone after it.
    pub(crate) async fn take(
        &mut self,
        loaded: &Loaded,
        pace: Pace,
        activity: Activity,
        keys: &Data,
        before_us: f64,
    ) -> anyhow::Result<f64> {
        let (puts, done) = loaded.puts_beside(pace, activity, keys).await?;
        let after_us = alone_us(loaded, pace).await?;
        self.trials.push(Trial { before_us, beside_us: beside_us(&puts, &done), after_us });
        self.did.add(done);
        Ok(after_us)
    }

    /// The ratio of the p99 to that of puts alone.
    pub(crate) fn ratio(&self) -> f64 {
        median(self.trials.iter().map(|trial| trial.ratio()))
    }

    /// The ratio of two runs alone.
    pub(crate) fn noise(&self) -> f64 {
        median(self.trials.iter().map(|trial| trial.noise()))
    }
}

impl fmt::Display for Trials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let beside_us = median(self.trials.iter().map(|trial| trial.beside_us));
        let before_us = median(self.trials.iter().map(|trial| trial.before_us));
        let (noise, did) = (self.noise(), self.did);
        write!(f, "p99 {beside_us:.0} µs beside {before_us:.0} µs alone, noise {noise:.2}×; {did}")
    }
}

/// The p99 of puts alone.
pub(crate) async fn alone_us(loaded: &Loaded, pace: Pace) -> anyhow::Result<f64> {
    Ok(loaded.paced(pace).run().await?.p99_us())
}

/// The p99 of the puts during the activity, which may end before them.
fn beside_us(puts: &Samples, done: &Done) -> f64 {
    match done.until {
        Some(until) => puts.p99_us_until(until),
        None => puts.p99_us(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_compares_with_the_runs_before_and_after() {
        let trial = |before_us, beside_us, after_us| Trial { before_us, beside_us, after_us };
        let trials = vec![trial(100.0, 300.0, 200.0), trial(9000.0, 9000.0, 9000.0)];
        let trials = Trials { trials, did: Done::default() };
        assert!((trials.ratio() - 1.5).abs() < 1e-9, "{}", trials.ratio());
        assert!((trials.noise() - 1.5).abs() < 1e-9, "{}", trials.noise());
    }
}
