//! Which followers progress, and which entries they need next.
//!
//! ```text
//! a snapshot travels ─▶ it is installed ─▶ entries are acknowledged ─▶ caught up
//! ```
//!
//! The leader does not see an installation, during which a follower may take no entries. It allows a multiple of the transfer's time.

use std::collections::BTreeMap;

use raft::{Raft, StateRole};
use state::MemberId;

use crate::consensus::elections::liveness::Liveness;
use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::limits::STALLED_MEMBER_ELECTIONS;

/// How many times as long as its transfer the installation of a snapshot may take.
const INSTALL_TRANSFERS: usize = 10;
/// Election timeouts for which the receiver of a snapshot may be silent. A broken connection must not waste a long transfer.
const RECEIVER_SILENT_ELECTIONS: usize = 10;

/// Empty unless this member leads.
#[derive(Debug, Default)]
pub(crate) struct Followers(BTreeMap<u64, Follower>);

#[derive(Debug, Default)]
struct Follower {
    /// The last entry that it has, or gets with a snapshot. Raft forgets a snapshot before the follower acknowledges it.
    position: u64,
    /// Ticks since `position` has changed, except those of a transfer.
    idle_ticks: usize,
    silent_ticks: usize,
    /// Ticks for which its last snapshot has travelled; 0 once the time for the installation is over.
    transfer_ticks: usize,
    ticks_since_transfer: usize,
}

impl Followers {
    pub(crate) fn tick(&mut self, raft: &Raft<RaftStorage>, liveness: &Liveness) {
        if raft.state != StateRole::Leader {
            return self.0.clear();
        }
        self.0.retain(|id, _| raft.prs().get(*id).is_some());
        for (&id, progress) in raft.prs().iter() {
            let it = self.0.entry(id).or_default();
            let is_alive = liveness.is_following(MemberId(id));
            it.silent_ticks = if is_alive { 0 } else { it.silent_ticks + 1 };
            it.idle_ticks += 1;
            it.ticks_since_transfer += 1;
            if progress.pending_snapshot > it.position
                || it.ticks_since_transfer > INSTALL_TRANSFERS * it.transfer_ticks
            {
                it.transfer_ticks = 0;
            }
            if progress.pending_snapshot != 0 {
                it.transfer_ticks += 1;
                (it.idle_ticks, it.ticks_since_transfer) = (0, 0);
            }
            let position = progress.matched.max(progress.pending_snapshot);
            if position > it.position || position == raft.raft_log.last_index() {
                (it.position, it.idle_ticks) = (position, 0);
            }
        }
    }

    /// The last entry that all progressing followers have; `None` if there are none.
    pub(crate) fn slowest(&self, raft: &Raft<RaftStorage>, liveness: &Liveness) -> Option<u64> {
        let ticks = raft.election_timeout();
        let positions = self.0.iter().filter(|(id, _)| **id != raft.id).filter_map(|(&id, it)| {
            let progress = raft.prs().get(id)?;
            let position = it.position.max(progress.matched).max(progress.pending_snapshot);
            let progresses = if it.transfer_ticks > 0 || progress.pending_snapshot != 0 {
                it.silent_ticks < RECEIVER_SILENT_ELECTIONS * ticks
            } else {
                liveness.is_following(MemberId(id))
                    && it.idle_ticks < STALLED_MEMBER_ELECTIONS * ticks
            };
            progresses.then_some(position)
        });
        positions.min()
    }
}
