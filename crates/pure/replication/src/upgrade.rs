//! When the active [format level](state::format_level) of a cluster may rise.
//!
//! ```text
//! a reads 2   b reads 2   c reads 1        stays at 1: c needs a newer program
//! a reads 2   b reads 2   c is down        stays at 1: c may come back with any program
//! a reads 2   b reads 2   c reads 2        RaiseLevel 2, when the operator finalizes or the cluster is new
//! ```
//!
//! The levels of the members are asked for, not stored: a stored one would be wrong after a rollback, and members of level 1 would
//! drop it from their copy of the table.

use std::collections::BTreeMap;

use state::command::RaiseLevel;
use state::mutants::{self, Mutant};
use state::{FormatLevel, MemberId};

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

impl Levels {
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

#[test]
fn the_level_rises_to_the_highest_that_all_members_read() {
    let finalize = |active, members: [Option<u64>; 3]| {
        let members = (1..).map(MemberId).zip(members.map(|level| level.map(FormatLevel)));
        let levels = Levels { active: FormatLevel(active), members: members.collect() };
        levels.finalize().map(|raise| raise.map(|raise| raise.level))
    };
    assert_eq!(finalize(1, [Some(2), Some(3), Some(2)]), Ok(Some(2)));
    assert_eq!(finalize(2, [Some(2), None, Some(2)]), Ok(None));
    assert_eq!(finalize(1, [Some(2), None, Some(2)]), Err(NotFinalizable::Silent(MemberId(2))));
    let older = NotFinalizable::Older { member: MemberId(3), highest: FormatLevel(1) };
    assert_eq!(finalize(1, [Some(2), None, Some(1)]), Err(older));
}
