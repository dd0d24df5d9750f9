//! What a healed cluster must do about members that are silent or have no vote: take writes although a standby is full, promote no
//! silent standby, rely on no silent voter, and switch to another region without it.

use replication::messages::ApplierInput;
use replication::quorum::QuorumCheck;
use state::alarms::Quota;
use state::command::{Alarm, Operation, Put, Txn, TxnOp, TxnOperation};
use state::members::{Member as MemberRow, MemberChange};
use state::outcome::AlarmType;
use state::view::Tables;
use state::{FormatLevel, MemberId};

use super::Cluster;
use super::region_trials::{RETURN_MS_MAX, STEP_MS};
use super::report::Rare;
use crate::checks::Violation;

/// Longer than an election timeout, and than a few writes between regions.
const SETTLE_MS: u64 = 1_500;

impl Cluster {
    pub(super) fn try_liveness(&mut self) -> Result<(), Violation> {
        let leader = self.leader().expect("the cluster is calm");
        let rows: Vec<MemberRow> = self.tables_at(leader)?.members.iter().cloned().collect();
        let others = rows.iter().filter(|it| it.member_id() != leader && !it.is_plain_learner());
        let Some(one) = self.rng.choice(others.collect::<Vec<_>>()) else { return Ok(()) };
        let voters = || rows.iter().filter(|it| !it.is_learner).map(MemberRow::member_id);
        let id = one.member_id();
        if one.is_standby {
            self.fill_standby(leader, id)?;
            self.promote_silent_standby(leader, id)?;
        } else if voters().count() >= 3 {
            let alive: Vec<MemberId> = voters().filter(|voter| *voter != id).collect();
            let asked = alive[self.rng.usize(..alive.len())];
            self.fill_voter(leader, id)?;
            self.silence(id)?;
            if alive.len() == 2 && self.is_safe(asked, &MemberChange::Remove(leader))? {
                return Err(format!("{leader} may be removed although {id} is silent"));
            }
            let is_elsewhere = |it: &&MemberRow| {
                !it.is_plain_learner() && !it.region.is_empty() && it.region != one.region
            };
            if let Some(target) = rows.iter().rfind(is_elsewhere) {
                self.switch(asked, &target.region)?;
            }
        }
        self.network.heal();
        self.wait_until_calm("the cluster whose member was silent")
    }

    fn tables_at(&self, id: MemberId) -> Result<&Tables, Violation> {
        self.tables_of(id).ok_or_else(|| format!("{id} has stopped in the healed cluster"))
    }

    /// The member hears nothing, is not heard, or both as if it were frozen. Its port stays open.
    fn silence(&mut self, id: MemberId) -> Result<(), Violation> {
        let kind = self.rng.u8(..3);
        for other in self.running() {
            match kind {
                0 => self.network.cut(other, id),
                1 => self.network.cut(id, other),
                _ => self.network.separate(id, &[other]),
            }
        }
        self.run_until(self.now_ms + SETTLE_MS)
    }

    fn fill_standby(&mut self, leader: MemberId, standby: MemberId) -> Result<(), Violation> {
        let Some(running) = &mut self.member(standby).running else { return Ok(()) };
        running.applier.set_quota(Quota(Some(1)));
        running.applier_inbox.push_back(ApplierInput::MemberFull);
        if let Some(alarm) = self.tables_after(leader, costly_command())?.alarms.iter().next() {
            return Err(format!("a full standby has raised {alarm:?}"));
        }
        let alarm = if self.rng.bool() { AlarmType::NO_SPACE } else { AlarmType::CORRUPT }.number();
        let [raise, clear] =
            [1, 2].map(|action| Alarm { action, member: standby.0, alarm, is_member_full: false });
        let tables = self.tables_after(leader, Operation::Alarm(raise))?;
        if tables.format_level >= FormatLevel::REPAIR
            && let Err(refusal) = tables.check_alarms(&costly_command())
        {
            return Err(format!("the alarm of a standby rejects writes: {refusal:?}"));
        }
        self.tables_after(leader, Operation::Alarm(clear)).map(drop)
    }

    /// The alarm of one voter among at least three rejects nothing, and ends without an operator.
    fn fill_voter(&mut self, leader: MemberId, voter: MemberId) -> Result<(), Violation> {
        for is_full in [true, false] {
            let end_ms = self.now_ms + RETURN_MS_MAX;
            while self.tables_at(leader)?.alarms.full_members().contains(&voter) != is_full {
                if self.now_ms > end_ms || self.tables_at(leader)?.is_out_of_space() {
                    return Err(format!("the alarm of {voter} does not follow its space"));
                }
                let Some(running) = &mut self.member(voter).running else { return Ok(()) };
                running.applier_inbox.push_back(if is_full {
                    ApplierInput::MemberFull
                } else {
                    ApplierInput::MemberHasSpace
                });
                self.run_until(self.now_ms + STEP_MS)?;
            }
        }
        Ok(())
    }

    fn tables_after(&mut self, id: MemberId, operation: Operation) -> Result<&Tables, Violation> {
        self.propose(id, operation, None)?;
        self.run_until(self.now_ms + SETTLE_MS)?;
        self.tables_at(id)
    }

    /// The leader must reject it even without `--strict-reconfig-check`.
    fn promote_silent_standby(
        &mut self,
        leader: MemberId,
        standby: MemberId,
    ) -> Result<(), Violation> {
        self.silence(standby)?;
        self.ask_for_change(leader, MemberChange::Promote(standby));
        self.run_until(self.now_ms + SETTLE_MS)?;
        match self.tables_at(leader)?.members.get(standby) {
            Some(row) if !row.is_learner => {
                Err(format!("{standby} is promoted although it is silent"))
            }
            _ => Ok(()),
        }
    }

    /// `region switch` at a member with `--strict-reconfig-check`.
    fn switch(&mut self, asked: MemberId, region: &str) -> Result<(), Violation> {
        let end_ms = self.now_ms + RETURN_MS_MAX;
        loop {
            let steps = self
                .plan_switch(asked, region)
                .map_err(|why| format!("no switch to {region}: {why:?}"))?;
            let Some(step) = steps.into_iter().next() else { break };
            if self.now_ms > end_ms {
                return Err(format!("the switch does not get past {step:?}: {}", self.describe()));
            }
            if let Some(change) = self.begin_step(asked, step)?
                && self.is_safe(asked, &change)?
            {
                self.ask_for_change(asked, change);
            }
            self.run_until(self.now_ms + 5 * STEP_MS)?;
        }
        self.report.rare.add(Rare::SwitchedWithSilentVoter);
        Ok(())
    }

    /// The check of the product, at a member to which all ports have long been open.
    fn is_safe(&mut self, asked: MemberId, change: &MemberChange) -> Result<bool, Violation> {
        let mut check = QuorumCheck::default();
        check.connected_ms = self.running().into_iter().map(|id| (id, u64::MAX)).collect();
        for _ in 0..SETTLE_MS / STEP_MS {
            if let Some(position) = self.leader_position(asked) {
                check.observe(&position);
                if check.check(self.tables_at(asked)?, change).is_ok() {
                    return Ok(true);
                }
            }
            self.run_until(self.now_ms + STEP_MS)?;
        }
        Ok(false)
    }
}

/// It counts against a quota, and changes nothing that the checks of the clients would have to know.
fn costly_command() -> Operation {
    let put = TxnOperation::Put(Put { key: "unused".into(), ..Put::default() });
    Operation::Txn(Txn { failure: vec![TxnOp { operation: Some(put) }], ..Txn::default() })
}
