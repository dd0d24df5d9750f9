//! The operator's own count of repairs, which says when a member must return without a command.
//!
//! It counts each fault that may need a repair, so it never allows more than the cluster's budget. No drill lasts a day.

use std::collections::BTreeSet;

use super::run::Role;

const REPAIRS_PER_MEMBER_MAX: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Budget {
    /// The member id of each fault.
    faults: Vec<u64>,
    voters: BTreeSet<u64>,
    /// The members that may have met the limit.
    exhausted: BTreeSet<u64>,
}

impl Budget {
    pub(super) fn charge(&mut self, id: u64, role: Role, voter_count: usize) {
        self.faults.push(id);
        self.voters.extend((role == Role::Voter).then_some(id));
        let own_count = self.faults.iter().filter(|it| **it == id).count();
        let is_minority = self.voters.len() * 2 < voter_count;
        if own_count > REPAIRS_PER_MEMBER_MAX || role == Role::Voter && !is_minority {
            self.exhausted.insert(id);
        }
    }

    pub(super) fn may_need_person(&self, id: u64) -> bool {
        self.exhausted.contains(&id)
    }
}

#[test]
fn only_a_fourth_repair_or_half_of_the_voters_may_need_a_person() {
    let mut budget = Budget::default();
    let needs = [1, 1, 1, 9, 1, 2, 3, 9].map(|id| {
        budget.charge(id, if id == 9 { Role::Standby } else { Role::Voter }, 5);
        budget.may_need_person(id)
    });
    assert_eq!(needs, [false, false, false, false, true, false, true, false]);
}
