//! The loop of a startup: [`start_plan`] names the next step, until the member runs.
//!
//! The data directory is locked first: a second start by mistake must not take a unix socket away from the member that runs. Addresses
//! are bound before a long start and before a new directory is created. A new member asks before that: a bound address accepts
//! connections but responds to nothing, so members that start at the same time would wait for each other.

use anyhow::{Result, anyhow};
use backup::{Reporter, Takeover};
use config::Config;
use frontend::http::waiting::{self, Activity};
use member::startup::Startup;
use member::startup::open::Running;
use start_plan::{Reason, Step, Waiting};

use super::early_listeners::serve_during;
use super::sockets::{ListenerTls, Sockets};
use super::{Control, End, Restart, takeover};
use crate::{self_test, systemd};

/// A member whose core thread runs, and what it needs to serve.
pub(super) struct Started {
    /// With the engine in use.
    pub(super) config: Config,
    pub(super) member: Running,
    pub(super) sockets: Sockets,
    pub(super) tls: ListenerTls,
}

/// Returns the member, or the end of a startup without one.
pub(super) async fn start(config: &Config, control: &Control) -> Result<Result<Started, End>> {
    let mut takeover = Takeover::find(config)?;
    let extending = systemd::extend_while_busy();
    let mut startup =
        Startup::new(config, takeover.is_some(), control.restarts.has_outgrown_memory)?;
    drop(extending);
    let (mut reporter, mut extended, mut bound) = (Reporter::to_log(), None, None);
    let mut report = |progress| {
        reporter.report(progress);
        systemd::extend_conversion(&mut extended);
    };
    while !control.stop.is_cancelled() {
        match startup.decide() {
            Step::TakeOver => {
                let found = takeover.take().expect("the data of etcd was found");
                if takeover::run(config, found, control).await? == takeover::Ended::Complete {
                    startup.after_takeover()?;
                }
            }
            Step::Wait(waiting) => {
                bound = None;
                wait(config, &mut startup, waiting, control).await?;
            }
            Step::Serve(warning) => {
                let (sockets, tls) =
                    bound.expect("the addresses are bound before the data is loaded");
                let config = startup.config().clone();
                startup.data_dir().iter().for_each(|data_dir| self_test::run(&config, data_dir));
                return Ok(Ok(Started { config, member: startup.serve(warning)?, sockets, tls }));
            }
            Step::Restart => {
                let error = anyhow!("{}", startup.failure().unwrap_or_default());
                return Ok(Err(End::Restart(Restart::Outgrown(error))));
            }
            Step::Stop(removed @ Reason::Removed) => {
                tracing::warn!("{removed}");
                break;
            }
            step => {
                if bound.is_none()
                    && matches!(
                        step,
                        Step::Bootstrap | Step::Enter(_) | Step::Convert | Step::Load { .. }
                    )
                {
                    let sockets = Sockets::bind(config)?;
                    startup.advertise(sockets.advertised(config));
                    bound = Some((sockets, ListenerTls::new(config)?));
                }
                let _extending = systemd::extend_while_busy();
                // A step may wait for a discovery service without end, and each one survives a crash.
                control
                    .stop
                    .run_until_cancelled(startup.carry_out(step, &mut report))
                    .await
                    .transpose()?;
            }
        }
    }
    Ok(Err(End::Stopped))
}

/// Serves probes and other members until the next step is no wait, or until the process is to stop.
async fn wait(
    config: &Config,
    startup: &mut Startup,
    waiting: Waiting,
    control: &Control,
) -> Result<()> {
    let shown = startup.show(waiting);
    let peers = shown.router().merge(waiting::version_router());
    let probes = waiting::router("place", config, {
        let shown = shown.clone();
        move || {
            let (text, repair) = shown.read();
            Activity {
                text,
                lets_others_follow: false,
                repair,
                member: shown.member(),
                needs_other_settings: shown.needs_other_settings(),
            }
        }
    });
    control.heed_stop()?;
    serve_during(config, peers, probes, async |dialer| {
        tokio::select! {
            waited = startup.wait(&dialer, &shown) => waited,
            () = control.stop.cancelled() => Ok(()),
            never = systemd::extend_startup(|| true) => match never {},
        }
    })
    .await
}
