//! Runs the applier and carries out its outputs: replies to clients, events for watchers, saved states.
//!
//! ```text
//! messages ─▶ Applier ─┬─▶ replies, watch queues
//!                      ├─▶ messages to other members
//!                      └─▶ inputs for the consensus
//! between turns ─▶ save the state, remove old versions, check free space
//! ```
//!
//! [`ApplierRunner`](crate::core::applier_runner::ApplierRunner) decides on which thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use admission::Busy;
use replication::applier::{Applier, ApplierOutputs, Garbage};
use replication::applier_timer::ApplierTimer;
use replication::consensus::Clock;
use replication::disk_space::{DiskPlanner, DiskRoom};
use replication::messages::{
    ApplierInput, ApplierOutput, ConsensusInput, EntryId, Fatal, ReceivedSnapshot,
};
use state::members::Member;
use state::memory_planner::MemoryStatus;
use state::outcome::{AlarmMember, AlarmType};
use state::view::Tables;
use state::{ClusterTime, KeyspaceId, LogIndex, MemberId, State};
use telemetry::metrics::applied::ApplyTimes;
use telemetry::metrics::data::signed;
use telemetry::metrics::{Counted, METRICS};
use telemetry::slow::SlowApply;
use telemetry::stages::{LogTimes, Stage};
use watch::{StreamId, StreamInput};

use super::compaction_times::CompactionTimes;
use super::engines::{self, Installer};
use super::lease_counts::LeaseCounts;
use super::pressure::{self, Pressure};
use super::state_saver::StateSaver;
use super::sweep_schedule::SweepSchedule;
use super::table_changes;
use crate::error::CoreError;
use crate::handle::MemberHandle;
use crate::peer::Peers;
use crate::requests::messages::{ApplierMessage, SavedState};
use crate::requests::pending::{DEADLINE_CHECK_INTERVAL, PendingRequests};
use crate::requests::watch_queue::{WatchQueueLimits, WatchQueues};
use crate::status::SharedStatus;

/// The applier with everything that its outputs need.
pub(crate) struct ApplierLoop {
    applier: Applier,
    timer: ApplierTimer,
    inbox: VecDeque<ApplierInput>,
    outputs: Outputs,
    installer: Installer,
    status: Arc<SharedStatus>,
    member: MemberId,
    /// The tables that were published last.
    tables: Arc<Tables>,
    /// The cluster time that was published last.
    time: ClusterTime,
    /// When to look for requests that have waited too long, and for free space on the disk.
    next_check: Instant,
    busy: Busy,
    sweep_schedule: SweepSchedule,
    compaction_times: CompactionTimes,
    /// The log disk cannot extend the log.
    is_log_full: bool,
    disk_planner: DiskPlanner,
    /// What the consensus was told last.
    disk_room: DiskRoom,
}

/// Carries out the outputs of the applier.
struct Outputs {
    state_saver: StateSaver,
    slow: SlowApply,
    pending: PendingRequests,
    streams: WatchQueues,
    peers: Peers,
    applied: LogIndex,
    times: TurnTimes,
    apply_times: ApplyTimes,
    leases: LeaseCounts,
    pressure: Pressure,
    to_consensus: VecDeque<ConsensusInput>,
}

/// The times of the entries that a turn applies.
#[derive(Debug, Default)]
struct TurnTimes {
    /// Those of the first entry.
    log: Option<LogTimes>,
    /// When the first command was answered: all changes have been published before.
    applied: Option<Instant>,
}

impl TurnTimes {
    /// The turn is done.
    fn end(&mut self) {
        if let TurnTimes { log: Some(log), applied: Some(applied) } = std::mem::take(self) {
            METRICS.stages.observe(Stage::Apply, applied.saturating_duration_since(log.committed));
        }
    }
}

impl ApplierLoop {
    /// The log may continue after a `missing_snapshot`, which cannot be loaded.
    pub(crate) fn new(
        applier: Applier,
        clock: Clock,
        missing_snapshot: Option<EntryId>,
        state_saver: StateSaver,
        installer: Installer,
        handle: &MemberHandle,
    ) -> ApplierLoop {
        let (state, config, admission) = (applier.state(), handle.config(), handle.admission());
        handle.status.set_cluster_time(state.time());
        let mut applier_loop = ApplierLoop {
            timer: ApplierTimer::new(clock),
            inbox: missing_snapshot.map(ApplierInput::InstallFailed).into_iter().collect(),
            outputs: Outputs {
                state_saver,
                slow: SlowApply::new(config.slow_apply),
                pending: PendingRequests::default(),
                streams: WatchQueues::new(WatchQueueLimits::new(&config, &admission.shares())),
                peers: handle.peers.clone(),
                applied: state.applied(),
                times: TurnTimes::default(),
                apply_times: ApplyTimes::default(),
                leases: LeaseCounts::new(state.lease_count()),
                pressure: Pressure::new(handle, state),
                to_consensus: VecDeque::new(),
            },
            installer,
            status: Arc::clone(&handle.status),
            member: handle.member_id(),
            tables: Arc::clone(state.tables()),
            time: state.time(),
            next_check: Instant::now(),
            busy: admission.busy.clone(),
            sweep_schedule: SweepSchedule::new(
                admission.busy.duty_cycle(),
                config.compaction_batches,
            ),
            compaction_times: CompactionTimes::new(state),
            is_log_full: false,
            disk_planner: DiskPlanner::new(
                state.tables().alarms.full_members().contains(&handle.member_id()),
            ),
            disk_room: DiskRoom::default(),
            applier,
        };
        applier_loop.publish_members();
        applier_loop.installer.record_level(applier_loop.tables.format_level);
        applier_loop.installer.record_peers(applier_loop.applier.state().reader());
        applier_loop
    }

    /// Tells the peers and the handlers who the members are.
    fn publish_members(&mut self) {
        let members = &self.tables.members;
        self.outputs.peers.set_members(members);
        let own = members.get(self.member);
        let is_standby = own.is_some_and(|own| own.is_standby);
        self.status
            .is_plain_learner
            .store(own.is_some_and(Member::is_plain_learner), Ordering::Release);
        self.status.set_standby(is_standby);
    }

    /// Takes the messages and lets the applier run; see [`ApplierTimer::begin_turn`] for `now_ms`.
    ///
    /// # Errors
    /// The engine failed, or a committed entry cannot be read: the member must stop.
    pub(crate) fn turn(
        &mut self,
        now_ms: u64,
        clock: Clock,
        messages: Vec<ApplierMessage>,
    ) -> Result<(), CoreError> {
        self.timer.set_clock(clock);
        let now = self.timer.begin_turn(now_ms);
        for message in messages {
            self.take(now, message)?;
        }
        self.run_applier(now)
    }

    /// Lets the applier take its inbox.
    fn run_applier(&mut self, now: ClusterTime) -> Result<(), CoreError> {
        let was_unloaded = self.applier.state().is_unloaded();
        let begun = self.outputs.slow.begin();
        self.outputs.streams.begin_turn(begun);
        self.applier.set_memory_short(self.outputs.pressure.is_memory_short());
        self.applier.set_saving(
            self.outputs.state_saver.is_running()
                && self.applier.state().reader().keeps_values_resident(),
        );
        self.applier.turn(now, &mut self.inbox, &mut self.outputs)?;
        self.outputs.pressure.count_removed(self.applier.state());
        let took = self.outputs.slow.end(begun, &self.applier.state().tables().catalog);
        if begun.is_some() {
            self.outputs.apply_times.end_turn(took);
            METRICS.data.put_bytes.set(signed(self.applier.state().totals().put_bytes));
        }
        self.outputs.times.end();
        let leases = self.applier.state().lease_count();
        if was_unloaded || self.applier.state().is_unloaded() {
            self.outputs.leases = LeaseCounts::new(leases);
        }
        self.outputs.leases.end_turn(leases);
        let time = self.applier.state().time();
        if std::mem::replace(&mut self.time, time) != time {
            self.status.set_cluster_time(time);
        }
        let applied = self.outputs.applied;
        self.outputs.pending.release_reads(applied);
        self.outputs.pending.send_replies();
        if !Arc::ptr_eq(self.applier.state().tables(), &self.tables) {
            self.tables_changed();
        }
        Ok(())
    }

    fn tables_changed(&mut self) {
        let old = std::mem::replace(&mut self.tables, Arc::clone(self.applier.state().tables()));
        table_changes::log(&old, &self.tables);
        self.status.report_repairs(&old, &self.tables);
        self.publish_members();
        if old.format_level != self.tables.format_level {
            self.installer.record_level(self.tables.format_level);
        }
        if old.format_level != self.tables.format_level
            || old.members != self.tables.members
            || old.terms != self.tables.terms
            || old.repairs != self.tables.repairs
            || old.recoveries != self.tables.recoveries
        {
            self.installer.record_peers(self.applier.state().reader());
        }
        let Outputs { streams, pending, .. } = &mut self.outputs;
        let auth = &self.tables.auth;
        if !Arc::ptr_eq(&old.catalog, &self.tables.catalog) {
            // A stream may no longer be led to its keyspace. After a snapshot, the users of any tenant may differ, too.
            self.status.catalog_changes.send_replace(());
            streams.permissions_changed(None, pending.batcher());
        } else if old.auth.is_enabled != auth.is_enabled {
            // That closes or opens the tenants without authentication.
            streams.permissions_changed(None, pending.batcher());
        } else if old.auth.revision != auth.revision {
            streams.permissions_changed(Some(KeyspaceId::DEFAULT), pending.batcher());
        }
        pending.send_replies();
    }

    /// Moves the inputs for the consensus into `inputs`; returns whether there were any.
    pub(crate) fn take_consensus_inputs(&mut self, inputs: &mut VecDeque<ConsensusInput>) -> bool {
        let any = !self.outputs.to_consensus.is_empty();
        inputs.append(&mut self.outputs.to_consensus);
        any
    }

    fn take(&mut self, now: ClusterTime, message: ApplierMessage) -> Result<(), CoreError> {
        let outputs = &mut self.outputs;
        match message {
            ApplierMessage::Input(input) => self.inbox.push_back(input),
            ApplierMessage::Apply { entries, times } => {
                self.busy.note();
                outputs.state_saver.count(&entries);
                outputs.slow.note(&entries);
                outputs.times.log = outputs.times.log.or(times);
                self.inbox.push_back(ApplierInput::Apply(entries));
            }
            ApplierMessage::Proposal { request, reply } => {
                outputs.pending.add_proposal(request, reply);
            }
            ApplierMessage::Traced(traced) => outputs.pending.add_traced(traced),
            ApplierMessage::Release(memory) => drop(memory),
            ApplierMessage::Refused { request, why } => outputs.pending.refuse(request, why),
            ApplierMessage::Query { request, principal, query, reply } => {
                outputs.pending.add_query(request, reply);
                self.inbox.push_back(ApplierInput::Query { request, principal, query });
            }
            ApplierMessage::ReadsConfirmed { index, replies } => {
                outputs.pending.add_reads(index, replies);
            }
            ApplierMessage::OpenWatch { keyspace, stream, queue } => {
                outputs.streams.open_in(keyspace, stream, queue)
            }
            ApplierMessage::Watch(keyspace, input) => {
                outputs.streams.on_hub_input(&input);
                self.inbox.push_back(ApplierInput::Watch(keyspace, input));
            }
            ApplierMessage::StateSaved(job, saved) => {
                let saved = outputs.state_saver.finished(job, saved);
                if let Some(SavedState { index, log_kept_after }) = saved {
                    self.installer.record_progress(self.applier.state());
                    let input = ConsensusInput::StateSaved { index, log_kept_after };
                    outputs.to_consensus.push_back(input);
                }
            }
            ApplierMessage::FreeSpace(reply) => outputs.state_saver.free_space(reply),
            ApplierMessage::CheckState(reply) => drop(reply.send(outputs.state_saver.read_back())),
            ApplierMessage::RewriteState(reply) => outputs.state_saver.rewrite(reply),
            ApplierMessage::Settings { quota, slow_apply } => {
                outputs.slow.set_limit(slow_apply);
                outputs.pressure.quota = quota;
                self.applier.set_quota(quota);

                // The settings may have closed a keyspace.
                outputs.streams.permissions_changed(None, outputs.pending.batcher());
            }
            ApplierMessage::LogFull(is_full) => {
                self.is_log_full = is_full;
                self.next_check = Instant::now();
            }
            ApplierMessage::PrepareSnapshot => self.prepare_snapshot()?,
            ApplierMessage::Install(entry) => self.install(now, entry)?,
        }
        Ok(())
    }

    /// Lets the peers send the present state to members that are far behind. If it cannot be read, this member stops:
    /// another one can lead and send its own.
    fn prepare_snapshot(&mut self) -> Result<(), Fatal> {
        if let Some(declined) = self.applier.decline_snapshot() {
            self.outputs.to_consensus.push_back(declined);
            return Ok(());
        }
        let state = self.applier.state();
        let reader = state.reader();
        // A view does not contain what is applied and not published.
        let published = reader.published();
        let export = self.outputs.state_saver.engine().saving.export(published.size);
        if export.is_some_and(|export| self.outputs.peers.offer_files(export)) {
            return Ok(());
        }
        let entry = EntryId { index: published.applied, term: published.term };
        let view = reader.engine_view();
        let conf_state = engines::conf_state(&*view)?;
        self.outputs.peers.offer_snapshot(entry, self.outputs.pressure.keep_for_peers(view));
        self.outputs.to_consensus.push_back(ConsensusInput::SnapshotReady { entry, conf_state });
        Ok(())
    }

    /// Replaces the data by a received snapshot. The old data is freed first, and reads fail meanwhile.
    fn install(&mut self, now: ClusterTime, entry: EntryId) -> Result<(), CoreError> {
        let begun = Instant::now();
        let _running = Counted::new(&METRICS.data.installations_running);
        let meter = Arc::clone(self.outputs.peers.catch_up());
        meter.begin_installation();
        // A turn of its own, because a change of the members is recorded from the data.
        self.run_applier(now)?;
        let given_up = self.outputs.pending.time_out_all();
        self.outputs.pending.send_replies();
        self.inbox.push_back(ApplierInput::Withdrawn(given_up));
        self.outputs.state_saver.cancel();
        self.inbox.push_back(ApplierInput::Unload);
        self.run_applier(now)?;
        // Only now, when no reader can begin another hold on the old data.
        self.outputs.pressure.end_all();
        let installed = self.installer.install(entry, &mut |bytes| meter.loaded(bytes));
        let Some(installed) = installed.map_err(CoreError::Install)? else {
            tracing::warn!(index = entry.index.0, "asking the leader for another snapshot");
            self.inbox.push_back(ApplierInput::InstallFailed(entry));
            meter.end_installation(false);
            return self.installer.discard(entry).map_err(CoreError::Install);
        };
        // Files of RocksDB are taken over at once.
        meter.loaded(u64::MAX);
        self.outputs.state_saver.replace(installed.controls);
        self.inbox.push_back(ApplierInput::Install(ReceivedSnapshot(installed.engine)));
        self.run_applier(now)?;
        self.installer.record_progress(self.applier.state());
        meter.end_installation(true);
        self.status.engine_damage.send_replace(None);
        self.status.installations.send_replace(());
        let took = format!("{:?}", begun.elapsed());
        tracing::info!(
            index = entry.index.0,
            took,
            etcd = "applied snapshot",
            "installed the snapshot of another member"
        );
        Ok(())
    }

    /// Tells both machines how much room the disk has. An operator may have cleared the alarm too early.
    pub(crate) fn check_free_space(&mut self) {
        if self.awaits_sweep() {
            return;
        }
        let state = self.applier.state();
        self.outputs.state_saver.check_disk(state, &mut self.disk_planner, self.is_log_full);
        let room = self.disk_planner.room();
        let before = std::mem::replace(&mut self.disk_room, room);
        if room != before {
            self.outputs.to_consensus.push_back(ConsensusInput::DiskRoom(room));
        }
        if room.is_full && !before.is_full {
            let files = if self.is_log_full { "log" } else { "engine" };
            tracing::warn!(
                files,
                "no room on the disk: this member falls behind; without a majority that has room, writes that grow the data are \
                 refused"
            );
        } else if before.is_full && !room.is_full {
            tracing::info!("the log can grow again: the disk has room");
        }
        let alarm = AlarmMember { member: self.member, alarm: AlarmType::NO_SPACE };
        // Full memory has the same alarm. The consensus is not told, so no state is given up for it.
        let memory = self.outputs.pressure.admission.memory_status();
        let has_space = !room.is_used_up() && memory == MemoryStatus::Enough;
        match state.tables().alarms.contains(alarm) {
            false if room.is_full || memory == MemoryStatus::Full => {
                self.inbox.push_back(ApplierInput::MemberFull)
            }
            true if has_space => self.inbox.push_back(ApplierInput::MemberHasSpace),
            _ => {}
        }
    }

    /// A full disk under its alarm may have no room for the garbage that a save or a compaction would still copy.
    fn awaits_sweep(&self) -> bool {
        self.disk_room.is_full
            && self.applier.garbage() == Garbage::Removable
            && self.tables.is_out_of_space()
    }

    /// Transfers the leadership to a member that has free space.
    fn transfer_leadership_if_disk_full(&mut self) {
        let tables = self.applier.state().tables();
        let leads = self.status.leader.load(Ordering::Acquire) == self.member.0;
        if self.disk_room.is_full && leads && !tables.is_out_of_space() {
            self.outputs.to_consensus.push_back(ConsensusInput::Transfer(None));
        }
    }

    /// Does the work after a turn: begins to save the state, looks for requests that have waited too long.
    pub(crate) fn maintain(&mut self) {
        let now = Instant::now();
        if now >= self.next_check {
            // Less than the time between two turns of an idle member, so that each of those checks.
            self.next_check = now + DEADLINE_CHECK_INTERVAL / 2;
            let withdrawn = self.outputs.pending.expire(now);
            if !withdrawn.is_empty() {
                self.inbox.push_back(ApplierInput::Withdrawn(withdrawn));
            }
            self.check_free_space();
            self.transfer_leadership_if_disk_full();
            let shares = self.outputs.pressure.admission.shares();
            self.outputs.streams.set_shares(&shares);
            self.applier.limit_rings(shares.old_trees);
            self.outputs.state_saver.engine().memory.fit_into(shares.limit.unwrap_or(u64::MAX));
            self.outputs.streams.update_metrics();
            pressure::free(self.applier.take_unused_trees());
            if let Some(damage) = self.outputs.state_saver.engine().upkeep.damage() {
                self.status.engine_damage.send_replace(Some(damage.clone()));
            }
        } else if self.outputs.state_saver.is_disk_check_due() {
            self.check_free_space();
        }
        self.outputs.pressure.relieve(now, self.disk_planner.room_bytes());
        if self.may_save() {
            self.outputs.state_saver.maybe_begin(self.applier.state(), self.applier.garbage());
        }
    }

    fn may_save(&self) -> bool {
        !self.applier.state().is_unloaded() && !self.awaits_sweep()
    }

    /// See [`StateSaver::save_at_stop`].
    pub(crate) fn save_at_stop(&mut self, deadline: Instant) {
        if self.may_save() {
            self.outputs.state_saver.save_at_stop(self.applier.state(), deadline);
        }
    }

    /// When [`ApplierLoop::sweep`] goes on; `None` if its last call has found no garbage.
    pub(crate) fn sweep_due(&self) -> Option<Instant> {
        self.sweep_schedule.due()
    }

    /// Whether there is garbage that [`ApplierLoop::sweep`] has not found yet.
    pub(crate) fn has_new_garbage(&self) -> bool {
        self.sweep_due().is_none() && self.applier.garbage() != Garbage::None
    }

    /// Removes some garbage if it is time.
    ///
    /// # Errors
    /// The engine failed.
    pub(crate) fn sweep(&mut self) -> Result<(), CoreError> {
        let begun = Instant::now();
        let Some(run) = self.sweep_schedule.begin(begun, self.applier.garbage()) else {
            return Ok(());
        };
        loop {
            let removed_before = self.applier.state().totals().removed_versions;
            self.applier.sweep(&mut self.outputs)?;
            let removed = self.applier.state().totals().removed_versions - removed_before;
            let removed = usize::try_from(removed).expect("a step removes few versions");

            let now = Instant::now();
            if !self.sweep_schedule.step(&run, now, removed, self.applier.garbage()) {
                self.sweep_schedule.end(&run, now, self.applier.garbage());
                break;
            }
        }
        self.outputs.pressure.count_removed(self.applier.state());
        self.compaction_times.swept(self.applier.state(), begun);
        self.outputs.pending.send_replies();
        Ok(())
    }
}

impl ApplierOutputs for Outputs {
    fn emit(&mut self, output: ApplierOutput) {
        match output {
            ApplierOutput::CommandReply(reply) => {
                let applied = *self.times.applied.get_or_insert_with(Instant::now);
                self.leases.applied(&reply.result);
                self.apply_times.applied(&reply.result);
                self.pending.applied(reply, self.times.log, applied);
            }
            ApplierOutput::QueryReply(request, reply) => self.pending.answered(request, reply),
            ApplierOutput::Send { to, lane, message } => self.peers.send(to, lane, message),
            ApplierOutput::PermissionsChanged(keyspace) => {
                self.streams.permissions_changed(Some(keyspace), self.pending.batcher());
            }
            ApplierOutput::AlarmsChanged(change) => table_changes::log_tenant_alarms(&change),
            ApplierOutput::Discard(tenants) => {
                tenants.0.iter().for_each(|tenant| self.pressure.keep_deleted(tenant));
                // Without a thread they are dropped here.
                let _ = thread_group::spawn("discard", move || drop(tenants));
            }
            ApplierOutput::Consensus(input) => {
                if let ConsensusInput::Applied { index } = input {
                    self.applied = index;
                }
                self.to_consensus.push_back(input);
            }
        }
    }

    fn deliver(&mut self, stream: StreamId, input: StreamInput) -> bool {
        self.streams.push(stream, input, self.pending.batcher())
    }

    fn mark_lagging(&mut self, stream: StreamId, input: StreamInput) {
        self.streams.mark_lagging(stream, input, self.pending.batcher());
    }

    fn flush(&mut self, state: &State, next_changes: u64) {
        self.pending.send_replies();
        self.pressure.count_removed(state);
        self.pressure.relieve(Instant::now(), u64::MAX);

        if self.pressure.needs_kept_memory(self.state_saver.kept_changes(state), next_changes) {
            self.state_saver.release_view();
        }
    }
}
