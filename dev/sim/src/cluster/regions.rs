//! Members in regions: an operator who adds standbys, prefers a region and switches to it, and regions that fail for a while.
//!
//! The steps of a switch are those of [`plans::region_switch`], without the checks of `--strict-reconfig-check`.
//!
//! The operator decides each step by the table of any member, and does not wait for replies. So steps may be lost, repeated or late.

use plans::region_switch::{Step, Unfit};
use replication::recovery::Position;
use state::command::Operation;
use state::members::{Member as MemberRow, MemberChange};
use state::placement::Placement;
use state::view::Tables;
use state::{FormatLevel, MemberId};

use super::report::{Fault, Rare};
use super::{Cluster, Event};
use crate::checks::Violation;

/// The longest pause of the operator, in milliseconds.
const PAUSE_MS_MAX: u64 = 400;
/// The operator chooses another region once in so many turns, also in the middle of a switch.
const TURNS_PER_CHOICE: u8 = 20;
/// Once in so many turns the operator takes any step of the switch by hand, and so may demote a leader.
const TURNS_PER_MANUAL_STEP: u8 = 3;

/// Where the members of a run are.
#[derive(Clone, Copy, Debug)]
pub struct Regions {
    pub count: u64,
    /// Whether the first members are in different regions. Later ones always are.
    pub spreads_founders: bool,
    /// What a message takes longer between two regions.
    pub delay_ms: u64,
    /// Standbys that the operator adds.
    pub standbys: u64,
    /// Whether the operator moves the voters to the region that it prefers.
    pub switches: bool,
}

/// What the operator is doing.
#[derive(Debug, Default)]
pub(super) struct RegionOperator {
    target: u64,
    standbys_added: u64,
    /// A standby that no table has shown yet.
    adding: Option<MemberRow>,
}

impl Cluster {
    pub(super) fn operate_regions(&mut self) -> Result<(), Violation> {
        let Some(regions) = self.settings.regions.filter(|_| !self.is_healed) else {
            return Ok(());
        };
        let delay = self.delay(PAUSE_MS_MAX).max(1);
        self.after(delay, Event::Regions);
        let Some(asked) = self.rng.choice(self.serving()) else { return Ok(()) };
        let tables = self.tables_of(asked).expect("it serves").clone();
        if tables.format_level < FormatLevel::REGIONS {
            return Ok(());
        }
        if self.rng.u8(..TURNS_PER_CHOICE) == 0 {
            self.region_operator.target = self.rng.u64(..regions.count);
        }
        for member in tables.members.iter().filter(|member| member.region.is_empty()) {
            let region = region_name(self.region_of(member.member_id()));
            self.place(asked, Placement { member: Some(member.id), region })?;
        }
        match self.missing_standby(regions, &tables) {
            Some(standby) => self.change_member(MemberChange::Add(standby)),
            None => self.continue_switch(regions, asked, &tables)?,
        }
        Ok(())
    }

    fn missing_standby(&mut self, regions: Regions, tables: &Tables) -> Option<MemberRow> {
        let (operator, members) = (&mut self.region_operator, &tables.members);
        let is_known = |id| members.get(id).is_some() || members.was_removed(id);
        operator.adding.take_if(|row| is_known(row.member_id()));
        if operator.adding.is_none() && operator.standbys_added < regions.standbys {
            operator.standbys_added += 1;
            let row = MemberRow { is_standby: true, ..self.new_row(true) };
            self.create(row.member_id());
            self.region_operator.adding = Some(row);
        }
        self.region_operator.adding.clone()
    }

    fn continue_switch(
        &mut self,
        regions: Regions,
        asked: MemberId,
        tables: &Tables,
    ) -> Result<(), Violation> {
        let region = region_name(self.region_operator.target);
        let step = match self.plan_switch(asked, &region) {
            Ok(steps) if regions.switches => match self.rng.u8(..TURNS_PER_MANUAL_STEP) {
                0 => self.rng.choice(steps),
                _ => steps.into_iter().next(),
            },
            _ => (tables.preferred_region != region).then_some(Step::Prefer { region }),
        };
        if let Some(step) = step
            && let Some(change) = self.begin_step(asked, step)?
        {
            self.change_member(change);
        }
        Ok(())
    }

    /// What `region switch` would still do if it asked this member.
    pub(super) fn plan_switch(&self, asked: MemberId, region: &str) -> Result<Vec<Step>, Unfit> {
        let Some(running) = &self.members[&asked].running else { return Ok(Vec::new()) };
        let (tables, leader) = (running.applier.state().tables(), self.leader_position(asked));
        let rows = tables.members.iter().filter(|row| !row.is_plain_learner());
        let members = rows.map(|row| plans::region_switch::Member {
            id: row.id,
            name: row.name.clone(),
            region: row.region.clone(),
            is_standby: row.is_standby,
            responds: self.report_of(asked, row.member_id()).is_some(),
            is_alive: leader.as_ref().map(|leader| leader.alive.contains_key(&row.id)),
        });
        let cluster = plans::region_switch::Cluster {
            members: members.collect(),
            leader: running.status.leader.map_or(0, |leader| leader.0),
            preferred_region: tables.preferred_region.clone(),
        };
        plans::region_switch::remaining(&cluster, region)
    }

    /// The position of the leader, if `asking` gets it now.
    pub(super) fn leader_position(&self, asking: MemberId) -> Option<Position> {
        let leader = self.leader().filter(|leader| self.report_of(asking, *leader).is_some())?;
        Some(self.members[&leader].running.as_ref()?.consensus.position())
    }

    /// Returns the change of the membership that the step needs, if it needs one.
    pub(super) fn begin_step(
        &mut self,
        asked: MemberId,
        step: Step,
    ) -> Result<Option<MemberChange>, Violation> {
        Ok(match step {
            Step::Promote { id, .. } => Some(MemberChange::Promote(MemberId(id))),
            Step::Prefer { region } => {
                self.place(asked, Placement { member: None, region })?;
                None
            }
            // The leader does that by itself.
            Step::MoveLeadership { .. } => None,
            Step::Demote { id, .. } => {
                self.report.rare.add(Rare::VoterDemoted);
                Some(MemberChange::Demote(MemberId(id)))
            }
        })
    }

    fn place(&mut self, asked: MemberId, placement: Placement) -> Result<(), Violation> {
        match self.members[&asked].running {
            Some(_) => self.propose(asked, Operation::Placement(placement), None),
            None => Ok(()),
        }
    }

    /// Cuts off the region of this member, or cuts its power, for a while.
    pub(super) fn fail_region(&mut self, fault: Fault, one: MemberId) {
        if self.settings.regions.is_none() || !self.down.is_empty() {
            return;
        }
        self.report.faults.add(fault);
        let all = self.members.keys().copied();
        let (inside, outside): (Vec<_>, Vec<_>) =
            all.partition(|id| self.region_of(*id) == self.region_of(one));
        let duration = self.rng.u64(200..6_000);
        if fault == Fault::RegionCutOff {
            inside.into_iter().for_each(|id| self.network.separate(id, &outside));
            self.after(duration, Event::LinksHeal);
        } else {
            inside.into_iter().for_each(|id| self.power_off(id));
            self.after(duration, Event::PowerReturns);
        }
    }

    pub(super) fn power_off(&mut self, id: MemberId) {
        self.down.insert(id);
        if self.members[&id].running.is_some() {
            self.crash(id, true);
        }
    }

    pub(super) fn restore_power(&mut self) -> Result<(), Violation> {
        std::mem::take(&mut self.down).into_iter().try_for_each(|id| self.start(id))
    }

    pub(super) fn region_of(&self, id: MemberId) -> u64 {
        let is_founder = id.0 <= self.settings.members;
        match self.settings.regions {
            Some(regions) if regions.spreads_founders => id.0 % regions.count,
            Some(regions) if !is_founder => 1 + id.0 % (regions.count - 1),
            _ => 0,
        }
    }

    pub(super) fn distance_ms(&self, from: MemberId, to: MemberId) -> u64 {
        let regions = self.settings.regions.filter(|_| self.region_of(from) != self.region_of(to));
        regions.map_or(0, |regions| regions.delay_ms)
    }

    /// What a member has applied, if it runs.
    pub(super) fn tables_of(&self, id: MemberId) -> Option<&Tables> {
        Some(self.members[&id].running.as_ref()?.applier.state().tables())
    }
}

fn region_name(region: u64) -> String {
    format!("region-{region}")
}
