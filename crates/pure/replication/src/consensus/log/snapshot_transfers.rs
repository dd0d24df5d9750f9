//! Decides when the applier prepares a snapshot for other members, and when that snapshot is dropped.
//!
//! ```text
//! ask ─▶ prepared ─▶ begin ─▶ end ─▶ dropped, unless another transfer runs
//!           └── no transfer for two election timeouts ──▶ dropped
//! ```
//!
//! A prepared snapshot keeps old versions alive, so it must not outlive its use. This type does *not* hold the snapshot or
//! talk to raft: [`catch_up`](super::catch_up) does.

/// Election timeouts after which an unused snapshot is dropped. The follower that needed it may have gone, or has another leader.
const IDLE_ELECTIONS_MAX: usize = 2;

/// The snapshots that this member sends to others.
#[derive(Debug)]
pub(crate) struct SnapshotTransfers {
    /// The applier was asked for a snapshot and has not responded. There is at most one such request.
    is_asked: bool,
    /// Transfers that the transport has not reported on. The snapshot stays while there is one.
    in_flight: usize,
    /// Ticks since a snapshot was last prepared or sent, or since this count last exceeded `idle_ticks_max`.
    idle_ticks: usize,
    idle_ticks_max: usize,
}

impl SnapshotTransfers {
    pub(crate) fn new(election_ticks: usize) -> SnapshotTransfers {
        let idle_ticks_max = IDLE_ELECTIONS_MAX * election_ticks;
        SnapshotTransfers { is_asked: false, in_flight: 0, idle_ticks: 0, idle_ticks_max }
    }

    /// Raft needs a snapshot. Returns whether the applier must be asked, which is not so while it prepares one.
    #[must_use]
    pub(crate) fn ask(&mut self) -> bool {
        !std::mem::replace(&mut self.is_asked, true)
    }

    /// The applier has prepared the snapshot.
    pub(crate) fn prepared(&mut self) {
        (self.is_asked, self.idle_ticks) = (false, 0);
    }

    /// The transport begins to send the snapshot to a member.
    pub(crate) fn begin(&mut self) {
        self.in_flight += 1;
    }

    /// A transfer has ended, complete or not. Returns whether the snapshot is to be dropped.
    #[must_use]
    pub(crate) fn end(&mut self) -> bool {
        (self.in_flight, self.idle_ticks) = (self.in_flight.saturating_sub(1), 0);
        self.in_flight == 0
    }

    /// Counts a tick. Returns whether the snapshot is to be dropped, if there is one.
    #[must_use]
    pub(crate) fn tick(&mut self) -> bool {
        self.idle_ticks += 1;
        if self.idle_ticks <= self.idle_ticks_max {
            return false;
        }
        self.idle_ticks = 0;
        self.in_flight == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_stays_until_its_last_transfer_ends() {
        let mut transfers = SnapshotTransfers::new(3);
        assert!(transfers.ask());
        assert!(!transfers.ask(), "the applier is preparing one");
        transfers.prepared();
        transfers.begin();
        transfers.begin();
        assert!(!transfers.end());
        assert!((0..100).all(|_| !transfers.tick()));
        assert!(transfers.end());
    }

    #[test]
    fn an_unused_snapshot_is_dropped_after_two_election_timeouts() {
        let mut transfers = SnapshotTransfers::new(3);
        transfers.prepared();
        assert_eq!((1..100).find(|_| transfers.tick()), Some(7));
    }
}
