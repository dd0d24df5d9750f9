//! When a command that changes the members step by step tries again, and for how long.

use std::time::Duration;

use ctl_core::failure::Failure;
use metastore_client::Reason;

/// The pause before a step is tried again.
pub(crate) const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The time that a step may wait for the cluster.
pub(crate) const STEP_WAIT_MAX: Duration = Duration::from_secs(60);
/// The errors of a change that the cluster accepts a little later. The id of a new member depends on the current second.
const EARLY: [Reason; 4] = [
    Reason::Unhealthy,
    Reason::LearnerNotReady,
    Reason::NotSupportedForLearner,
    Reason::MemberExists,
];
/// The errors of a change that an attempt without a response has made already.
const LATE: [Reason; 3] = [Reason::MemberNotLearner, Reason::MemberNotFound, Reason::PeerUrlExists];

/// Why a step is not done.
pub(crate) enum Obstacle {
    Passing(Failure),
    Lasting(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Obstacle {
        let is_passing =
            failure.is_temporary() || EARLY.iter().chain(&LATE).any(|reason| failure.is(*reason));
        if is_passing { Obstacle::Passing(failure) } else { Obstacle::Lasting(failure) }
    }
}
