//! When the active [format level](state::format_level) of a cluster may rise.
//!
//! ```text
//! a reads 6   b reads 6   c reads 5    stays at 5: c needs a newer program
//! a reads 6   b reads 6   c is down    stays at 5: c may come back with any program
//! a reads 6   b reads 6   c reads 6    RaiseLevel 6, if the operator asks or the cluster is new
//! ```
//!
//! A cluster below [`AUTOMATIC_LEVEL`] rises to it without the operator, once all members respond.
//!
//! The levels of the members are asked for, not stored: a stored one would be wrong after a
//! rollback.

use std::collections::BTreeMap;

use state::command::RaiseLevel;
use state::mutants::{self, Mutant};
use state::{FormatLevel, MemberId};

/// Every cluster rises to this level by itself. All releases that may share a cluster with this one
/// read it, so it rules out no supported rollback.
pub const AUTOMATIC_LEVEL: FormatLevel = FormatLevel::STARTUP;

/// The format levels of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Levels {
    pub active: FormatLevel,
    /// The highest level that each member reads, learners included; `None` if the member has not responded.
    pub members: BTreeMap<MemberId, Option<FormatLevel>>,
}

/// Why the level cannot rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFinalizable {
    #[error(
        "{0} does not respond, so its version is unknown: start it, or remove it from the cluster"
    )]
    Silent(MemberId),
    #[error("{member} reads format levels only up to {highest}: upgrade it first")]
    Older { member: MemberId, highest: FormatLevel },
}

/// How a member has found its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Existing,
    /// It was bootstrapped, restored or taken over, so it has no release to go back to.
    New,
    /// The same, and all members have consented to the bootstrap.
    Unanimous,
}

/// What a member does about the level without the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Raise(FormatLevel),
    /// Ask the members again later.
    Wait,
    /// Only the operator raises the level further.
    Done,
}

impl Levels {
    /// An existing cluster rises to exactly [`AUTOMATIC_LEVEL`], and a new one to the highest level
    /// that all members read.
    pub fn next_step(&self, origin: Origin) -> Step {
        let newest = self.members.values().flatten().copied().fold(AUTOMATIC_LEVEL, Ord::max);
        let goal = if origin == Origin::Existing { AUTOMATIC_LEVEL } else { newest };
        if self.active >= goal {
            return Step::Done;
        }

        // A consent to the bootstrap counts as a response.
        let has_consent = origin == Origin::Unanimous && self.active < AUTOMATIC_LEVEL;
        let of_silent = has_consent.then_some(AUTOMATIC_LEVEL);
        let members = self.members.iter().map(|(id, highest)| (*id, highest.or(of_silent)));

        match (Levels { active: self.active, members: members.collect() }).finalize() {
            Ok(Some(raise)) if FormatLevel(raise.level) >= AUTOMATIC_LEVEL => {
                Step::Raise(FormatLevel(raise.level).min(goal))
            }
            Err(NotFinalizable::Older { highest, .. }) if highest >= AUTOMATIC_LEVEL => Step::Done,
            _ => Step::Wait,
        }
    }

    /// The command that activates the highest level that all members read; `None` if no member reads more than the active one.
    ///
    /// # Errors
    /// A member reads a higher level than the active one, but another one does not, or may not.
    pub fn finalize(&self) -> Result<Option<RaiseLevel>, NotFinalizable> {
        let newest = self.members.values().flatten().copied().max().unwrap_or(self.active);
        if newest <= self.active {
            return Ok(None);
        }
        if mutants::is(Mutant::LevelRaisedEarly) {
            return Ok(Some(RaiseLevel { level: newest.0 }));
        }
        // The older member comes first: waiting for a silent one would not help.
        for (&member, &highest) in &self.members {
            if let Some(highest) = highest.filter(|highest| *highest <= self.active) {
                return Err(NotFinalizable::Older { member, highest });
            }
        }
        let mut level = newest;
        for (&member, highest) in &self.members {
            level = level.min(highest.ok_or(NotFinalizable::Silent(member))?);
        }
        Ok(Some(RaiseLevel { level: level.0 }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(active: u64, members: [Option<u64>; 3]) -> Levels {
        let members = (1..).map(MemberId).zip(members.map(|level| level.map(FormatLevel)));
        Levels { active: FormatLevel(active), members: members.collect() }
    }

    #[test]
    fn the_level_rises_to_the_highest_that_all_members_read() {
        let finalize = |active, members| {
            levels(active, members).finalize().map(|raise| raise.map(|raise| raise.level))
        };
        assert_eq!(finalize(1, [Some(2), Some(3), Some(2)]), Ok(Some(2)));
        assert_eq!(finalize(2, [Some(2), None, Some(2)]), Ok(None));
        assert_eq!(finalize(1, [Some(2), None, Some(2)]), Err(NotFinalizable::Silent(MemberId(2))));
        let older = NotFinalizable::Older { member: MemberId(3), highest: FormatLevel(1) };
        assert_eq!(finalize(1, [Some(2), None, Some(1)]), Err(older));
    }

    #[test]
    fn an_existing_cluster_rises_to_exactly_level_5() {
        let step = |active, members| levels(active, members).next_step(Origin::Existing);

        for active in 1..5 {
            assert_eq!(step(active, [Some(5); 3]), Step::Raise(FormatLevel(5)));
            assert_eq!(step(active, [Some(6); 3]), Step::Raise(FormatLevel(5)));
        }

        assert_eq!(step(5, [Some(6); 3]), Step::Done);
        assert_eq!(step(5, [Some(6), None, Some(6)]), Step::Done);
        assert_eq!(step(6, [Some(7); 3]), Step::Done);
    }

    #[test]
    fn the_level_waits_for_a_silent_member_and_for_one_that_reads_less_than_5() {
        for origin in [Origin::Existing, Origin::New] {
            assert_eq!(levels(2, [Some(5), None, Some(5)]).next_step(origin), Step::Wait);
            assert_eq!(levels(2, [Some(5), Some(4), Some(5)]).next_step(origin), Step::Wait);
        }
    }

    #[test]
    fn a_new_cluster_rises_to_the_highest_level_that_all_members_read() {
        let step = |active, members| levels(active, members).next_step(Origin::New);

        assert_eq!(step(1, [Some(6); 3]), Step::Raise(FormatLevel(6)));
        assert_eq!(step(5, [Some(6); 3]), Step::Raise(FormatLevel(6)));
        assert_eq!(step(6, [Some(6), None, Some(6)]), Step::Done);

        assert_eq!(step(1, [Some(6), Some(5), Some(6)]), Step::Raise(FormatLevel(5)));
        assert_eq!(step(5, [Some(6), Some(5), Some(6)]), Step::Done);
    }

    #[test]
    fn a_consent_to_the_bootstrap_proves_level_5_and_no_more() {
        let step = |active| levels(active, [Some(6), None, Some(6)]).next_step(Origin::Unanimous);

        assert_eq!(step(1), Step::Raise(FormatLevel(5)));
        assert_eq!(step(5), Step::Wait);
    }
}
