//! Finds the place and the membership from which a member goes on that has a sound log, but no state that the log reaches back to.
//!
//! ```text
//! the membership at entry 40, kept outside the state ─▶ the changes in the log ─▶ the membership at its last committed entry
//! ```
//!
//! [`Consensus::without_snapshot`](crate::consensus::Consensus::without_snapshot) starts there, so the member votes as before.

use state::LogIndex;
use state::mutants::{self, Mutant};
use state::repair::Registration;
use state::terms::{TermId, TermStart};

use super::open::{Config, LostTables, OpenError};
use super::restart::raft_of;
use crate::consensus::data_loss::repair::notes::note_of;
use crate::consensus::members::membership_changes::{apply_change, is_removal_of_needed_voter};
use crate::consensus::raft_adapter::wire::{self, EntryType};
use crate::known_peers::KnownPeers;
use crate::wal::{CheckedLog, IndexedEntry, SegmentSource, SnapshotMark};

/// Describes the state that a replay would have reached, and adds the changes up to there to `peers` and `config`.
///
/// # Errors
/// The log cannot be read, or does not tell alone where it is.
pub fn lost_state(
    config: &mut Config,
    log: CheckedLog<impl SegmentSource>,
    peers: &mut KnownPeers,
) -> Result<SnapshotMark, OpenError> {
    let known = LogIndex(peers.index);
    let mark = find_mark(config, log, peers)?.ok_or(OpenError::SnapshotLost(known))?;
    if mutants::is(Mutant::DatalessVoterForgetsProgress) {
        peers.members = KnownPeers::new(&peers.members).members;
    }
    (config.recorded_term, config.lost_tables) = (peers.term, Some(LostTables::of(peers)));
    Ok(mark)
}

fn find_mark(
    config: &Config,
    log: CheckedLog<impl SegmentSource>,
    peers: &mut KnownPeers,
) -> Result<Option<SnapshotMark>, OpenError> {
    let known = peers.index;
    let mut mark = log.snapshot()?.unwrap_or_default();
    if mark.index < known || mark.conf_state.is_empty() {
        mark.conf_state = peers.conf_state.clone();
    }
    let members = wire::decode_conf_state(&mark.conf_state)?;
    if members.voters.is_empty() || !wire::is_valid_conf_state(&members) {
        return Ok(None);
    }
    let mut raft = raft_of(config, members)?;
    let mut replay = log.replay(LogIndex(mark.index), 0);
    while let Some(IndexedEntry { index: LogIndex(index), entry }) = replay.next_committed()? {
        if index <= mark.index {
            continue;
        }
        let entry = wire::from_log(index, entry);
        if index > known && entry.get_entry_type() == EntryType::EntryConfChange {
            if is_removal_of_needed_voter(&raft, &entry, config.member)? {
                break;
            }
            if let Some(changed) = apply_change(&mut raft, &entry)? {
                mark.conf_state = wire::encode_conf_state(&changed.members);
            }
        }
        let note = note_of(&entry).filter(|_| index > known).unwrap_or_default();
        if note.term_id != TermId::MISSING.0 {
            peers.term = Some(TermStart { index, term: entry.term, id: note.term_id });
        }
        for (member, new) in note.registrations {
            peers.register(member, Registration { index, ..new });
        }
        if index > known && entry.get_entry_type() == EntryType::EntryNormal {
            peers.note_progress(entry.data.clone());
        }
        (mark.index, mark.term) = (index, entry.term);
    }
    if mark.index >= known {
        (peers.index, peers.conf_state) = (mark.index, mark.conf_state.clone());
        return Ok(Some(mark).filter(|mark| mark.index > 0));
    }
    let rest = replay.finish()?;
    let saved = if rest.entries.is_empty() { rest.hard.commit } else { rest.begins_at - 1 };
    if saved >= known {
        // The segments with all committed entries were released, which happens only after their term is recorded.
        return Ok(peers.term.map(|it| SnapshotMark { index: saved, term: it.term, ..mark }));
    }
    // The commit index reaches the log later than the applier.
    let term =
        rest.terms.term_of(known).filter(|_| (rest.begins_at..=rest.last_index()).contains(&known));
    Ok(term.map(|term| SnapshotMark { index: known, term, ..mark }))
}
