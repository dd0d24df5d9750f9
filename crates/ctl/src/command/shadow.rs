//! `shadow`: passes the traffic of clients to a cluster, and lets another one answer the same requests.
//!
//! ```text
//! clients ◀──── relay: bytes as they are ────▶ primary ── watch ──┐
//!                 │ copies                                        ▼
//!                 └──▶ tap: requests, answers ──▶ observer: each change at its revision ──▶ secondary
//!                                                 the same answers? how fast?
//! ```
//!
//! The relay has a thread of its own, and never waits for the rest. Clients get only the answers of the primary, also after
//! the comparison has failed.

mod answers;
mod observer;
mod relay;
mod report;
mod tap;

use std::sync::mpsc;
use std::thread;

use clap::Args;
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::signal;

use super::migrate::{Target, compare};
use crate::cluster::Context;
use crate::failure::{Exit, Failure};
use crate::output::Text;
use observer::Observer;

/// Passes traffic to a cluster, and compares its answers with those of a copy.
#[derive(Args, Debug)]
pub(crate) struct Shadow {
    /// The address for clients.
    #[arg(long, value_name = "ADDRESS")]
    listen: String,
    /// The address of the member that answers the clients.
    #[arg(long, value_name = "ADDRESS")]
    primary: String,
    /// The address of a member that was restored from a snapshot of the primary, and gets the same requests.
    #[arg(long, value_name = "ADDRESS")]
    secondary: String,
}

impl Shadow {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (copies, parts) = mpsc::channel();
        let (listen, address) = (self.listen.clone(), plain_address(&self.primary)?);
        let (started, starts) = tokio::sync::oneshot::channel();
        let run = move || -> std::io::Result<()> {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let listener = TcpListener::bind(&listen).await?;
                // An error means that the command has ended.
                let _ = started.send(());
                relay::serve(&listener, &address, &copies).await;
                Ok(())
            })
        };
        let relay = thread::Builder::new().name("relay".to_owned()).spawn(run);
        let relay = relay.map_err(|error| Failure::io("start a thread", &error))?;
        if starts.await.is_err() {
            let ended =
                relay.join().map_err(|_| Failure::new(Exit::Error, "the relay has failed"))?;
            return ended.map_err(|error| Failure::io("listen for clients", &error));
        }
        lower_priority();
        let compared = self.observe(context, parts).await;
        if let Err(failure) = &compared {
            let mut text = Text::default();
            let why = failure.message();
            text.line(format_args!(
                "the comparison has ended: {why}; clients are served as before"
            ));
            // If nobody reads the output, clients are served nevertheless.
            let _ = text.print();
            let _ = signal::ctrl_c().await;
        }
        compared
    }

    /// Compares until it is interrupted. The relay runs already: a secondary that is down or differs must not keep clients out.
    async fn observe(
        &self,
        context: &Context,
        parts: mpsc::Receiver<relay::Part>,
    ) -> Result<(), Failure> {
        let primary = context.connect_to(std::slice::from_ref(&self.primary)).await?.client;
        let secondary = context.connect_to(std::slice::from_ref(&self.secondary)).await?.client;
        let secondary = Target::open(secondary).await?;
        compare(&primary, secondary.client(), secondary.revision()).await?;
        Observer::new(primary, secondary, parts).await?.run().await
    }
}

/// Lets the relay go first if there are too few processors. On Linux, each thread has a priority of its own.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    // An error means that the thread keeps its priority.
    let _ = rustix::process::nice(10);
}

/// The relay cannot look into TLS.
fn plain_address(endpoint: &str) -> Result<String, Failure> {
    let address = endpoint.strip_prefix("http://").unwrap_or(endpoint);
    if address.contains("://") {
        return Err(Failure::arguments(format!(
            "--primary needs an address without TLS, not {endpoint}"
        )));
    }
    Ok(address.trim_end_matches('/').to_owned())
}
