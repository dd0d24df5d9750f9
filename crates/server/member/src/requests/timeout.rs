//! Why a command has timed out, as far as its member can tell; the causes are those that etcd names.
//!
//! | the member | cause |
//! |---|---|
//! | knew no leader all the time | the command has not been sent |
//! | was elected within two election timeouts after the command came | the leader before it failed |
//! | has lost the connection to the leader, or as leader to a quorum | the connection |

use std::time::{Duration, Instant};

use super::replies::RequestError;
use crate::status::LeaderChanges;

/// What a member knows when a command has timed out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    pub begun: Instant,
    /// The election timeout.
    pub election: Duration,
    pub leader_changes: LeaderChanges,
    pub has_leader: bool,
    /// Since `begun`, to the leader; a leader to a quorum.
    pub is_connected: bool,
}

impl Wait {
    pub(crate) fn timeout_cause(&self) -> RequestError {
        let LeaderChanges { last, elected } = self.leader_changes;
        let follows = |elected| self.begun < elected && elected < self.begun + 2 * self.election;
        match self.has_leader {
            false if last.is_none_or(|last| last <= self.begun) => {
                RequestError::TimeoutWithoutLeader
            }
            _ if elected.is_some_and(follows) => RequestError::TimeoutLeaderFailed,
            true if !self.is_connected => RequestError::TimeoutConnectionLost,
            _ => RequestError::Timeout,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_the_one_that_etcd_names() {
        let election = Duration::from_secs(1);
        let start = Instant::now();
        let begun = start + 5 * election;
        let at = |elections: u32| Some(start + elections * election);
        let wait = |last, elected, has_leader, is_connected| {
            let leader_changes = LeaderChanges { last, elected };
            Wait { begun, election, leader_changes, has_leader, is_connected }.timeout_cause()
        };
        assert_eq!(wait(None, None, false, false), RequestError::TimeoutWithoutLeader);
        assert_eq!(wait(at(4), at(1), false, false), RequestError::TimeoutWithoutLeader);
        assert_eq!(wait(at(8), at(1), false, false), RequestError::Timeout);
        assert_eq!(wait(at(6), at(6), true, true), RequestError::TimeoutLeaderFailed);
        assert_eq!(wait(at(8), at(8), true, true), RequestError::Timeout);
        assert_eq!(wait(at(1), None, true, false), RequestError::TimeoutConnectionLost);
        assert_eq!(wait(at(1), at(1), true, true), RequestError::Timeout);
    }
}
