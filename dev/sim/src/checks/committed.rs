//! A committed entry never changes: whichever member applies it, and whenever, it is the same.

use std::collections::BTreeMap;

use bytes::Bytes;
use state::MemberId;
use state::apply::{CommittedEntry, Payload};

use super::Violation;
use super::keyspaces::Keyspaces;

/// All entries that any member has sent to its applier, and the state that follows from them.
#[derive(Debug, Default)]
pub struct CommittedLog {
    entries: Vec<Entry>,
    /// The last entry that each member has sent to its applier in its present run.
    last_sent: BTreeMap<MemberId, u64>,
    keyspaces: Keyspaces,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    term: u64,
    data: Bytes,
}

impl CommittedLog {
    /// The last index.
    pub fn last(&self) -> u64 {
        self.entries.len() as u64
    }

    pub fn keyspaces_mut(&mut self) -> &mut Keyspaces {
        &mut self.keyspaces
    }

    pub fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// A member goes on after this entry: it starts, or installs a snapshot.
    pub fn goes_on_after(&mut self, member: MemberId, index: u64) {
        self.last_sent.insert(member, index);
    }

    /// A member sends entries to its applier. Returns whether any of them is new.
    ///
    /// # Errors
    /// They differ from those of another member, or do not follow those before them.
    pub fn sent_to_applier(
        &mut self,
        member: MemberId,
        entries: &[CommittedEntry],
    ) -> Result<bool, Violation> {
        let mut any_new = false;
        for entry in entries {
            let (index, last) = (entry.index.0, self.last_sent.get(&member).copied());
            if last.is_some_and(|last| index != last + 1) {
                return Err(format!("{member} applies {index} after {last:?}"));
            }
            self.last_sent.insert(member, index);
            let data = match &entry.payload {
                Payload::Empty => Bytes::new(),
                Payload::Batch(batch) => batch.clone(),
                Payload::Membership { context, .. } => context.clone(),
            };
            let new = Entry { term: entry.term.0, data };
            let at = usize::try_from(index - 1).expect("simulated logs are short");
            match self.entries.get(at) {
                Some(known) if *known == new => {}
                Some(known) => {
                    let (term, new_term) = (known.term, new.term);
                    return Err(format!(
                        "entry {index} is of term {term}, at {member} it is another one of term {new_term}"
                    ));
                }
                None if at == self.entries.len() => {
                    any_new = true;
                    self.keyspaces.apply(new.term, &entry.payload)?;
                    self.entries.push(new);
                }
                None => {
                    return Err(format!("{member} applies {index}, nobody has the one before"));
                }
            }
        }
        Ok(any_new)
    }
}
