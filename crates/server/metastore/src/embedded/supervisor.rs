//! The thread that runs an embedded member, and starts it again for a repair.
//!
//! ```text
//! ┌▶ a new thread group ─▶ run ─▶ all its threads have ended ─┬▶ the outcome
//! └──────────────────────────── a restart ────────────────────┘
//! ```
//!
//! The binary executes itself instead, which also ends threads that hang. Here such a thread could still write, so no run follows it.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use admission::Monitor;
use anyhow::{Context as _, Result, anyhow, bail};
use config::{Listeners, Loaded, Notice};
use conventions::read_only;
use tempfile::TempDir;
use thread_group::{Files, Group};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::flags;
use crate::log_lines;
use crate::run::{Control, End, Restart, Restarts, conclude, run};

/// The end of the last run, with the text of its failure.
pub(super) type Outcome = Result<(), String>;

/// Dropping it ends the member, and waits for that.
#[derive(Debug)]
pub(super) struct Supervisor {
    shared: Arc<Shared>,
    outcome: watch::Receiver<Option<Outcome>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: CancellationToken,
    abort: CancellationToken,
    /// `None` until the member has served.
    urls: watch::Sender<Option<Listeners>>,
}

impl Supervisor {
    /// `folder` contains the data of a temporary member.
    pub(super) fn start(loaded: Box<Loaded>, folder: Option<TempDir>) -> io::Result<Supervisor> {
        let (shared, (report, outcome)) = (Arc::<Shared>::default(), watch::channel(None));
        let files = if folder.is_some() { Files::Temporary } else { Files::Durable };
        let _span =
            tracing::error_span!(parent: None, "member", name = loaded.config.name).entered();
        let given = Arc::clone(&shared);
        let thread = thread_group::spawn("supervisor", move || {
            let outcome =
                supervise(loaded, files, &given).map_err(|error| read_only::with_hint(&error));
            if let Err(error) = &outcome {
                tracing::error!(error, "the member has failed");
            }
            drop(folder);
            report.send_replace(Some(outcome));
        })?;
        Ok(Supervisor { shared, outcome, thread: Some(thread) })
    }

    /// Waits until the member serves. `None` means that it has ended.
    pub(super) async fn ready(&self) -> Option<Listeners> {
        let mut urls = self.shared.urls.subscribe();
        tokio::select! {
            urls = urls.wait_for(Option::is_some) => urls.ok()?.clone(),
            _ = self.ended() => None,
        }
    }

    pub(super) async fn ended(&self) -> Outcome {
        let outcome = self.outcome.clone().wait_for(Option::is_some).await.map(|it| it.clone());
        outcome.ok().flatten().unwrap_or_else(|| Err("the supervisor panicked".to_owned()))
    }

    pub(super) fn request_stop(&self) {
        self.shared.stop.cancel();
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.request_stop();
        // A client that runs on the blocked thread could not close its connection.
        self.shared.abort.cancel();
        // The panic hook has reported a panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn supervise(mut loaded: Box<Loaded>, files: Files, shared: &Arc<Shared>) -> Result<()> {
    loaded.notices.iter().for_each(Notice::log);
    let mut restarts = Restarts::default();
    loop {
        log_lines::starting(&loaded);
        let begun = Instant::now();
        let end = run_in_group(loaded.clone(), files, restarts, Arc::clone(shared))?;
        conclude(&loaded.config, &end);
        restarts = match end {
            End::Stopped => return Ok(()),
            End::Failed(error) => return Err(error),
            End::Restart(ref reason) => {
                restarts.next(reason, begun.elapsed()).context(describe(&end))?
            }
        };
        loaded = flags::load_again(loaded).map_err(anyhow::Error::msg)?;
        // Clients know the ports that the system has chosen.
        if let Some(urls) = shared.urls.borrow().clone() {
            loaded.config.listen = urls;
        }
    }
}

/// Runs the member once, and waits for all its threads.
fn run_in_group(
    loaded: Box<Loaded>,
    files: Files,
    restarts: Restarts,
    shared: Arc<Shared>,
) -> Result<End> {
    let timeout = loaded.config.timeouts.stop;
    let work = move || {
        let control = Control {
            memory: Monitor::start(loaded.config.limits, None).context("start a thread")?,
            stop: shared.stop.clone(),
            abort: shared.abort.clone(),
            reload: Arc::default(),
            on_heed: Box::new(|| Ok(())),
            on_ready: Box::new(move |urls| drop(shared.urls.send_replace(Some(urls.clone())))),
            restarts,
        };
        let runtime = thread_group::runtime().enable_all().build().context("start the runtime")?;
        let end = run(&loaded, &runtime, &control);
        runtime.shutdown_background();
        Ok(end)
    };
    let (group, thread) = Group::start("member", files, work).context("start a thread")?;
    let end = thread
        .join()
        .unwrap_or_else(|_| Err(anyhow!("the member panicked")))
        .unwrap_or_else(End::Failed);
    if !group.end(timeout) {
        bail!(
            "{}; its threads have not ended within --stop-timeout, and it cannot start again until they or the process have",
            describe(&end)
        );
    }
    Ok(end)
}

fn describe(end: &End) -> String {
    match end {
        End::Stopped => "the member has stopped".to_owned(),
        End::Restart(Restart::PlaceLost) => "the member has left its cluster".to_owned(),
        End::Failed(error)
        | End::Restart(
            Restart::Repair(error) | Restart::Outgrown(error) | Restart::NoRoom(error),
        ) => format!("{error:#}"),
    }
}
