//! Carries the requests of `metastorectl recover`. The product's [`plan`] and [`Procedure`] decide everything.
//!
//! Requests and responses get lost, and the member that runs the command may vanish between any two rounds.

use std::sync::Arc;

use replication::messages::ConsensusInput;
use replication::recovery::{Position, Procedure, Step, plan};
use state::recovery::Recovery;
use state::{KeyspaceId, MemberId};

use super::Cluster;
use super::settings::HEARTBEAT_MS;
use crate::checks::Violation;

/// More revisions than a run can write.
const BUMP: i64 = 1_000_000;
/// The first rounds reach from the rehearsal to the election. Faults in all rounds would let no slow attempt end.
const DISTURBED_ROUNDS: usize = 5;

impl Cluster {
    /// `None` without a plan; otherwise whether the command has reported a success.
    pub(super) fn try_recovery(&mut self) -> Result<Option<bool>, Violation> {
        let surveyed_ms = self.now_ms;
        let (positions, leader) = self.survey()?;
        let Ok(planned) = plan(&positions) else { return Ok(None) };
        if let Some(leader) = leader {
            return Err(format!(
                "a recovery goes ahead although a member reaches the leader {leader}"
            ));
        }
        let recovery = Recovery {
            bump: BUMP,
            ends_leases: planned.ends_leases && self.rng.u8(..4) > 0,
            ..planned
        };
        tracing::debug!(at_ms = self.now_ms, ?recovery);
        self.expect_recovery(&recovery, &positions);
        self.disturb_plan(&recovery)?;
        let election_ms = self.settings.election_ticks as u64 * HEARTBEAT_MS;
        let mut procedure = Procedure::new(&recovery, election_ms);
        for round in 0.. {
            let mut responses = Vec::new();
            for (id, step) in procedure.requests() {
                responses.extend(self.ask_survivor(id, step, &recovery)?);
            }
            if let Some(outcome) = procedure.take(self.now_ms - surveyed_ms, &responses) {
                tracing::debug!(at_ms = self.now_ms, ?outcome);
                self.note_outcome(&recovery, outcome)?;
                return Ok(Some(outcome.is_ok()));
            }
            if round < DISTURBED_ROUNDS {
                self.disturb_recovery(&recovery);
                if self.is_request_lost() {
                    break;
                }
            }
            let pause_ms = self.rng.u64(1..2 * HEARTBEAT_MS);
            self.run_both_sides(pause_ms)?;
        }
        Ok(Some(false))
    }

    /// The positions of the members that respond, and a leader that one of them has reached.
    fn survey(&mut self) -> Result<(Vec<Position>, Option<MemberId>), Violation> {
        let (mut positions, mut leader) = (Vec::new(), None);
        for id in self.reachable() {
            let Some(mut position) = self.position_of(id) else { continue };
            // Client URLs may be in another network than peer URLs.
            let reaches_clients = !self.is_healed && self.rng.u8(..10) == 0;
            for other in self.running().into_iter().filter(|other| *other != id) {
                let is_peer = self.can_connect(id, other);
                let Some(found) = self.position_of(other).filter(|_| is_peer || reaches_clients)
                else {
                    continue;
                };
                position.contacts.push(found.contact(is_peer));
                leader = leader.or(self.leader().filter(|leader| *leader == other));
            }
            positions.push(position);
            let delay_ms = self.delay(10);
            self.run_until(self.now_ms + delay_ms)?;
        }
        Ok((positions, leader))
    }

    fn ask_survivor(
        &mut self,
        id: MemberId,
        step: Option<Step>,
        recovery: &Recovery,
    ) -> Result<Option<Position>, Violation> {
        if self.network.lost.contains(&id) || self.is_request_lost() {
            return Ok(None);
        }
        if let (Some(step), Some(running)) = (step, &self.members[&id].running) {
            let state = running.applier.state();
            let ids = state
                .tables()
                .catalog
                .tenants()
                .map(|it| it.keyspace_id())
                .chain([KeyspaceId::DEFAULT]);
            let revisions =
                ids.filter_map(|id| Some((id.0, state.keyspace(id)?.reader().revision().0)));
            let recovery = Recovery { kept_revisions: revisions.collect(), ..recovery.clone() };
            // A paused member takes it when it continues.
            self.consensus(id, ConsensusInput::RecoveryStep(step, Arc::new(recovery)))?;
        }
        Ok(self.position_of(id).filter(|_| !self.is_request_lost()))
    }

    fn position_of(&self, id: MemberId) -> Option<Position> {
        let running = self.members[&id].running.as_ref().filter(|_| !self.is_paused(id));
        running.map(|running| running.consensus.position())
    }

    fn is_request_lost(&mut self) -> bool {
        !self.is_healed && self.rng.u8(..60) == 0
    }
}
