//! Returns the leadership to the preferred region.
//!
//! ```text
//! a voter there responds and keeps up ── 2 election timeouts ──▶ transfer
//! the region loses the leadership again within 60 ── 4, 8, … 256 ──▶ transfer
//! ```
//!
//! The pause doubles, because a member can look healthy and still be a bad leader: its disk may be slow, or it may not reach a
//! quorum. Every member counts the failures, so the pause outlives a change of the leader.

use std::collections::BTreeMap;

use raft::StateRole;
use state::MemberId;
use state::mutants::{self, Mutant};
use state::outcome::{AlarmMember, AlarmType};

use crate::consensus::Consensus;

/// Election timeouts for which a voter must have been healthy, before the first failure.
const HEALTHY_ELECTIONS_MIN: usize = 2;
/// Failures after which the pause no longer doubles.
const FAILURES_MAX: u32 = 7;
/// Election timeouts after which the leadership of the preferred region counts as stable.
const STABLE_ELECTIONS: usize = 60;

#[derive(Debug, Default)]
pub(crate) struct Preference {
    /// The preferred region, which the other fields are about.
    region: String,
    /// Ticks for which the leader has been there.
    led_ticks: usize,
    /// Returns that were tried since the leadership was last stable there.
    failures: u32,
    /// This member has counted the latest return when it began it.
    is_counted: bool,
    /// On a leader elsewhere: the voters there that are healthy.
    healthy: BTreeMap<MemberId, Health>,
}

#[derive(Clone, Copy, Debug)]
struct Health {
    ticks: usize,
    /// The leader's last entry when the present election timeout began. The voter must have it when that ends.
    index_due: u64,
}

impl Preference {
    fn note_leader(&mut self, is_in_region: bool, election_ticks: usize) {
        let is_stable = self.led_ticks >= STABLE_ELECTIONS * election_ticks;
        if is_stable {
            (self.failures, self.is_counted) = (0, false);
        }
        if is_in_region {
            self.led_ticks = self.led_ticks.saturating_add(1);
        } else if std::mem::take(&mut self.led_ticks) > 0 && !is_stable {
            self.failures += u32::from(!std::mem::take(&mut self.is_counted));
        }
    }

    fn healthy_elections(&self) -> usize {
        let failures = if mutants::is(Mutant::PreferenceFlaps) { 0 } else { self.failures };
        HEALTHY_ELECTIONS_MIN << failures.min(FAILURES_MAX)
    }
}

impl Consensus {
    /// Once a tick.
    pub(in crate::consensus) fn return_to_preferred_region(&mut self) {
        let Some(tables) = &self.tables else { return };
        let (raft, preference) = (&self.raw.raft, &mut self.preference);
        if preference.region != tables.preferred_region {
            *preference =
                Preference { region: tables.preferred_region.clone(), ..Preference::default() };
        }
        let before = std::mem::take(&mut preference.healthy);
        let leader = tables.members.get(MemberId(raft.leader_id));
        let Some(leader) = leader.filter(|_| !preference.region.is_empty()) else { return };
        let (is_in_region, election_ticks) =
            (leader.region == preference.region, self.config.election_ticks);
        preference.note_leader(is_in_region, election_ticks);
        if is_in_region || raft.state != StateRole::Leader {
            return;
        }
        let last = raft.raft_log.last_index();
        let voters =
            tables.members.iter().filter(|it| !it.is_learner && it.region == preference.region);
        for member in voters.map(|voter| voter.member_id()) {
            let is_corrupt =
                tables.alarms.contains(AlarmMember { member, alarm: AlarmType::CORRUPT });
            // With a round trip as long as a tick, some ticks have two responses and others none.
            let progress =
                raft.prs().get(member.0).filter(|_| self.liveness.is_alive(member) && !is_corrupt);
            let Some(progress) = progress else { continue };
            let mut health =
                before.get(&member).copied().unwrap_or(Health { ticks: 0, index_due: last });
            health.ticks += 1;
            let is_due = health.ticks.is_multiple_of(election_ticks);
            if is_due && progress.matched < std::mem::replace(&mut health.index_due, last) {
                continue;
            }
            preference.healthy.insert(member, health);
        }
        let ticks_min = preference.healthy_elections() * election_ticks;
        let Some((&target, _)) = preference.healthy.iter().find(|(member, health)| {
            health.ticks >= ticks_min && self.liveness.is_responsive(**member)
        }) else {
            return;
        };
        tracing::info!(%target, region = preference.region, "transferring the leadership to the preferred region");
        preference.healthy.clear();
        (preference.failures, preference.is_counted) = (preference.failures + 1, true);
        self.transfer(Some(target));
    }
}
