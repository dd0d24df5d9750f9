//! A token bucket whose unit of cost is time: at a rate of 100 per second, one request costs 10 ms.
//!
//! So requests, bytes and frames add up to one *debt*, which shrinks by a second every second.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct Bucket {
    created: Instant,
    /// When the debt is paid, in nanoseconds after `created`.
    paid_ns: AtomicU64,
}

impl Default for Bucket {
    fn default() -> Bucket {
        Bucket { created: Instant::now(), paid_ns: 0.into() }
    }
}

impl Bucket {
    /// Returns the debt with this cost. The part of the cost that would raise the debt above `debt_max` is not remembered.
    pub(crate) fn charge(&self, now: Instant, cost: Duration, debt_max: Duration) -> Duration {
        let (Ok(debt) | Err(debt)) =
            self.update(now, |debt| (debt < debt_max).then(|| (debt + cost).min(debt_max)));
        debt + cost
    }

    /// Returns the debt with this cost; `None`, and charges nothing, if that would be above `debt_max`.
    pub(crate) fn try_charge(
        &self,
        now: Instant,
        cost: Duration,
        debt_max: Duration,
    ) -> Option<Duration> {
        let debt = self.update(now, |debt| Some(debt + cost).filter(|debt| *debt <= debt_max));
        Some(debt.ok()? + cost)
    }

    pub(crate) fn debt(&self, now: Instant) -> Duration {
        self.charge(now, Duration::ZERO, Duration::ZERO)
    }

    /// Replaces the debt unless `new` returns `None`, which is an error. Returns the old debt.
    fn update(
        &self,
        now: Instant,
        new: impl Fn(Duration) -> Option<Duration>,
    ) -> Result<Duration, Duration> {
        let age = now.saturating_duration_since(self.created);
        let debt = |paid_ns| Duration::from_nanos(paid_ns).saturating_sub(age);
        let paid = |paid_ns| u64::try_from((age + new(debt(paid_ns))?).as_nanos()).ok();
        self.paid_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, paid).map(debt).map_err(debt)
    }
}

#[test]
fn debt_is_bounded_and_shrinks_with_time() {
    let (bucket, seconds) = (Bucket::default(), Duration::from_secs);
    let at = |second| bucket.created + seconds(second);
    assert_eq!(bucket.charge(at(100), seconds(9), seconds(5)), seconds(9));
    assert_eq!(bucket.debt(at(101)), seconds(4));
    assert_eq!(bucket.try_charge(at(101), seconds(2), seconds(5)), None);
    assert_eq!(bucket.try_charge(at(102), seconds(2), seconds(5)), Some(seconds(5)));
    assert_eq!(bucket.charge(at(102), seconds(1), seconds(2)), seconds(6));
    assert_eq!(bucket.debt(at(102)), seconds(5), "a lower bound forgives nothing");
    assert_eq!(bucket.debt(at(200)), Duration::ZERO);
}
