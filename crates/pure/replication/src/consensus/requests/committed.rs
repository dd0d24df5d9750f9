//! Sends committed entries to the applier, in order, once the commit of a membership change is durable.
//!
//! ```text
//! raft ─▶ entries 7 8 9 ─▶ wait for the Ready that carries a commit index beyond a change ─▶ Apply, Install
//! ```
//!
//! Raft's applied index moves when an entry is sent to the applier, not when the applier is done. So a slow applier delays
//! neither an election nor a change of the membership. A change takes effect in raft here: the applier may be far behind it, or
//! be replaced by a snapshot.

use state::apply::{CommittedEntry, Payload};
use state::{LogIndex, Term};

use crate::messages::{ConsensusOutput, Fatal};

use super::apply_queue::Work;
use crate::consensus::raft_adapter::wire::{Entry, EntryType};
use crate::consensus::{Consensus, Emit};

impl Consensus {
    /// Sends the entries and snapshots to the applier that no longer wait for the disk.
    pub(in crate::consensus) fn send_to_applier(&mut self, emit: Emit<'_>) -> Result<(), Fatal> {
        let mut entries = Vec::new();
        while let Some(work) = self.apply_queue.pop(self.pipeline.durable) {
            match work {
                Work::Install(mark) => {
                    let (entry, conf_state) = (mark.entry(), mark.conf_state);
                    self.unconfirmed.forget();
                    emit(ConsensusOutput::Install { entry, conf_state });
                }
                Work::Apply(entry) => {
                    let lost = self.unconfirmed.committed(&entry);
                    self.proposals.retry(lost.into_iter());
                    self.watch_for_own_removal(&entry)?;
                    if self.membership.is_leaving() {
                        // The applier does not apply the removal of its own member, so that a restart begins before it.
                        continue;
                    }
                    entries.push(committed(entry, |entry| self.change_membership(entry))?);
                }
            }
        }
        if !entries.is_empty() {
            emit(ConsensusOutput::Apply(entries));
        }
        let (log, sent) = (&self.raw.raft.raft_log, self.apply_queue.sent());
        if sent > log.applied && sent <= log.persisted {
            self.raw.advance_apply_to(sent);
        }
        Ok(())
    }
}

/// Converts a committed entry for the applier. `change_membership` lets a change take effect.
pub(crate) fn committed<E: From<Fatal>>(
    entry: Entry,
    change_membership: impl FnOnce(Entry) -> Result<Payload, E>,
) -> Result<CommittedEntry, E> {
    let (index, term) = (LogIndex(entry.index), Term(entry.term));
    let payload = match entry.get_entry_type() {
        EntryType::EntryNormal if !entry.data.is_empty() => Payload::Batch(entry.data),
        EntryType::EntryNormal if entry.context.is_empty() => Payload::Empty,
        EntryType::EntryNormal => Payload::Note(entry.context),
        EntryType::EntryConfChange => change_membership(entry)?,
        EntryType::EntryConfChangeV2 => {
            let what = format!("{index} changes several members at once");
            return Err(Fatal::Consensus(what).into());
        }
    };
    Ok(CommittedEntry { index, term, payload })
}
