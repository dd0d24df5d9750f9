//! Lets an engine take the history of a large entry before the entry is complete.
//!
//! ```text
//! step, with the mark ─▶ step ─▶ … ─▶ commit: rows and applied index, without the mark
//!        └────────── a crash here: opening removes what lies above the mark
//! ```
//!
//! An engine with files writes them when it likes, so it may have any number of steps after a
//! crash. The replay applies the whole entry again, and must not find its versions.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::{Buf as _, BufMut as _};

use super::{Engine, EngineBatch, EngineError, Forgotten, SectionSize, Write};
use crate::limits::SWEEP_VERSIONS_PER_SLICE;
use crate::mutants::{self, Mutant};
use crate::types::{KeyspaceId, Revision, Version};

/// The history of each keyspace that the steps have written to, as it was before them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepMark(BTreeMap<KeyspaceId, CompleteHistory>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompleteHistory {
    pub newest: Version,
    pub size: SectionSize,
}

impl StepMark {
    /// Whether no entry is incomplete.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn keyspaces(&self) -> impl Iterator<Item = (KeyspaceId, CompleteHistory)> {
        self.0.iter().map(|(id, history)| (*id, *history))
    }

    /// Adds the keyspaces of a step that is about to be written. Returns whether one of them is
    /// new.
    pub fn add(&mut self, step: &EngineBatch, of: impl Fn(KeyspaceId) -> CompleteHistory) -> bool {
        let count = self.0.len();
        for write in &step.writes {
            let id = if let Write::In(id, _) = write { *id } else { KeyspaceId::DEFAULT };
            self.0.entry(id).or_insert_with(|| of(id));
        }
        self.0.len() > count
    }

    /// Removes the steps from an engine that has this mark. It does so in steps, so that another
    /// crash finds the mark again.
    ///
    /// # Errors
    /// The engine failed.
    pub fn undo(&self, engine: &mut dyn Engine) -> Result<(), EngineError> {
        if !mutants::is(Mutant::StepsNotUndone) {
            self.keyspaces().try_for_each(|(id, it)| remove_from(engine, id, it.newest.next()))?;
        }
        engine.commit(EngineBatch::default())
    }

    /// For each keyspace: id, main, sub, versions and bytes, with 4, 8, 4, 8 and 8 bytes,
    /// big-endian.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (id, CompleteHistory { newest, size }) in self.keyspaces() {
            bytes.put_u32(id.0);
            bytes.put_i64(newest.main.0);
            bytes.put_u32(newest.sub);
            bytes.put_u64(size.entries);
            bytes.put_u64(size.bytes);
        }
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> Option<StepMark> {
        let mut mark = StepMark::default();
        while !bytes.is_empty() {
            let id = KeyspaceId(bytes.try_get_u32().ok()?);
            let main = Revision(bytes.try_get_i64().ok()?);
            let newest = Version { main, sub: bytes.try_get_u32().ok()? };
            let entries = bytes.try_get_u64().ok()?;
            let size = SectionSize { entries, bytes: bytes.try_get_u64().ok()? };
            mark.0.insert(id, CompleteHistory { newest, size });
        }
        Some(mark)
    }
}

fn remove_from(
    engine: &mut dyn Engine,
    id: KeyspaceId,
    mut from: Version,
) -> Result<(), EngineError> {
    let all = engine.view();
    let view = if id.is_default() { all } else { all.keyspace(id) };

    loop {
        let mut writes = Vec::new();
        view.scan_changes(from, Version::MAX, &mut |change| {
            from = change.record.version().next();
            writes.push(Write::Forget(Forgotten::of(change.record)));
            let is_full = writes.len() == SWEEP_VERSIONS_PER_SLICE;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;

        if writes.is_empty() {
            return Ok(());
        }
        engine.commit_step(EngineBatch::in_keyspace(id, writes))?;
    }
}
