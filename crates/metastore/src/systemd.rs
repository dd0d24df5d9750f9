//! Tells systemd what the member does, if systemd has started it as a service with `Type=notify`.
//!
//! | message | when | effect |
//! |---|---|---|
//! | `READY=1` | clients are served | `systemctl start` returns, and units that wait for the member start |
//! | `WATCHDOG=1` | the core thread has answered | without it for `WatchdogSec=`, systemd kills the member and starts it again |
//! | `STOPPING=1` | the member stops | |

use std::time::Duration;

use member::messages::{CoreInput, CoreSender};
use sd_notify::NotifyState;
use tokio::sync::oneshot;

/// Messages to systemd in the time of its watchdog: a late one does no harm.
const WATCHDOG_MESSAGES: u32 = 3;

/// The member serves clients. From now on systemd also learns whether the core thread runs, if the unit asks for it.
pub(crate) fn ready(core: CoreSender) {
    notify(NotifyState::Ready);
    if let Some(timeout) = sd_notify::watchdog_enabled().filter(|timeout| !timeout.is_zero()) {
        let pause = timeout / WATCHDOG_MESSAGES;
        telemetry::supervised::spawn("watchdog", move || {
            let core = core.clone();
            async move { watch(&core, pause, || notify(NotifyState::Watchdog)).await }
        });
    }
}

pub(crate) fn stopping() {
    notify(NotifyState::Stopping);
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "failed to send a message to systemd");
    }
}

/// Calls `report` each time the core thread has answered, until it ends. It waits for an answer as long as it takes:
/// whether that is too long is decided by systemd.
async fn watch(core: &CoreSender, pause: Duration, mut report: impl FnMut()) {
    loop {
        let (reply, answer) = oneshot::channel();
        if core.send(CoreInput::Ping(reply)).is_err() || answer.await.is_err() {
            return;
        }
        report();
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::mpsc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_core_thread_that_answers_is_reported_as_alive() {
        const PAUSE: Duration = Duration::from_secs(10);
        let (core, inbox) = mpsc::channel();
        let reports = Cell::new(0);
        let watching = watch(&core, PAUSE, || reports.set(reports.get() + 1));
        let answering = async {
            for expected in 1..=3 {
                // The thread hangs for a while.
                tokio::time::sleep(10 * PAUSE).await;
                assert_eq!(reports.get(), expected - 1);
                let Ok(CoreInput::Ping(reply)) = inbox.try_recv() else { panic!("no question") };
                reply.send(()).expect("somebody waits");
                tokio::time::sleep(PAUSE / 2).await;
                assert_eq!(reports.get(), expected);
            }
            drop(inbox);
        };
        tokio::join!(watching, answering);
    }
}
