//! The bound addresses of a member, their TLS, and what each of them serves.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use api::ClusterApi;
use config::{Config, ListenSocket, Schemes, Url};
use console::{Console, Transport};
use frontend::grpc::Services;
use frontend::http::{self, HostNames, Origins};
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
}

pub(super) struct Socket {
    bound: Bound,
    schemes: Schemes,
}

impl Socket {
    /// `plain` serves the connections without TLS.
    pub(super) fn endpoint(
        self,
        routes: &Routes,
        plain: &Routes,
        tls: &Option<ServerTls>,
    ) -> Endpoint {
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
        let bind = |flag: &'static str, urls: &[Url]| -> Result<Vec<Socket>> {
            let bind = |ListenSocket { address, schemes }| -> Result<Socket> {
                Ok(Socket { bound: Bound::bind(&address, config.share_ports)?, schemes })
            };
            ListenSocket::all_of(urls)?.into_iter().map(|at| bind(at).context(flag)).collect()
        };
        Ok(Sockets {
            clients: bind("--listen-client-urls", &config.listen.client)?,
            http: bind("--listen-client-http-urls", &config.listen.http)?,
            peers: bind("--listen-peer-urls", &config.listen.peer)?,
            monitoring: bind("--listen-metrics-urls", &config.listen.metrics)?,
        })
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
        let console = Console::new(Arc::clone(cluster), stopping.clone());
        let routes = |transport: Transport| {
            // The console is outside of the CORS headers: no other page may read it.
            let full = full.clone().merge(console.router(transport));
            // HTTP with listeners of its own is not served beside gRPC as well.
            let beside_grpc = if self.http.is_empty() { full.clone() } else { http::nothing() };
            let protect = |http| match transport {
                Transport::Tls => http,
                Transport::Plain => names.protect(http),
            };
            [
                Routes { grpc: Some(services.clone()), http: protect(beside_grpc) },
                Routes { grpc: None, http: protect(full) },
                // As in etcd, any host is allowed: probes and scrapers use the address of a pod.
                Routes { grpc: None, http: http::monitoring(Arc::clone(cluster)) },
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
