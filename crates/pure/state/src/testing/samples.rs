//! Batches for tests of engines and checkpoints.

use std::ops::ControlFlow;

use prost::Message as _;

use crate::catalog::{self, Definition};
use crate::engine::{EngineBatch, EngineView, Forgotten, Write};
use crate::mvcc::record::{PutFields, Record};
use crate::schema::{Table, meta};
use crate::types::{KeyspaceId, LeaseId, LogIndex, Revision, Term, Version};

/// The row with the applied index.
pub fn applied(index: u64, term: u64) -> Write {
    let row = meta::encode_applied(LogIndex(index), Term(term));
    Write::Put(Table::Meta, meta::APPLIED.into(), row.to_vec().into())
}

/// The row with the revision of the store.
pub fn revision(revision: i64) -> Write {
    Write::Put(Table::Meta, meta::REVISION.into(), revision.to_be_bytes().to_vec().into())
}

/// A first put of `key`.
pub fn put(main: i64, sub: u32, key: &str, value: &str) -> Record {
    let fields = PutFields {
        create_revision: Revision(main),
        mod_revision: Revision(main),
        version: 1,
        lease: LeaseId::NONE,
    };
    Record::put(sub, key.as_bytes(), fields, value.as_bytes())
}

/// A deletion of `key`.
pub fn tombstone(main: i64, sub: u32, key: &str) -> Record {
    Record::tombstone(Version { main: Revision(main), sub }, key.as_bytes())
}

/// Removes this change.
pub fn forget(record: &Record) -> Write {
    Write::Forget(Forgotten::of(record))
}

/// The whole contents of a view in order, as text.
pub fn dump(view: &dyn EngineView) -> Vec<String> {
    let mut lines = Vec::new();
    for table in Table::ALL {
        view.scan(table, b"", &mut |key, value| {
            lines.push(format!("{table:?} {} = {}", key.escape_ascii(), value.escape_ascii()));
            ControlFlow::Continue(())
        })
        .expect("memory");
    }
    let end = Version { main: Revision::MAX, sub: u32::MAX };
    view.scan_history(Version::default(), end, &mut |record| {
        let Version { main, sub } = record.version();
        lines.push(format!("{}.{sub} {:?} {:?}", main.0, record.kind(), record.bytes()));
        ControlFlow::Continue(())
    })
    .expect("memory");
    for id in view.keyspaces() {
        lines.extend(dump(&*view.keyspace(id)).into_iter().map(|line| format!("{id}: {line}")));
    }
    lines
}

/// Batches that a state machine may commit: each has up to four changes at its own revision, may remove old
/// changes, and changes rows.
///
/// Some of them also write to two other keyspaces, which have the same versions and row keys.
///
/// This strategy of proptest is a macro, so that only tests depend on that crate.
#[macro_export]
macro_rules! sample_batches {
    () => {{
        use proptest::collection::vec;
        use proptest::prelude::{Strategy as _, any, prop};
        use $crate::schema::Table;
        use $crate::testing::samples::{Turn, batches_of};

        let mut tables = Table::ALL.to_vec();
        tables.retain(|table| *table != Table::Keyspace);

        let change = (prop::bool::weighted(0.2), "[a-d]{1,3}", vec(any::<u8>(), 0..40));
        let row = (prop::sample::select(tables), "[a-c]{1,2}", prop::option::of("[x-z]{0,5}"));
        let turn = (vec(change, 0..4), vec(row, 0..3), vec(any::<usize>(), 0..3))
            .prop_map(|(changes, rows, forgets)| Turn { changes, rows, forgets });

        vec(vec(turn, 0..60), 1..4).prop_map(batches_of)
    }};
}

/// What one batch does in one keyspace.
#[derive(Debug)]
pub struct Turn {
    /// Whether it is a deletion, the key and the value.
    pub changes: Vec<(bool, String, Vec<u8>)>,
    /// The table, the key and the value. A row without a value is deleted.
    pub rows: Vec<(Table, String, Option<String>)>,
    /// The indexes of the changes to remove, modulo the number of kept changes.
    pub forgets: Vec<usize>,
}

/// Joins the turns of several keyspaces, of which the first is `default`.
pub fn batches_of(keyspaces: Vec<Vec<Turn>>) -> Vec<EngineBatch> {
    let mut keyspaces = keyspaces.into_iter().map(batches_of_one_keyspace);
    let mut batches = keyspaces.next().unwrap_or_default();

    for (id, other) in (1..).map(KeyspaceId).zip(keyspaces) {
        for (batch, EngineBatch { writes }) in batches.iter_mut().zip(other) {
            batch.writes.extend([Write::In(id, writes), definition(id)]);
        }
    }

    batches
}

/// The row of the catalog for a keyspace.
pub fn definition(id: KeyspaceId) -> Write {
    let definition = Definition { id: id.0, name: format!("k{}", id.0), ..Definition::default() };
    Write::Put(Table::Keyspace, catalog::row_key(id), definition.encode_to_vec().into())
}

fn batches_of_one_keyspace(turns: Vec<Turn>) -> Vec<EngineBatch> {
    let mut batches = Vec::new();
    let mut kept: Vec<Record> = Vec::new();
    for (index, Turn { changes, rows, forgets }) in (1_u64..).zip(turns) {
        let main = i64::try_from(index).expect("few turns") + 1;
        let mut writes = Vec::new();
        for (sub, (is_deletion, key, value)) in (0_u32..).zip(changes) {
            let record = if is_deletion {
                tombstone(main, sub, &key)
            } else {
                put(main, sub, &key, &String::from_utf8_lossy(&value))
            };
            kept.push(record.clone());
            writes.push(Write::Append(record));
        }
        for index in forgets {
            if !kept.is_empty() {
                writes.push(forget(&kept.remove(index % kept.len())));
            }
        }
        for (table, key, value) in rows {
            writes.push(match value {
                Some(value) => Write::Put(table, key.into(), value.into()),
                None => Write::Delete(table, key.into()),
            });
        }
        writes.extend([applied(index, 1 + index / 20), revision(main)]);
        batches.push(EngineBatch { writes });
    }
    batches
}
