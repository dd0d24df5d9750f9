//! Carries out what the machines of a member emit, as a server does.

use bytes::Bytes;
use replication::messages::{
    ApplierInput, ApplierOutput, ConsensusInput, ConsensusOutput, Fatal, LogWrite,
    MembershipChange, RaftStatus,
};
use replication::peer::{PeerMessage, ToConsensus};
use replication::request_ids::is_own;
use replication::wal::{LogRange, RangeReader, SegmentPart, SegmentSource as _};
use state::mvcc::hash::hash_kv;
use state::{MemberId, Revision, Term};

use super::network::{Arrival, Network};
use super::report::{Fault, Rare};
use super::settings::{HEARTBEAT_MS, NetworkFaults};
use super::{Cluster, Event, Run};
use crate::checks::Violation;
use crate::checks::queues::{self, Backlog, LeaderLoad};

/// A member asks the others for their reports once in so many ticks.
const REPORT_TICKS: u32 = 20;
/// All members hash their data at the multiples of this revision.
const HASHED_REVISIONS: i64 = 4;

impl Cluster {
    /// Gives an input to the consensus of a member, if it runs.
    pub(super) fn consensus(
        &mut self,
        member: MemberId,
        input: ConsensusInput,
    ) -> Result<(), Violation> {
        let running = self.members.get_mut(&member).and_then(|member| member.running.as_mut());
        let Some(running) = running else { return Ok(()) };
        running.consensus_inbox.push_back(input);
        self.turn(member)
    }

    /// Lets the consensus of a running member take its inbox.
    pub(super) fn turn(&mut self, id: MemberId) -> Result<(), Violation> {
        if self.is_paused(id) {
            return Ok(());
        }
        let now_ms = self.local_ms(id);
        let _span = tracing::debug_span!("turn", at_ms = self.now_ms, member = id.0).entered();
        let member = self.members.get_mut(&id).expect("it exists");
        let Some(running) = &mut member.running else { return Ok(()) };
        let before = LeaderLoad::of(&running.consensus, &running.consensus_inbox);
        let mut outputs = Vec::new();
        let emit = &mut |output| outputs.push(output);
        let turn = running.consensus.turn(now_ms, &mut running.consensus_inbox, emit);
        match &turn {
            Err(Fatal::Superseded(proof)) => return self.superseded(proof),
            Err(Fatal::StartOver(directory)) => return self.start_over(id, *directory),
            _ => {}
        }
        turn.map_err(|error| format!("{id} stops: {error}"))?;
        queues::check(id, &running.consensus, &running.limits)?;
        let applied = running.applier.state().applied();
        before.check(id, &running.consensus, applied, &running.limits)?;
        let run = Run { member: id, run: member.run };
        outputs.into_iter().try_for_each(|output| self.carry_out(run, output))
    }

    pub(super) fn carry_out(&mut self, run: Run, output: ConsensusOutput) -> Result<(), Violation> {
        let id = run.member;
        if !is_frequent(&output) {
            tracing::debug!(member = id.0, ?output);
        }
        if (0..disk_calls(&output)).any(|_| self.crashes_in_disk_call(id)) {
            return Ok(());
        }
        if matches!(output, ConsensusOutput::Apply(_) | ConsensusOutput::Install { .. }) {
            self.follow_lineage(id)?;
        }
        let member = self.members.get_mut(&id).expect("it exists");
        let Some(running) = &mut member.running else { return Ok(()) };
        match output {
            ConsensusOutput::Append(write) => self.submit_write(run, write),
            ConsensusOutput::Release { first } => member.disk.release(first, &mut self.rng),
            ConsensusOutput::Discard { segments } => {
                for segment in segments {
                    member.disk.remove(segment, &mut self.rng);
                }
            }
            ConsensusOutput::Apply(entries) => {
                running.applier_inbox.push_back(ApplierInput::Apply(entries.clone()));
                // The source of a recovery commits its log alone.
                let recovered = Term::first_of_lineage(self.committed.lineage_of(id));
                if entries.last().is_some_and(|last| last.term > recovered) {
                    self.durability.sent_to_applier(id, &entries)?;
                }
                member.check_level(&entries)?;
                if self.committed.sent_to_applier(id, &entries)? {
                    self.note_new_epoch(id)?;
                    self.after_commit()?;
                }
                self.schedule_applier(run);
            }
            ConsensusOutput::Install { entry, .. } => {
                self.committed.goes_on_after(id, entry.index.0);
                let is_installed = member.install(entry)?;
                self.report.rare.add(if is_installed {
                    Rare::SnapshotInstalled
                } else {
                    Rare::InstallFailed
                });
                self.schedule_applier(run);
            }
            ConsensusOutput::RaftStatus(status) => self.take_status(run, status)?,
            ConsensusOutput::RepairStatus(status) if status.gives_up_state => {
                member.give_up_state();
                self.crash(id, false);
            }
            ConsensusOutput::SaveDirectory(directory) => self.save_directory(id, directory)?,
            ConsensusOutput::Retired if !self.removals.contains(&id) => {
                return Err(format!("{id} stops although nobody has removed it"));
            }
            ConsensusOutput::Retired => {
                self.check_left_over(id)?;
                self.pass_on(run, ConsensusOutput::Retired);
            }
            output => self.pass_on(run, output),
        }
        Ok(())
    }

    fn take_status(&mut self, run: Run, status: RaftStatus) -> Result<(), Violation> {
        let id = run.member;
        let running = self.members.get_mut(&id).and_then(|member| member.running.as_mut());
        let running = running.expect("it has put out the status");
        let is_elected = status.is_leader && !running.status.is_leader;
        running.status = status;
        if is_elected && status.term.lineage() > 0 {
            let voters = running.consensus.position().voters;
            self.durability.add_membership(voters.into_iter().map(MemberId).collect());
        }
        running.applier_inbox.push_back(ApplierInput::RaftStatus(status));
        self.note(&[id.0, status.term.0, status.committed.0, u64::from(status.is_leader)]);
        self.leaders.reported(id, &status)?;
        self.schedule_applier(run);
        if is_elected {
            self.check_new_leader(run)?;
            self.elected_ms = self.now_ms;
            self.cut_off_leader(id);
            self.crash_soon(run);
        }
        Ok(())
    }

    /// Passes an output on to clients, to the applier or to other members.
    fn pass_on(&mut self, run: Run, output: ConsensusOutput) {
        let id = run.member;
        let member = self.members.get_mut(&id).expect("it exists");
        let Some(running) = &mut member.running else { return };
        match output {
            ConsensusOutput::ReadAt { round, index } => self.read_confirmed(id, round, index),
            ConsensusOutput::RepairStatus(status) => {
                // An impostor may have one, and its messages may be late.
                if let Some(other) =
                    status.other_histories.first().filter(|_| !self.has_had_impostor())
                {
                    self.broken =
                        Some(format!("{id} takes {other} for a member of another history"));
                }
            }
            ConsensusOutput::ReadLost(round) => self.read_lost(id, round),
            ConsensusOutput::Refused { request, .. } if is_own(request) => {
                running.applier_inbox.push_back(ApplierInput::Refused(request));
            }
            ConsensusOutput::Refused { request, .. } => {
                self.report.rare.add(Rare::CommandRefused);
                self.refused(id, request);
            }
            ConsensusOutput::MembershipRefused { request, why } => {
                running.applier_inbox.push_back(ApplierInput::MembershipRefused { request, why });
                self.schedule_applier(run);
            }
            ConsensusOutput::Send { to, lane, message } => self.send_on(id, to, lane, message),
            ConsensusOutput::SendSnapshot { to, entry, message } => {
                self.send_snapshot(run, to, entry, message);
            }
            ConsensusOutput::SnapshotWanted => {
                let input = running.prepare_snapshot(self.rng.u64(..));
                running.consensus_inbox.push_back(input);
            }
            ConsensusOutput::SnapshotUnneeded => running.outgoing_snapshot = None,
            ConsensusOutput::Fetch(range) => {
                self.report.rare.add(Rare::EntriesFetched);
                let delay = self.disk_delay(id);
                self.after(delay, Event::Fetch(run, range));
            }
            ConsensusOutput::Expel(removed) => {
                running.roster.expel(removed);
                if self.members.contains_key(&removed) {
                    // The connection is closed, and made again.
                    self.after(1, Event::Connect(self.run_of(removed), id));
                }
            }
            ConsensusOutput::Retired => {
                self.report.rare.add(Rare::MemberRemoved);
                member.is_retired = true;
                self.stopped(id);
            }
            other => unreachable!("it was carried out: {other:?}"),
        }
    }

    /// A member no longer runs: whoever waits for it learns nothing.
    pub(super) fn stopped(&mut self, id: MemberId) {
        let member = self.members.get_mut(&id).expect("it exists");
        member.resume(self.now_ms);
        let was_leader = member.running.take().is_some_and(|running| running.status.is_leader);
        let awaits = |(of, _): &(MemberId, state::RequestId)| *of != id;
        if was_leader && self.requests.keys().any(awaits) {
            self.report.rare.add(Rare::LeaderLost);
        }
        self.durability.crashed(id);
        self.forget_requests(id);
    }

    /// The consensus sends the applier its inputs, and its clock with them.
    pub(super) fn schedule_applier(&mut self, run: Run) {
        if let Some(running) = &mut self.member(run.member).running {
            running.timer.set_clock(running.consensus.clock());
        }
        let delay = self.delay(self.settings.apply_ms);
        self.after(delay, Event::Apply(run));
    }

    /// What a member does once in a heartbeat interval.
    pub(super) fn tick(&mut self, run: Run) -> Result<(), Violation> {
        let (id, now_ms) = (run.member, self.local_ms(run.member));
        let interval = self.members[&id].clock.duration(HEARTBEAT_MS);
        self.after(interval, Event::Tick(run));
        self.consensus(id, ConsensusInput::Tick)?;
        let Some(running) = &mut self.member(id).running else { return Ok(()) };
        running.roster.note_acknowledged(running.consensus.acknowledged());
        if running.status.is_leader && running.consensus.position().learners.contains(&id.0) {
            return Err(format!("{id} leads without a vote"));
        }
        if running.timer.due_ms() <= now_ms {
            self.after(0, Event::Apply(run));
        }
        if self.rng.u32(..REPORT_TICKS) == 0 {
            let others = self
                .running()
                .into_iter()
                .filter(|other| *other != id && self.can_connect(id, *other));
            for other in others.collect::<Vec<_>>() {
                self.after(1, Event::Connect(run, other));
            }
        }
        Ok(())
    }

    fn submit_write(&mut self, run: Run, write: LogWrite) {
        let (id, number) = (run.member, write.number);
        self.durability.appended(id, &write);
        let member = self.members.get_mut(&id).expect("it exists");
        let was_busy = member.disk.is_busy();
        member.disk.submit(write);
        if self.settings.planted.acknowledges_early(number) {
            self.durability.persisted(id, number);
            let running = member.running.as_mut().expect("it has just written");
            running.consensus_inbox.push_back(ConsensusInput::Persisted { number });
        }
        if !was_busy {
            let delay = self.disk_delay(id);
            self.after(delay, Event::Disk(run));
        }
    }

    /// How long the next operation of a disk takes.
    fn disk_delay(&mut self, id: MemberId) -> u64 {
        let is_slow = self.members[&id].pauses.slow_disk > self.now_ms;
        if is_slow { self.rng.u64(100..1_500) } else { self.delay(self.settings.disk_ms) }
    }

    pub(super) fn disk(&mut self, run: Run) -> Result<(), Violation> {
        let mut persisted = Vec::new();
        for _ in 0..4 {
            let disk = &mut self.members.get_mut(&run.member).expect("it exists").disk;
            persisted.extend(disk.step(&mut self.rng));
            if self.crashes_in_disk_call(run.member) {
                return Ok(());
            }
        }
        if self.members[&run.member].disk.is_busy() {
            let delay = self.disk_delay(run.member).max(1);
            self.after(delay, Event::Disk(run));
        }
        persisted.retain(|number| !self.settings.planted.acknowledges_early(*number));
        for number in persisted {
            self.durability.persisted(run.member, number);
            self.consensus(run.member, ConsensusInput::Persisted { number })?;
        }
        Ok(())
    }

    pub(super) fn applier(&mut self, run: Run) -> Result<(), Violation> {
        let now_ms = self.local_ms(run.member);
        let member = self.members.get_mut(&run.member).expect("it exists");
        let running = member.running.as_mut().expect("the run is current");
        if member.clock.has_resumed(self.now_ms) {
            running.applier_inbox.push_front(ApplierInput::Resumed);
        }
        let now = running.timer.begin_turn(now_ms);
        // A server loads the snapshot after this turn. Meanwhile, clients meet a member without data.
        let inbox = &mut running.applier_inbox;
        let unload = inbox.iter().position(|input| matches!(input, ApplierInput::Unload));
        let mut later = unload.map(|at| inbox.split_off(at + 1)).unwrap_or_default();
        let installs = inbox.iter().any(|input| matches!(input, ApplierInput::Install(_)));
        let epoch = running.applier.state().tables().recoveries.term();
        let turn = running.applier.turn(now, inbox, &mut running.outputs);
        inbox.append(&mut later);
        if installs || epoch != running.applier.state().tables().recoveries.term() {
            running.outputs.skip_revisions();
        }
        turn.and_then(|()| running.applier.sweep(&mut running.outputs))
            .map_err(|error| format!("{} stops: {error}", run.member))?;
        let keyspaces = self.committed.keyspaces_of(self.committed.lineage_of(run.member));
        let published = keyspaces.check(running.applier.state().reader());
        let published =
            published.and(self.keyspace_ids.check(running.applier.state().tables(), keyspaces));
        running.outputs.check().and(published).map_err(|what| format!("{}: {what}", run.member))?;
        if std::mem::take(&mut running.outputs.overflows) > 0 {
            self.report.rare.add(Rare::StreamLagged);
        }
        let emitted = std::mem::take(&mut running.outputs.emitted);
        if self.crashes_in_disk_call(run.member) {
            return Ok(());
        }
        let member = self.members.get_mut(&run.member).expect("it exists");
        member.save(self.settings.checkpoint_entries, &mut self.rng);
        member.check_disk(self.now_ms, &mut self.rng);
        for output in emitted {
            self.applier_output(run.member, output);
        }
        if unload.is_some() {
            self.schedule_applier(run);
        }
        self.release_reads(run.member);
        self.wake_watchers(run.member)?;
        self.hash(run.member)?;
        self.turn(run.member)
    }

    /// Compares the data of a member with what others had at the same revision.
    fn hash(&mut self, id: MemberId) -> Result<(), Violation> {
        if !self.is_in_present(id) {
            return Ok(());
        }
        let member = self.members.get_mut(&id).expect("it exists");
        let Some(running) = &mut member.running else { return Ok(()) };
        for (keyspace, model) in self.committed.keyspaces().serving() {
            let is_serving = running.applier.state().keyspace(keyspace).is_some();
            let Some(reader) = running.outputs.reader(keyspace).filter(|_| is_serving) else {
                continue;
            };
            let revision = reader.revision().0 / HASHED_REVISIONS * HASHED_REVISIONS;
            if revision <= running.hashed.insert(keyspace, revision).unwrap_or(0) {
                continue;
            }
            if reader.compacted() >= Some(Revision(revision)) && model.is_empty_at(revision) {
                // As in etcd, a compaction changes the hash of a revision without keys.
                continue;
            }
            // It may be compacted.
            let Ok(hash) = hash_kv(&reader, revision) else { continue };
            let hashes = &mut self.observed.entry(keyspace).or_default().hashes;
            if hashes.reported(id, &hash).map_err(|what| format!("{keyspace}: {what}"))? {
                self.report.rare.add(Rare::HashesCompared);
            }
        }
        Ok(())
    }

    fn applier_output(&mut self, id: MemberId, output: ApplierOutput) {
        match output {
            ApplierOutput::CommandReply(reply) => self.replied(id, reply),
            ApplierOutput::QueryReply(request, reply) => self.answered(id, request, reply),
            ApplierOutput::PermissionsChanged(_)
            | ApplierOutput::AlarmsChanged(_)
            | ApplierOutput::Discard(_) => {}
            ApplierOutput::Send { to, lane, message } => self.send_on(id, to, lane, message),
            ApplierOutput::Consensus(input) => {
                if let ConsensusInput::ProposeMembership { change, .. } = input {
                    self.announce_membership(id, change);
                }
                let member = self.members.get_mut(&id).expect("it exists");
                let running = member.running.as_mut().expect("it has just run");
                running.consensus_inbox.push_back(self.settings.planted.input(input));
            }
        }
    }

    /// From now on the membership may be this one.
    fn announce_membership(&mut self, id: MemberId, change: MembershipChange) {
        let running = self.members[&id].running.as_ref().expect("it has just run");
        let members = &running.applier.state().tables().members;
        let voters = members.iter().filter(|member| !member.is_learner);
        let mut voters: Vec<MemberId> = voters.map(|member| member.member_id()).collect();
        match change {
            MembershipChange::Voter(member) => voters.push(member),
            MembershipChange::Removed(member) | MembershipChange::Demoted(member) => {
                voters.retain(|voter| *voter != member)
            }
            MembershipChange::Learner(_) => {}
        }
        self.durability.add_membership(voters);
    }

    pub(super) fn fetch(&mut self, run: Run, range: &LogRange) -> Result<(), Violation> {
        let disk = &self.members[&run.member].disk;
        let fails = !self.is_healed && self.rng.u8(..20) == 0;
        let read = |part: SegmentPart| disk.read(part.segment).map(|whole| part.of(&whole));
        // Smaller than many records.
        let entries = if fails { None } else { RangeReader::new(150).read(range, read).ok() };
        let entries = entries.unwrap_or_default();
        self.consensus(run.member, ConsensusInput::Fetched { low: range.low, entries })
    }

    pub(super) fn send(&mut self, from: MemberId, to: MemberId, message: Bytes) {
        if self.network.is_cut(from, to) {
            return;
        }
        let healthy = NetworkFaults { delay_ms: 1, ..NetworkFaults::default() };
        let faults = if self.is_healed { healthy } else { self.settings.network };
        let arrival = Network::arrival(&faults, &mut self.rng);
        tracing::trace!(%from, %to, ?arrival, bytes = message.len(), "message");
        // A real network repeats nothing within a connection. Raft must bear it, and commands must not meet it.
        let is_raft = message.first() == Some(&1);
        let copy = message.clone();
        let distance_ms = self.distance_ms(from, to);
        match arrival {
            Arrival::Never => {}
            Arrival::Once(delay_ms) => {
                self.after(distance_ms + delay_ms, Event::Message { from, to, message })
            }
            Arrival::Twice(first, second) => {
                self.after(distance_ms + first, Event::Message { from, to, message });
                if is_raft {
                    self.after(distance_ms + second, Event::Message { from, to, message: copy });
                }
            }
        }
    }

    pub(super) fn receive(
        &mut self,
        from: MemberId,
        to: MemberId,
        message: &Bytes,
    ) -> Result<(), Violation> {
        let is_past_the_cut = self.settings.network.drains_after_cut && to < from;
        if self.network.is_cut(from, to) && !is_past_the_cut {
            // What is on its way is lost as well.
            return Ok(());
        }
        match PeerMessage::decode(message).map_err(|error| error.to_string())? {
            message if self.is_displaced(to) => self.receive_at_impostor(from, message),
            PeerMessage::Consensus(ToConsensus::Commands(commands))
                if self.happens(Fault::NewerMessage, 50) =>
            {
                self.reject_for_newer_reason(to, &commands);
                Ok(())
            }
            PeerMessage::Consensus(content) => {
                let before = self.members.get(&to).and_then(|member| member.running.as_ref());
                let before = before.map(|running| Backlog::of(&running.consensus));
                self.consensus(to, ConsensusInput::Peer { from, message: content })?;
                let after = self.members.get(&to).and_then(|member| member.running.as_ref());
                let (Some(before), Some(after)) = (before, after) else { return Ok(()) };
                before.check(to, &after.consensus, &after.limits)
            }
            PeerMessage::Applier(message) => {
                let Some(member) = self.members.get_mut(&to) else { return Ok(()) };
                let Some(running) = &mut member.running else { return Ok(()) };
                running.applier_inbox.push_back(ApplierInput::Peer { from, message });
                let run = Run { member: to, run: member.run };
                self.schedule_applier(run);
                Ok(())
            }
            PeerMessage::Traced(_) | PeerMessage::FreeMemory(_) => Ok(()),
        }
    }
}

/// How often a member uses its disk to carry out an output.
fn disk_calls(output: &ConsensusOutput) -> usize {
    match output {
        ConsensusOutput::Install { .. } => 100,
        ConsensusOutput::Append(_)
        | ConsensusOutput::Release { .. }
        | ConsensusOutput::Discard { .. } => 1,
        _ => 0,
    }
}

/// Outputs that would hide all others in a log.
fn is_frequent(output: &ConsensusOutput) -> bool {
    use ConsensusOutput as O;
    matches!(
        output,
        O::Append(_) | O::Apply(_) | O::Send { .. } | O::ReadAt { .. } | O::RaftStatus(_)
    )
}
