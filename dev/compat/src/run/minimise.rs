//! Minimises a failing run: finds fewer steps that cause the same difference.
//!
//! First it finds a short end of the run that fails, then it removes parts of it, beginning with halves.

use std::time::{Duration, Instant};

use super::Pair;
use crate::driver::Finding;
use crate::generate::Profile;
use crate::step::Step;

/// The time limit. Each attempt starts two servers.
const PATIENCE: Duration = Duration::from_secs(60);
/// The length of the first attempt.
const TAIL_STEPS_MIN: usize = 8;

/// The minimised steps; `None` if no part of the run causes the difference.
pub(super) async fn minimise(
    pair: &Pair,
    profile: &Profile,
    steps: &[Step],
    found: &Finding,
) -> Option<Vec<Step>> {
    let mut attempts = Attempts {
        pair,
        profile,
        place: kind(&found.difference.place),
        until: Instant::now() + PATIENCE,
    };
    let mut small = attempts.tail(steps).await?;
    let mut part = small.len() / 2;
    while part > 0 {
        let mut start = 0;
        while start < small.len() {
            let end = (start + part).min(small.len());
            let without: Vec<Step> = [&small[..start], &small[end..]].concat();
            if attempts.fails(&without).await? {
                small = without;
            } else {
                start = end;
            }
        }
        part /= 2;
    }
    Some(small)
}

struct Attempts<'a> {
    pair: &'a Pair,
    profile: &'a Profile,
    place: String,
    until: Instant,
}

impl Attempts<'_> {
    /// A short end of the run that causes the difference.
    async fn tail(&mut self, steps: &[Step]) -> Option<Vec<Step>> {
        let mut length = TAIL_STEPS_MIN;
        loop {
            let tail = &steps[steps.len().saturating_sub(length)..];
            if self.fails(tail).await? {
                return Some(tail.to_vec());
            }
            if length >= steps.len() {
                return None;
            }
            length *= 4;
        }
    }

    /// Whether these steps cause the difference; `false` after the time limit. `None` if the servers do not
    /// start.
    async fn fails(&mut self, steps: &[Step]) -> Option<bool> {
        if Instant::now() >= self.until {
            return Some(false);
        }
        let mut driver = self.pair.start(self.profile).await.ok()?;
        for step in steps.iter().chain(&[Step::Settle]) {
            driver.step(step).await.ok()?;
            if !driver.found.is_empty() {
                break;
            }
        }
        Some(driver.found.iter().any(|found| kind(&found.difference.place) == self.place))
    }
}

/// A place without its numbers, which change when steps are removed.
fn kind(place: &str) -> String {
    place.chars().filter(|c| !c.is_ascii_digit()).collect()
}
