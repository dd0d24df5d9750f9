//! What a healed cluster with regions must do: commit without its standbys, move the leadership to the preferred region and leave it
//! there, and return it less and less often while it fails there.

use replication::messages::ConsensusInput;
use state::MemberId;
use state::command::{Operation, Range};
use state::members::Member as MemberRow;

use super::report::Rare;
use super::{Cluster, Waiting};
use crate::checks::Violation;

/// Time between two looks at the cluster.
pub(super) const STEP_MS: u64 = 100;
/// Writes while the standbys are cut off, and how long each may take.
const WRITES_WITHOUT_STANDBYS: usize = 4;
const WRITE_MS_MAX: u64 = 700;
/// A little more than the longest pause before a return.
pub(super) const RETURN_MS_MAX: u64 = 300_000;
/// The leadership must stay for so long.
const STAY_MS: u64 = 4_000;
/// For so long each leader in the preferred region fails.
const FAILING_MS: u64 = 30_000;
/// Pauses of 2, 4, 8 and 16 seconds fit into that.
const RETURNS_MAX: usize = 4;
/// A leader whose disk may take longer transfers the leadership for that reason.
const STEADY_DISK_MS_MAX: u64 = 3;

impl Cluster {
    pub(super) fn try_regions(&mut self) -> Result<(), Violation> {
        if self.settings.regions.is_none() || self.settings.disk_ms > STEADY_DISK_MS_MAX {
            return Ok(());
        }
        let tables = self.leader().and_then(|leader| self.tables_of(leader));
        let tables = tables.expect("the cluster is calm").clone();
        let ids = |is_meant: &dyn Fn(&MemberRow) -> bool| -> Vec<MemberId> {
            tables.members.iter().filter(|it| is_meant(it)).map(MemberRow::member_id).collect()
        };
        let is_preferred =
            |it: &MemberRow| !it.region.is_empty() && it.region == tables.preferred_region;
        let preferred = ids(&|it| !it.is_learner && is_preferred(it));
        let elsewhere = ids(&|it| !it.is_learner && !is_preferred(it));
        if !preferred.is_empty() {
            self.wait_for_leader_among(&preferred)?;
        }
        self.write_without(&ids(&|it| it.is_standby))?;
        if !preferred.is_empty() && !elsewhere.is_empty() && self.rng.u8(..3) == 0 {
            self.fail_leaders_among(&preferred, &elsewhere)?;
        }
        self.wait_until_calm("the cluster with regions")?;
        self.try_liveness()
    }

    fn wait_for_leader_among(&mut self, preferred: &[MemberId]) -> Result<(), Violation> {
        let end_ms = self.now_ms + RETURN_MS_MAX;
        // Each may have to give the leadership away once, to get the state that it has asked for.
        for _ in 0..=preferred.len() {
            while !self.leader().is_some_and(|leader| preferred.contains(&leader)) {
                if self.now_ms > end_ms {
                    return Err(format!("none of {preferred:?} gets to lead: {}", self.describe()));
                }
                self.run_until(self.now_ms + STEP_MS)?;
            }
            let elected_ms = self.elected_ms;
            self.run_until(self.now_ms + STAY_MS)?;
            if self.elected_ms == elected_ms {
                return Ok(());
            }
        }
        Err(format!("the leadership does not stay with one of {preferred:?}"))
    }

    fn write_without(&mut self, standbys: &[MemberId]) -> Result<(), Violation> {
        let Some(leader) = self.leader().filter(|_| !standbys.is_empty()) else { return Ok(()) };
        self.report.rare.add(Rare::StandbysCutOff);
        let all: Vec<MemberId> = self.members.keys().copied().collect();
        standbys.iter().for_each(|standby| self.network.separate(*standby, &all));
        for _ in 0..WRITES_WITHOUT_STANDBYS {
            self.unprobed.insert(leader);
            self.propose(leader, Operation::Range(Range::default()), Some(Waiting::Probe))?;
            self.run_until(self.now_ms + WRITE_MS_MAX)?;
            if self.unprobed.contains(&leader) {
                return Err(format!("a write waits for {standbys:?}: {}", self.describe()));
            }
        }
        self.network.heal();
        Ok(())
    }

    /// Each leader in the preferred region soon crashes, or gives up as with a slow disk.
    fn fail_leaders_among(
        &mut self,
        preferred: &[MemberId],
        elsewhere: &[MemberId],
    ) -> Result<(), Violation> {
        let (end_ms, crashes) = (self.now_ms + FAILING_MS, self.rng.bool());
        let (mut returns, mut was_elsewhere) = (0, false);
        while self.now_ms < end_ms {
            self.run_until(self.now_ms + STEP_MS)?;
            let Some(leader) = self.leader() else { continue };
            let is_elsewhere = !preferred.contains(&leader);
            if std::mem::replace(&mut was_elsewhere, is_elsewhere) && !is_elsewhere {
                self.report.rare.add(Rare::LeadershipReturned);
                returns += 1;
            }
            if is_elsewhere || self.now_ms < self.elected_ms + 3 * STEP_MS {
                continue;
            }
            // The others must keep their quorum, or they have no choice.
            if crashes && elsewhere.len() > preferred.len() {
                self.crash(leader, false);
            } else {
                let target = self.rng.choice(elsewhere).copied();
                self.consensus(leader, ConsensusInput::Transfer(target))?;
            }
        }
        if returns > RETURNS_MAX {
            return Err(format!("the leadership returns {returns} times to a region that fails"));
        }
        Ok(())
    }
}
