//! A region or a majority is lost, and an operator recovers the others, while the usual faults go on.
//!
//! ```text
//! loss ─▶ `recover` ─▶ … again, give up, or another loss ─▶ faults end ─▶ the lost members return
//! ```
//!
//! The lost members are switched off, or go on behind a partition. [`epochs`](super::epochs) follows the histories that result.

use std::collections::BTreeSet;

use replication::recovery::plan;
use state::MemberId;
use state::command::{Operation, Put};
use state::members::MemberChange;
use state::recovery::Recovery;

use super::Cluster;
use super::report::{Fault, Rare};
use crate::checks::{Violation, isolation};

/// Attempts to recover while the faults go on.
const FAULTY_ATTEMPTS_MAX: usize = 6;
/// Attempts after them, and the time between two.
const HEALED_ATTEMPTS_MAX: usize = 30;
const HEALED_PAUSE_MS: u64 = 3_000;
/// Long enough to find a leader, and to miss it.
const CONTACT_MS: u64 = 1_200;
/// Time between two writes behind the partition.
const WRITE_MS: u64 = 100;

impl Cluster {
    pub(super) fn suffer_disaster(&mut self) -> Result<(), Violation> {
        self.lose_quorum();
        for _ in 0..self.rng.usize(2..=FAULTY_ATTEMPTS_MAX) {
            let pause_ms = self.rng.u64(500..2_500);
            self.run_both_sides(pause_ms)?;
            if let Some(is_done) = self.try_recovery()?
                && self.rng.bool()
            {
                if !is_done {
                    // The operator gives up, because the lost members have returned.
                    self.reconnect_lost()?;
                    self.run_both_sides(HEALED_PAUSE_MS)?;
                }
                self.run_both_sides(pause_ms)?;
                self.lose_quorum();
            }
        }
        let pause_ms = self.delay(2_000);
        self.run_both_sides(pause_ms)
    }

    fn lose_quorum(&mut self) {
        let mut reachable = self.reachable();
        self.rng.shuffle(&mut reachable);
        let Some(one) = self.leader().or(reachable.first().copied()) else { return };
        let is_near = |id: &MemberId| self.region_of(*id) == self.region_of(one);
        let mut lost: Vec<MemberId> = reachable.iter().copied().filter(is_near).collect();
        if lost.len() == reachable.len()
            || self.settings.regions.is_some_and(|it| it.spreads_founders)
        {
            let count = (reachable.len() / 2 + 1).min(reachable.len().saturating_sub(1));
            lost = reachable[..count].to_vec();
        }
        self.lose(&lost);
    }

    fn lose(&mut self, lost: &[MemberId]) {
        tracing::debug!(at_ms = self.now_ms, ?lost, "disaster");
        self.report.faults.add(Fault::Disaster);
        self.network.lost.extend(lost);
        if self.rng.bool() {
            lost.iter().for_each(|id| self.power_off(*id));
        }
    }

    /// The members that the operator can ask, if they run.
    pub(super) fn reachable(&self) -> Vec<MemberId> {
        let members = self.members.values().filter(|member| !member.is_retired);
        members.map(|member| member.id).filter(|id| !self.network.lost.contains(id)).collect()
    }

    /// Clients that nobody has fenced go on writing to the lost members.
    pub(super) fn run_both_sides(&mut self, duration_ms: u64) -> Result<(), Violation> {
        let end_ms = self.now_ms + duration_ms;
        while self.now_ms < end_ms {
            self.run_until(end_ms.min(self.now_ms + WRITE_MS))?;
            let lost = self.running().into_iter().filter(|id| self.network.lost.contains(id));
            if let Some(id) = self.rng.choice(lost.collect::<Vec<_>>()) {
                let keyspace = self.choose_keyspace(id);
                let value = isolation::value(keyspace, self.next_number());
                let put = Put { key: "unfenced".into(), value, ..Put::default() };
                self.propose(id, Operation::Put(put).in_keyspace(keyspace), None)?;
            }
        }
        Ok(())
    }

    /// The lost members may return between a plan and its execution.
    pub(super) fn disturb_plan(&mut self, recovery: &Recovery) -> Result<(), Violation> {
        if !self.is_healed && self.rng.u8(..8) == 0 {
            self.report.rare.add(Rare::HealedAfterPlan);
            self.reconnect_lost()?;
        } else if !self.is_healed && self.rng.u8(..3) == 0 {
            self.let_survivor_diverge(recovery)?;
        }
        let delay_ms = if self.rng.bool() { 0 } else { self.delay(500) };
        self.run_both_sides(delay_ms)
    }

    /// One survivor reaches the lost members for a moment, and may commit what the plan has not seen.
    fn let_survivor_diverge(&mut self, recovery: &Recovery) -> Result<(), Violation> {
        let other = recovery.survivors.keys().find(|id| **id != recovery.source);
        let Some(id) = other.copied().map(MemberId) else { return Ok(()) };
        self.network.lost.insert(id);
        self.run_both_sides(CONTACT_MS)?;
        self.network.lost.remove(&id);
        self.run_both_sides(CONTACT_MS)
    }

    /// A survivor crashes, or is lost as well.
    pub(super) fn disturb_recovery(&mut self, recovery: &Recovery) {
        if self.is_healed || self.rng.u8(..8) > 0 {
            return;
        }
        let any =
            *self.rng.choice(recovery.survivors.keys().collect::<Vec<_>>()).expect("the source");
        let id = MemberId(if self.rng.bool() { recovery.source } else { any });
        self.report.rare.add(Rare::RecoveryDisturbed);
        if self.rng.bool() && self.reachable().len() > 1 {
            self.lose(&[id]);
        } else if self.members[&id].running.is_some() {
            let is_power_cut = self.rng.bool();
            self.crash(id, is_power_cut);
        }
    }

    fn reconnect_lost(&mut self) -> Result<(), Violation> {
        self.network.lost.clear();
        self.restore_power()
    }

    /// After the faults, the operator recovers until there is a leader, before or after the lost members return.
    pub(super) fn finish_recovery(&mut self) -> Result<(), Violation> {
        if self.rng.u8(..4) > 0 {
            self.recover_until_led()?;
        }
        self.reconnect_lost()?;
        self.recover_until_led()?;
        self.check_lost_members_stop()
    }

    fn recover_until_led(&mut self) -> Result<(), Violation> {
        for _ in 0..HEALED_ATTEMPTS_MAX {
            self.run_both_sides(HEALED_PAUSE_MS)?;
            let leader = self.leader().filter(|leader| !self.network.lost.contains(leader));
            match leader {
                Some(leader) if self.remove_absent_members(leader) => return Ok(()),
                Some(_) => {}
                None if self.try_recovery()?.is_some() => {}
                // The lost members may be the only ones with data.
                None if !self.network.lost.is_empty() => return Ok(()),
                None => {}
            }
        }
        let positions = self.members.values().filter_map(|it| it.running.as_ref());
        let positions: Vec<_> = positions.map(|running| running.consensus.position()).collect();
        Err(format!("no recovery succeeds: {:?} from {positions:?}", plan(&positions)))
    }

    /// Removes the members that have stopped, or have entered a recovery that nobody else took part in. Returns whether all
    /// members are in the present lineage.
    fn remove_absent_members(&mut self, leader: MemberId) -> bool {
        let members = &self.tables_of(leader).expect("it leads").members;
        let is_absent = |id: &MemberId| {
            self.members[id].is_retired || self.lineage_of(*id) > Some(self.committed.present())
        };
        let absent: BTreeSet<_> =
            members.iter().map(|it| it.member_id()).filter(is_absent).collect();
        let present = Some(self.committed.present());
        let is_behind = |id| !self.network.lost.contains(&id) && self.lineage_of(id) != present;
        let have_all_entered = !members.iter().any(|it| is_behind(it.member_id()));
        for id in &absent {
            self.switch_off(*id);
            self.ask_for_change(leader, MemberChange::Remove(*id));
        }
        absent.is_empty() && have_all_entered
    }
}
