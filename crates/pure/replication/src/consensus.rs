//! The order of commands: raft and its log, as a machine without threads, files or clocks.
//!
//! ```text
//!              ┌────────────── Consensus ──────────────┐
//!  Propose ──▶ │ waiting ─▶ one entry ─▶ raft ─▶ Ready │ ──▶ Append ──▶ disk
//!  Peer ─────▶ │                           │  ▲        │ ◀── Persisted ──┘
//!  Tick ─────▶ │      committed  ◀─────────┘  │        │ ──▶ Send, once it may be sent
//!  Applied ──▶ │      and durable ──▶ Apply ──┘        │ ──▶ Apply
//!              └───────────────────────────────────────┘
//! ```
//!
//! # Why `turn` is safe: the order of its steps
//!
//! 1. **Wait for the first write of this run.** Until it is durable, the member commits, sends and applies
//!    nothing: the log that it read at the start may have been only in the page cache (see [`crate::wal`]).
//! 2. **Take the inputs** (`take_input`), in order. `advance_attempt` comes first, so that a vote which has waited for a paused
//!    process finds its recovery expired.
//! 3. **Decide who takes part**, before any message leaves: `check_start_over` and `check_history` end or fence this directory,
//!    `campaign_alone` begins the term of a sole voter, and `advance_repair` saves a fence and gives a new term its id.
//! 4. **Propose** (`propose`, `ask_reads`). The waiting commands become one entry of up to 1 MiB, if fewer than
//!    `writes_in_flight_max` writes are in flight and the quorum keeps up. Steps 4 to 6 repeat while they create an entry.
//! 5. **Handle raft's Readies** (`handle_ready`). Entries and hard state are added to the next write *first*, in raft's order.
//!    Then messages are sent or held back. A leader's messages wait until its term is durable. Votes and
//!    acknowledgements promise durability, so they wait for all writes so far. Raft emits committed entries only up
//!    to the last entry that is durable on this member, and `send_to_applier` sends them to the applier. So every applied
//!    entry is durable here.
//! 6. **Append** (`append`). All Readies of the turn become one log record. After a crash it is complete or absent, so
//!    a hard state never commits entries that are missing.
//! 7. **Tidy up**, now that the log is as this turn leaves it: `compare_disks`, `free_memory` and `request_old_entries`.
//! 8. **Report.** `retire` and `expel_removed` end removed members after their last messages, and `report` emits the raft status.
//!
//! Two writes may be in flight. The disk acknowledges in order, and a record is durable only with
//! all before it: recovery takes the longest run of whole records, never one after a gap.
//!
//! # Who owns which state
//!
//! The files in `consensus/` add the steps of a turn to [`Consensus`]. What several steps depend on is in types with private fields:
//!
//! | type | decides |
//! |---|---|
//! | `ApplyQueue` | when committed entries and snapshots go to the applier |
//! | `Membership` | whether a change may be proposed, and when a removed member stops |
//! | `Liveness` | which members and leaders count as alive |
//! | `Followers` | which followers progress, so that the log is kept for them |
//! | `Uncommitted` | how many commands of clients a leader adds to its log |
//! | `Flow` | how many entries are on their way to a follower |
//! | `Repair` | which histories and data directories take part |
//! | `Recovering` | how this member takes part in a recovery |
//! | `SnapshotTransfers` | when a snapshot for other members is prepared and dropped |
//!
//! # Guards around the `raft` crate
//!
//! | guard | what happens without it | where |
//! |---|---|---|
//! | own log durable | a lone voter wins an election with an append in flight: assertion | `is_campaign_unsafe` |
//! | snapshot installed | an election between a snapshot and its installation: fatal | `ApplyQueue::is_installing` |
//! | term durable | a leader's entries are sent before its term is durable: the term is used twice | `Pipeline::term` |
//! | truncation barrier | truncated entries come back in a later term and an old acknowledgement matches | `Pipeline::truncated` |
//! | Ready records trimmed | raft keeps a record of each Ready without a write: memory grows | `readies` |
//! | late votes dropped | a late vote makes a leader whose log is in flight: assertion | `admit` |
//! | one change at a time | a second membership change silently becomes an empty entry | `propose_membership` |
//! | refused change forgotten | a refused membership change blocks all later ones | `propose_membership` |
//! | commit of a change durable | after a restart an old membership elects a second leader | `ApplyQueue::note_commit` |
//! | change takes effect before it is applied | a slow applier blocks elections; a snapshot is changed by an old change | `send_to_applier` |
//! | removed voter stays | it stops although only it has the newest entries: the others wait for ever | `Membership::begin_to_leave` |
//! | snapshots always reported | a follower whose snapshot got lost gets nothing any more | `SnapshotSent` |
//! | log kept while a snapshot travels | the follower needs the next snapshot, for ever | `retention` |
//! | history checked | an emptied or restored member takes other entries for its own, and votes without what it has acknowledged | `history` |
//! | backlog limited | a follower with a slow disk takes entries without a limit | `queues` |
//! | early messages capped | a heartbeat response contains a commit index that is not durable yet | `readies` |
//! | ReadIndex contexts unique | late acknowledgements confirm a repeated request: the read is stale | `reads` |
//! | demoted leader steps down | it confirms reads without the remaining voter | `step_down_without_vote` |
//! | transfers in intervals | raft does not notice a lost quorum while transfers are repeated | `leadership` |
//!
//! It does *not* know what a command means, does not write, send or wait, and keeps no data but the
//! newest part of the log.

mod data_loss;
mod elections;
mod log;
mod members;
pub mod queues;
mod raft_adapter;
mod requests;
mod startup;
mod status;

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;

use raft::{RawNode, StateRole};
use state::mutants::{self, Mutant};
use state::view::Tables;
use state::{LogIndex, MemberId};

use crate::disk_space::DiskRoom;
use crate::messages::{ConsensusInput, ConsensusOutput, EntryId, Fatal, ProposalError, RaftStatus};
use crate::peer::ToConsensus;
use crate::wal::Writer;

use data_loss::history::PendingProofs;
use data_loss::recovery::Recovering;
use data_loss::repair::Repair;
use data_loss::repair::conditions::Heard;
use data_loss::replacement::Replacement;
use elections::leadership::DiskWatch;
use elections::liveness::Liveness;
use elections::preference::Preference;
pub use elections::timeouts;
pub use log::damaged_files::DurableFiles;
use log::flow::Flow;
use log::followers::Followers;
use log::pipeline::Pipeline;
use log::snapshot_transfers::SnapshotTransfers;
use log::writes::release;
use members::levels::PeerLevels;
use members::membership::Membership;
use members::removed_members::RemovedMembers;
use raft_adapter::raft_storage::RaftStorage;
use requests::apply_queue::ApplyQueue;
pub use requests::clock::Clock;
use requests::forwarding::Unconfirmed;
use requests::proposals::Proposals;
use requests::reads::Reads;
use requests::uncommitted::Uncommitted;
use requests::unlogged_time::UnloggedTime;
use startup::first_write::FirstWrite;
pub use startup::lost_state::lost_state;
pub use startup::open::{
    Config, EngineState, LostTables, OpenError, bootstrap, encode_members, join, restored,
};
pub use startup::restart::Restart;

type Emit<'a> = &'a mut dyn FnMut(ConsensusOutput);

/// The machine that decides the order of commands.
pub struct Consensus {
    config: Config,
    first_write: FirstWrite,
    raw: RawNode<RaftStorage>,
    writer: Writer,
    pipeline: Pipeline,
    proposals: Proposals,
    uncommitted: Uncommitted,
    unconfirmed: Unconfirmed,
    reads: Reads,
    clock: Clock,
    unlogged_time: UnloggedTime,
    apply_queue: ApplyQueue,
    membership: Membership,
    removed_members: RemovedMembers,
    liveness: Liveness,
    snapshot_transfers: SnapshotTransfers,
    disk_watch: DiskWatch,
    disk_room: DiskRoom,
    followers: Followers,
    flow: Flow,
    preference: Preference,
    replacement: Replacement,
    repair: Repair,
    recovering: Recovering,
    /// The log is needed after this entry; see [`ConsensusInput::StateSaved`].
    log_kept_after: u64,
    /// The tables of the applier; `None` before its first turn.
    tables: Option<Arc<Tables>>,
    proofs: PendingProofs,
    peer_levels: PeerLevels,
    /// Whether it was the leader at the end of the last turn.
    was_leader: bool,
    invalid_messages: u64,
    /// The status that was reported last.
    status: Option<RaftStatus>,
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let status = self.status();
        f.debug_struct("Consensus").field("status", &status).finish_non_exhaustive()
    }
}

impl Consensus {
    /// Takes every waiting input and emits what follows from them. `now_ms` is a clock that never
    /// runs backwards; where it starts does not matter.
    ///
    /// # Errors
    /// The member must stop: the log contradicts itself, or is older than the cluster.
    ///
    /// # Panics
    /// If a write is reported durable out of order.
    pub fn turn(
        &mut self,
        now_ms: u64,
        inbox: &mut VecDeque<ConsensusInput>,
        emit: Emit<'_>,
    ) -> Result<(), Fatal> {
        self.clock.advance(now_ms);
        self.unlogged_time.advance(now_ms);
        if !self.finish_first_write(inbox, emit) {
            return Ok(());
        }
        let synced_record = self.pipeline.synced_record;
        self.with_recovery(|it, log| it.advance_attempt(log, synced_record));
        for input in inbox.drain(..) {
            if self.membership.is_retired() {
                self.refuse(input, emit);
            } else {
                self.take_input(input, emit)?;
            }
        }
        self.recovering.check_start_over()?;
        self.check_history()?;
        self.campaign_alone();
        if !self.membership.is_retired() {
            self.advance_repair(emit);
        }
        loop {
            // A change of the membership can make raft produce another Ready.
            self.send_to_applier(emit)?;
            let proposed = self.propose(emit);
            self.ask_reads(emit);
            while !self.membership.is_retired() && self.raw.has_ready() {
                self.handle_ready(emit);
                self.send_to_applier(emit)?;
            }
            self.append(emit);
            if !proposed {
                break;
            }
        }
        self.compare_disks(now_ms);
        self.free_memory();
        self.request_old_entries(emit);
        self.retire(emit);
        self.expel_removed(emit);
        self.report(emit);
        Ok(())
    }

    /// This member's clock for the cluster time. Only the leader writes its time to the log.
    pub fn clock(&self) -> Clock {
        self.clock.not_before(self.raw.raft.store().last_time())
    }

    /// Whether every log record is durable, and a later durable record confirms it. Otherwise writes an empty
    /// record that confirms it, if the disk is idle. A clean stop takes turns until this is true.
    pub fn stop(&mut self, emit: Emit<'_>) -> bool {
        if !matches!(self.first_write, FirstWrite::Durable) {
            // It confirms what the previous run has written.
            return false;
        }
        if self.pipeline.in_flight.is_empty() && (self.needs_marker() || self.pipeline.must_write) {
            self.write(emit);
        }
        self.pipeline.in_flight.is_empty() && !self.pipeline.needs_confirming_record()
    }

    /// The disk space of the log segments that a saved state at a later entry than `index` makes
    /// unnecessary. Each start begins a segment, so they may hold few entries.
    pub fn log_bytes_after(&self, index: LogIndex) -> u64 {
        self.writer.segments_after(index.0) as u64 * self.config.segment_bytes
    }

    /// Bytes of the log entries that are in memory.
    pub fn log_memory_bytes(&self) -> u64 {
        self.raw.raft.store().bytes_above(0)
    }

    /// How many messages of other members were dropped as invalid since the last call.
    pub fn take_invalid_messages(&mut self) -> u64 {
        take(&mut self.invalid_messages)
    }

    /// The last entry of the log.
    pub fn last_entry(&self) -> EntryId {
        self.view().last_entry()
    }

    fn take_input(&mut self, input: ConsensusInput, emit: Emit<'_>) -> Result<(), Fatal> {
        match input {
            ConsensusInput::Tick => self.tick(emit),
            ConsensusInput::Propose { request, command } => self.take_local(request, command, emit),
            ConsensusInput::ProposeAsLeader { term, request, command } => {
                self.take_as_leader(term, request, command, emit);
            }
            ConsensusInput::ProposeMembership { request, change, context, checked_at } => {
                if let Err(why) = self.propose_membership(change, context, checked_at) {
                    emit(ConsensusOutput::MembershipRefused { request, why });
                }
            }
            ConsensusInput::ReadIndex(round) => {
                if let Err(round) = self.reads.push(round) {
                    emit(ConsensusOutput::ReadLost(round));
                }
            }
            ConsensusInput::Peer { from, message } => self.take_message(from, message, emit)?,
            ConsensusInput::Persisted { number } => self.persisted(number, emit),
            ConsensusInput::Applied { index } => self.applied(index.0),
            ConsensusInput::StateSaved { index, log_kept_after } => {
                self.state_saved(index.0, log_kept_after.0)?;
            }
            ConsensusInput::DiskRoom(room) => self.set_disk_room(room),
            ConsensusInput::RoomForSnapshot(fits) => {
                self.repair.note_room_for_snapshot(fits);
                self.replacement.note_room_for_snapshot(fits, self.config.election_ticks);
            }
            ConsensusInput::RoomWithoutState(fits) => self.repair.note_room_without_state(fits),
            ConsensusInput::Application(it) => {
                self.with_repair(|repair, log| repair.take_application(log, it))
            }
            ConsensusInput::Fetched { low, entries } => self.fetched(low, entries),
            ConsensusInput::SnapshotReady { entry, conf_state } => {
                self.snapshot_ready(entry, &conf_state)?;
            }
            ConsensusInput::SnapshotSent { to, is_complete } => {
                self.snapshot_sent(to, is_complete, emit);
            }
            ConsensusInput::Unreachable(member) => {
                self.liveness.note_unreachable(member);
                self.raw.report_unreachable(member.0);
            }
            ConsensusInput::Connected { from, handshake } => self.connected(from, handshake),
            ConsensusInput::Recoveries { from, recoveries } => {
                self.with_recovery(|it, log| it.take_recoveries(log, from, &recoveries))?
            }
            ConsensusInput::RecoveryStep(step, recovery) => {
                let record = self.writer.last_number() + 1;
                self.with_recovery(|it, log| it.take_recovery_step(log, step, &recovery, record));
            }
            ConsensusInput::Stopped(member) => self.stopped(member),
            ConsensusInput::Transfer(target) => self.transfer(target),
            ConsensusInput::ReplaceState(cause) => {
                // Its tables may be lost, but a directory has an id only from the format level for repairs on.
                self.replacement.request(self.repair.own_registration(self.view()).map(|_| cause));
            }
            ConsensusInput::Expelled { by, is_recorded } => self.expelled(by, is_recorded),
            ConsensusInput::Damaged(file) => self.replace_file(file),
            ConsensusInput::InstallFailed(entry) => self.install_failed(entry),
            ConsensusInput::Tables(tables) => self.set_tables(tables),
        }
        Ok(())
    }

    fn take_message(
        &mut self,
        from: MemberId,
        message: ToConsensus,
        emit: Emit<'_>,
    ) -> Result<(), Fatal> {
        match message {
            ToConsensus::Raft(message) => self.take_raft_message(from, message)?,
            ToConsensus::Condition(condition) => match Heard::read(*condition) {
                Some(heard) => self.with_repair(|it, log| it.take_condition(log, from, heard))?,
                None => self.invalid_messages += 1,
            },
            ToConsensus::Commands(commands) => self.take_forwarded(from, commands, emit),
            ToConsensus::Refused { request, term, why } => {
                self.forwarded_refused(request, term, why, emit)
            }
        }
        Ok(())
    }

    /// Whether an election would be wrong now: a snapshot is not installed yet, entries of a lone voter are not durable yet,
    /// a recovery is not confirmed, or this member is fenced.
    fn is_campaign_unsafe(&self) -> bool {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        let is_installing =
            self.apply_queue.is_installing() || self.apply_queue.sent() > log.applied;
        (is_installing && !mutants::is(Mutant::CampaignsWhileInstalling))
            || self.must_not_lead()
            || (raft.state != StateRole::Leader
                && raft.prs().is_singleton()
                && log.persisted < log.last_index()
                && !mutants::is(Mutant::CampaignsWhileWriting))
    }

    fn tick(&mut self, emit: Emit<'_>) {
        let ticks_max = self.config.election_ticks;
        if self.snapshot_transfers.tick() {
            self.drop_snapshot(emit);
        }
        self.reads.tick(ticks_max, &mut |round| emit(ConsensusOutput::ReadLost(round)));
        let proposal_ticks_max = self.proposal_ticks_max();
        self.proposals.tick(proposal_ticks_max);
        self.unconfirmed.tick(&self.proposals, proposal_ticks_max);
        self.pipeline.tick();
        self.liveness.tick(self.raw.raft.state);
        self.forget_silent_leader();
        self.watch_disk();
        self.return_to_preferred_region();
        self.liveness.count_silent_members(&self.raw.raft);
        self.followers.tick(&self.raw.raft, &self.liveness);
        self.ask_for_state();
        self.find_removed_members();
        let has_work = !self.pipeline.in_flight.is_empty() || self.apply_queue.is_applier_busy();
        self.with_repair(|it, log| it.tick(log, has_work));
        if self.must_not_lead() {
            // Raft gets no tick, and would never vote again after it has heard a leader.
            self.raw.raft.election_elapsed = self.raw.raft.election_elapsed.saturating_add(1);
        }
        if self.is_campaign_unsafe() || self.waits_for_peers() {
            return;
        }
        self.with_recovery(Recovering::campaign_as_source);
        let timeout = self.election_timeout();
        // The `raft` crate chooses a random timeout; overwrite it before raft compares it.
        self.raw.raft.set_randomized_election_timeout(timeout);
        self.raw.tick();
    }

    /// A lone voter needs no election timeout.
    fn campaign_alone(&mut self) {
        let raft = &self.raw.raft;
        let may = raft.state != StateRole::Leader
            && self.view().is_sole_voter()
            && !self.waits_for_peers();
        if may
            && !self.membership.is_retired()
            && !self.is_campaign_unsafe()
            && self.proofs.is_empty()
        {
            // Raft declines while a membership change is committed and not applied; it is asked
            // again in the next turn.
            if let Err(error) = self.raw.campaign() {
                tracing::debug!("raft declined to campaign: {error}");
            }
        }
    }

    /// A removed member refuses all requests, so that no client waits for it.
    fn refuse(&mut self, input: ConsensusInput, emit: Emit<'_>) {
        let why = ProposalError::NoLeader;
        match input {
            ConsensusInput::Propose { request, .. }
            | ConsensusInput::ProposeAsLeader { request, .. } => {
                emit(ConsensusOutput::Refused { request, why });
            }
            ConsensusInput::ReadIndex(round) => emit(ConsensusOutput::ReadLost(round)),
            ConsensusInput::Persisted { number } => {
                let write = self.pipeline.persisted(number);
                release(&write, emit);
            }
            _ => {}
        }
    }
}
