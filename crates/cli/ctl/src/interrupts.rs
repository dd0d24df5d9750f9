//! Ctrl-C and SIGTERM, for commands that have something to finish before they end.

use conventions::signals;
use ctl_core::failure::{Exit, Failure};
use tokio::signal::unix::{Signal, SignalKind};

pub(crate) struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    /// From now on, neither signal ends the process.
    pub(crate) fn catch() -> Result<Interrupts, Failure> {
        let interrupt = catch(SignalKind::interrupt())?;
        let terminate = catch(SignalKind::terminate())?;
        Ok(Interrupts { interrupt, terminate })
    }

    /// Waits for one of them. It is cancel safe.
    pub(crate) async fn next(&mut self) -> SignalKind {
        tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
        }
    }
}

pub(crate) fn catch(kind: SignalKind) -> Result<Signal, Failure> {
    signals::catch(kind).map_err(|error| Failure::io("catch signals", &error))
}

/// The failure of a command that has not done all of its work.
pub(crate) fn interrupted() -> Failure {
    Failure::new(Exit::Interrupted, "interrupted")
}
