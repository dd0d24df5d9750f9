//! Serves probes and other members while [`Takeover`] waits and converts.

use anyhow::{Context as _, Result};
use backup::Takeover;
use config::Config;
use frontend::http::waiting::{self, Activity};
use member::peer;
use member::peer::takeover::Announcement;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::Control;
use super::early_listeners::serve_during;
use crate::systemd;

/// How a takeover has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Complete,
    /// By a signal. The process may end at any step.
    Stopped,
}

pub(super) async fn run(config: &Config, takeover: Takeover, control: &Control) -> Result<Ended> {
    control.heed_stop()?;
    let (announce, shown) = watch::channel(Takeover::first_announcement());
    let peers = peer::takeover::router(shown.clone());
    let probes = waiting::router("takeover", config, move || {
        let shown = shown.borrow();
        Activity {
            text: shown.activity.clone(),
            lets_others_follow: shown.lets_others_follow,
            repair: None,
            member: None,
            needs_other_settings: false,
        }
    });
    let notifying = notify_once_passed(announce.subscribe());
    let (finish, mut finished) = oneshot::channel();
    let progress = announce.subscribe();
    let ended = serve_during(config, peers, probes, async |dialer| {
        let stop = CancellationToken::new();
        let _stops_at_the_end = stop.clone().drop_guard();
        // After a signal, nobody may wait for the result.
        let work = move || {
            let _extending = systemd::extend_while_busy();
            drop(finish.send(takeover.run(&dialer, &announce, &stop)));
        };
        thread_group::spawn("takeover", work).context("start a thread")?;
        tokio::select! {
            finished = &mut finished => {
                finished.context("the takeover panicked")?.map(|()| Ended::Complete)
            }
            () = control.stop.cancelled() => Ok(Ended::Stopped),
            Err(error) = notifying => Err(error),
        }
    })
    .await;
    // It removes the converted data, which would take room from etcd. Before it shows a status, it only reads.
    if matches!(ended, Ok(Ended::Stopped))
        && (progress.borrow().status.is_some() || config.force_new_cluster)
    {
        let _ = tokio::time::timeout(config.timeouts.stop, finished).await;
    }
    ended
}

/// A member that need not wait for others notifies systemd when it serves, as at any startup.
async fn notify_once_passed(mut shown: watch::Receiver<Announcement>) -> Result<()> {
    if shown.wait_for(|shown| shown.lets_others_follow).await.is_ok() {
        systemd::ready_for_next_swap().context("start a thread")?;
        tracing::info!("the next member may be swapped");
    }
    Ok(())
}
