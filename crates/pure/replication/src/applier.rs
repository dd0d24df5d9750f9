//! The machine that owns the data: applies committed entries, answers clients, informs watchers.
//!
//! The order of the lines in [`Applier::turn`] is part of the promise to clients:
//!
//! ```text
//! apply and commit to the engine ─▶ publish to readers ─▶ events to watchers ─▶ answers to clients
//! ```
//!
//! so a client that has its answer finds its write in any read, and a watcher that has an event
//! can read its revision. A backlog goes through these steps in parts; see `apply_schedule`.

mod forwarding;
mod installation;
mod keep_alives;
mod large_replies;
mod membership;
mod own_commands;
mod progress;
mod queries;
mod tenants;
#[cfg(test)]
mod tests;
mod watchers;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use state::alarms::Quota;
use state::apply::{CommandReply, CommittedEntry};
use state::command::Principal;
use state::keyspace::Keyspace;
use state::mutants::{self, Mutant};
use state::mvcc::index::UnusedTrees;
use state::outcome::Outcome;
use state::state::SweepProgress;
use state::view::Tables;
use state::{
    Changes, ClusterTime, KeyspaceId, LogIndex, MemberId, RequestId, Revision, State, Term,
};
use watch::{HubInput, StreamId, StreamInput, WatchHub};

use forwarding::ForwardedQueries;
use keep_alives::WaitingKeepAlives;
use membership::PendingChange;
use own_commands::PendingAlarm;
use progress::ProgressPublisher;
use tenants::Tenants;

use crate::apply_schedule::ApplySchedule;
use crate::lessor::{AppliedLog, Lessor};
use crate::messages::{
    ApplierInput, ApplierOutput, ConsensusInput, Fatal, Query, QueryReply, RaftStatus,
    ReceivedSnapshot,
};
use crate::peer::ToApplier;
use crate::request_ids::{RequestIds, is_own};

/// Receives the outputs of an [`Applier`].
pub trait ApplierOutputs {
    /// Carries out an output.
    fn emit(&mut self, output: ApplierOutput);

    /// Puts an input into the queue of a watch stream; `false` if the queue is full.
    fn deliver(&mut self, stream: StreamId, input: StreamInput) -> bool;

    /// Empties the full queue of a watch stream, and tells the stream from which revision on it must read the
    /// history.
    fn mark_lagging(&mut self, stream: StreamId, input: StreamInput);

    /// Many changes were applied, or the next entry deletes or copies `next_changes`. The shell may
    /// free memory now, and the outputs so far need not wait for the rest of the turn.
    fn flush(&mut self, _state: &State, _next_changes: u64) {}
}

/// The machine that owns the data, see the module.
pub struct Applier {
    state: State,
    /// Those of `default`.
    hub: WatchHub,
    lessor: Lessor,
    tenants: Tenants,
    /// When a command was last proposed only to log the time.
    time_proposed: ClusterTime,
    /// [`RaftStatus::returned_members`] when the time was last checked.
    returned_members: u64,
    /// [`State::first_deadline`] after this entry.
    first_deadline: Option<(LogIndex, Option<ClusterTime>)>,
    member: MemberId,
    status: RaftStatus,
    request_ids: RequestIds,
    /// How many commands this member has proposed itself.
    own_commands: u64,
    /// Replies that wait until this member's alarm is raised.
    waiting_for_alarm: Vec<CommandReply>,
    alarm: Option<PendingAlarm>,
    /// When the end of the alarm of a full member may be proposed again.
    clear_retry: ClusterTime,
    keep_alives: WaitingKeepAlives,
    /// Changes of the membership that wait for the one before them.
    changes: VecDeque<PendingChange>,
    /// The latest changes of the membership, oldest first.
    applied_changes: VecDeque<RequestId>,
    learners_max: usize,
    forwarded: ForwardedQueries,
    waiting_for_sweep: Vec<(KeyspaceId, RequestId)>,
    /// The term of the last recovery, as the watchers know it.
    epoch: Term,
    garbage: Garbage,
    schedule: ApplySchedule,
    /// If it is false, each turn begins a new part, and the holds of the streams last their full
    /// time, however far the sweep is behind.
    is_memory_short: bool,
    is_saving: bool,
    /// The keyspaces whose hub may keep history for its streams.
    with_holds: BTreeSet<KeyspaceId>,
    progress: Option<ProgressPublisher>,
    /// The tables that the consensus has got last.
    reported_tables: Option<Arc<Tables>>,
    /// The log continues after a snapshot that is not loaded, so its entries do not fit the data.
    lacks_snapshot: bool,
}

/// What a turn has taken from its inbox and not finished.
#[derive(Default)]
struct Turn {
    /// The last entry of the turn so far.
    applied: Option<LogIndex>,
    is_unpublished: bool,
    has_new_status: bool,
    replies: Vec<CommandReply>,
    hub_inputs: Vec<(KeyspaceId, HubInput)>,
    queries: Vec<(RequestId, Principal, Query)>,
}

/// Superseded versions that have not been removed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Garbage {
    /// There are none.
    None,
    /// The next [`sweep`](Applier::sweep) can remove some.
    Removable,
    /// An open view still needs them.
    Held,
}

impl Applier {
    /// `request_ids` are those of this run of the member. A leader refuses to add more than `learners_max` learners.
    pub fn new(
        state: State,
        member: MemberId,
        request_ids: RequestIds,
        learners_max: usize,
    ) -> Applier {
        let hub = WatchHub::new(state.revision());
        Applier {
            schedule: ApplySchedule::new(&state),
            is_memory_short: true,
            is_saving: false,
            with_holds: BTreeSet::new(),
            epoch: state.tables().recoveries.term(),
            state,
            hub,
            lessor: Lessor::default(),
            tenants: Tenants::default(),
            time_proposed: ClusterTime::default(),
            returned_members: 0,
            first_deadline: None,
            member,
            status: RaftStatus::default(),
            request_ids,
            own_commands: 0,
            waiting_for_alarm: Vec::new(),
            alarm: None,
            clear_retry: ClusterTime::default(),
            keep_alives: WaitingKeepAlives::default(),
            changes: VecDeque::new(),
            applied_changes: VecDeque::new(),
            learners_max,
            forwarded: ForwardedQueries::default(),
            waiting_for_sweep: Vec::new(),
            garbage: Garbage::None,
            progress: None,
            reported_tables: None,
            lacks_snapshot: false,
        }
    }

    /// The state, for opening readers and taking snapshots.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// See [`State::set_quota`].
    pub fn set_quota(&mut self, quota: Quota) {
        self.state.set_quota(quota);
    }

    /// See [`State::limit_rings`].
    pub fn limit_rings(&mut self, bytes: u64) {
        self.state.limit_rings(bytes);
    }

    /// Until it is told, the applier assumes that memory is short.
    pub fn set_memory_short(&mut self, is_short: bool) {
        self.is_memory_short = is_short;
    }

    /// Tells whether a running save keeps in memory what the sweep removes.
    pub fn set_saving(&mut self, is_saving: bool) {
        self.is_saving = is_saving;
    }

    /// See [`State::take_unused_trees`].
    pub fn take_unused_trees(&mut self) -> Vec<UnusedTrees> {
        self.state.take_unused_trees()
    }

    /// Takes every waiting input and emits the outputs that follow. `now` is the cluster's time.
    ///
    /// # Errors
    /// The engine failed or the log cannot be read: the member must stop.
    pub fn turn(
        &mut self,
        now: ClusterTime,
        inbox: &mut VecDeque<ApplierInput>,
        outputs: &mut dyn ApplierOutputs,
    ) -> Result<(), Fatal> {
        let mut turn = Turn::default();
        for input in inbox.drain(..) {
            match input {
                ApplierInput::Apply(_) if self.lacks_snapshot => {}
                ApplierInput::Apply(entries) => {
                    for entry in entries {
                        self.apply_in_parts(now, entry, &mut turn, outputs)?;
                    }
                }
                ApplierInput::RaftStatus(status) => {
                    turn.has_new_status = true;
                    self.status = status;
                }
                ApplierInput::Query { request, principal, query } => {
                    turn.queries.push((request, principal, query));
                }
                ApplierInput::Watch(keyspace, input) => turn.hub_inputs.push((keyspace, input)),
                ApplierInput::Refused(request) => self.refused(request, now),
                ApplierInput::MembershipRefused { request, why } => {
                    self.change_refused(request, why, now, outputs);
                }
                ApplierInput::Withdrawn(requests) => self.withdraw(&requests),
                ApplierInput::MemberFull if self.alarm.is_some() || !self.raises_alarms() => {}
                ApplierInput::MemberFull => self.raise_nospace(true, now, outputs),
                ApplierInput::MemberHasSpace => self.clear_full_alarm(now, outputs),
                ApplierInput::Peer { from, message: ToApplier::Query { request, query } } => {
                    let is_new = self.forwarded.came_from(from, request, &query);
                    turn.queries.extend(is_new.then_some((request, Principal::Member, query)));
                }
                ApplierInput::Peer { message: ToApplier::Reply { request, reply }, .. } => {
                    self.take_reply(request, reply, now, outputs);
                }
                ApplierInput::Resumed => self.lessor.resumed(now),
                ApplierInput::Unload => {
                    self.publish_and_reply(now, std::mem::take(&mut turn.replies), outputs);
                    self.unload();
                }
                ApplierInput::Install(ReceivedSnapshot(engine)) => {
                    turn.applied = Some(self.install(engine, outputs)?);
                    turn.is_unpublished = true;
                }
                ApplierInput::InstallFailed(entry) => self.install_failed(entry, outputs),
            }
        }
        self.end_part(now, &mut turn, outputs)?;
        self.end_turn(now, turn.applied, outputs);

        // A backlog comes in small turns when memory is short, so a part then spans several.
        if !self.is_memory_short {
            self.schedule.begin_part(&self.state);
        }
        Ok(())
    }

    fn apply_in_parts(
        &mut self,
        now: ClusterTime,
        entry: CommittedEntry,
        turn: &mut Turn,
        outputs: &mut dyn ApplierOutputs,
    ) -> Result<(), Fatal> {
        let next_changes = self.schedule.prepays(&self.state, &entry, self.is_saving);
        if next_changes.is_some() || self.schedule.is_part_full(&self.state) {
            self.end_part(now, turn, outputs)?;
            drop(self.state.take_unused_trees());
            outputs.flush(&self.state, next_changes.unwrap_or(0));
            self.schedule.begin_part(&self.state);
        }

        turn.applied = Some(entry.index);
        turn.is_unpublished = true;
        self.apply(entry, &mut turn.replies)
    }

    /// Publishes what is applied, responds to all inputs so far, and sweeps if that is overdue.
    fn end_part(
        &mut self,
        now: ClusterTime,
        turn: &mut Turn,
        outputs: &mut dyn ApplierOutputs,
    ) -> Result<(), Fatal> {
        let part = std::mem::replace(turn, Turn { applied: turn.applied, ..Turn::default() });
        if part.is_unpublished {
            self.publish_and_reply(now, part.replies, outputs);
        }
        self.update_leadership(now);
        self.change_watchers(part.hub_inputs, outputs);
        for (request, principal, query) in part.queries {
            self.check_and_answer(now, request, &principal, query, outputs);
        }
        if part.is_unpublished || part.has_new_status {
            self.keep_alives.check_all();
        }
        self.forward_again(now, outputs);
        self.propose_changes(now, outputs);
        self.answer_keep_alives(now, outputs);

        self.release_history(now);
        self.catch_up_with_sweep(outputs)
    }

    /// It never waits for a blocked sweep: this thread ends the holds that block it.
    fn catch_up_with_sweep(&mut self, outputs: &mut dyn ApplierOutputs) -> Result<(), Fatal> {
        while self.schedule.is_behind(&self.state) && !self.state.is_unloaded() {
            self.sweep(outputs)?;
            if self.garbage != Garbage::Removable {
                break;
            }
        }
        Ok(())
    }

    /// Reports to the consensus, and proposes the member's own commands.
    fn end_turn(
        &mut self,
        now: ClusterTime,
        applied: Option<LogIndex>,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let tables = self.state.tables();
        if self.reported_tables.as_ref().is_none_or(|reported| !Arc::ptr_eq(reported, tables)) {
            self.reported_tables = Some(Arc::clone(tables));
            outputs.emit(ApplierOutput::Consensus(ConsensusInput::Tables(Arc::clone(tables))));
        }
        if let Some(index) = applied {
            outputs.emit(ApplierOutput::Consensus(ConsensusInput::Applied { index }));
        }
        if !self.lacks_snapshot {
            self.propose_due(now, outputs);
            self.publish_progress(now, outputs);
        }
        self.look_for_garbage();
        if self.state.is_resized() {
            self.publish_again(outputs);
        }
    }

    fn look_for_garbage(&mut self) {
        if self.garbage == Garbage::None
            && !(self.state.is_swept() && self.waiting_for_sweep.is_empty())
            && !self.state.is_unloaded()
        {
            self.garbage = Garbage::Removable;
        }
    }

    /// Tells the hub which ranges the watch streams need.
    fn change_watchers(
        &mut self,
        inputs: Vec<(KeyspaceId, HubInput)>,
        outputs: &mut dyn ApplierOutputs,
    ) {
        for (id, input) in inputs {
            let Some(keyspace) = self.state.keyspace(id) else {
                // The stream may have been opened just after the others were told of the deletion.
                if matches!(input, HubInput::Watch { .. }) {
                    outputs.emit(ApplierOutput::PermissionsChanged(id));
                }
                continue;
            };

            let hub = match id.is_default() {
                true => &mut self.hub,
                false => self.tenants.hub(id, keyspace.revision()),
            };
            if let Some((stream, answer)) = hub.handle_with_history(input, keyspace.reader())
                && !outputs.deliver(stream, answer)
            {
                outputs.mark_lagging(stream, hub.mark_lagging(stream));
            }
        }
    }

    /// Leases are renewed and expired by a leader that has applied an entry of its own term: before, the
    /// state may lack renewals that are in the log.
    fn update_leadership(&mut self, now: ClusterTime) {
        let is_leader = self.status.is_leader
            && self.state.applied_term() == self.status.term
            && !self.lacks_snapshot;
        // The last entry of the old leader may be of the same millisecond.
        let since = ClusterTime(now.0.saturating_add(1));
        let term = is_leader.then_some(self.status.term);
        if self.lessor.term() != term {
            self.tenants.restart_duties(&self.state);
            self.keep_alives.restart();
        }
        self.lessor.set_leadership(term, since);
        let tables = self.state.tables();
        self.lessor.set_log(AppliedLog {
            time: self.state.time(),
            has_peers: tables.members.iter().count() > 1,
            format_level: tables.format_level,
        });
    }

    /// Makes the streams of `default` read what they have missed from the history.
    fn reset_watchers(&mut self, outputs: &mut dyn ApplierOutputs) {
        for (stream, input) in self.hub.replaced(self.state.revision()) {
            outputs.mark_lagging(stream, input);
        }
    }

    /// Publishes changes that no command has made.
    fn publish_again(&mut self, outputs: &mut dyn ApplierOutputs) {
        let Changes { events, tenants, deleted, .. } = self.state.publish();
        self.tenants.publish(&self.state, tenants, deleted, outputs);
        assert!(events.is_empty(), "{} events although nothing was applied", events.len());
    }

    /// Whether [`sweep`](Applier::sweep) has anything to remove.
    pub fn garbage(&self) -> Garbage {
        self.garbage
    }

    fn apply(
        &mut self,
        entry: CommittedEntry,
        replies: &mut Vec<CommandReply>,
    ) -> Result<(), Fatal> {
        if entry.index <= self.state.applied() {
            // The engine already contains this entry: it was applied before the log recorded its commit index.
            return Ok(());
        }
        // Garbage must raise no alarm. The member that has accepted a command has checked its own quota.
        replies.extend(match self.raises_alarms() && !self.state.has_garbage() {
            true => self.state.apply_entry(entry)?,
            false => self.state.apply_without_quota(entry)?,
        });
        Ok(())
    }

    /// Publishes the applied entries to readers, then sends their events to watchers, then the replies to clients.
    fn publish_and_reply(
        &mut self,
        now: ClusterTime,
        replies: Vec<CommandReply>,
        outputs: &mut dyn ApplierOutputs,
    ) {
        if self.state.is_unloaded() {
            return;
        }
        let Changes { events, unlisted, tenants, deleted } = self.state.publish();
        self.schedule.published(&self.state);
        self.with_holds.extend(unlisted.as_ref().map(|_| KeyspaceId::DEFAULT));
        self.with_holds.extend(tenants.iter().filter(|it| it.unlisted.is_some()).map(|it| it.id));

        let epoch = self.state.tables().recoveries.term();
        let is_new_epoch = std::mem::replace(&mut self.epoch, epoch) != epoch;
        if is_new_epoch && !mutants::is(Mutant::WatchMissesRecovery) {
            self.reset_watchers(outputs);
        } else {
            let default = self.state.keyspace(KeyspaceId::DEFAULT).expect("it always exists");
            watchers::inform(&mut self.hub, default, events, unlisted, outputs);
        }
        self.tenants.publish(&self.state, tenants, deleted, outputs);
        for reply in replies {
            if matches!(reply.result, Ok(Outcome::Members(_))) {
                self.change_applied(reply.request);
            }
            if let Some(alarm) = self.alarm.filter(|alarm| alarm.request == reply.request) {
                self.alarm = None;
                let released = if alarm.is_member_full { 0 } else { self.waiting_for_alarm.len() };
                for reply in self.waiting_for_alarm.drain(..released) {
                    outputs.emit(ApplierOutput::CommandReply(reply));
                }
            } else if is_own(reply.request) {
                // No client waits for it.
            } else if reply.over_quota {
                self.waiting_for_alarm.push(reply);
            } else {
                outputs.emit(ApplierOutput::CommandReply(reply));
            }
        }
        if !self.waiting_for_alarm.is_empty() && self.alarm.is_none() {
            self.raise_nospace(false, now, outputs);
        }
    }

    /// Removes a limited number of superseded versions, between two turns.
    ///
    /// # Errors
    /// The engine failed.
    pub fn sweep(&mut self, outputs: &mut dyn ApplierOutputs) -> Result<(), Fatal> {
        if self.state.is_unloaded() {
            return Ok(());
        }
        let was_swept = self.state.is_swept();
        let removed_before = self.state.totals().removed_changes;
        let progress = self.state.sweep()?;
        if progress != SweepProgress::Blocked {
            self.schedule.swept(&self.state, self.state.totals().removed_changes - removed_before);
        }
        self.garbage = match progress {
            SweepProgress::Done => Garbage::None,
            SweepProgress::More => Garbage::Removable,
            SweepProgress::Blocked => Garbage::Held,
        };
        if !was_swept && progress != SweepProgress::Blocked {
            // The size falls and the memory is freed with the next publish.
            self.publish_again(outputs);
        }
        // `default` waits for all keyspaces, because its size is that of all. A tenant waits for nobody else.
        let is_swept = |(id, _): &mut (KeyspaceId, RequestId)| match id.is_default() {
            true => progress == SweepProgress::Done,
            false => self.state.keyspace(*id).is_none_or(Keyspace::is_swept),
        };
        for (_, request) in self.waiting_for_sweep.extract_if(.., is_swept).collect::<Vec<_>>() {
            self.reply(request, QueryReply::SweepFinished, outputs);
        }
        Ok(())
    }

    /// The newest revision, published or not.
    pub fn revision(&self) -> Revision {
        self.state.revision()
    }
}
