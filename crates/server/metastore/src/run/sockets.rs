//! The bound addresses of a member, their TLS, and what each of them serves.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use api::ClusterApi;
use config::{Config, ListenSocket, Listeners, Schemes, Url};
use console::{Console, Transport};
use frontend::grpc::Services;
use frontend::http::waiting::Router;
use frontend::http::{self, HostNames, Origins, PageGuard};
use frontend::listen::{Bound, Endpoint, Routes};
use tls::ServerTls;
use tokio_util::sync::CancellationToken;

/// TLS of the listeners with `https://` and `unixs://`.
pub(super) struct ListenerTls {
    pub(super) clients: Option<ServerTls>,
    pub(super) members: Option<ServerTls>,
}

impl ListenerTls {
    pub(super) fn new(config: &Config) -> Result<ListenerTls> {
        Ok(ListenerTls {
            clients: client_tls(config).context("TLS for clients")?,
            members: ServerTls::new(&config.peer_tls).context("TLS for other members")?,
        })
    }
}

/// As with etcd, the files need not be usable if no listener has TLS.
fn client_tls(config: &Config) -> Result<Option<ServerTls>, tls::TlsError> {
    match ServerTls::new(&config.client_tls) {
        Err(error) if !config.listen.has_client_tls() => {
            let error = config::chain(&error);
            tracing::warn!(
                error,
                "the TLS files for clients cannot be used, and no URL needs them"
            );
            Ok(None)
        }
        read => read,
    }
}

/// The sockets of a member, by purpose.
pub(super) struct Sockets {
    pub(super) clients: Vec<Socket>,
    pub(super) http: Vec<Socket>,
    pub(super) peers: Vec<Socket>,
    pub(super) monitoring: Vec<Socket>,
    /// The configured URLs, with the real port instead of port 0.
    pub(super) urls: Listeners,
}

pub(super) struct Socket {
    bound: Bound,
    schemes: Schemes,
}

impl Socket {
    /// An endpoint without gRPC and without the console.
    pub(super) fn http_endpoint(
        self,
        http: &Router,
        guard: &PageGuard,
        tls: &Option<ServerTls>,
    ) -> Endpoint {
        let routes = |has_tls| Routes { grpc: None, http: guard.protect(http.clone(), has_tls) };

        self.endpoint(&routes(true), &routes(false), tls)
    }

    /// `plain` serves the connections without TLS.
    fn endpoint(self, routes: &Routes, plain: &Routes, tls: &Option<ServerTls>) -> Endpoint {
        let (routes, tls, plain_routes) = match self.schemes {
            Schemes::Plain => (plain, None, None),
            Schemes::Tls => (routes, tls.clone(), None),
            Schemes::Both => (routes, tls.clone(), Some(plain.clone())),
        };
        Endpoint { bound: self.bound, routes: routes.clone(), tls, plain_routes, tenants: None }
    }
}

impl Sockets {
    pub(super) fn bind(config: &Config) -> Result<Sockets> {
        let mut urls = config.listen.clone();
        Ok(Sockets {
            clients: bind_all(config, "--listen-client-urls", &mut urls.client)?,
            http: bind_all(config, "--listen-client-http-urls", &mut urls.http)?,
            peers: bind_all(config, "--listen-peer-urls", &mut urls.peer)?,
            monitoring: bind_all(config, "--listen-metrics-urls", &mut urls.metrics)?,
            urls,
        })
    }

    /// `--advertise-client-urls`, in which port 0 means that of a listener with the same scheme, and if possible the same host.
    pub(super) fn advertised(&self, config: &Config) -> Vec<Url> {
        let bound = |url: &Url| {
            let listeners = self.urls.client.iter().filter(|it| it.scheme() == url.scheme());
            let listener = listeners.min_by_key(|it| it.host() != url.host())?;
            url.with_chosen_port(listener.port()?)
        };
        config
            .advertise_client_urls
            .iter()
            .map(|url| bound(url).unwrap_or_else(|| url.clone()))
            .collect()
    }

    pub(super) fn endpoints(
        self,
        cluster: &Arc<ClusterApi>,
        services: Services,
        origins: Origins,
        tls: &ListenerTls,
        stopping: &CancellationToken,
    ) -> Vec<Endpoint> {
        let full = http::router(Arc::clone(cluster), origins, Some(services.clone()));
        let names = HostNames(cluster.config().host_names.clone().into());
        let guard = PageGuard::for_clients(&cluster.config());
        let console = Console::new(Arc::clone(cluster), stopping.clone());
        let full = console.redirect_root(full);
        let routes = |transport: Transport| {
            let guarded = |http| guard.protect(http, transport == Transport::Tls);
            // The console is outside of the CORS headers: no other page may read it.
            let full = guarded(full.clone()).merge(console.router(transport));
            // HTTP with listeners of its own is not served beside gRPC as well.
            let beside_grpc = if self.http.is_empty() { full.clone() } else { http::nothing() };
            let protect = |http| match transport {
                Transport::Tls => http,
                Transport::Plain => names.protect(http),
            };
            [
                Routes { grpc: Some(services.clone()), http: protect(beside_grpc) },
                Routes { grpc: None, http: protect(full) },
                // As in etcd, the list of names is no limit here: probes use the address of a pod.
                Routes { grpc: None, http: guarded(http::monitoring(Arc::clone(cluster))) },
            ]
        };
        let routes = routes(Transport::Tls).into_iter().zip(routes(Transport::Plain));
        let kinds =
            [(self.clients, Some(cluster)), (self.http, Some(cluster)), (self.monitoring, None)];
        let endpoints = kinds.into_iter().zip(routes).flat_map(|((sockets, tenants), routes)| {
            sockets.into_iter().map(move |socket| Endpoint {
                tenants: tenants.cloned(),
                ..socket.endpoint(&routes.0, &routes.1, &tls.clients)
            })
        });
        endpoints.collect()
    }
}

/// Binds the URLs of a flag, and writes the ports that the system chooses into them.
fn bind_all(config: &Config, flag: &'static str, urls: &mut [Url]) -> Result<Vec<Socket>> {
    let mut sockets = Vec::new();
    for ListenSocket { address, schemes } in ListenSocket::all_of(urls)? {
        let bound = Bound::bind(&address, config.share_ports).context(flag)?;
        for url in urls.iter_mut().filter(|url| url.bind_address().is_ok_and(|it| it == address)) {
            if let Some(chosen) = bound.port().and_then(|port| url.with_chosen_port(port)) {
                tracing::info!(flag, address = chosen.as_str(), "the system has chosen a port");
                *url = chosen;
            }
        }
        sockets.push(Socket { bound, schemes });
    }
    Ok(sockets)
}
