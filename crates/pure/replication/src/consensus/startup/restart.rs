//! Starts the consensus: replays the committed part of the log, then creates the machine from the rest.
//!
//! ```text
//!  saved state ─▶ next_committed ─▶ apply, free, … ─▶ None ─▶ finish ─▶ Consensus
//!                 └── known to be committed and durable ──┘   └─ the rest: a few entries
//! ```
//!
//! Replay comes before raft: there is no leader, nothing is proposed, and the log is not held in memory. No
//! client is answered and no alarm is raised: the first run has done both, and its alarm is in the log.
//!
//! The log is not cut at the newest saved state but at the one before it, so that a start can fall back.

use bytes::Bytes;
use raft::RawNode;
use state::apply::{CommittedEntry, Payload};
use state::{ClusterTime, LogIndex, Term};

use crate::messages::EntryId;
use crate::repair::Directory;
use crate::wal::replay::IndexedEntry;
use crate::wal::writer::Origin;
use crate::wal::{
    CheckedLog, HardState, LogRecord, Recovered, Replay, SegmentSource, SnapshotMark, Terms, Writer,
};

use super::force_new_cluster;
use super::open::{Config, EngineState, OpenError, raft_config};
use crate::consensus::data_loss::repair::Repair;
use crate::consensus::data_loss::repair::notes::Notes;
use crate::consensus::data_loss::replacement::Replacement;
use crate::consensus::elections::leadership::DiskWatch;
use crate::consensus::elections::liveness::Liveness;
use crate::consensus::log::pipeline::Pipeline;
use crate::consensus::log::snapshot_transfers::SnapshotTransfers;
use crate::consensus::members::membership::Membership;
use crate::consensus::members::membership_changes::{apply_change, is_removal_of_needed_voter};
use crate::consensus::members::removed_members::RemovedMembers;
use crate::consensus::raft_adapter::log_bridge;
use crate::consensus::raft_adapter::raft_storage::{RaftStorage, StorageStart};
use crate::consensus::raft_adapter::wire::{self, ConfState, Entry, EntryType};
use crate::consensus::requests::apply_queue::ApplyQueue;
use crate::consensus::requests::clock::Clock;
use crate::consensus::requests::committed::committed;
use crate::consensus::requests::forwarding::Unconfirmed;
use crate::consensus::requests::proposals::Proposals;
use crate::consensus::requests::reads::Reads;
use crate::consensus::requests::uncommitted::Uncommitted;
use crate::consensus::requests::unlogged_time::UnloggedTime;
use crate::consensus::{Consensus, FirstWrite};

/// A member between opening its log and taking part in consensus, see the module.
pub struct Restart<S> {
    config: Config,
    log: Replay<S>,
    saved: SavedStates,
    /// The state of the engine after all entries that were returned.
    replayed: EngineState,
    /// Computes memberships. Created for the first change.
    raft: Option<RawNode<RaftStorage>>,
    is_removed: bool,
    /// All entries that can be applied before the member takes part were returned.
    is_ended: bool,
}

/// The states that the next start may begin from.
#[derive(Clone, Debug)]
struct SavedStates {
    newest: EngineState,
    older: Option<EntryId>,
}

impl<S: SegmentSource> Restart<S> {
    /// Begins to replay `log` after what the engine holds. If that state cannot be read the next time,
    /// `older` is the one that is tried then.
    pub fn new(
        config: Config,
        log: CheckedLog<S>,
        saved: EngineState,
        older: Option<EntryId>,
    ) -> Restart<S> {
        let keep_bytes = config.cached_log_bytes.max(config.rewrite_bytes);
        let log = log.replay(saved.index, usize::try_from(keep_bytes).unwrap_or(usize::MAX));
        let replayed = saved.clone();
        let saved = SavedStates { newest: saved, older };
        Restart { config, log, saved, replayed, raft: None, is_removed: false, is_ended: false }
    }

    /// The next entry that the engine lacks and that is known to be committed; `None` at the end.
    ///
    /// # Errors
    /// The log cannot be read, or does not fit what the engine holds.
    pub fn next_committed(&mut self) -> Result<Option<CommittedEntry>, OpenError> {
        while !self.is_ended
            && let Some(IndexedEntry { index, entry }) = self.log.next_committed()?
        {
            let applied = self.replayed.index;
            if index < applied {
                continue;
            }
            if index == applied {
                check_term(index, Term(entry.term), self.replayed.term)?;
                continue;
            }
            if index.0 > applied.0 + 1 {
                return Err(OpenError::LogAhead { first: index, applied });
            }
            let entry = wire::from_log(index.0, entry);
            if entry.get_entry_type() == EntryType::EntryConfChange {
                let member = self.config.member;
                if is_removal_of_needed_voter(self.raft()?, &entry, member)? {
                    // The others may still need this member: it takes part as before, and does not apply its removal yet.
                    self.log.take_back_last();
                    self.is_ended = true;
                    break;
                }
            }
            let entry = committed(entry, |entry| self.change_membership(entry))?;
            self.replayed.index = index;
            self.replayed.term = entry.term;
            if let Payload::Batch(batch) = &entry.payload {
                // The state machine refuses a batch that cannot be read, and says which.
                let time = state::command::batch_time(batch).unwrap_or_default();
                self.replayed.time = self.replayed.time.max(time);
            }
            return Ok(Some(entry));
        }
        Ok(None)
    }

    /// Computes memberships.
    fn raft(&mut self) -> Result<&mut RawNode<RaftStorage>, OpenError> {
        if self.raft.is_none() {
            let members = members_of(&self.replayed, self.log.snapshot())?;
            self.raft = Some(raft_of(&self.config, members)?);
        }
        Ok(self.raft.as_mut().expect("it was just made"))
    }

    fn change_membership(&mut self, entry: Entry) -> Result<Payload, OpenError> {
        let Some(changed) = apply_change(self.raft()?, &entry)? else { return Ok(Payload::Empty) };
        if changed.member == self.config.member {
            self.is_removed = changed.is_removed;
        }
        let conf_state = wire::encode_conf_state(&changed.members);
        self.replayed.conf_state = conf_state.clone();
        Ok(Payload::Membership { context: entry.context, conf_state })
    }

    /// As [`Restart::finish`], but all other members are removed from the cluster. Also returns the last entry before their removal.
    ///
    /// # Errors
    /// As for [`Restart::next_committed`], or this member was removed itself.
    pub fn finish_alone(self) -> Result<(Consensus, EntryId), OpenError> {
        let mut recovered = self.log.finish()?;
        let hard = check_fit(&recovered, &self.replayed)?;
        let mut raft = match self.raft {
            Some(raft) => raft,
            None => {
                let members = members_of(&self.replayed, recovered.snapshot.as_ref())?;
                raft_of(&self.config, members)?
            }
        };
        let (replayed, member) = (self.replayed.index, self.config.member);
        let index = recovered.last_index();
        let last = EntryId {
            index: LogIndex(index),
            term: recovered.terms.term_of(index).map_or(self.replayed.term, Term),
        };
        force_new_cluster::remove_others(&mut recovered, hard, &mut raft, replayed, member)?;
        // The operator has chosen this directory, so the member registers it whatever it has forgotten.
        let directory = Directory { id: self.config.directory.id, ..Directory::default() };
        Ok((
            start(
                Config { directory, ..self.config },
                recovered,
                &self.saved,
                &self.replayed,
                false,
            )?,
            last,
        ))
    }

    /// The entries after those that [`Restart::next_committed`] has returned, whether or not they are committed. They
    /// are for a copy of the data that begins a new cluster, so that changes of the membership are left out.
    ///
    /// # Errors
    /// As for [`Restart::next_committed`].
    pub fn rest(self) -> Result<Vec<CommittedEntry>, OpenError> {
        let replayed = self.replayed.index.0;
        let log = self.log.finish()?;
        // A log without entries shows only by its commit index what it has had.
        let is_released = log.hard.commit > log.last_index();
        let first = if is_released { log.hard.commit.saturating_add(1) } else { log.begins_at };
        if first > replayed + 1 {
            return Err(OpenError::LogAhead {
                first: LogIndex(first),
                applied: LogIndex(replayed),
            });
        }

        let entries = (log.first_index..).zip(log.entries);
        let rest = entries.filter(|(index, _)| *index > replayed);
        rest.map(|(index, entry)| committed(wire::from_log(index, entry), |_| Ok(Payload::Empty)))
            .collect()
    }

    /// Starts the machine after the last entry that was returned. The machine sends the remaining ones to the applier.
    ///
    /// It does nothing until its first write is durable; the first turn asks for it.
    ///
    /// # Errors
    /// As for [`Restart::next_committed`].
    pub fn finish(self) -> Result<Consensus, OpenError> {
        let recovered = self.log.finish()?;
        start(self.config, recovered, &self.saved, &self.replayed, self.is_removed)
    }
}

/// Raft with these members and an empty log, to compute memberships.
pub(crate) fn raft_of(
    config: &Config,
    members: ConfState,
) -> Result<RawNode<RaftStorage>, OpenError> {
    let start = StorageStart {
        hard: wire::HardState::default(),
        members,
        removed_through: 0,
        terms: Terms::starting_at(0, 0),
        base: 0,
        base_time: ClusterTime::default(),
    };
    let storage = RaftStorage::new(start, std::iter::empty());
    Ok(RawNode::new(&raft_config(config, 0), storage, &log_bridge::logger())?)
}

impl Consensus {
    /// Starts the machine of a member whose log continues after a snapshot that cannot be loaded. It asks the leader for another
    /// one. `saved` is the older state that the engine holds; the first input of the applier must be
    /// [`InstallFailed`](crate::messages::ApplierInput::InstallFailed).
    ///
    /// # Errors
    /// The log cannot be read, or the snapshot names no other member.
    pub fn without_snapshot(
        config: Config,
        log: CheckedLog<impl SegmentSource>,
        mark: SnapshotMark,
        saved: &EngineState,
    ) -> Result<Consensus, OpenError> {
        let entry = mark.entry();
        let members = wire::decode_conf_state(&mark.conf_state)?;
        if members.voters.iter().all(|voter| *voter == config.member.0) {
            return Err(OpenError::SnapshotLost(entry.index));
        }
        let (index, term, time) = (entry.index, entry.term, saved.time);
        let missing = EngineState { index, term, time, conf_state: mark.conf_state };
        let mut consensus = Restart::new(config, log, missing, None).finish()?;
        // No segment is released, so that the next startup finds the mark again.
        consensus.log_kept_after = 0;
        consensus.apply_queue = ApplyQueue::without_snapshot(index.0, saved.index.0);
        consensus.membership.note_change(index.0);
        consensus.replacement.begin_install(index.0);
        consensus.install_failed(entry);
        Ok(consensus)
    }

    /// Starts the machine from a log in memory, without replaying it first: it sends the applier everything that
    /// the engine lacks.
    ///
    /// # Errors
    /// Log and engine do not fit together.
    pub fn open(
        config: Config,
        recovered: Recovered,
        engine_state: &EngineState,
    ) -> Result<Consensus, OpenError> {
        let saved = SavedStates { newest: engine_state.clone(), older: None };
        start(config, recovered, &saved, engine_state, false)
    }
}

fn start(
    config: Config,
    mut recovered: Recovered,
    saved: &SavedStates,
    replayed: &EngineState,
    removed: bool,
) -> Result<Consensus, OpenError> {
    assert!(config.writes_in_flight_max > 0, "a log without a slot never writes");
    let hard = check_fit(&recovered, replayed)?;
    let members = members_of(replayed, recovered.snapshot.as_ref())?;
    let log_kept_after = log_kept_after(&recovered, saved);
    let is_alone = members.voters.len() + members.learners.len() <= 1;
    let (writer, log_record) =
        begin_segment(&config, &recovered, saved, log_kept_after, hard, is_alone)?;
    let applied = replayed.index.0;
    let mut storage = storage_of(&mut recovered, hard, members, replayed);
    if let Some(mark) = &log_record.snapshot {
        // The first write replaces the segments with the entries up to the mark.
        storage.remove_from_disk(mark.index);
    }
    let time = storage.last_time();
    let notes = Notes::of(storage.entries_after(applied));
    Ok(Consensus {
        first_write: FirstWrite::Due {
            log_record: Box::new(log_record),
            synced_through: recovered.covered,
            unused_segments: recovered.void,
        },
        raw: start_raft(&config, applied, storage)?,
        writer,
        pipeline: pipeline_after(hard),
        proposals: Proposals::new(config.queues.waiting_bytes),
        uncommitted: Uncommitted::new(config.queues.uncommitted_bytes_min),
        unconfirmed: Unconfirmed::new(config.queues.unconfirmed_bytes),
        reads: Reads::new(config.member, config.seed, config.queues.reads),
        clock: Clock::new(time),
        unlogged_time: UnloggedTime::new(config.tick_ms),
        apply_queue: ApplyQueue::new(applied),
        membership: Membership::new(removed),
        removed_members: RemovedMembers::default(),
        liveness: Liveness::new(config.election_ticks),
        snapshot_transfers: SnapshotTransfers::new(config.election_ticks),
        disk_watch: DiskWatch::default(),
        disk_room: Default::default(),
        followers: Default::default(),
        flow: Default::default(),
        preference: Default::default(),
        replacement: Replacement::default(),
        repair: Repair::new(config.directory, notes),
        log_kept_after: log_kept_after.index.0,
        tables: None,
        proofs: Default::default(),
        peer_levels: Default::default(),
        recovering: Default::default(),
        was_leader: false,
        invalid_messages: 0,
        status: None,
        config,
    })
}

fn pipeline_after(hard: HardState) -> Pipeline {
    let mut pipeline = Pipeline::new(hard.term);
    pipeline.durable_commit = hard.commit;
    pipeline
}

fn start_raft(
    config: &Config,
    applied: u64,
    storage: RaftStorage,
) -> Result<RawNode<RaftStorage>, OpenError> {
    let mut raw = RawNode::new(&raft_config(config, applied), storage, &log_bridge::logger())?;
    if config.early_election {
        // If there is a leader, the others do not vote for this member.
        raw.raft.election_elapsed = config.election_ticks - 1;
    }
    Ok(raw)
}

/// The log as raft reads it. Takes the entries.
fn storage_of(
    recovered: &mut Recovered,
    hard: HardState,
    members: ConfState,
    replayed: &EngineState,
) -> RaftStorage {
    let applied = replayed.index.0;
    let entries = std::mem::take(&mut recovered.entries);
    let KnownTerms { removed_through, terms } = known_terms(recovered, replayed);
    let base = (recovered.first_index - 1).max(removed_through);
    assert!(base <= applied, "the memory begins after {base}, the engine holds {applied}");
    let start = StorageStart {
        hard: wire::hard_from_log(hard),
        members,
        removed_through,
        terms,
        // Entries that the engine holds are there for other members that are a little behind.
        base,
        base_time: replayed.time,
    };
    let entries = (recovered.first_index..).zip(entries);
    let entries = entries.filter(|(index, _)| *index > base);
    let entries = entries.map(|(index, entry)| wire::from_log(index, entry));
    RaftStorage::new(start, entries)
}

struct KnownTerms {
    removed_through: u64,
    terms: Terms,
}

/// The terms of the entries on disk, and the last index that is not there. The entry before the first counts as such: raft
/// must know its term.
fn known_terms(recovered: &Recovered, replayed: &EngineState) -> KnownTerms {
    let begins_at = recovered.begins_at;
    let mark = recovered.snapshot.as_ref().filter(|mark| mark.index + 1 == begins_at);
    let before = match mark {
        _ if begins_at == 1 => Some(0),
        Some(mark) => Some(mark.term),
        None if replayed.index.0 + 1 == begins_at => Some(replayed.term.0),
        None => None,
    };
    match before {
        Some(term) => KnownTerms {
            removed_through: begins_at - 1,
            terms: recovered.terms.with_first(begins_at - 1, term),
        },
        None => KnownTerms { removed_through: begins_at, terms: recovered.terms.clone() },
    }
}

/// Checks whether the log fits the engine, and returns the hard state to continue with.
fn check_fit(recovered: &Recovered, replayed: &EngineState) -> Result<HardState, OpenError> {
    let (applied, last) = (replayed.index, LogIndex(recovered.last_index()));
    if recovered.begins_at > applied.0 + 1 {
        return Err(OpenError::LogAhead { first: LogIndex(recovered.begins_at), applied });
    }
    if last < applied {
        return Err(OpenError::LogBehind { last, applied });
    }
    let at = applied.0.checked_sub(recovered.first_index).and_then(|at| usize::try_from(at).ok());
    if let Some(entry) = at.and_then(|at| recovered.entries.get(at)) {
        check_term(applied, Term(entry.term), replayed.term)?;
    }
    let mut hard = recovered.hard;
    // The commit index is written together with later entries, so that of the engine may be higher.
    hard.commit = hard.commit.max(applied.0);
    if hard.commit > last.0 {
        return Err(OpenError::CommitBeyondLog { last, commit: LogIndex(hard.commit) });
    }
    Ok(hard)
}

fn check_term(index: LogIndex, logged: Term, applied: Term) -> Result<(), OpenError> {
    if logged == applied { Ok(()) } else { Err(OpenError::Diverged { index, logged, applied }) }
}

/// Voters and learners at the last entry that the engine holds. Before the first entry only the log
/// knows them.
fn members_of(
    engine_state: &EngineState,
    snapshot: Option<&SnapshotMark>,
) -> Result<ConfState, OpenError> {
    let logged = snapshot.map(|mark| &mark.conf_state);
    let encoded = match &engine_state.conf_state {
        none if none.is_empty() => logged.unwrap_or(none),
        some => some,
    };
    let members = wire::decode_conf_state(encoded)?;
    if !wire::is_valid_conf_state(&members) {
        return Err(OpenError::InvalidMembers);
    }
    // A member that joins does not know the other members yet.
    let joins = engine_state.index.0 == 0 && snapshot.is_some_and(|mark| mark.index == 0);
    if members.voters.is_empty() && !joins { Err(OpenError::NoVoter) } else { Ok(members) }
}

/// The oldest saved state that the log reaches back to.
fn log_kept_after(recovered: &Recovered, saved: &SavedStates) -> EntryId {
    let reachable = saved.older.filter(|older| recovered.begins_at <= older.index.0 + 1);
    reachable.unwrap_or(saved.newest.last_entry())
}

/// The writer, and the content of its first record. That repeats all uncovered entries, or, if they are few,
/// all entries behind `kept_after`, so that no older segment is needed.
fn begin_segment(
    config: &Config,
    recovered: &Recovered,
    saved: &SavedStates,
    kept_after: EntryId,
    hard: HardState,
    is_alone: bool,
) -> Result<(Writer, LogRecord), OpenError> {
    let entries_from = |index: u64| {
        let at = usize::try_from(index.checked_sub(recovered.first_index)?).ok()?;
        Some(recovered.entries.get(at..).unwrap_or_default())
    };
    let first_kept = kept_after.index.0 + 1;
    let kept = entries_from(first_kept).filter(|entries| {
        let bytes = entries.iter().map(|entry| entry.data.len() + entry.context.len());
        // Without its mark, entries from before a snapshot would come back. Other members may need the older segments.
        recovered.again_snapshot || is_alone && bytes.sum::<usize>() as u64 <= config.rewrite_bytes
    });
    let mut again = LogRecord { hard: Some(hard), ..LogRecord::default() };
    let mut older = recovered.segments.clone();
    if let Some(kept) = kept {
        let conf_state = logged_members(recovered, saved, kept_after)?;
        let (index, term) = (kept_after.index.0, kept_after.term.0);
        again.snapshot = Some(SnapshotMark { index, term, conf_state });
        again.first_index = first_kept;
        again.entries = kept.to_vec();
        again.oldest = Some(recovered.next_segment);
        older.clear();
    } else if let Some(from) = recovered.again_from {
        again.first_index = from.max(recovered.first_index);
        again.entries = entries_from(again.first_index).unwrap_or_default().to_vec();
    }
    let origin = Origin {
        cluster: config.cluster,
        member: config.member,
        salt: recovered.salt,
        segment: recovered.next_segment,
        number: recovered.covered + 1,
        older,
    };
    let writer = Writer::new(origin, hard, config.segment_bytes);
    Ok((writer.with_seals(config.has_encrypted_log), again))
}

/// What a mark at `entry` says about the membership. It matters only where the log is all there is: a
/// saved state has its own.
fn logged_members(
    recovered: &Recovered,
    saved: &SavedStates,
    entry: EntryId,
) -> Result<Bytes, OpenError> {
    let mark = recovered.snapshot.as_ref();
    if entry.index == saved.newest.index {
        return Ok(wire::encode_conf_state(&members_of(&saved.newest, mark)?));
    }
    let same = mark.filter(|mark| mark.index == entry.index.0);
    Ok(same.map(|mark| mark.conf_state.clone()).unwrap_or_default())
}
