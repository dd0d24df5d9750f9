//! Which members are alive, judged by their messages and counted in ticks.
//!
//! | question | evidence | what depends on it |
//! |---|---|---|
//! | Is a member responsive? | a response in the last few ticks | the target of a leadership transfer |
//! | Is a member alive? | a response within an election timeout | changes of the membership |
//! | Has a follower gone? | no response to this leader for many election timeouts | how much of the log is kept |
//! | Is there a leader? | its heartbeats and entries | whether this member takes part in a recovery |
//! | Has the leader ended? | a refused connection, a rejected command | the election timeout, forwarding |
//!
//! It does *not* act on its answers, and never changes raft.

use std::collections::BTreeMap;

use raft::{Raft, StateRole};
use state::MemberId;
use state::mutants::{self, Mutant};

use crate::limits::{RESPONSIVE_TICKS, SILENT_MEMBER_ELECTIONS};
use crate::quorum::LastResponse;

use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::MessageType;
use crate::consensus::requests::reads::Leadership;

/// What this member has heard from the others, and when.
#[derive(Debug)]
pub(crate) struct Liveness {
    election_ticks: usize,
    /// The members that have responded within an election timeout, and have not lost their connection since.
    last_responses: BTreeMap<MemberId, Response>,
    response_count: u64,
    returned_members: u64,
    /// The same for fenced members, with the age of their response in ticks.
    fenced_responses: BTreeMap<MemberId, usize>,
    /// The ticks for which each member has not responded to this leader. A follower's next tick empties it.
    silent_ticks: BTreeMap<u64, usize>,
    /// Ticks since this member has led, or had a message of a leader; `None` if neither has happened since its startup.
    leaderless_ticks: Option<usize>,
    /// How long this member has led without a break.
    ticks_as_leader: usize,
    /// A leader whose program has ended. It says nothing about another leader or another term.
    stopped_leader: Option<Leadership>,
    /// No member leads in this term or an earlier one any more. It never falls.
    ended_term: u64,
}

#[derive(Clone, Copy, Debug)]
struct Response {
    number: u64,
    age_ticks: usize,
}

impl Liveness {
    pub(crate) fn new(election_ticks: usize) -> Liveness {
        Liveness {
            election_ticks,
            last_responses: BTreeMap::new(),
            response_count: 0,
            returned_members: 0,
            fenced_responses: BTreeMap::new(),
            silent_ticks: BTreeMap::new(),
            leaderless_ticks: None,
            ticks_as_leader: 0,
            stopped_leader: None,
            ended_term: 0,
        }
    }

    /// Makes every message a tick older.
    pub(crate) fn tick(&mut self, role: StateRole) {
        self.last_responses.retain(|_, response| {
            response.age_ticks += 1;
            response.age_ticks <= self.election_ticks
        });
        self.fenced_responses.retain(|_, age_ticks| {
            *age_ticks += 1;
            *age_ticks <= self.election_ticks
        });
        if role == StateRole::Leader {
            self.ticks_as_leader += 1;
            self.leaderless_ticks = Some(0);
        } else {
            self.ticks_as_leader = 0;
            self.leaderless_ticks = self.leaderless_ticks.map(|ticks| ticks.saturating_add(1));
        }
    }

    /// Whether this member has led for a whole election timeout.
    pub(crate) fn is_established_leader(&self) -> bool {
        self.ticks_as_leader >= self.election_ticks
    }

    /// A member that is not fenced has sent a valid message. A request proves nothing: its sender may hear nobody.
    pub(crate) fn note_message(&mut self, from: MemberId, kind: MessageType) {
        use MessageType::{MsgAppendResponse, MsgHeartbeatResponse, MsgRequestVoteResponse};
        if matches!(kind, MsgAppendResponse | MsgHeartbeatResponse | MsgRequestVoteResponse)
            || mutants::is(Mutant::RequestCountsAsResponse)
        {
            self.returned_members +=
                u64::from(self.is_established_leader() && !self.is_alive(from));
            self.response_count += 1;
            self.last_responses
                .insert(from, Response { number: self.response_count, age_ticks: 0 });
        }
    }

    /// See [`RaftStatus::returned_members`](crate::messages::RaftStatus::returned_members).
    pub(crate) fn returned_members(&self) -> u64 {
        self.returned_members
    }

    /// Whether a member has responded within an election timeout.
    pub(crate) fn is_alive(&self, member: MemberId) -> bool {
        self.last_responses.contains_key(&member)
    }

    /// A fenced member has sent a valid message.
    pub(crate) fn note_fenced_message(&mut self, from: MemberId, kind: MessageType) {
        if matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse) {
            self.fenced_responses.insert(from, 0);
        }
    }

    /// Whether a member is alive, or would be without its fence. A fenced member needs the log to catch up.
    pub(crate) fn is_following(&self, member: MemberId) -> bool {
        self.is_alive(member) || self.fenced_responses.contains_key(&member)
    }

    /// See [`Position::alive`](crate::recovery::Position::alive).
    pub(crate) fn alive(&self, raft: &Raft<RaftStorage>) -> BTreeMap<u64, LastResponse> {
        let members = raft.prs().iter().filter(|_| raft.state == StateRole::Leader);
        let alive = members.filter_map(|(&id, progress)| {
            let number =
                if id == raft.id { 0 } else { self.last_responses.get(&MemberId(id))?.number };
            Some((id, LastResponse { number, matched: progress.matched }))
        });
        alive.collect()
    }

    /// The connection to a member is lost.
    pub(crate) fn note_unreachable(&mut self, member: MemberId) {
        self.last_responses.remove(&member);
        self.fenced_responses.remove(&member);
    }

    /// Whether a member has responded in the last ticks, and has not lost its connection since.
    ///
    /// Raft counts a member as active for up to an election timeout after it has stopped. A transfer to it blocks all writes
    /// for another one, and the former leader that has just stopped has the longest log.
    pub(crate) fn is_responsive(&self, member: MemberId) -> bool {
        self.last_responses.get(&member).is_some_and(|it| it.age_ticks < RESPONSIVE_TICKS)
    }

    /// Counts a tick for each member that has not responded to this leader lately.
    pub(crate) fn count_silent_members(&mut self, raft: &Raft<RaftStorage>) {
        let is_leader = raft.state == StateRole::Leader;
        let silent = raft.prs().iter().filter(|(_, progress)| is_leader && !progress.recent_active);
        let ticks = |id| self.silent_ticks.get(id).map_or(1, |ticks| ticks + 1);
        self.silent_ticks = silent.map(|(id, _)| (*id, ticks(id))).collect();
    }

    /// Whether a member has been silent for so long that this leader keeps no entries for it.
    pub(crate) fn has_gone(&self, member: MemberId) -> bool {
        let ticks_max = SILENT_MEMBER_ELECTIONS * self.election_ticks;
        self.silent_ticks.get(&member.0).is_some_and(|ticks| *ticks >= ticks_max)
    }

    /// The leader has sent a heartbeat or entries.
    pub(crate) fn note_leader_message(&mut self) {
        self.leaderless_ticks = Some(0);
    }

    /// Whether this member has led, or had a message of a leader, within an election timeout.
    pub(crate) fn has_recent_leader(&self) -> bool {
        self.leaderless_ticks.is_some_and(|ticks| ticks < self.election_ticks)
    }

    /// Whether this member has led, or had a message of a leader, since its startup.
    pub(crate) fn has_had_leader(&self) -> bool {
        self.leaderless_ticks.is_some()
    }

    /// The time without a leader; `None` if there has been none since the startup.
    pub(crate) fn leaderless_ms(&self, tick_ms: u64) -> Option<u64> {
        self.leaderless_ticks.map(|ticks| ticks as u64 * tick_ms)
    }

    /// The program of this leader has ended.
    pub(crate) fn note_stopped_leader(&mut self, leadership: Leadership) {
        self.stopped_leader = Some(leadership);
    }

    /// Whether the program of raft's leader has ended, and nothing has come from it since.
    pub(crate) fn is_leader_stopped(&self, raft: &Raft<RaftStorage>) -> bool {
        // A message of the leader would have restarted the timeout.
        self.stopped_leader == Some(Leadership { term: raft.term, leader: raft.leader_id })
            && raft.election_elapsed >= self.election_ticks
    }

    /// The leader of this term has said that it no longer leads. It does not lead in that term again.
    pub(crate) fn note_ended_term(&mut self, term: u64) {
        self.ended_term = self.ended_term.max(term);
    }

    /// Whether no member leads in this term any more.
    pub(crate) fn has_term_ended(&self, term: u64) -> bool {
        term <= self.ended_term
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fenced_member_follows_while_it_responds_and_is_never_alive() {
        let (mut liveness, fenced) = (Liveness::new(10), MemberId(1));
        liveness.note_fenced_message(fenced, MessageType::MsgHeartbeatResponse);
        for _ in 0..=10 {
            assert!(liveness.is_following(fenced) && !liveness.is_alive(fenced));
            liveness.tick(StateRole::Leader);
        }
        assert!(!liveness.is_following(fenced));
    }

    #[test]
    fn a_member_is_responsive_until_it_is_silent_or_unreachable() {
        let (silent, unreachable) = (MemberId(1), MemberId(2));
        let mut liveness = Liveness::new(10);
        liveness.note_message(silent, MessageType::MsgHeartbeatResponse);
        liveness.note_message(unreachable, MessageType::MsgAppendResponse);
        liveness.note_unreachable(unreachable);
        liveness.note_message(unreachable, MessageType::MsgRequestPreVote);
        assert!(!liveness.is_responsive(unreachable));
        for _ in 0..RESPONSIVE_TICKS {
            assert!(liveness.is_responsive(silent));
            liveness.tick(StateRole::Follower);
        }
        assert!(!liveness.is_responsive(silent));
    }
}
