//! Runs the applier on the core thread while the cluster has one member, and otherwise on a thread of its own.
//!
//! ```text
//! alone            core thread: consensus ─▶ applier ─▶ consensus …      no hand-over for a lone put
//! with others      core thread: consensus ─▶ batch ─▶ applier thread     consensus never waits for the data
//!                               inbox ◀── inputs of the applier ──┘
//! ```
//!
//! Once the applier has its own thread, it stays there until the member stops.

use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Instant;

use node::consensus::Clock;
use node::messages::ConsensusInput;

use crate::applier_loop::ApplierLoop;
use crate::error::CoreError;
use crate::messages::{ApplierMessage, CoreInput, CoreSender};

pub(crate) enum ApplierRunner {
    CoreThread(Box<ApplierLoop>),
    OwnThread(ApplierThread),
    /// The thread has ended.
    Ended,
}

/// The applier on its own thread.
pub(crate) struct ApplierThread {
    /// `None` once the thread has been told to end.
    batches: Option<mpsc::Sender<Batch>>,
    thread: Option<JoinHandle<Result<(), CoreError>>>,
}

/// The messages of one turn of the core thread.
struct Batch {
    clock: Clock,
    messages: Vec<ApplierMessage>,
}

impl ApplierRunner {
    /// Gives messages to the applier. Returns whether it has already emitted inputs for the consensus. Messages that can
    /// wait are kept, unless `is_check_due`: then the applier checks the deadlines of requests.
    ///
    /// # Errors
    /// The applier has failed.
    pub(crate) fn turn(
        &mut self,
        now_ms: u64,
        clock: Clock,
        messages: &mut Vec<ApplierMessage>,
        inputs: &mut VecDeque<ConsensusInput>,
        is_check_due: bool,
    ) -> Result<bool, CoreError> {
        match self {
            ApplierRunner::CoreThread(applier) => {
                applier.timer().set_clock(clock);
                applier.turn(now_ms, messages)?;
                Ok(applier.take_consensus_inputs(inputs))
            }
            ApplierRunner::OwnThread(applier) => {
                // A request that only waits for its entry changes nothing before the entry is committed.
                if messages.is_empty()
                    || !is_check_due && messages.iter().all(ApplierMessage::can_wait)
                {
                    return Ok(false);
                }
                let messages = std::mem::take(messages);
                let batches = applier.batches.as_ref();
                if batches.is_none_or(|to| to.send(Batch { clock, messages }).is_err()) {
                    applier.join()?;
                }
                Ok(false)
            }
            ApplierRunner::Ended => Ok(false),
        }
    }

    /// Moves the applier to a thread of its own, unless it has one.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn move_to_thread(&mut self, core: &CoreSender) -> Result<(), CoreError> {
        let mut applier = match std::mem::replace(self, ApplierRunner::Ended) {
            ApplierRunner::CoreThread(applier) => applier,
            other => {
                *self = other;
                return Ok(());
            }
        };
        applier.timer().move_to_own_thread();
        let (batches, inbox) = mpsc::channel();
        let core = core.clone();
        let run = move || run(*applier, &inbox, &core);
        let thread = std::thread::Builder::new().name("applier".to_owned()).spawn(run);
        let thread = thread.map_err(CoreError::Thread)?;
        let thread = ApplierThread { batches: Some(batches), thread: Some(thread) };
        *self = ApplierRunner::OwnThread(thread);
        Ok(())
    }

    /// Does the work between two turns: saves the state and removes old versions.
    ///
    /// # Errors
    /// The engine failed.
    pub(crate) fn maintain(&mut self) -> Result<(), CoreError> {
        match self {
            ApplierRunner::CoreThread(applier) => applier.maintain(),
            ApplierRunner::OwnThread(applier) => {
                let has_ended = applier.thread.as_ref().is_some_and(JoinHandle::is_finished);
                if has_ended { applier.join() } else { Ok(()) }
            }
            ApplierRunner::Ended => Ok(()),
        }
    }

    /// When [`ApplierRunner::maintain`] has something to do, if it runs on this thread.
    pub(crate) fn due(&self) -> Option<Instant> {
        match self {
            ApplierRunner::CoreThread(applier) => Some(applier.due()),
            _ => None,
        }
    }
}

impl ApplierThread {
    /// Ends the thread and returns its result. It panics if the thread has panicked.
    fn join(&mut self) -> Result<(), CoreError> {
        self.batches = None;
        let Some(thread) = self.thread.take() else { return Ok(()) };
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// The engine is closed before the member has ended.
impl Drop for ApplierThread {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        if let Err(error) = self.join() {
            let error = anyhow::Error::new(error);
            tracing::error!("the applier failed while the member was stopping: {error:#}");
        }
    }
}

/// The thread of the applier.
fn run(
    mut applier: ApplierLoop,
    inbox: &mpsc::Receiver<Batch>,
    core: &CoreSender,
) -> Result<(), CoreError> {
    let mut messages = Vec::new();
    let mut inputs = VecDeque::new();
    loop {
        let patience = applier.due().saturating_duration_since(Instant::now());
        let first = match inbox.recv_timeout(patience) {
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            received => received.ok(),
        };
        for batch in first.into_iter().chain(inbox.try_iter()) {
            applier.timer().set_clock(batch.clock);
            messages.extend(batch.messages);
        }
        applier.turn(applier.now_ms(), &mut messages)?;
        if applier.take_consensus_inputs(&mut inputs) {
            // A core thread that has ended needs nothing.
            let _ = core.send(CoreInput::Consensus(std::mem::take(&mut inputs)));
        }
        applier.maintain()?;
    }
}
