//! Limits the requests per second, of all clients together and of each user.
//!
//! ```text
//! --max-user-requests-per-second=100: alice's 101st request within a second is refused, bob's is served
//! ```
//!
//! Counting takes no lock. Requests without a user count only for the limit of all clients. Without
//! authentication, these are all requests.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use admission::coarse_clock;
use arc_swap::ArcSwap;
use config::Limits;
use governor::clock::Clock;
use governor::middleware::NoOpMiddleware;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};
use state::command::Principal;
use telemetry::metrics::METRICS;

use super::EtcdError;

type Limiter = RateLimiter<NotKeyed, InMemoryState, CoarseClock, NoOpMiddleware<Duration>>;

struct CoarseClock;

impl Clock for CoarseClock {
    type Instant = Duration;

    fn now(&self) -> Duration {
        coarse_clock::now()
    }
}

fn limiter(quota: Quota) -> Limiter {
    RateLimiter::direct_with_clock(quota, CoarseClock)
}

pub(super) struct RequestRates {
    all: Option<Limiter>,
    by_user: Option<UserRates>,
}

/// A limiter for each user. The first request of a user replaces the map, so that all others only read it.
struct UserRates {
    quota: Quota,
    limiters: ArcSwap<BTreeMap<Arc<str>, Arc<Limiter>>>,
}

impl RequestRates {
    pub(super) fn new(limits: &Limits) -> RequestRates {
        let quota = |rate: NonZeroU32| Quota::per_second(rate);
        RequestRates {
            all: limits.request_rate.map(|rate| limiter(quota(rate))),
            by_user: limits.user_request_rate.map(|rate| UserRates::new(quota(rate))),
        }
    }

    /// Counts a request.
    ///
    /// # Errors
    /// [`EtcdError::RateExceeded`] if it is one too many.
    pub(super) fn check(&self, principal: &Principal) -> Result<(), EtcdError> {
        // A user that is over its limit does not use up that of all.
        let of_user = match (&self.by_user, principal) {
            (Some(rates), Principal::Client(Some(user))) => rates.allows(&user.name),
            _ => true,
        };
        if of_user && self.all.as_ref().is_none_or(|rate| rate.check().is_ok()) {
            return Ok(());
        }
        METRICS.refused("requests");
        Err(EtcdError::RateExceeded)
    }
}

impl UserRates {
    fn new(quota: Quota) -> UserRates {
        UserRates { quota, limiters: ArcSwap::default() }
    }

    fn allows(&self, user: &str) -> bool {
        if let Some(limiter) = self.limiters.load().get(user) {
            return limiter.check().is_ok();
        }
        self.limiters.rcu(|limiters| {
            let mut limiters = BTreeMap::clone(limiters);
            limiters.entry(user.into()).or_insert_with(|| Arc::new(limiter(self.quota)));
            limiters
        });
        self.limiters.load()[user].check().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use state::command::User;

    use super::*;

    fn user(name: &str) -> Principal {
        Principal::Client(Some(User { name: name.to_owned(), auth_revision: 1 }))
    }

    /// How many of ten requests at once are served.
    fn served(rates: &RequestRates, principal: &Principal) -> usize {
        (0..10).filter(|_| rates.check(principal).is_ok()).count()
    }

    #[test]
    fn users_have_limits_of_their_own_below_the_limit_of_all() {
        let quota = |rate| Quota::per_hour(NonZeroU32::new(rate).expect("not zero"));
        let rates =
            RequestRates { all: Some(limiter(quota(5))), by_user: Some(UserRates::new(quota(3))) };
        assert_eq!(served(&rates, &user("alice")), 3);
        assert_eq!(served(&rates, &user("bob")), 2, "the limit of all is reached");
        assert_eq!(served(&rates, &Principal::Client(None)), 0);
    }
}
