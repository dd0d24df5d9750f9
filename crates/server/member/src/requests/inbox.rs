//! The inbox of the core task.
//!
//! Waking the task from another thread costs a system call. While the core thread is on an [errand](crate::core::core_thread), nobody
//! would run the task anyway, so senders skip that.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SendError};

use tokio::sync::Notify;

use super::messages::CoreInput;

/// Sends to the core task.
#[derive(Clone, Debug)]
pub struct CoreSender {
    inputs: mpsc::Sender<CoreInput>,
    signal: Arc<InputSignal>,
}

/// Receives what [`CoreSender`]s send.
pub type CoreReceiver = mpsc::Receiver<CoreInput>;

/// Tells the core task that its inbox may have inputs.
#[derive(Debug, Default)]
pub(crate) struct InputSignal {
    notify: Notify,
    is_paused: AtomicBool,
}

/// A new inbox.
pub fn channel() -> (CoreSender, CoreReceiver) {
    let (inputs, receiver) = mpsc::channel();
    (CoreSender { inputs, signal: Arc::default() }, receiver)
}

impl CoreSender {
    /// # Errors
    /// The core task has ended.
    pub fn send(&self, input: CoreInput) -> Result<(), SendError<()>> {
        self.inputs.send(input).map_err(|_| SendError(()))?;
        // A read that also writes: either it sees the end of the pause, or `resume` sees this input.
        if !self.signal.is_paused.fetch_or(false, Ordering::AcqRel) {
            self.signal.notify.notify_one();
        }
        Ok(())
    }

    pub(crate) fn signal(&self) -> Arc<InputSignal> {
        Arc::clone(&self.signal)
    }
}

impl InputSignal {
    /// Waits until an input may have been sent since the last wait.
    pub(crate) async fn wait(&self) {
        self.notify.notified().await;
    }

    /// Senders wake nobody until [`InputSignal::resume`].
    pub(crate) fn pause(&self) {
        self.is_paused.swap(true, Ordering::AcqRel);
    }

    pub(crate) fn resume(&self) {
        if self.is_paused.swap(false, Ordering::AcqRel) {
            self.notify.notify_one();
        }
    }
}
