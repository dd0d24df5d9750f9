//! What clients were told, and the one list of the losses that the design accepts.
//!
//! Each member is on a *side*. A side splits off only when a leader is elected under an [`Accepted`] condition. Within a side, every read
//! has every write. Even a new side must have all that a running member of the old one had, unless the operator has overruled that member.

use std::collections::{BTreeMap, BTreeSet};

use super::machine::{Machine, Volume, name};
use super::site::Site;
use crate::checks::Violation;

pub(super) type Keys = BTreeSet<u64>;

/// How a read can lack an acknowledged write. Each names the section of `docs/repair.md` or of `docs/design` that has its rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Accepted {
    /// "Old copies": one that no running member can expose passes for a member that was down.
    OldCopyUnexposed,
    /// "Without a quorum": all members have responded, and have continued from the newest log.
    Resumed,
    /// "The function": with `new`, a majority bootstraps if nobody with data responds.
    MajorityBootstraps,
    /// "Most members are lost": `recover` continues from the newest member that responds.
    Recovered,
    /// "Repair a cluster": a restore loses the writes after the backup.
    Restored,
    /// "Most members are lost": `--force-new-cluster` continues from the member that the operator has chosen.
    Forced,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SideId(usize);

#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// For each side, the keys that it must have, and why it has split off.
    sides: BTreeMap<SideId, (Keys, Option<Accepted>)>,
    acknowledged: Keys,
    /// What a member has set aside, and so kept, for a side that has split off.
    set_aside: Keys,
    /// What the members had that responded to the last `recover`.
    surveyed: Keys,
}

impl Site {
    /// After a turn of a running member.
    pub(super) fn observe(&mut self, at: usize, is_elected: bool, has_applied: bool) {
        if is_elected {
            self.split(at);
        }
        let running = self.machines[at].running().expect("it runs");
        if running.consensus.repair_status().is_fenced {
            self.volume(at).excuse.take_if(|it| *it != Accepted::Recovered);
        }
        let running = self.machines[at].running().expect("it runs");

        let leader = running
            .status
            .leader
            .and_then(|id| self.listener_of(id))
            .map(|at| &self.machines[at])
            .filter(|it| it.leads());
        // A member without its state applies nothing, and still takes the entries of its leader.
        let has_log = leader
            .and_then(Machine::running)
            .is_some_and(|it| it.status.committed == running.status.committed);
        if !(has_applied
            || has_log && self.machines[at].active().is_some_and(|it| it.member.lost.is_some()))
        {
            return;
        }
        let (side, keys) = (leader.and_then(Machine::active).map(|it| it.side), running.keys());
        let has_all = side.is_some_and(|side| {
            self.ledger.sides.get(&side).is_none_or(|(due, _)| due.is_subset(&keys))
        });
        let volume = self.volume(at);
        volume.side = side.unwrap_or(volume.side);
        volume.excuse.take_if(|_| has_all);
        volume.keys.extend(keys);
        volume.record_peers();
    }

    fn split(&mut self, leader: usize) {
        let own = self.machines[leader].active().expect("it leads");
        let members = || {
            self.machines
                .iter()
                .enumerate()
                .filter(|(at, it)| it.slot == *at)
                .filter_map(|(_, it)| it.active())
        };
        let voters = own.member.running.as_ref().expect("it leads").consensus.position().voters;
        let votes =
            |it: &&Volume| voters.contains(&it.member.id.0) && it.member.directory.fence.is_none();
        let has_resumed = own.member.directory.fence.is_some()
            || members().filter(votes).count() * 2 <= voters.len();
        let old_copy =
            members().filter_map(|it| it.excuse).find(|it| *it == Accepted::OldCopyUnexposed);
        let Some(cause) = own.excuse.or(has_resumed.then_some(Accepted::Resumed)).or(old_copy)
        else {
            return;
        };
        let due = match cause {
            Accepted::OldCopyUnexposed | Accepted::Resumed => self.keys_of_side(own),
            Accepted::Recovered => self.ledger.surveyed.clone(),
            Accepted::Forced | Accepted::Restored | Accepted::MajorityBootstraps => Keys::new(),
        };
        let side = SideId(self.ledger.sides.len() + 1);
        tracing::debug!(?cause, ?side, "split");
        self.ledger.sides.insert(side, (due, Some(cause)));
        let volume = self.volume(leader);
        (volume.side, volume.excuse) = (side, None);
    }

    /// What the running members on the side of this one have. Before its first leader, only the
    /// cluster id tells a restored member from one that has bootstrapped.
    fn keys_of_side(&self, own: &Volume) -> Keys {
        let is_on_side =
            |it: &Volume| it.side == own.side && it.member.cluster == own.member.cluster;
        let members = self
            .machines
            .iter()
            .enumerate()
            .filter(|(at, it)| it.slot == *at && it.active().is_some_and(is_on_side));
        members.filter_map(|(_, it)| it.running()).flat_map(|it| it.keys()).collect()
    }

    /// A recovery is planned from this machine.
    pub(super) fn note_survey(&mut self, source: usize) {
        self.volume(source).excuse = Some(Accepted::Recovered);
        self.ledger.surveyed =
            self.keys_of_side(self.machines[source].active().expect("it has responded"));
    }

    /// A member sets its files aside.
    pub(super) fn note_move(&mut self, at: usize) {
        if self.ledger.sides.len() > 1 {
            let keys = self.volume(at).keys.clone();
            self.ledger.set_aside.extend(keys);
        }
    }

    pub(super) fn has_split(&self, cause: Accepted) -> bool {
        self.ledger.sides.values().any(|(_, it)| *it == Some(cause))
    }

    pub(super) fn acknowledge(&mut self, at: usize, key: u64) {
        let side = self.volume(at).side;
        self.ledger.sides.entry(side).or_default().0.insert(key);
        self.ledger.acknowledged.insert(key);
    }

    /// After a read barrier, which has begun with the ledger `before`.
    pub(super) fn check_read(&mut self, at: usize, before: &Ledger) -> Result<(), Violation> {
        let running = self.machines[at].running().expect("it has passed a barrier");
        // A leader that removes itself may have stopped since it confirmed the read.
        let leader = running.status.leader.and_then(|id| self.listener_of(id));
        let leader = leader.and_then(|at| self.machines[at].volume.as_ref());
        let (keys, side) = (running.keys(), leader.expect("it has confirmed the read").side);
        if let Some(key) = before.sides.get(&side).and_then(|(due, _)| due.difference(&keys).next())
        {
            return Err(format!("a linearizable read at {} lacks the write {key}", name(at)));
        }
        self.ledger.sides.entry(side).or_default().0.extend(&keys);
        if !before.acknowledged.is_subset(&keys) {
            // The first side has split off from nothing.
            self.report
                .accepted
                .extend(self.ledger.sides.values().skip(1).filter_map(|(_, cause)| *cause));
        }
        Ok(())
    }

    /// A member that votes without its state must expose every old copy that it would with it.
    pub(super) fn check_progress(&self, at: usize) -> Result<(), Violation> {
        let volume = self.machines[at].active().filter(|it| it.member.lost.is_some());
        let reports = volume.and_then(|it| it.last_report.as_ref().zip(it.member.report()));
        let Some((before, now)) = reports else { return Ok(()) };

        for row in &now.members {
            let id = row.member_id();
            if before.directories.get(&id) == now.directories.get(&id)
                && before.member(id).is_some_and(|it| it.applied > row.applied)
            {
                return Err(format!("{} has forgotten how far {id} has been", name(at)));
            }
        }
        Ok(())
    }

    /// Only a voter deletes its last state, and only if two others have it.
    pub(super) fn check_deletion(&self, at: usize, keys: &Keys) -> Result<(), Violation> {
        let own = self.machines[at].volume.as_ref().expect("it has files");
        // The membership of a member without its state may be old.
        let mut leaders = self.machines.iter().filter(|it| it.leads()).filter_map(Machine::running);
        let is_standby =
            leaders.any(|it| it.consensus.position().learners.contains(&own.member.id.0));
        let others = self
            .machines
            .iter()
            .filter(|it| it.slot != self.machines[at].slot)
            .filter_map(|it| it.volume.as_ref());
        // What an accepted split has lost is not due.
        let is_due = |key: &u64, side| {
            side == own.side
                || self.ledger.sides.get(&side).is_some_and(|(due, _)| due.contains(key))
        };
        let copies = others
            .filter(|it| {
                it.is_sound() && !keys.difference(&it.keys).any(|key| is_due(key, it.side))
            })
            .count();
        match is_standby || copies < 2 {
            true => Err(format!(
                "{} deletes a state that may be needed: it has {copies} other copies",
                name(at)
            )),
            false => Ok(()),
        }
    }

    /// The writes that a member with a sound log and state has.
    pub(super) fn surviving_keys(&self) -> Keys {
        let members = self
            .machines
            .iter()
            .enumerate()
            .filter(|(at, it)| it.slot == *at)
            .filter_map(|(_, it)| it.volume.as_ref().or(it.absent_volume.as_ref()));
        members.filter(|it| it.is_sound()).flat_map(|it| it.keys.clone()).collect()
    }

    pub(super) fn check_survived(&self, survived: &Keys) -> Result<(), Violation> {
        let keys = self.machines[0].running().expect("all serve").keys();
        match survived
            .difference(&keys)
            .find(|key| !self.has_given_up_writes && !self.ledger.set_aside.contains(key))
        {
            Some(key) => Err(format!("the write {key} had survived, and the advice has lost it")),
            None => Ok(()),
        }
    }
}
