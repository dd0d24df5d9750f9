//! An engine for tests and the simulator that loses in a crash what it has not flushed.
//!
//! It behaves like an engine with a disk and without a log of its own: a commit is visible at once, and
//! survives a crash only after a later flush. Batches are never torn, and the steps of an
//! incomplete entry are undone.
//!
//! ```text
//! commit 1   commit 2   flush   commit 3   commit 4   crash ──▶ holds 1 and 2, durable_index of 2
//! └── durable ──────────┘       └── unflushed ────┘
//! ```
//!
//! ```
//! use state::LogIndex;
//! use state::testing::forgetful::{ForgetfulEngine, Values};
//! use state::engine::{EngineBatch, Engine, Write};
//! use state::schema::{Table, meta};
//!
//! let applied = |index: u8| {
//!     let row = [0, 0, 0, 0, 0, 0, 0, index, 0, 0, 0, 0, 0, 0, 0, 1];
//!     let key = meta::APPLIED.into();
//!     EngineBatch { writes: vec![Write::Put(Table::Meta, key, row.to_vec().into())] }
//! };
//! let mut engine = ForgetfulEngine::new(Values::OnDisk);
//! engine.commit(applied(1)).unwrap();
//! engine.flush();
//! engine.commit(applied(2)).unwrap();
//! assert_eq!(engine.crash().durable_index(), LogIndex(1));
//! ```
//!
//! What it does not do: it never fails.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::engine::memory::MemoryEngine;
use crate::engine::steps::{CompleteHistory, StepMark};
use crate::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView};
use crate::schema::{Table, meta};
use crate::types::LogIndex;

/// Which kind of engine a [`ForgetfulEngine`] imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// Records have their values in memory; see [`Engine::keeps_values_resident`].
    Resident,
    /// Readers must fetch each value.
    OnDisk,
}

#[derive(Clone)]
pub struct ForgetfulEngine {
    values: Values,
    /// The state after a crash.
    durable: MemoryEngine,
    durable_mark: StepMark,
    /// The batches between `durable` and `now`, oldest first.
    unflushed: VecDeque<Unflushed>,
    now: MemoryEngine,
    mark: StepMark,
}

#[derive(Clone)]
struct Unflushed {
    batch: EngineBatch,
    /// The mark after the batch.
    mark: StepMark,
}

impl ForgetfulEngine {
    /// An empty engine.
    pub fn new(values: Values) -> ForgetfulEngine {
        ForgetfulEngine {
            values,
            durable: MemoryEngine::new(),
            durable_mark: StepMark::default(),
            unflushed: VecDeque::new(),
            now: MemoryEngine::new(),
            mark: StepMark::default(),
        }
    }

    /// From now on everything committed so far survives a crash.
    pub fn flush(&mut self) {
        self.flush_oldest(self.unflushed.len());
    }

    /// Flushes only the oldest `batches` of the unflushed ones.
    pub fn flush_oldest(&mut self, batches: usize) {
        for Unflushed { batch, mark } in self.unflushed.drain(..batches.min(self.unflushed.len())) {
            self.durable_mark = mark;
            self.durable.commit(batch).expect("the memory engine has nothing that can fail");
        }
    }

    /// The number of batches that a crash would lose.
    pub fn unflushed(&self) -> usize {
        self.unflushed.len()
    }

    /// The engine after a crash of the machine. Older views do not change.
    pub fn crash(self) -> ForgetfulEngine {
        let mark = self.durable_mark.clone();
        let now = self.durable.clone();
        let mut engine =
            ForgetfulEngine { now, mark: mark.clone(), unflushed: VecDeque::new(), ..self };

        if !mark.is_empty() {
            mark.undo(&mut engine).expect("the memory engine has nothing that can fail");
        }
        engine
    }

    /// Whether a crash would find the steps of an incomplete entry.
    pub fn has_flushed_steps(&self) -> bool {
        !self.durable_mark.is_empty()
    }

    fn write(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.unflushed.push_back(Unflushed { batch: batch.clone(), mark: self.mark.clone() });
        self.now.commit(batch)
    }
}

impl Engine for ForgetfulEngine {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.mark = StepMark::default();
        self.write(batch)
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        let all = self.now.view();
        self.mark.add(&batch, |id| {
            let view = if id.is_default() { Arc::clone(&all) } else { all.keyspace(id) };
            CompleteHistory { newest: view.newest(), size: view.content_size().history }
        });
        self.write(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.now.view()
    }

    /// # Panics
    /// If a row [`meta::APPLIED`] was flushed that is not 16 bytes long.
    fn durable_index(&self) -> LogIndex {
        let row = self.durable.view().get(Table::Meta, meta::APPLIED);
        match row.expect("the memory engine has nothing that can fail") {
            None => LogIndex(0),
            Some(row) => {
                meta::decode_applied(&row).expect("APPLIED is a log index and a term").index
            }
        }
    }

    fn keeps_values_resident(&self) -> bool {
        self.values == Values::Resident
    }

    fn size(&self) -> EngineSize {
        self.now.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Write;
    use crate::testing::samples::{applied, put};
    use crate::types::Version;

    fn commit(engine: &mut ForgetfulEngine, index: u64) {
        let revision = i64::try_from(index).expect("small");
        let writes = vec![Write::Append(put(revision, 0, "k", "v")), applied(index, 1)];
        engine.commit(EngineBatch { writes }).expect("memory");
    }

    fn revisions(engine: &ForgetfulEngine) -> Vec<i64> {
        let mut seen = Vec::new();
        let end = Version { main: crate::Revision::MAX, sub: 0 };
        engine
            .view()
            .scan_history(Version::default(), end, &mut |record| {
                seen.push(record.revision().0);
                std::ops::ControlFlow::Continue(())
            })
            .expect("memory");
        seen
    }

    #[test]
    fn a_crash_leaves_whole_batches_up_to_the_last_flush() {
        let mut engine = ForgetfulEngine::new(Values::Resident);
        assert_eq!(engine.durable_index(), LogIndex(0));
        for index in 1..=3 {
            commit(&mut engine, index);
        }
        engine.flush_oldest(2);
        commit(&mut engine, 4);
        assert_eq!(revisions(&engine), [1, 2, 3, 4]);
        assert_eq!((engine.durable_index(), engine.unflushed()), (LogIndex(2), 2));

        let mut engine = engine.crash();
        assert_eq!(revisions(&engine), [1, 2]);
        assert_eq!((engine.durable_index(), engine.unflushed()), (LogIndex(2), 0));

        // Life goes on, and a second crash without a flush loses only what came after the first.
        commit(&mut engine, 3);
        assert_eq!(revisions(&engine), [1, 2, 3]);
        assert_eq!(revisions(&engine.crash()), [1, 2]);
    }

    #[test]
    fn a_view_outlives_the_crash() {
        let mut engine = ForgetfulEngine::new(Values::OnDisk);
        commit(&mut engine, 1);
        let view = engine.view();
        let engine = engine.crash();
        assert!(!engine.keeps_values_resident());
        assert!(view.record(Version::first_of(crate::Revision(1))).expect("memory").is_some());
        assert_eq!(revisions(&engine), Vec::<i64>::new());
    }
}
