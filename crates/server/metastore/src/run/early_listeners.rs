//! The listeners of a process that waits before its member starts.
//!
//! They end before the member binds the addresses again. gRPC clients stay unconnected meanwhile, so they send their calls to other
//! members.

use std::sync::Arc;
use std::time::Duration;

use admission::{Admission, Shares};
use anyhow::{Context as _, Result};
use config::Config;
use frontend::http::PageGuard;
use frontend::http::waiting::Router;
use frontend::listen::{Frontend, ListenSettings};
use peer_dial::Dialer;
use telemetry::shutdown::Shutdown;
use tls::TlsFiles;

use super::sockets::{ListenerTls, Socket, Sockets};

/// Serves `peers` to other members, and `probes` on all other addresses, until `wait` returns.
pub(super) async fn serve_during<T>(
    config: &Config,
    peers: Router,
    probes: Router,
    wait: impl AsyncFnOnce(Dialer) -> Result<T>,
) -> Result<T> {
    let tls_files = TlsFiles::new(config);
    let (tls, dialer) = (ListenerTls::new(config)?, Dialer::new(config)?);
    // The wait may be longer than the life of a certificate.
    let _reloading = tls_files
        .watch(tls.clients.clone(), tls.members.clone(), dialer.tls().clone())
        .context("watch the files of TLS")?;
    let sockets = Sockets::bind(config)?;
    let (admission, shutdown) =
        (Arc::new(Admission::new(Shares::new(&config.limits))), Shutdown::default());
    let _threads = shutdown.aborted.drop_guard_ref();
    let start = |sockets: Vec<Socket>, http: Router, guard: PageGuard, tls, settings| {
        let endpoints = sockets.into_iter().map(|socket| socket.http_endpoint(&http, &guard, tls));
        let settings = ListenSettings { threads: 1, grace: Duration::ZERO, ..settings };
        Frontend::start(endpoints.collect(), &shutdown, &settings).context("start to serve probes")
    };
    let settings = ListenSettings::for_peers(config, &admission);
    let peers = start(sockets.peers, peers, PageGuard::for_peers(config), &tls.members, settings)?;
    let others =
        [sockets.clients, sockets.http, sockets.monitoring].into_iter().flatten().collect();
    let settings =
        ListenSettings { delays_grpc_clients: true, ..ListenSettings::new(config, &admission) };
    let probes = start(others, probes, PageGuard::for_clients(config), &tls.clients, settings)?;

    let ended = wait(dialer).await;
    shutdown.draining.cancel();
    shutdown.closed.cancel();
    peers.join();
    probes.join();
    ended
}
