//! Turns the signals of the process into the [`Control`] of its member.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use admission::Monitor;
use anyhow::{Context as _, Result};
use config::Loaded;
use conventions::signals::catch;
use signal_hook::consts::{SIGINT, SIGTERM};
use telemetry::flight::{self, Reason};
use telemetry::supervised;
use thread_group::task;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::log_lines;
use crate::run::{Control, Restarts};

static IS_STOP_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Whether a signal has arrived, even if nothing has waited for it. It needs no runtime.
pub(super) fn is_stop_requested() -> bool {
    IS_STOP_REQUESTED.load(Ordering::SeqCst)
}

/// Must be called within the runtime of the member.
pub(super) fn control(loaded: &Loaded, restarts: Restarts) -> Result<Control> {
    let (stop, reload) = (CancellationToken::new(), Arc::new(Notify::new()));
    // Without a configuration file there is nothing to reload, and on a terminal the signal means that it was closed.
    if loaded.file.is_some() || !std::io::stdin().is_terminal() {
        let reload = Arc::clone(&reload);
        on_each(SignalKind::hangup(), move || reload.notify_one()).context("watch for SIGHUP")?;
    }
    on_each(SignalKind::user_defined1(), || flight::write(Reason::Signal))
        .context("watch for SIGUSR1")?;
    let (token, is_caught) = (stop.clone(), AtomicBool::new(false));
    let on_heed = Box::new(move || {
        if is_caught.swap(true, Ordering::SeqCst) { Ok(()) } else { catch_stop(token.clone()) }
    });
    Ok(Control {
        memory: Monitor::start(loaded.config.limits, Some(c_runtime::allocator::release))
            .context("start a thread")?,
        stop,
        abort: CancellationToken::new(),
        reload,
        on_heed,
        on_ready: Box::new(|_| ()),
        restarts,
    })
}

fn on_each(kind: SignalKind, act: impl Fn() + Send + 'static) -> std::io::Result<()> {
    let mut signals = signal(kind)?;
    task::spawn(supervised::vital("signals", async move {
        while signals.recv().await.is_some() {
            act();
        }
    }));
    Ok(())
}

/// From now on, SIGTERM and SIGINT no longer end the process.
fn catch_stop(stop: CancellationToken) -> Result<()> {
    let mut terminate = catch(SignalKind::terminate()).context("watch for SIGTERM")?;
    let mut interrupt = catch(SignalKind::interrupt()).context("watch for SIGINT")?;
    for number in [SIGTERM, SIGINT] {
        signal_hook::flag::register(number, &IS_STOP_REQUESTED).context("watch for signals")?;
    }
    task::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => log_lines::signalled("SIGTERM"),
            _ = interrupt.recv() => log_lines::signalled("SIGINT"),
        }
        stop.cancel();
    });
    Ok(())
}
