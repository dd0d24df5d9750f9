//! Decides which holds a shortage ends, and in which order.
//!
//! | shortage | ends, of the holds whose garbage takes that resource |
//! |---|---|
//! | none | none |
//! | not urgent | those that have stalled |
//! | urgent | also those that progress: of clients first, then of backups |
//! | nothing is free | at last also a snapshot that is on its way to another member |

use std::time::Duration;

use super::Owner;

/// A client that has read nothing for so long has stalled.
const CLIENT_IDLE_MAX: Duration = Duration::from_secs(5);
/// The same for the others, whose work is dearer to repeat, and who wait for uploads and syncs.
const OTHER_IDLE_MAX: Duration = Duration::from_secs(30);
/// The time that the backups get to save what a compaction has passed, as long as anything is free.
const INCREMENT_TIME: Duration = Duration::from_secs(5);
/// In an urgent shortage, holds that were not used for so long end before the others of their kind.
const PAUSED_AFTER: Duration = Duration::from_millis(500);
/// The time that the end of some holds gets to take effect, before the next ones end. A write may be waiting.
const RELIEF_PAUSE: Duration = Duration::from_millis(500);
/// The same before the snapshot for a member ends.
const PEER_RELIEF_PAUSE: Duration = Duration::from_secs(5);
/// Ending a view that keeps less helps nobody.
const KEPT_BYTES_MIN: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Quota,
    KeyspaceQuota,
    Memory,
    Disk,
}

impl Resource {
    pub fn name(self) -> &'static str {
        match self {
            Resource::Quota => "quota",
            Resource::KeyspaceQuota => "keyspace_quota",
            Resource::Memory => "memory",
            Resource::Disk => "disk",
        }
    }
}

/// Little of a resource is left.
#[derive(Clone, Copy, Debug)]
pub struct Shortage {
    pub resource: Resource,
    /// What is left until writes are rejected.
    pub free_bytes: u64,
    /// They are about to be.
    pub is_urgent: bool,
    /// Whether the data that only views keep takes this resource. Data that is not swept always does.
    pub counts_views: bool,
}

/// A hold that keeps garbage.
pub(super) struct Candidate {
    pub(super) owner: Owner,
    pub(super) blocks_sweep: bool,
    /// The most that its view keeps of what the engine has removed.
    pub(super) kept_bytes: u64,
    pub(super) idle: Duration,
}

/// Holds of the lowest rank end first, and together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Stalled,
    Working { owner: Owner, is_busy: bool },
}

impl Candidate {
    pub(super) fn ends_in(&self, shortage: &Shortage) -> bool {
        let keeps = |bytes: u64| {
            self.blocks_sweep
                || shortage.counts_views && self.kept_bytes >= bytes.max(KEPT_BYTES_MIN)
        };
        let awaits_increment =
            self.owner == Owner::Backup && self.blocks_sweep && self.idle < INCREMENT_TIME;
        let is_spared = self.owner == Owner::Peer || awaits_increment;
        match self.rank() {
            Rank::Stalled => keeps(0),
            Rank::Working { .. } if is_spared && shortage.free_bytes > 0 => false,
            Rank::Working { .. } => shortage.is_urgent && keeps(shortage.free_bytes),
        }
    }

    pub(super) fn rank(&self) -> Rank {
        let idle_max = if self.owner == Owner::Client { CLIENT_IDLE_MAX } else { OTHER_IDLE_MAX };
        match self.idle >= idle_max {
            true => Rank::Stalled,
            false => Rank::Working { owner: self.owner, is_busy: self.idle < PAUSED_AFTER },
        }
    }
}

impl Rank {
    /// The least time between the end of other holds and that of these.
    pub(super) fn pause(self) -> Duration {
        match self {
            Rank::Working { owner: Owner::Peer, .. } => PEER_RELIEF_PAUSE,
            Rank::Stalled | Rank::Working { .. } => RELIEF_PAUSE,
        }
    }
}
