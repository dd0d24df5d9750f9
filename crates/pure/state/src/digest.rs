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
    pub(crate) users_and_roles: LogIndex,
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
/// the newest one. Takes as long as [`hash_kv`](crate::mvcc::hash::hash_kv). `None` while the data is unloaded.
pub fn digest(reader: &Reader, revision: i64) -> Option<Digest> {
    // First: a tenant is published before the cluster, so it has all its changes up to this entry.
    let cluster_applied = reader.inspect_cluster(|cluster| cluster.applied);
    // Copies, not to hold the engine's view meanwhile.
    let (applied, hashes, tables, inputs) = reader.inspect(|it| {
        let is_loaded = it.unloaded_keys.is_none();
        is_loaded.then(|| (it.applied, it.hashes.clone(), it.tables.clone(), it.digests))
    })?;
    let history = history(hashes, revision, inputs.compacted);
    Some(Digest { applied: applied.max(cluster_applied), history, parts: parts(&tables, inputs) })
}

fn history(hashes: HashView, revision: i64, compacted: Option<Revision>) -> HashKv {
    let is_compacted = compacted.is_some_and(|compacted| revision < compacted.0);
    let is_ahead = revision > hashes.revision().0;
    let revision = if is_compacted || is_ahead { 0 } else { revision };
    let hashed = hashes.without_compaction_hashes().hash(revision);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alarms::Quota;
    use crate::apply::{CommittedEntry, Payload};
    use crate::command::{
        Command, Compact, DeleteRange, Operation, Put, begin_batch, push_command,
    };
    use crate::engine::memory::MemoryEngine;
    use crate::{ClusterTime, RequestId, State, Term};

    fn apply(state: &mut State, operation: Operation) {
        let index = LogIndex(state.applied().0 + 1);
        let mut batch = begin_batch(ClusterTime(1));
        let command = Command::new(RequestId(index.0), operation);
        push_command(&mut batch, &prost::Message::encode_to_vec(&command));
        let entry =
            CommittedEntry { index, term: Term(1), payload: Payload::Batch(batch.freeze()) };
        state.apply_entry(entry).expect("the memory engine does not fail");
        state.publish();
    }

    #[test]
    fn a_member_that_has_compacted_an_empty_store_meanwhile_does_not_differ() {
        let mut state = State::open(Box::new(MemoryEngine::new()), Quota(None)).expect("empty");
        let put = || Operation::Put(Put { key: "k".into(), ..Put::default() });
        apply(&mut state, put());
        apply(&mut state, Operation::Compact(Compact { revision: 2 }));
        let delete = DeleteRange { key: "k".into(), ..DeleteRange::default() };
        apply(&mut state, Operation::DeleteRange(delete));
        let before = digest(state.reader(), 3).expect("loaded").history;
        apply(&mut state, Operation::Compact(Compact { revision: 3 }));
        apply(&mut state, put());
        let after = digest(state.reader(), 3).expect("loaded").history;
        // Hashes are compared only if they have the same compacted revision.
        assert_eq!((before.compact_revision, after.compact_revision), (2, 3));
    }
}
