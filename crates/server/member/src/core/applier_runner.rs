//! Runs the applier: small turns as [errands](super::core_thread) of the core thread, and the rest on a thread of its own.
//!
//! ```text
//! core task ─▶ messages ─┬─ small, and the last turn was quick ─▶ core thread ────┬─▶ inputs for the consensus
//!                        └─ otherwise ──────────────────────────▶ applier thread ─┘
//!                                                                 └ also removes old versions
//! ```
//!
//! One thread at a time has the applier, and takes all messages that wait. So they keep their order.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};
use replication::consensus::Clock;

use super::core_thread::{ERRAND_TIME_MAX, Errand};
use crate::applier::applier_loop::ApplierLoop;
use crate::error::CoreError;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::{ApplierMessage, CoreInput};

/// Bytes of entries that an errand applies. With more, it pays to overlap applying and consensus.
const ERRAND_BYTES_MAX: usize = 64 << 10;

/// Dropping it applies what waits, and closes the engine.
pub(crate) struct ApplierRunner {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    state: Mutex<State>,
    wanted: Condvar,
    core: CoreSender,
}

struct State {
    /// `None` while a thread has it, and after its failure.
    applier: Option<Box<ApplierLoop>>,
    turn: Option<Turn>,
    was_slow: bool,
    is_thread_wanted: bool,
    is_closed: bool,
}

/// The next turn of the applier.
struct Turn {
    /// When the core task has last read its inbox: with a later time, leases would expire whose keep-alives wait there.
    now_ms: u64,
    clock: Clock,
    messages: Vec<ApplierMessage>,
}

impl ApplierRunner {
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn start(applier: ApplierLoop, core: CoreSender) -> io::Result<ApplierRunner> {
        let applier = Some(Box::new(applier));
        let state = State {
            applier,
            turn: None,
            was_slow: false,
            is_thread_wanted: false,
            is_closed: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), wanted: Condvar::new(), core });
        let thread = thread_group::spawn("applier", {
            let shared = Arc::clone(&shared);
            move || shared.run_thread()
        })?;
        Ok(ApplierRunner { shared, thread: Some(thread) })
    }

    /// Asks for a turn with these messages. Returns it as an errand if it is likely to be quick.
    pub(crate) fn turn(
        &self,
        now_ms: u64,
        clock: Clock,
        messages: &mut Vec<ApplierMessage>,
    ) -> Option<Arc<dyn Errand>> {
        let bytes = messages.iter().map(ApplierMessage::work_bytes).fold(0, usize::saturating_add);
        // On an idle member, the standby would wake up more often than the thread of the applier does.
        let is_small = !messages.is_empty() && bytes <= ERRAND_BYTES_MAX;
        let mut state = self.shared.state.lock();
        let mut all = state.turn.take().map(|turn| turn.messages).unwrap_or_default();
        all.append(messages);
        state.turn = Some(Turn { now_ms, clock, messages: all });
        let is_free = state.applier.is_some() && !state.is_thread_wanted;
        if is_free && !state.was_slow && is_small {
            return Some(Arc::clone(&self.shared) as Arc<dyn Errand>);
        }
        self.shared.want_thread(&mut state);
        None
    }

    /// Applies what waits, and prepares the next startup until the `deadline`.
    pub(crate) fn stop_cleanly(&mut self, deadline: Instant) {
        if let Some(mut applier) = self.finish() {
            applier.save_at_stop(deadline);
        }
    }

    /// Ends the thread after the last turn. Returns the applier, unless it has failed.
    fn finish(&mut self) -> Option<Box<ApplierLoop>> {
        let mut state = self.shared.state.lock();
        state.is_closed = true;
        self.shared.want_thread(&mut state);
        drop(state);
        if let Some(thread) = self.thread.take() {
            // It catches the panics of the applier.
            let _ = thread.join();
        }
        self.shared.state.lock().applier.take()
    }
}

impl Drop for ApplierRunner {
    fn drop(&mut self) {
        drop(self.finish());
    }
}

impl Errand for Shared {
    fn run_here(&self) {
        let mut state = self.state.lock();
        if state.turn.is_some() && !state.is_thread_wanted {
            self.work(&mut state, false);
        }
        let has_garbage = state.applier.as_ref().is_some_and(|applier| applier.has_new_garbage());
        if has_garbage || state.turn.is_some() || state.is_thread_wanted {
            self.want_thread(&mut state);
        }
    }

    fn hand_over(&self) {
        self.want_thread(&mut self.state.lock());
    }
}

impl Shared {
    fn want_thread(&self, state: &mut State) {
        state.is_thread_wanted = true;
        self.wanted.notify_one();
    }

    fn run_thread(&self) {
        let mut state = self.state.lock();
        loop {
            let sweep_due = state.applier.as_ref().and_then(|applier| applier.sweep_due());
            let is_due =
                state.is_thread_wanted || sweep_due.is_some_and(|due| due <= Instant::now());
            if state.is_closed && (state.turn.is_none() || state.applier.is_none()) {
                return;
            } else if is_due && state.applier.is_some() {
                state.is_thread_wanted = false;
                self.work(&mut state, true);
            } else if let Some(due) = sweep_due {
                self.wanted.wait_until(&mut state, due);
            } else {
                // An errand may have the applier, and a sweep may be due afterwards.
                state.is_thread_wanted |= state.applier.is_none();
                self.wanted.wait(&mut state);
            }
        }
    }

    /// Takes the waiting turn, unless another thread has the applier.
    fn work(&self, state: &mut MutexGuard<'_, State>, may_sweep: bool) {
        let Some(mut applier) = state.applier.take() else { return };
        let turn = state.turn.take();
        let work = || {
            let (begun, has_turn) = (Instant::now(), turn.is_some());
            if let Some(Turn { now_ms, clock, messages }) = turn {
                applier.turn(now_ms, clock, messages)?;
            }
            applier.maintain();
            let was_slow = has_turn.then(|| begun.elapsed() > ERRAND_TIME_MAX);
            let mut inputs = VecDeque::new();
            if applier.take_consensus_inputs(&mut inputs) {
                // A core task that has ended needs nothing.
                let _ = self.core.send(CoreInput::Consensus(inputs));
            }
            if may_sweep {
                applier.sweep()?;
            }
            Ok(was_slow)
        };
        let worked = MutexGuard::unlocked(state, || catch_unwind(AssertUnwindSafe(work)));
        match worked.unwrap_or(Err(CoreError::ApplierPanicked)) {
            Ok(was_slow) => {
                state.was_slow = was_slow.unwrap_or(state.was_slow);
                state.applier = Some(applier);
            }
            Err(error) => {
                if state.is_closed {
                    let error = &error as &dyn std::error::Error;
                    tracing::error!(error, "the applier failed while the member was stopping");
                }
                let _ = self.core.send(CoreInput::Failed(error));
                MutexGuard::unlocked(state, || drop(applier));
            }
        }
    }
}
