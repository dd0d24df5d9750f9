//! Keeps a leader from sending a follower more than its link carries.
//!
//! Raft counts messages and not their bytes, and takes each response to a heartbeat as the
//! permission for one more. But heartbeats have their own connection, and overtake the entries.
//!
//! | state of the follower | what raft sends with each heartbeat | what is sent instead |
//! |---|---|---|
//! | `Probe` | the same entries again | an append without entries |
//! | `Replicate`, far behind | further entries from the disk | the same, until it acknowledges |
//!
//! Appends arrive in order. So the response to an empty one shows whether the entries were lost.

use std::collections::BTreeMap;

use raft::{Progress, ProgressState, Raft};
use state::mutants::{self, Mutant};

use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::Message;

/// What this member has sent in its last term as the leader.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    term: u64,
    followers: BTreeMap<u64, Sent>,
}

#[derive(Debug, Default)]
struct Sent {
    /// The entry before those of the last probe; `None` after another append.
    probed: Option<u64>,
    is_repeated: bool,
    /// The first entry of the last read from the disk.
    fetched: u64,
}

impl Flow {
    /// Takes the entries out of an append that repeats a probe.
    pub(crate) fn send(&mut self, raft: &Raft<RaftStorage>, append: &mut Message) {
        let is_probe = raft.prs().get(append.to).is_some_and(|it| it.state == ProgressState::Probe);
        let sent = self.of(raft, append.to);

        sent.is_repeated = is_probe && sent.probed == Some(append.index);
        sent.probed = is_probe.then_some(append.index);
        if sent.is_repeated && !mutants::is(Mutant::ProbeRepeatsEntries) {
            append.entries.clear();
        }
    }

    /// Ends a probe whose entries were lost. Raft would wait for the acknowledgement of a new
    /// entry.
    pub(crate) fn acknowledged(&mut self, raft: &mut Raft<RaftStorage>, from: u64, index: u64) {
        let sent = self.of(raft, from);
        if !sent.is_repeated || sent.probed != Some(index) {
            return;
        }

        let is_waiting = |it: &&mut Progress| {
            it.state == ProgressState::Probe
                && it.matched == index
                && it.pending_request_snapshot == raft::INVALID_INDEX
        };
        if let Some(progress) = raft.mut_prs().get_mut(from).filter(is_waiting) {
            progress.become_replicate();
            raft.send_append(from);
        }
    }

    /// Whether a follower that waits for the entries from `low` on can take them. At most two reads
    /// from the disk are on their way to it.
    pub(crate) fn begin_fetch(&mut self, raft: &Raft<RaftStorage>, low: u64) -> bool {
        let mut is_wanted = false;
        for (id, progress) in raft.prs().iter().filter(|(_, it)| it.next_idx == low) {
            let sent = self.of(raft, *id);
            let has_space = match progress.state {
                ProgressState::Probe => sent.probed != Some(low - 1),
                _ => sent.fetched >= low || sent.fetched <= progress.matched + 1,
            };
            if has_space || mutants::is(Mutant::ProbeRepeatsEntries) {
                sent.fetched = low;
                is_wanted = true;
            }
        }
        is_wanted
    }

    fn of(&mut self, raft: &Raft<RaftStorage>, follower: u64) -> &mut Sent {
        if std::mem::replace(&mut self.term, raft.term) != raft.term {
            self.followers.clear();
        }
        self.followers.entry(follower).or_default()
    }
}

/// Lets an append begin after the entries that this follower has committed. Raft would drop all of
/// it, and the new entries would cross the link again.
pub(crate) fn skip_committed(raft: &Raft<RaftStorage>, append: &mut Message) {
    let committed = raft.raft_log.committed;
    let mut new_entries = append.entries.iter().skip_while(|entry| entry.index != committed);
    let Some(term) = new_entries.next().map(|entry| entry.term) else { return };

    if new_entries.next().is_some() && raft.raft_log.match_term(committed, term) {
        append.entries.retain(|entry| entry.index > committed);
        append.index = committed;
        append.log_term = term;
    }
}
