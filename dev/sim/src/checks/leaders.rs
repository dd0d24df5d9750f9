//! One leader in a term.

use std::collections::BTreeMap;

use replication::messages::RaftStatus;
use state::{MemberId, Term};

use super::Violation;

/// The leaders that were seen.
#[derive(Debug, Default)]
pub struct Leaders {
    by_term: BTreeMap<Term, MemberId>,
}

impl Leaders {
    /// How many there were.
    pub fn count(&self) -> usize {
        self.by_term.len()
    }

    /// A member has reported its status.
    ///
    /// # Errors
    /// Another member leads or has led in the same term.
    pub fn reported(&mut self, member: MemberId, status: &RaftStatus) -> Result<(), Violation> {
        if !status.is_leader {
            return Ok(());
        }
        let leader = *self.by_term.entry(status.term).or_insert(member);
        if leader == member {
            return Ok(());
        }
        Err(format!("both {leader} and {member} lead in {}", status.term))
    }
}
