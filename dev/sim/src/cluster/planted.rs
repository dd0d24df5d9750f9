//! Deliberate bugs in the simulated disk and shell, which the checks must find. None draws a random number.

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
}

impl Planted {
    /// Whether the shell reports this write as durable without waiting for the disk.
    pub(super) fn acknowledges_early(self, number: u64) -> bool {
        self == Planted::ShellAcknowledgesEarly
            || (self == Planted::ShellSkipsFirstWrite && number == 1)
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
