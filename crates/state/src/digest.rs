//! Digests of the data, which members compare: the history, the compaction, users and roles, and leases.
//!
//! Members are seldom at the same entry. The history can be hashed up to any revision. The other parts have no history, so each
//! says since which entry it has its value:
//!
//! ```text
//! asked at entry 90     leases 7f3a since 71   the value at 90: comparable
//!                       leases 09c2 since 93   changed later: not comparable this time
//! ```
//!
//! No values of keys are read. Tokens, alarms and the deadlines of leases are not covered.

use crate::mvcc::hash::{HashKv, HashView};
use crate::schema::{Table, meta};
use crate::types::{LogIndex, Revision};
use crate::view::{Reader, Tables};

/// The digests of one published state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The last entry that the state contains.
    pub applied: LogIndex,
    pub history: HashKv,
    pub parts: Parts,
}

/// The parts of the state that have no history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parts {
    /// The compacted revision plus one; 0 before the first compaction.
    pub compaction: Part,
    pub users_and_roles: Part,
    pub leases: Part,
}

/// The digest of one part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    pub value: u64,
    /// The part has not changed after this entry.
    pub since: LogIndex,
}

impl Part {
    /// The value after the entry at `index`, which the member has applied; `None` if the part has changed since.
    pub fn at(self, index: LogIndex) -> Option<u64> {
        (self.since <= index).then_some(self.value)
    }
}

/// What digests need of a published state, besides its tables and checksums.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DigestInputs {
    pub(crate) compacted: Option<Revision>,
    pub(crate) leases: u64,
    pub(crate) last_changes: LastChanges,
}

/// For each part, the last entry that may have changed it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastChanges {
    compaction: LogIndex,
    users_and_roles: LogIndex,
    pub(crate) leases: LogIndex,
}

impl LastChanges {
    /// A state that was loaded does not know its earlier changes.
    pub(crate) fn all_at(index: LogIndex) -> LastChanges {
        LastChanges { compaction: index, users_and_roles: index, leases: index }
    }

    /// The entry at `index` writes or deletes a row.
    pub(crate) fn note_row(&mut self, table: Table, key: &[u8], index: LogIndex) {
        match (table, key) {
            (Table::User | Table::Role, _) | (Table::Meta, meta::AUTH) => {
                self.users_and_roles = index;
            }
            (Table::Meta, meta::COMPACTED) => self.compaction = index,
            _ => {}
        }
    }
}

/// The digests of the newest state. The history is hashed up to `revision` if the state has that revision, and otherwise up to
/// the newest one. Takes as long as [`hash_kv`](crate::mvcc::hash::hash_kv).
pub fn digest(reader: &Reader, revision: i64) -> Digest {
    // Copies, not to hold the engine's view meanwhile.
    let (applied, hashes, tables, inputs) = reader.inspect(|published| {
        (published.applied, published.hashes.clone(), published.tables.clone(), published.digests)
    });
    let history = history(hashes, revision, inputs.compacted);
    Digest { applied, history, parts: parts(&tables, inputs) }
}

fn history(hashes: HashView, revision: i64, compacted: Option<Revision>) -> HashKv {
    let is_compacted = compacted.is_some_and(|compacted| revision < compacted.0);
    // The newest is not asked for by its number: members that have restarted since a compaction at this revision would answer with
    // another hash.
    let is_newest = revision >= hashes.revision().0;
    let hashed = hashes.hash(if is_compacted || is_newest { 0 } else { revision });
    hashed.expect("the revision is neither compacted nor in the future")
}

fn parts(tables: &Tables, inputs: DigestInputs) -> Parts {
    let DigestInputs { compacted, leases, last_changes: since } = inputs;
    let compacted = compacted.map_or(0, |compacted| compacted.0.cast_unsigned() + 1);
    Parts {
        compaction: Part { value: compacted, since: since.compaction },
        users_and_roles: Part { value: tables.auth.digest().into(), since: since.users_and_roles },
        leases: Part { value: leases, since: since.leases },
    }
}
