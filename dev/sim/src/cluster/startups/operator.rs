//! The commands of an operator, who knows only what the members say.

use std::collections::BTreeSet;
use std::sync::Arc;

use replication::messages::{ApplierInput, ConsensusInput, Query};
use replication::recovery::{NotRecoverable, Position, Procedure, Step, plan};
use replication::repair::Wait;
use start_plan::{InitialState, Remedy};
use state::command::{Operation, Principal, RaiseLevel};
use state::members::{Member as MemberRow, MemberChange};
use state::recovery::Recovery;
use state::repair::{AllowRepair, Cause};
use state::{ClusterId, FormatLevel, KeyspaceId, MemberId};

use super::machine::{Machine, Process, Room, url};
use super::site::Site;
use crate::checks::Violation;
use crate::cluster::settings::HEARTBEAT_MS;

/// So often the operator reads the advice.
const ROUNDS_MAX: usize = 12;
const READ_TICKS: usize = 20;

/// What an operator does at night, without having read the advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    Recover,
    ForceNewCluster,
    Restore,
    RemoveAndAdd,
    /// Removes a member, and opens a place for it again. Its volume stays.
    MemberApply,
}

impl Act {
    pub const ALL: [Act; 5] =
        [Act::Recover, Act::ForceNewCluster, Act::Restore, Act::RemoveAndAdd, Act::MemberApply];
}

impl Site {
    pub(super) fn act(&mut self, act: Act) -> Result<(), Violation> {
        let at = self.rng.usize(..self.founders);
        tracing::debug!(at_ms = self.now_ms, machine = at + 1, ?act);
        match act {
            Act::Recover => self.has_given_up_writes |= self.recover()?.is_ok(),
            Act::ForceNewCluster if !matches!(self.machines[at].process, Process::Off) => {
                self.machines[at].is_forced = true;
                self.machines[at].restart();
            }
            Act::ForceNewCluster => {}
            Act::Restore => self.restore_all()?,
            Act::RemoveAndAdd | Act::MemberApply => {
                self.has_given_up_writes |= self.replace(at, act == Act::RemoveAndAdd)?
            }
        }
        Ok(())
    }

    /// What a leader and the operator do regularly: publish its URLs, raise the format level, and promote the members that were added.
    pub(super) fn look_after(&mut self, at: usize) -> Result<(), Violation> {
        let Some(running) = self.machines[at].running().filter(|it| it.status.is_leader) else {
            return Ok(());
        };
        let tables = running.applier.state().tables();
        let member = self.machines[at].active().expect("it leads").member.publish();
        if tables.members.get(MemberId(member.member)).is_some_and(|own| own.client_urls.is_empty())
        {
            return self.propose(at, Operation::Publish(member), None);
        }
        let runs = |row: &MemberRow| {
            let other = self.listener_of(row.member_id()).and_then(|at| self.machines[at].active());
            other.is_some_and(|it| {
                it.member.id == row.member_id() && Some(it.member.cluster) == self.cluster_at(at)
            })
        };
        let all_run = tables.members.iter().all(runs);
        let learner =
            tables.members.iter().find(|it| it.is_learner && !it.is_standby && it.has_started());
        match learner.map(MemberRow::member_id) {
            Some(id) => self.change(at, MemberChange::Promote(id)),
            None if self.finalizes && all_run && tables.format_level < FormatLevel::HIGHEST => self
                .propose(
                    at,
                    Operation::RaiseLevel(RaiseLevel { level: FormatLevel::HIGHEST.0 }),
                    None,
                ),
            None => Ok(()),
        }
    }

    /// Whether all machines are members of one cluster, serve, and need nothing.
    pub(super) fn is_healthy(&mut self) -> Result<bool, Violation> {
        let is_whole = |machine: &Machine| {
            machine.active().zip(machine.running()).is_some_and(|(volume, it)| {
                let is_registered = volume.member.directory.registered_at.0 != 0 || !self.finalizes;
                it.consensus.repair_status() == Default::default() && is_registered
            })
        };
        let leaders = self.machines.iter().filter(|it| it.leads()).count();
        Ok(leaders == 1
            && self.machines.iter().all(is_whole)
            && self.serving()?.len() == self.machines.len())
    }

    pub(super) fn follow_advice(&mut self) -> Result<(), Violation> {
        for _ in 0..ROUNDS_MAX {
            if self.settle(Site::is_healthy)? {
                return Ok(());
            }
            // A finding stays in the log, even if the probes show it only now and then.
            let mut advice = BTreeSet::new();
            for _ in 0..READ_TICKS {
                self.pass(1)?;
                advice.extend(
                    self.machines
                        .iter()
                        .enumerate()
                        .filter_map(|(at, it)| Some((it.remedy()?, at))),
                );
            }
            tracing::debug!(?advice, "{self}");
            // What destroys nothing comes first.
            let mut has_acted = self.start_all();
            for (remedy, at) in &advice {
                has_acted |= self.apply_harmless(*remedy, *at)?;
            }
            has_acted = has_acted || self.has_two_clusters() && self.choose_history()?;
            for (remedy, at) in advice.iter().rev() {
                has_acted = has_acted || self.apply_costly(*remedy, *at)?;
            }
            if !has_acted && !self.is_healthy()? && !self.choose_between_leaders()? {
                return Err("the advice of the members does not lead out".to_owned());
            }
        }
        Err("the advice of the members has no end".to_owned())
    }

    fn apply_harmless(&mut self, remedy: Remedy, at: usize) -> Result<bool, Violation> {
        match (remedy, self.leader()?) {
            (Remedy::Mount | Remedy::MakeWritable | Remedy::CorrectSettings, _)
                if self.machines[at].lacks_mount() =>
            {
                self.mount(at)
            }
            (Remedy::AddSpace, _) if self.machines[at].room != Room::Plenty => {
                self.machines[at].room = Room::Plenty
            }
            (Remedy::AllowRepair, Some(leader)) => {
                let members = self.members_at(leader, at);
                members.into_iter().try_for_each(|it| {
                    self.propose(
                        leader,
                        Operation::AllowRepair(AllowRepair { member: it.id }),
                        None,
                    )
                })?;
            }
            // "The log is lost", and the operator finds out why.
            _ if self.machines[at].waiting().is_some() && self.machines[at].lacks_mount() => {
                self.mount(at)
            }
            _ => return Ok(false),
        }
        self.report.remedies.insert(remedy);
        Ok(true)
    }

    fn apply_costly(&mut self, remedy: Remedy, at: usize) -> Result<bool, Violation> {
        let has_acted = match remedy {
            Remedy::StartOthers => self.recover_as_advised()?,
            Remedy::ChooseHistory => self.choose_history()?,
            Remedy::RestoreOthers if self.rng.bool() => self.restore_all().map(|()| true)?,
            Remedy::RestoreOthers => {
                self.machines[at].wipe();
                true
            }
            Remedy::RecoverWithout => self.recover_without(at)?,
            Remedy::Mount => self.replace_log_disk(at)?,
            Remedy::Join => {
                self.machines[at].state = InitialState::Existing;
                self.machines[at].restart();
                true
            }
            Remedy::OpenPlace => self.replace(at, false)?,
            Remedy::Salvage if self.surviving_keys().is_empty() => {
                self.restore_all().map(|()| true)?
            }
            Remedy::Replace | Remedy::Salvage | Remedy::CorrectSettings => {
                self.replace(at, true)?
            }
            Remedy::Rejoin => {
                self.machines[at].restart();
                self.machines[at].listed = (0..self.machines.len()).collect();
                !std::mem::replace(&mut self.machines[at].rejoins, true)
            }
            Remedy::Patience
            | Remedy::MakeWritable
            | Remedy::AllowRepair
            | Remedy::AddSpace
            | Remedy::StopClone => false,
        };
        self.report.remedies.extend(has_acted.then_some(remedy));
        Ok(has_acted)
    }

    /// The directory goes only if there is a leader. A restore stands in for the salvage.
    fn replace_log_disk(&mut self, at: usize) -> Result<bool, Violation> {
        if self.machines[at].lacks_mount() {
            self.mount(at);
        } else if self.leader()?.is_some() {
            self.machines[at].wipe();
        } else {
            return self.recover_without(at);
        }
        Ok(true)
    }

    /// Members log `cluster ID mismatch` if another cluster runs at the URL of a peer.
    fn has_two_clusters(&self) -> bool {
        let volumes = self.machines.iter().filter_map(|it| it.volume.as_ref());
        volumes.map(|it| it.member.cluster).collect::<BTreeSet<_>>().len() > 1
    }

    /// The machine that has the most of the first writes.
    fn best_machine(&self) -> Option<usize> {
        let rank = |at: &usize| {
            let volume = self.machines[*at].volume.as_ref().filter(|it| it.is_sound())?;
            Some((
                volume.keys.iter().take_while(|key| **key <= self.keys_before_night).count(),
                volume.keys.len(),
            ))
        };
        (0..self.machines.len()).filter(|at| rank(at).is_some()).max_by_key(rank)
    }

    /// After `--force-new-cluster`, both clusters may have a quorum.
    fn choose_between_leaders(&mut self) -> Result<bool, Violation> {
        let serving = self.serving()?;
        let has_chosen = serving.iter().filter(|at| self.machines[**at].leads()).count() > 1
            && self.choose_history()?;
        // With `new`, the emptied ones would form their own cluster again.
        for machine in self.machines.iter_mut().filter(|it| has_chosen && it.volume.is_none()) {
            if machine.state == InitialState::New {
                machine.state = InitialState::Existing;
            }
        }
        Ok(has_chosen)
    }

    /// Keeps the history that has the most of the first writes, and empties the members that say that they have another one.
    fn choose_history(&mut self) -> Result<bool, Violation> {
        let Some(best) = self.best_machine() else { return Ok(false) };
        let side = self.volume(best).side;
        let cluster = self.volume(best).member.cluster;
        let is_other = |machine: &Machine| {
            let has_other_side = machine.volume.as_ref().is_some_and(|it| {
                it.member.cluster != cluster
                    || it.side != side && it.member.directory.fence != Some(Cause::Empty)
            });
            // It asks for that itself.
            let is_unproved = machine
                .running()
                .is_none_or(|it| it.consensus.repair_status().wait == Some(Wait::Unproved));
            has_other_side || is_unproved && machine.remedy() == Some(Remedy::ChooseHistory)
        };
        let others: Vec<_> = (0..self.machines.len())
            .filter(|at| *at != best && is_other(&self.machines[*at]))
            .collect();
        if others.iter().all(|at| matches!(self.machines[*at].process, Process::Off)) {
            return Ok(false);
        }
        others.iter().for_each(|at| self.machines[*at].end(Process::Off));

        let all: Vec<_> = (0..self.machines.len()).collect();
        // Otherwise the emptied ones would not ask a standby.
        self.machines
            .iter_mut()
            .filter(|it| it.state == InitialState::Auto)
            .for_each(|it| it.listed.clone_from(&all));
        if self.machines[best].running().is_none() {
            // Only a former member has that history.
            self.machines[best].is_forced = true;
            self.machines[best].restart();
        }

        // No directory goes before the chosen history has a leader.
        let has_leader = |site: &mut Site| Ok(site.leader()?.is_some());
        for _ in 0..self.machines.len() {
            if self.settle(has_leader)? {
                others.iter().for_each(|at| self.machines[*at].wipe());
                break;
            }
            self.recover_as_advised()?;
        }
        Ok(true)
    }

    fn restore_all(&mut self) -> Result<(), Violation> {
        self.machines.truncate(self.founders);
        for at in 0..self.founders {
            self.restore(at)?;
            self.machines[at].listed = (0..self.founders).collect();
            self.machines[at].restart();
        }
        (self.has_given_up_writes, self.stand_in) = (true, None);
        Ok(())
    }

    fn members_at(&self, leader: usize, slot: usize) -> Vec<MemberRow> {
        let tables = self.machines[leader].running().map(|it| it.applier.state().tables());
        tables
            .iter()
            .flat_map(|it| it.members.iter())
            .filter(|it| it.peer_urls == [url(slot)])
            .cloned()
            .collect()
    }

    /// Removes the member in this slot, and adds another one. Returns whether a leader has taken the commands.
    pub(super) fn replace(&mut self, at: usize, wipes: bool) -> Result<bool, Violation> {
        let Some(leader) = self.leader()?.filter(|leader| *leader != at) else { return Ok(false) };
        // The server refuses a removal that would cost the quorum.
        let (serving, position) = (
            self.serving()?,
            self.machines[leader].running().expect("it leads").consensus.position(),
        );
        let others: Vec<_> = position
            .voters
            .iter()
            .filter_map(|id| self.listener_of(MemberId(*id)))
            .filter(|other| *other != at)
            .collect();
        if others.iter().filter(|other| serving.contains(other)).count() * 2 <= others.len() {
            return Ok(false);
        }
        for old in self.members_at(leader, at) {
            self.change(leader, MemberChange::Remove(old.member_id()))?;
        }
        self.pass(3)?;
        self.add(leader, at, at >= self.founders)?;
        let listed = (0..self.machines.len())
            .filter(|slot| !self.members_at(leader, *slot).is_empty() || *slot == at)
            .collect();
        let machine = &mut self.machines[at];
        machine.listed = listed;
        if machine.state != InitialState::Auto {
            (machine.state, machine.rejoins) = (InitialState::Existing, false);
        }
        if wipes && !matches!(machine.process, Process::Off) {
            machine.wipe();
        }
        Ok(true)
    }

    /// Adds a learner in this slot, unless it has a member that has not started.
    pub(super) fn add(
        &mut self,
        at: usize,
        slot: usize,
        is_standby: bool,
    ) -> Result<(), Violation> {
        if self.members_at(at, slot).is_empty() {
            let id = 100 + self.added.len() as u64;
            self.added.insert(MemberId(id), slot);
            let is_place = self.machines[slot].state == InitialState::Auto;
            self.change(
                at,
                MemberChange::Add(MemberRow {
                    id,
                    peer_urls: vec![url(slot)],
                    is_learner: true,
                    is_standby,
                    is_place,
                    ..MemberRow::default()
                }),
            )?;
        }
        Ok(())
    }

    fn change(&mut self, at: usize, change: MemberChange) -> Result<(), Violation> {
        let leader = self.machines[at].running().and_then(|it| self.listener_of(it.status.leader?));
        let Some(at) = leader.filter(|at| self.machines[*at].leads()) else { return Ok(()) };
        tracing::debug!(at_ms = self.now_ms, ?change);
        let running = self.volume(at).member.running.as_mut().expect("it leads");
        let (request, query) = (running.next_request(), Query::ChangeMember(change));
        running.applier_inbox.push_back(ApplierInput::Query {
            request,
            principal: Principal::Member,
            query,
        });
        self.drive(at, ConsensusInput::Tick)
    }

    /// `recover` names the members that it has lost, and the source of an expired attempt says that it must be replaced.
    fn replace_stray(&mut self) -> Result<bool, Violation> {
        let Some(leader) = self.leader()? else { return Ok(false) };
        let lineage = |at: usize| self.machines[at].running().map(|it| it.status.term.lineage());
        let is_stray =
            |at: &usize| self.members_at(leader, *at).is_empty() || lineage(*at) > lineage(leader);
        (0..self.machines.len()).find(is_stray).map_or(Ok(false), |at| self.replace(at, true))
    }

    fn recover_without(&mut self, at: usize) -> Result<bool, Violation> {
        self.machines[at].end(Process::Off);
        self.pass(15)?;
        self.recover_as_advised().map(|_| true)
    }

    /// Also does what a refusal says.
    fn recover_as_advised(&mut self) -> Result<bool, Violation> {
        if let Some(at) =
            self.machines.iter().position(|it| it.remedy() == Some(Remedy::RecoverWithout))
        {
            return self.recover_without(at);
        }
        Ok(match self.recover()? {
            Ok(()) => true,
            Err(NotRecoverable::OtherHistory(..)) => self.choose_history()?,
            Err(NotRecoverable::NoData) if self.surviving_keys().is_empty() => {
                self.restore_all().map(|()| true)?
            }
            Err(NotRecoverable::Installing(id) | NotRecoverable::Unreachable(id, _)) => {
                self.recover_without(self.listener_of(id).expect("it has responded"))?
            }
            Err(NotRecoverable::Unmounted(id)) => {
                self.replace_log_disk(self.listener_of(id).expect("it has responded"))?
            }
            Err(NotRecoverable::LeaderReachable(_)) => self.replace_stray()?,
            Err(_) => false,
        })
    }

    /// Runs `metastorectl recover`. An attempt that fails is no error here.
    pub(super) fn recover(&mut self) -> Result<Result<(), NotRecoverable>, Violation> {
        let all = || (0..self.machines.len()).filter(|at| self.machines[*at].slot == *at);
        // The survey reaches only the cluster of the member that the operator calls.
        let called =
            self.best_machine().into_iter().chain(all()).find_map(|at| self.cluster_at(at));
        let surveyed = all().filter(|at| self.cluster_at(*at) == called);
        let mut positions: Vec<_> = surveyed.filter_map(|at| self.position(at)).collect();
        let contacts: Vec<_> = positions.iter().map(|it| it.contact(true)).collect();
        for position in positions
            .iter_mut()
            .filter(|it| !it.voters.is_empty() || it.contacts.is_empty() && it.last > 0)
        {
            position.contacts =
                contacts.iter().copied().filter(|it| it.member != position.member).collect();
        }
        let planned = plan(&positions);
        tracing::debug!(at_ms = self.now_ms, ?planned, ?positions);
        let recovery = match planned {
            Ok(planned) => Recovery { bump: 1_000, ..planned },
            Err(refusal) => return Ok(Err(refusal)),
        };
        let source = self.listener_of(MemberId(recovery.source)).expect("it has responded");
        self.note_survey(source);
        let (mut procedure, begun_ms) = (Procedure::new(&recovery, 5 * HEARTBEAT_MS), self.now_ms);
        loop {
            let mut responses = Vec::new();
            for (id, step) in procedure.requests() {
                let Some(at) = self.listener_of(id).filter(|at| self.cluster_at(*at) == called)
                else {
                    continue;
                };
                step.into_iter().try_for_each(|step| self.take_step(at, step, &recovery))?;
                responses.extend(self.position(at));
            }
            if let Some(outcome) = procedure.take(self.now_ms - begun_ms, &responses) {
                tracing::debug!(at_ms = self.now_ms, ?outcome);
                return Ok(Ok(()));
            }
            self.pass(1)?;
        }
    }

    fn take_step(&mut self, at: usize, step: Step, recovery: &Recovery) -> Result<(), Violation> {
        if let Process::Starting(startup) = &mut self.machines[at].process {
            startup.plan = Some(recovery.clone());
        }
        let Some(running) = self.machines[at].running() else { return Ok(()) };
        let kept_revisions = [(KeyspaceId::DEFAULT.0, running.applier.state().revision().0)].into();
        self.drive(
            at,
            ConsensusInput::RecoveryStep(
                step,
                Arc::new(Recovery { kept_revisions, ..recovery.clone() }),
            ),
        )
    }

    fn cluster_at(&self, at: usize) -> Option<ClusterId> {
        match self.machines[at].waiting() {
            Some((_, waiting)) => waiting.member.map(|(cluster, _)| cluster),
            None => Some(self.machines[at].active()?.member.cluster),
        }
    }

    fn position(&self, at: usize) -> Option<Position> {
        match self.machines[at].waiting() {
            Some((startup, waiting)) => waiting
                .member
                .map(|_| waiting.position(startup.round.as_ref(), startup.plan.as_ref())),
            None => Some(self.machines[at].running()?.consensus.position()),
        }
    }
}
