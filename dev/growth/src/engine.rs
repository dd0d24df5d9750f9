//! The memory engine, which stands in for one with files by dropping the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use state::LogIndex;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView, Write};

use crate::Values;

/// The most writes that a batch has had. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LargestBatch(Arc<AtomicUsize>);

impl LargestBatch {
    pub(crate) fn writes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

struct MeasuredEngine {
    memory: MemoryEngine,
    values: Values,
    largest: LargestBatch,
}

pub(crate) fn new(values: Values, largest: LargestBatch) -> Box<dyn Engine> {
    Box::new(MeasuredEngine { memory: MemoryEngine::new(), values, largest })
}

impl Engine for MeasuredEngine {
    fn commit(&mut self, mut batch: EngineBatch) -> Result<(), EngineError> {
        self.largest.0.fetch_max(count(&batch.writes), Ordering::Relaxed);
        if self.values == Values::InFiles {
            drop_history(&mut batch.writes);
        }
        self.memory.commit(batch)
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.commit(batch)
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.memory.view()
    }

    fn durable_index(&self) -> LogIndex {
        LogIndex(0)
    }

    fn keeps_values_resident(&self) -> bool {
        self.values == Values::InMemory
    }

    fn size(&self) -> EngineSize {
        self.memory.size()
    }
}

fn count(writes: &[Write]) -> usize {
    writes.iter().map(|it| if let Write::In(_, inner) = it { count(inner) } else { 1 }).sum()
}

fn drop_history(writes: &mut Vec<Write>) {
    writes.retain_mut(|write| {
        if let Write::In(_, inner) = write {
            drop_history(inner);
        }
        !matches!(write, Write::Append(_) | Write::Forget(_))
    });
}
