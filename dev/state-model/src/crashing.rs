//! An engine that a test crashes while a state machine owns it.

use std::sync::{Arc, Mutex};

use state::LogIndex;
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView};
use state::testing::forgetful::{ForgetfulEngine, Values};

/// A handle of an engine. The state machine owns a clone, and the test keeps another one.
pub trait CrashingEngine: Engine + Clone + 'static {
    /// An empty engine.
    fn new() -> Self;

    /// From now on everything committed so far survives a crash.
    fn flush(&self);

    /// A flush that lags behind: at least the oldest batches survive from now on.
    fn flush_oldest(&self, batches: usize);

    /// The number of batches that a crash would lose.
    fn unflushed(&self) -> usize;

    /// What is left of the engine after a crash. Earlier clones of this handle cannot be used any more.
    fn crash(&mut self) -> Self;
}

/// A [`ForgetfulEngine`] that keeps values to itself.
#[derive(Clone)]
pub struct CrashingMemory(Arc<Mutex<Option<ForgetfulEngine>>>);

impl CrashingMemory {
    fn of(engine: ForgetfulEngine) -> CrashingMemory {
        CrashingMemory(Arc::new(Mutex::new(Some(engine))))
    }

    fn with<T>(&self, work: impl FnOnce(&mut ForgetfulEngine) -> T) -> T {
        let mut engine = self.0.lock().expect("tests do not panic while they hold it");
        work(engine.as_mut().expect("not crashed yet"))
    }
}

impl CrashingEngine for CrashingMemory {
    fn new() -> CrashingMemory {
        CrashingMemory::of(ForgetfulEngine::new(Values::OnDisk))
    }

    fn flush(&self) {
        self.with(ForgetfulEngine::flush);
    }

    fn flush_oldest(&self, batches: usize) {
        self.with(|engine| engine.flush_oldest(batches));
    }

    fn unflushed(&self) -> usize {
        self.with(|engine| engine.unflushed())
    }

    fn crash(&mut self) -> CrashingMemory {
        let engine = self.0.lock().expect("tests do not panic").take().expect("not crashed yet");
        let kept = CrashingMemory::of(engine.crash());
        *self = kept.clone();
        kept
    }
}

impl Engine for CrashingMemory {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|engine| engine.commit(batch))
    }

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|engine| engine.commit_step(batch))
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.with(|engine| engine.view())
    }

    fn durable_index(&self) -> LogIndex {
        self.with(|engine| engine.durable_index())
    }

    fn keeps_values_resident(&self) -> bool {
        self.with(|engine| engine.keeps_values_resident())
    }

    fn size(&self) -> EngineSize {
        self.with(|engine| engine.size())
    }
}
