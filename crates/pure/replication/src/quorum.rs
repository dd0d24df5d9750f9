//! Whether the cluster keeps its quorum after a change of the membership: `--strict-reconfig-check`.
//!
//! ```text
//! request ─▶ the leader's position ─▶ heartbeats ─▶ its position again ─▶ who has responded in between?
//! ```
//!
//! Only the leader knows who helps it to commit. An open port proves nothing: its process may be frozen or fenced, have a full
//! disk, or hear nothing of the leader. This module does *not* check whether the change is valid; the leader does that.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use state::MemberId;
use state::members::{Member, MemberChange};
use state::mutants::{self, Mutant};
use state::outcome::{AlarmMember, AlarmType};
use state::view::Tables;

use crate::recovery::Position;

/// A connection counts as stable after this time; etcd's number.
const STABLE_AFTER_MS: u64 = 5000;

/// The last response of a member to its leader.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LastResponse {
    /// A later response has a greater one.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The last entry that the member has on its disk.
    #[prost(uint64, tag = "2")]
    pub matched: u64,
}

/// Why a change is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Risk {
    NotEnoughStarted,
    NotEnoughAlive,
    LearnerNotReady,
}

/// What the member that has received a request has learned since then.
#[derive(Debug, Default)]
pub struct QuorumCheck {
    /// How long each member has been connected to this one, which is included.
    pub connected_ms: BTreeMap<MemberId, u64>,
    /// `None` without a leader. Then only the connections count, as in etcd.
    leader: Option<LeaderView>,
}

#[derive(Debug)]
struct LeaderView {
    first: Position,
    /// The members that have responded since `first`, and have all that was committed then.
    confirmed: BTreeSet<u64>,
}

impl QuorumCheck {
    /// Takes the position of the member that is believed to lead.
    pub fn observe(&mut self, position: &Position) {
        if position.alive.is_empty() {
            return;
        }
        let same_leader = self.leader.take().filter(|view| view.first.term == position.term);
        let first = same_leader.map_or_else(|| position.clone(), |view| view.first);
        let confirmed = position.alive.iter().filter(|(id, last)| {
            let is_new = first.alive.get(id).is_none_or(|earlier| earlier.number < last.number);
            **id == position.member || is_new && last.matched >= first.committed
        });
        let confirmed = confirmed.map(|(id, _)| *id).collect();
        self.leader = Some(LeaderView { first, confirmed });
    }

    /// # Errors
    /// What is known so far does not show that the change is safe.
    pub fn check(&self, tables: &Tables, change: &MemberChange) -> Result<(), Risk> {
        let id = change.member();
        let others = || tables.members.iter().filter(|it| !it.is_learner && it.member_id() != id);
        let count =
            |is_counted: &dyn Fn(&Member) -> bool| others().filter(|it| is_counted(it)).count();
        let (all, started) = (others().count(), count(&Member::has_started));
        let alive = count(&|it| self.is_alive(it.member_id()));
        let stable = count(&|it| self.connected_ms.get(&it.member_id()) >= Some(&STABLE_AFTER_MS));
        let is_learner = tables.members.get(id).map(|member| member.is_learner);
        match change {
            MemberChange::Add(member) if !member.is_standby && !member.is_place => {
                // A sole member could never grow otherwise.
                let needed = if all == 1 { 1 } else { quorum(all + 1) };
                require(member.is_learner || started >= needed, Risk::NotEnoughStarted)?;
                require(all == 1 || alive.min(stable) >= needed, Risk::NotEnoughAlive)
            }
            MemberChange::Remove(_) | MemberChange::Demote(_) if is_learner == Some(false) => {
                require(started >= quorum(all), Risk::NotEnoughStarted)?;
                require(self.is_gone(id) || stable >= quorum(all), Risk::NotEnoughAlive)?;
                require(self.leader.is_none() || alive >= quorum(all), Risk::NotEnoughAlive)
            }
            // A further voter that is alive never costs the quorum.
            MemberChange::Promote(_) if is_learner == Some(true) => {
                require(started + 1 >= quorum(all + 1), Risk::NotEnoughStarted)?;
                let corrupt = AlarmMember { member: id, alarm: AlarmType::CORRUPT };
                require(
                    self.is_alive(id) && !tables.alarms.contains(corrupt),
                    Risk::LearnerNotReady,
                )
            }
            _ => Ok(()),
        }
    }

    fn is_alive(&self, member: MemberId) -> bool {
        match &self.leader {
            Some(view) if !mutants::is(Mutant::OpenPortCountsAsAlive) => {
                view.confirmed.contains(&member.0)
            }
            _ => self.connected_ms.contains_key(&member),
        }
    }

    fn is_gone(&self, member: MemberId) -> bool {
        !self.connected_ms.contains_key(&member)
            || self.leader.as_ref().is_some_and(|view| !view.first.alive.contains_key(&member.0))
    }
}

fn require(holds: bool, risk: Risk) -> Result<(), Risk> {
    if holds { Ok(()) } else { Err(risk) }
}

/// More than half.
fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The position of the leader 1, which has had these last responses of the members from 1 on.
    fn position(numbers: [u64; 4], matched: [u64; 4]) -> Position {
        let responses = numbers
            .into_iter()
            .zip(matched)
            .map(|(number, matched)| LastResponse { number, matched });
        Position {
            member: 1,
            committed: 9,
            alive: (1..).zip(responses).collect(),
            ..Position::default()
        }
    }

    /// Whether it is safe to remove 2, to demote 3, to promote the learner 4, and to add a voter.
    fn verdicts(connected_ms: u64, positions: &[Position]) -> [bool; 4] {
        let member = |id| Member { id, name: "m".into(), is_learner: id == 4, ..Member::default() };
        let tables = Tables { members: (1..=4).map(member).collect(), ..Tables::default() };
        let connected_ms = (1..=4).map(|id| (MemberId(id), connected_ms)).collect();
        let mut check = QuorumCheck { connected_ms, leader: None };
        positions.iter().for_each(|position| check.observe(position));
        let changes = [
            MemberChange::Remove(MemberId(2)),
            MemberChange::Demote(MemberId(3)),
            MemberChange::Promote(MemberId(4)),
            MemberChange::Add(member(5)),
        ];
        changes.map(|change| check.check(&tables, &change).is_ok())
    }

    #[test]
    fn only_members_that_respond_after_the_request_and_keep_up_are_alive() {
        let after = |later| verdicts(STABLE_AFTER_MS, &[position([0, 1, 2, 3], [9; 4]), later]);
        assert_eq!(after(position([0, 4, 5, 6], [9; 4])), [true; 4]);
        assert_eq!(after(position([0, 4, 2, 3], [9; 4])), [false, true, false, false]);
        assert_eq!(after(position([0, 4, 5, 6], [9, 9, 8, 8])), [false, true, false, false]);
        assert_eq!(after(Position { term: 2, ..position([0, 4, 5, 6], [9; 4]) }), [false; 4]);
    }

    #[test]
    fn a_voter_that_is_gone_leaves_while_the_connections_are_new() {
        let mut positions = [position([0, 1, 2, 3], [9; 4]), position([0, 4, 5, 6], [9; 4])];
        assert_eq!(verdicts(0, &positions), [false, false, true, false]);
        for position in &mut positions {
            position.alive.remove(&3);
        }
        assert_eq!(verdicts(0, &positions), [false, true, true, false]);
    }

    #[test]
    fn with_a_leader_of_an_older_release_the_connections_decide() {
        assert_eq!(verdicts(STABLE_AFTER_MS, &[Position::default()]), [true; 4]);
    }
}
