//! Deliberate bugs in the simulated disk and shell, which the checks must find. None draws a random number.

use replication::consensus::Config;
use replication::messages::{ConsensusInput, PeerLane};
use replication::wal::{ReplayError, replay};
use state::LogIndex;

use super::member::Member;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    Nothing,
    /// The disk acknowledges what is only in its cache.
    DiskAcknowledgesEarly,
    /// The shell reports every write durable as soon as it is asked for.
    ShellAcknowledgesEarly,
    /// The shell does so for the first write of a run only.
    ShellSkipsFirstWrite,
    /// A startup takes damage for a torn tail.
    RotIsCut,
    /// The log is cut at the newest saved state, although an older one may be needed.
    LogCutAtNewest,
    /// A leader adds entries however slow its quorum is.
    UncommittedUnlimited,
    /// The shell queues a leader's commands about leases behind those of clients.
    RenewalsDoNotPass,
    /// The shell sends large replies on the connection for heartbeats.
    RepliesWithHeartbeats,
    /// The shell sends them on the connection for entries.
    RepliesWithEntries,
}

impl Planted {
    /// Whether the shell reports this write as durable without waiting for the disk.
    pub(super) fn acknowledges_early(self, number: u64) -> bool {
        self == Planted::ShellAcknowledgesEarly
            || (self == Planted::ShellSkipsFirstWrite && number == 1)
    }

    pub(super) fn change_limits(self, config: &mut Config) {
        if self == Planted::UncommittedUnlimited {
            config.queues.uncommitted_bytes_min = u64::MAX;
        }
    }

    /// What the consensus gets for this output of the applier.
    pub(super) fn input(self, input: ConsensusInput) -> ConsensusInput {
        match input {
            ConsensusInput::ProposeAsLeader { request, command, .. }
                if self == Planted::RenewalsDoNotPass =>
            {
                ConsensusInput::Propose { request, command }
            }
            input => input,
        }
    }

    /// The lane on which the shell sends a message for this one.
    pub(super) fn lane(self, lane: PeerLane) -> PeerLane {
        match (self, lane) {
            (Planted::RepliesWithHeartbeats, PeerLane::Reply) => PeerLane::Control,
            (Planted::RepliesWithEntries, PeerLane::Reply) => PeerLane::Log,
            _ => lane,
        }
    }
}

impl Member {
    pub(super) fn with_planted(mut self, planted: Planted) -> Member {
        self.disk.acknowledges_early = planted == Planted::DiskAcknowledgesEarly;
        self.planted = planted;
        self
    }

    pub(super) fn cut_rot_if_planted(&mut self, saved: LogIndex) {
        while self.planted == Planted::RotIsCut
            && let Err(ReplayError::Rot(place)) = replay(&self.disk, self.cluster, self.id, saved)
        {
            self.disk.truncate(place.segment, place.offset);
        }
    }
}
