//! An administrator who adds, promotes and removes members, and replaces one whose log is damaged.

use replication::messages::{ApplierInput, Query};
use state::MemberId;
use state::command::Principal;
use state::members::{Member as MemberRow, MemberChange};
use state::terms::TermId;

use super::report::Rare;
use super::{Cluster, Event, Run, Waiting};
use crate::checks::Violation;

/// Members that the administrator adds at most.
const ADDED_MAX: u64 = 6;
/// Time between two attempts to replace a member.
const REPLACE_MS: u64 = 700;

impl Cluster {
    /// Adds, promotes or removes a member.
    pub(super) fn admin(&mut self) -> Result<(), Violation> {
        if self.is_healed {
            self.add_newcomer();
            return Ok(());
        }
        let next = self.rng.u64(500..=self.settings.admin_ms);
        self.after(next, Event::Admin);
        let running = self.running();
        let Some((_, members)) = self.newest_members() else { return Ok(()) };
        let learner = members.iter().find(|member| member.is_learner);
        let may_add = self.report.rare.get(Rare::MemberAdded) < ADDED_MAX;
        let change = match learner {
            Some(learner) if self.settings.promotes && self.rng.u8(..3) > 0 => {
                MemberChange::Promote(learner.member_id())
            }
            _ if members.len() < 2 || may_add && self.rng.bool() => {
                let is_learner = !self.settings.promotes || self.rng.u8(..4) > 0;
                MemberChange::Add(self.new_row(is_learner))
            }
            _ => MemberChange::Remove(members[self.rng.usize(..members.len())].member_id()),
        };
        // Adding a voter that is not there yet, or removing one of two, may cost the quorum: real clients are refused.
        let voters = members.iter().filter(|member| !member.is_learner);
        let alive = voters.clone().filter(|voter| running.contains(&voter.member_id())).count();
        let needed = match &change {
            MemberChange::Add(member) if !member.is_learner => voters.count() / 2 + 2,
            _ => voters.count() / 2 + 1,
        };
        if alive < needed {
            return Ok(());
        }
        if let MemberChange::Add(member) = &change {
            self.create(member.member_id());
        }
        self.change_member(change);
        Ok(())
    }

    /// The leader, and the members that it has applied.
    fn newest_members(&self) -> Option<(MemberId, Vec<MemberRow>)> {
        let leader = self.leader()?;
        let state = self.members[&leader].running.as_ref()?.applier.state();
        Some((leader, state.tables().members.iter().cloned().collect()))
    }

    pub(super) fn new_row(&self, is_learner: bool) -> MemberRow {
        let id = self.members.keys().last().expect("there are members").0 + 1;
        MemberRow {
            id,
            peer_urls: vec![format!("http://{id}")],
            is_learner,
            ..MemberRow::default()
        }
    }

    /// Asks any member for the change.
    pub(super) fn change_member(&mut self, change: MemberChange) {
        let running = self.running();
        let Some(asked) = self.rng.choice(&running).copied() else { return };
        self.ask_for_change(asked, change);
    }

    pub(super) fn ask_for_change(&mut self, asked: MemberId, change: MemberChange) {
        tracing::debug!(at_ms = self.now_ms, asked = asked.0, ?change, "change of the membership");
        if let MemberChange::Remove(member) = change {
            self.removals.insert(member);
        }
        match change {
            MemberChange::Promote(_) => self.report.rare.add(Rare::LearnerPromoted),
            MemberChange::Remove(member) if Some(member) == self.leader() => {
                self.report.rare.add(Rare::LeaderRemoved);
            }
            _ => {}
        }
        self.query(asked, Query::ChangeMember(change), Waiting::Admin);
    }

    /// A voter for a cluster in which all is well: it must become like the others.
    pub(super) fn new_voter(&mut self) {
        let row = self.new_row(false);
        self.newcomer = Some(row.member_id());
        self.create(row.member_id());
        self.add_newcomer();
    }

    /// Adds the new voter, again and again until the leader has it: whoever was asked may have left the cluster.
    fn add_newcomer(&mut self) {
        let Some((_, members)) = self.newest_members() else { return };
        let Some(MemberId(id)) = self.newcomer else { return };
        if members.iter().all(|member| member.id != id) {
            let peer_urls = vec![format!("http://{id}")];
            let row = MemberRow { id, peer_urls, ..MemberRow::default() };
            self.change_member(MemberChange::Add(row));
            self.after(REPLACE_MS, Event::Admin);
        }
    }

    /// Takes the next step to replace the member whose log is damaged.
    pub(super) fn replace(&mut self) -> Result<(), Violation> {
        let Some(damaged) = self.damaged else { return Ok(()) };
        self.after(REPLACE_MS, Event::Replace);
        let Some((_, members)) = self.newest_members() else { return Ok(()) };
        let has = |id: MemberId| members.iter().any(|member| member.member_id() == id);
        if has(damaged) {
            self.change_member(MemberChange::Remove(damaged));
        } else if let Some(learner) = members.iter().find(|member| member.is_learner) {
            self.change_member(MemberChange::Promote(learner.member_id()));
        } else if (members.len() as u64) < self.settings.members {
            let row = match self.newcomer.filter(|newcomer| !has(*newcomer)) {
                Some(MemberId(id)) => {
                    let peer_urls = vec![format!("http://{id}")];
                    MemberRow { id, peer_urls, is_learner: true, ..MemberRow::default() }
                }
                None => {
                    let row = self.new_row(true);
                    self.newcomer = Some(row.member_id());
                    self.create(row.member_id());
                    row
                }
            };
            self.change_member(MemberChange::Add(row));
        } else {
            self.report.rare.add(Rare::MemberReplaced);
            (self.damaged, self.newcomer) = (None, None);
        }
        Ok(())
    }

    /// Every member that is ahead of a removed one can prove that, so a new place could take the volume.
    pub(super) fn check_left_over(&self, id: MemberId) -> Result<(), Violation> {
        let Some(removed) = &self.members[&id].running else { return Ok(()) };
        let end = removed.consensus.left_over().committed;
        // A member that retires in its first turn has reported no status.
        let term = removed.consensus.position().term_at(end.index);
        let lineage = term.map(|term| term.lineage());
        let mut states =
            self.members.values().filter_map(|it| Some(it.running.as_ref()?.applier.state()));
        let is_denied = states.any(|state| {
            state.applied().0 >= end.index
                && Some(state.applied_term().lineage()) == lineage
                && !end.is_within(&state.tables().terms, state.applied())
        });
        match is_denied && end.term_id != TermId::MISSING.0 {
            true => {
                Err(format!("the log of the removed {id} ends at {end:?}, which the others lack"))
            }
            false => Ok(()),
        }
    }

    /// Asks the applier of a running member.
    pub(super) fn query(&mut self, id: MemberId, query: Query, waiting: Waiting) {
        let member = self.members.get_mut(&id).expect("it runs");
        let running = member.running.as_mut().expect("it runs");
        let request = running.next_request();
        running.applier_inbox.push_back(ApplierInput::Query {
            request,
            principal: Principal::Member,
            query,
        });
        let run = Run { member: id, run: member.run };
        self.requests.insert((id, request), waiting);
        self.schedule_applier(run);
    }
}
