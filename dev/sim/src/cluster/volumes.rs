//! Members lose their volumes, and must repair themselves while clients work and other faults happen.
//!
//! | the member starts with | it is fenced by |
//! |---|---|
//! | an empty volume | its startup |
//! | an older copy | the handshake of a member that knows better |
//! | the volume that it has lost before | a member that has registered another one since; otherwise it only was down |
//!
//! At most a minority of the voters is affected at a time, so all checks of the cluster hold throughout. [`restores`](super::restores)
//! has the cases beyond that. The operator lifts the budget, and empties a volume that is too old to prove its history.

use std::collections::{BTreeMap, BTreeSet};

use replication::consensus::join;
use replication::messages::ConsensusInput;
use replication::repair::{Directory, Wait};
use replication::roster::Handshake;
use state::MemberId;
use state::command::Operation;
use state::repair::{AllowRepair, Cause, DirectoryId, Repairs};
use state::terms::TermId;

use super::member::Member;
use super::report::{Fault, Rare};
use super::settings::{CLUSTER, config};
use super::{Cluster, Event};
use crate::checks::Violation;
use crate::checks::durability::DurableLog;

/// The request of a directory that has gone may still be admitted for so long: a late message, and an election timeout.
const LATE_REQUEST_MS: u64 = 6_000;
/// How often the operator looks at the repairs.
const OPERATOR_MS: u64 = 700;

#[derive(Default)]
pub(super) struct Volumes {
    /// The members that may need a repair, and the time from which they may count as whole again.
    affected: BTreeMap<MemberId, u64>,
    lost: BTreeMap<MemberId, Volume>,
    copies: BTreeMap<MemberId, Volume>,
    /// What exposes an older copy. It arrives first after each startup: a copy that nobody exposes can lose data.
    proofs: BTreeMap<MemberId, (MemberId, Handshake)>,
    /// One entry for each time that the operator has lifted the budget.
    allowed: Vec<u64>,
}

struct Volume {
    files: Member,
    log: DurableLog,
    last_index: u64,
}

impl Cluster {
    /// Takes a copy of the volume of a running member, or replaces that volume.
    pub(super) fn change_volume(&mut self, id: MemberId) -> Result<(), Violation> {
        let affected: BTreeSet<_> = self.volumes.affected.keys().chain([&id]).collect();
        let is_minority = affected.len() as u64 * 2 < self.settings.members;
        let are_registered = self.members.values().all(|it| it.directory != Directory::default());
        let is_registered = self.is_whole(id) || self.volumes.affected.contains_key(&id);
        if !(is_minority && are_registered && is_registered)
            || self.volumes.proofs.contains_key(&id)
        {
            return Ok(());
        }
        let last = self.members[&id].running.as_ref().expect("it runs").consensus.last_entry();
        let files = self.members[&id].copy(&mut self.rng)?;
        let present = Volume { files, log: self.durability.copy(id), last_index: last.index.0 };
        let mut whole_ms = self.now_ms;
        let other = match self.rng.u8(..3) {
            0 => Some(self.empty_volume(id)),
            1 => self.exposed_copy(id),
            _ => self.volumes.lost.remove(&id).inspect(|_| whole_ms += LATE_REQUEST_MS),
        };
        let Some(other) = other else {
            if self.is_whole(id) {
                self.volumes.copies.entry(id).or_insert(present);
            }
            return Ok(());
        };
        self.report.faults.add(Fault::LostVolume);
        self.mount(id, other, whole_ms);
        self.volumes.lost.insert(id, present);
        Ok(())
    }

    fn mount(&mut self, id: MemberId, Volume { mut files, log, .. }: Volume, whole_ms: u64) {
        self.crash(id, true);
        (files.run, files.clock, files.pauses) = {
            let old = &self.members[&id];
            (old.run, old.clock, old.pauses)
        };
        self.members.insert(id, files);
        self.durability.replace_disk(id, log);
        self.volumes
            .affected
            .insert(id, whole_ms.max(self.now_ms + 2 * self.settings.network.late_ms));
    }

    /// A survivor of a recovery sets its files aside.
    pub(super) fn start_over(
        &mut self,
        id: MemberId,
        directory: DirectoryId,
    ) -> Result<(), Violation> {
        if !self.events.values().any(|event| matches!(event, Event::Repairs)) {
            self.after(OPERATOR_MS, Event::Repairs);
        }
        let mut empty = self.empty_volume(id);
        empty.files.directory.id = directory;
        self.mount(id, empty, self.now_ms);
        self.start(id)
    }

    fn empty_volume(&mut self, id: MemberId) -> Volume {
        let config = config(CLUSTER, id, &mut self.rng);
        let mut files = Member::new(&config, join(&config, 99), 0, &mut self.rng);
        files.directory = Directory::fenced(Cause::Empty);
        Volume { files, log: DurableLog::default(), last_index: 0 }
    }

    /// An older copy, if the leader knows that the member had more.
    fn exposed_copy(&mut self, id: MemberId) -> Option<Volume> {
        let leader =
            self.leader().filter(|leader| *leader != id && leader.0 <= self.settings.members)?;
        let (handshake, copy) =
            (self.members[&leader].handshake(id), self.volumes.copies.get(&id)?);
        if handshake.directory != Some(copy.files.directory.id) {
            self.volumes.copies.remove(&id);
            return None;
        }
        // A power cut may bring back entries that a write in flight was about to replace.
        handshake.known.filter(|known| known.0 > copy.last_index.max(copy.log.last()))?;
        self.volumes.proofs.insert(id, (leader, handshake));
        self.volumes.copies.remove(&id)
    }

    /// The first input of a member that has just started with an older copy.
    pub(super) fn expose_copy(&mut self, id: MemberId) {
        if let Some(&(from, handshake)) = self.volumes.proofs.get(&id)
            && let Some(running) = &mut self.member(id).running
        {
            running.consensus_inbox.push_back(ConsensusInput::Connected { from, handshake });
        }
    }

    pub(super) fn save_directory(&mut self, id: MemberId, new: Directory) -> Result<(), Violation> {
        let old = std::mem::replace(&mut self.member(id).directory, new);
        match (old.fence, new.fence) {
            (_, Some(_)) if !self.volumes.affected.contains_key(&id) => {
                return Err(format!("{id} is fenced although it has lost nothing"));
            }
            (_, Some(_)) => drop(self.volumes.proofs.remove(&id)),
            (Some(Cause::Empty), None) => self.report.rare.add(Rare::EmptyRepaired),
            (Some(_), None) => self.report.rare.add(Rare::OutdatedRepaired),
            (None, None) => {}
        }
        Ok(())
    }

    /// The operator checks the budget, and lifts it sooner or later.
    pub(super) fn operate_repairs(&mut self) -> Result<(), Violation> {
        self.after(OPERATOR_MS, Event::Repairs);
        let mut affected = std::mem::take(&mut self.volumes.affected);
        affected.retain(|id, whole_ms| self.now_ms < *whole_ms || !self.is_whole(*id));
        self.volumes.affected = affected;
        if let Some(&id) = self.volumes.affected.keys().find(|id| self.is_unprovable(**id)) {
            let empty = self.empty_volume(id);
            self.mount(id, empty, self.now_ms);
        }
        let (Some(leader), Some(repairs)) = (self.leader(), self.newest_repairs()) else {
            return Ok(());
        };
        check_budget(repairs, &self.volumes.allowed, self.settings.members)?;
        let over_budget = repairs.over_budget.keys().next().copied();
        let Some(member) = over_budget.filter(|_| self.rng.bool()) else { return Ok(()) };
        self.report.rare.add(Rare::BudgetLifted);
        self.volumes.allowed.push(member);
        self.propose(leader, Operation::AllowRepair(AllowRepair { member }), None)
    }

    /// Whether a member has returned with a volume that had only begun to catch up, and has no term with an id.
    fn is_unprovable(&self, id: MemberId) -> bool {
        self.members[&id].running.as_ref().is_some_and(|running| {
            let state = running.applier.state();
            running.consensus.repair_status().wait == Some(Wait::Unproved)
                && state.tables().terms.id_at(state.applied()) == TermId::MISSING
        })
    }

    /// The table of a leader that has applied all that is committed, in its own term.
    fn newest_repairs(&self) -> Option<&Repairs> {
        let running = self.members[&self.leader()?].running.as_ref()?;
        let state = running.applier.state();
        let is_newest = state.applied().0 == self.committed.last()
            && state.applied_term() == running.status.term;
        is_newest.then(|| &*state.tables().repairs)
    }

    /// Whether a member votes with its registered directory, and its last repair has ended.
    fn is_whole(&self, id: MemberId) -> bool {
        let Directory { id: directory, registered_at, .. } = self.members[&id].directory;
        let is_registered = |repairs: &Repairs| {
            repairs.registration(id).is_some_and(|it| it.directory == directory.0)
                && repairs.under_way(id).is_none()
        };
        registered_at.0 != 0
            && !self.volumes.proofs.contains_key(&id)
            && self.newest_repairs().is_some_and(is_registered)
    }

    /// A recovery may have removed a member before it counted as whole again.
    pub(super) fn are_repairs_complete(&self) -> bool {
        !self.present_members().any(|member| self.volumes.affected.contains_key(&member.id))
    }

    pub(super) fn may_be_outdated(&self, id: MemberId) -> bool {
        self.volumes.affected.contains_key(&id)
    }
}

/// Checks the repairs of a run, which is shorter than a day.
fn check_budget(repairs: &Repairs, allowed: &[u64], voters: u64) -> Result<(), Violation> {
    let unaided = repairs.recent.iter().filter(|it| {
        !it.is_exempt
            && !matches!(it.cause(), Cause::Requested | Cause::NoRoom)
            && !allowed.contains(&it.member)
    });
    let members: Vec<u64> = unaided.filter(|it| it.member <= voters).map(|it| it.member).collect();
    let distinct: BTreeSet<&u64> = members.iter().collect();
    let is_frequent = |one: &&u64| members.iter().filter(|other| other == one).count() > 3;
    if distinct.len() as u64 * 2 >= voters || distinct.iter().any(is_frequent) {
        return Err(format!("the voters {members:?} of {voters} were repaired without a person"));
    }
    Ok(())
}

#[test]
fn repairs_beyond_the_budget_are_found() {
    let check = |members: &[u64], allowed: &[u64]| {
        let mut repairs = Repairs::default();
        repairs.recent.extend(
            members.iter().map(|&member| state::repair::Repair { member, ..Default::default() }),
        );
        check_budget(&repairs, allowed, 3).is_ok()
    };
    assert!(check(&[1, 1, 1, 4], &[]) && check(&[1, 2], &[2]));
    assert!(!check(&[1, 2], &[]) && !check(&[1, 1, 1, 1], &[]));
}
