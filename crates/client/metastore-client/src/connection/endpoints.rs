//! The endpoints, and which of them work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use metastore_dial::Connector;
use rustls::pki_types::ServerName;
use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use super::handshake::Handshakes;
use super::keyspace;
use super::socket_file::SocketFile;
use super::tls_connector::TlsConnector;
use crate::config::Config;
use crate::error::{Error, Source};
use crate::limits::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};

/// Each endpoint has a connection, which opens with the first request and again after it was lost.
#[derive(Debug)]
pub(crate) struct Endpoints {
    all: Vec<Endpoint>,
    /// Whether each endpoint works, as far as is known.
    health: watch::Sender<Vec<bool>>,
    /// The requests go to the endpoints in turn.
    turn: AtomicUsize,
    keyspace: Option<MetadataValue<Ascii>>,
}

#[derive(Debug)]
struct Endpoint {
    address: String,
    channel: Channel,
    handshakes: Handshakes,
    /// It has echoed the header of the keyspace since its last failure.
    supports_keyspaces: AtomicBool,
}

/// The endpoint that was chosen for a request.
#[derive(Clone, Debug)]
pub(crate) struct ChosenEndpoint {
    endpoints: Arc<Endpoints>,
    index: usize,
}

impl Endpoints {
    pub(crate) fn new(config: &Config) -> Result<Endpoints, Error> {
        let all = config.endpoints.iter().map(|address| Endpoint::new(address, config));
        let all: Vec<Endpoint> = all.collect::<Result<_, Error>>()?;
        if all.is_empty() {
            let what = "an empty list of endpoints".to_owned();
            return Err(Error::Configuration { what, source: "no endpoint".into() });
        }
        let turn = AtomicUsize::new(fastrand::usize(..all.len()));
        let health = watch::Sender::new(vec![true; all.len()]);
        Ok(Endpoints { all, health, turn, keyspace: keyspace::header_value(config)? })
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// The next endpoint that works, if possible another one than the last.
    pub(crate) fn choose(self: &Arc<Endpoints>, last: Option<&ChosenEndpoint>) -> ChosenEndpoint {
        let index = self.next_index(last.map(|last| last.index));
        ChosenEndpoint { endpoints: Arc::clone(self), index }
    }

    fn next_index(&self, last: Option<usize>) -> usize {
        let health = self.health.borrow();
        let count = self.all.len();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % count;
        let mut others = (turn..count).chain(0..turn).filter(|at| Some(*at) != last);
        let working = others.clone().find(|at| health[*at]);
        working.or_else(|| others.next()).unwrap_or(turn)
    }

    /// All endpoints.
    pub(crate) fn each(self: &Arc<Endpoints>) -> impl Iterator<Item = ChosenEndpoint> {
        (0..self.all.len()).map(|index| ChosenEndpoint { endpoints: Arc::clone(self), index })
    }

    pub(crate) fn all_work(&self) -> bool {
        !self.health.borrow().contains(&false)
    }
}

impl ChosenEndpoint {
    pub(crate) fn channel(&self) -> Channel {
        self.endpoints.all[self.index].channel.clone()
    }

    pub(crate) fn address(&self) -> &str {
        &self.endpoints.all[self.index].address
    }

    pub(super) fn keyspace(&self) -> Option<&MetadataValue<Ascii>> {
        self.endpoints.keyspace.as_ref()
    }

    pub(super) fn supports_keyspaces(&self) -> bool {
        self.endpoints.all[self.index].supports_keyspaces.load(Ordering::Relaxed)
    }

    pub(super) fn confirm_keyspaces(&self) {
        self.endpoints.all[self.index].supports_keyspaces.store(true, Ordering::Relaxed);
    }

    /// Another program may listen at the address next.
    pub(crate) fn forget_keyspaces(&self) {
        self.endpoints.all[self.index].supports_keyspaces.store(false, Ordering::Relaxed);
    }

    /// Remembers whether the endpoint works.
    pub(crate) fn report(&self, works: bool) {
        if !works {
            self.forget_keyspaces();
        }
        let health = &self.endpoints.health;
        if health.borrow()[self.index] == works {
            return;
        }
        health.send_modify(|health| health[self.index] = works);
        match works {
            true => tracing::info!(address = self.address(), "the endpoint works again"),
            false => tracing::info!(address = self.address(), "the endpoint does not work"),
        }
    }

    /// The error of TLS at this endpoint, if every endpoint has one that will not pass.
    pub(super) fn rejection_by_all(&self) -> Option<String> {
        let all = &self.endpoints.all;
        let is_everywhere = all.iter().all(|endpoint| endpoint.handshakes.rejection().is_some());
        all[self.index].handshakes.rejection().filter(|_| is_everywhere)
    }

    /// The next request goes to this endpoint.
    pub(super) fn choose_next(&self) {
        self.endpoints.turn.store(self.index, Ordering::Relaxed);
    }

    /// Ends when this endpoint fails while another one works.
    pub(crate) async fn lost(&self) {
        let mut health = self.endpoints.health.subscribe();
        let is_lost = |health: &Vec<bool>| !health[self.index] && health.contains(&true);
        if health.wait_for(is_lost).await.is_err() {
            // The sender lives as long as `self`.
            std::future::pending::<()>().await;
        }
    }
}

impl Endpoint {
    fn new(address: &str, config: &Config) -> Result<Endpoint, Error> {
        let invalid = |source: Source| Error::Configuration {
            what: format!("the endpoint {address:?}"),
            source,
        };
        let scheme = if config.tls.is_some() { "https" } else { "http" };
        let socket_file = SocketFile::of(address);
        let url = match &socket_file {
            Some(file) => file.url(config.tls.is_some()),
            None if address.contains("://") => address.to_owned(),
            None => format!("{scheme}://{address}"),
        };
        if config.tls.is_some() && !url.starts_with("https://") {
            return Err(invalid("it does not use TLS, but there are certificates".into()));
        }
        let mut endpoint = tonic::transport::Endpoint::from_shared(url.clone())
            .and_then(|endpoint| endpoint.user_agent(USER_AGENT))
            .map_err(|error| invalid(error.into()))?
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        if !config.ping_interval.is_zero() {
            endpoint = endpoint
                .http2_keep_alive_interval(config.ping_interval)
                .keep_alive_timeout(config.ping_timeout);
        }
        let handshakes = Handshakes::default();
        let channel = match socket_file {
            _ if url.starts_with("https://") => {
                with_tls(endpoint, socket_file, config, &handshakes).map_err(|source| {
                    Error::Configuration { what: "a certificate or a key".to_owned(), source }
                })?
            }
            Some(file) => endpoint
                .connect_timeout(config.connect_timeout)
                .connect_with_connector_lazy(handshakes.observe(file)),
            // The error of tonic's own timeout would not say that the request was not sent.
            None => endpoint.connect_with_connector_lazy(
                handshakes.observe(Connector::new(config.connect_timeout)),
            ),
        };
        Ok(Endpoint {
            address: address.to_owned(),
            channel,
            handshakes,
            supports_keyspaces: AtomicBool::new(false),
        })
    }
}

fn with_tls(
    endpoint: tonic::transport::Endpoint,
    socket_file: Option<SocketFile>,
    config: &Config,
    handshakes: &Handshakes,
) -> Result<Channel, Source> {
    let (tls, timeout) = (config.tls.clone().unwrap_or_default(), config.connect_timeout);
    let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
    let name = ServerName::try_from(tls.server_name.as_deref().unwrap_or(host))?.to_owned();
    let config = Arc::new(tls.client_config()?);
    if let Some(sockets) = socket_file {
        let connector = TlsConnector { sockets, config, name, handshake_timeout: timeout };
        return Ok(Channel::new(handshakes.observe(connector), endpoint));
    }
    let sockets = Connector::new(timeout);
    // A busy member may be slow to shake hands, and TCP's probes find a dead one.
    let connector = TlsConnector { sockets, config, name, handshake_timeout: Duration::MAX };
    Ok(Channel::new(handshakes.observe(connector), endpoint))
}

const USER_AGENT: &str = concat!("metastore-client/", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Tls;

    #[tokio::test]
    async fn requests_avoid_endpoints_that_fail() {
        let endpoints = Endpoints::new(&Config::from("a:1,b:1,c:1")).expect("valid addresses");
        let endpoints = Arc::new(endpoints);
        let all: Vec<ChosenEndpoint> = endpoints.each().collect();
        let chosen = |last: Option<&ChosenEndpoint>| endpoints.choose(last).index;
        let mut first: Vec<usize> = (0..3).map(|_| chosen(None)).collect();
        first.sort_unstable();
        assert_eq!(first, [0, 1, 2], "each gets its turn");
        all[1].report(false);
        assert!((0..9).all(|_| chosen(None) != 1));
        assert!((0..9).all(|_| chosen(Some(&all[0])) == 2), "the last one is avoided");
        all[0].report(false);
        all[2].report(false);
        assert!((0..9).all(|_| chosen(Some(&all[0])) != 0), "all of them fail");
        all[2].report(true);
        all[1].lost().await;
    }

    #[tokio::test]
    async fn invalid_addresses_are_refused() {
        let insecure = Config::from("http://a:1").tls(Tls::new());
        let [unnamed, two_lines] = ["", "a\nb"].map(|name| Config::from("a:1").keyspace(name));
        for config in [Config::from(""), Config::from("a b:1"), insecure, unnamed, two_lines] {
            let error = Endpoints::new(&config).expect_err("it is invalid");
            assert!(matches!(error, Error::Configuration { .. }), "{error:?}");
        }
    }
}
