//! Connects to other members.
//!
//! ```text
//! http://a:2380    TCP          https://a:2380   TCP with TLS
//! unix://a.sock    unix socket  unixs://a.sock   unix socket with TLS
//! ```
//!
//! TLS shows the certificate of this member and verifies that of the other one, as `--peer-*` say. The caller
//! decides what is sent.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use config::{Config, TlsConfig, Url};
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use socket2::SockRef;
use tls::{ClientStream, ClientTls, TlsError};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint};

/// What a socket takes beyond the bytes in flight. With more, a write would not show that a thin
/// link still carries them.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// A connection to another member.
pub type PeerSocket = Either<PlainSocket, ClientStream<PlainSocket>>;

/// A connection without TLS.
type PlainSocket = Either<TcpStream, UnixStream>;

/// Connects to members with the TLS of the configuration.
#[derive(Clone)]
pub struct Dialer {
    tls: ClientTls,
    /// The name in the certificates of servers, if it is not their host.
    server_name: Option<String>,
    timeout: Duration,
    /// The address that connections come from; `None` lets the system choose.
    source: Option<IpAddr>,
}

impl Dialer {
    /// # Errors
    /// A certificate cannot be read or used.
    pub fn new(config: &Config) -> Result<Dialer, TlsError> {
        let dialer =
            Dialer::with(&config.peer_tls, &[], config.timeouts.peer_dial + config.raft.election)?;
        Ok(Dialer { source: source(config), ..dialer })
    }

    /// For gRPC with members of another cluster.
    ///
    /// # Errors
    /// A certificate cannot be read or used.
    pub fn for_grpc(tls: &TlsConfig, timeout: Duration) -> Result<Dialer, TlsError> {
        Dialer::with(tls, &["h2"], timeout)
    }

    fn with(
        tls: &TlsConfig,
        protocols: &'static [&'static str],
        timeout: Duration,
    ) -> Result<Dialer, TlsError> {
        let server_name = tls.server_name.clone();
        Ok(Dialer { tls: ClientTls::new(tls, protocols)?, server_name, timeout, source: None })
    }

    pub fn tls(&self) -> &ClientTls {
        &self.tls
    }

    /// Opens a gRPC channel to one of `urls`. The address in `endpoint` is not dialed.
    ///
    /// # Errors
    /// No connection can be made.
    pub async fn channel(
        self,
        endpoint: Endpoint,
        urls: Vec<Url>,
    ) -> Result<Channel, tonic::transport::Error> {
        let connector = tower::service_fn(move |_| {
            let dialer = self.clone();
            let urls = urls.clone();
            async move { dialer.dial_any(&urls).await.map(TokioIo::new) }
        });

        endpoint.connect_with_connector(connector).await
    }

    /// Connects to the first endpoint that answers.
    async fn dial_any(&self, urls: &[Url]) -> io::Result<PeerSocket> {
        let attempts = urls.iter().map(|url| self.dial(url)).collect();
        let socket = metastore_dial::race(attempts).await;
        socket.map_err(|mut errors| {
            errors.pop().unwrap_or_else(|| io::Error::other("there is no endpoint"))
        })
    }

    /// Connects, and ends the handshake of TLS.
    ///
    /// # Errors
    /// Nobody listens there, its certificate is not accepted, or it takes too long.
    pub fn dial<'a>(&'a self, url: &'a Url) -> BoxFuture<'a, io::Result<PeerSocket>> {
        Box::pin(async move {
            let connecting = async {
                let socket = connect(url, self.source).await?;
                if !url.is_tls() {
                    return Ok(Either::Left(socket));
                }
                Ok(Either::Right(self.tls.connect(self.server_name(url)?, socket).await?))
            };
            timeout(self.timeout, connecting).await.unwrap_or_else(|_| {
                let message = format!("no connection within {:?}", self.timeout);
                Err(io::Error::new(io::ErrorKind::TimedOut, message))
            })
        })
    }

    /// The name that the certificate of the other member must contain.
    fn server_name(&self, url: &Url) -> io::Result<ServerName<'static>> {
        // A socket file has no host.
        let host = self.server_name.as_deref().or(url.host()).unwrap_or("localhost");
        ServerName::try_from(host.to_owned()).map_err(io::Error::other)
    }
}

/// With the gate `SetMemberLocalAddr`, the first advertised address that other machines can reach. They compare the source of a
/// connection with the certificate of the member.
fn source(config: &Config) -> Option<IpAddr> {
    if !config.gates.is_on("SetMemberLocalAddr") {
        return None;
    }
    let urls = config.initial_cluster.advertised.iter();
    let mut addresses = urls.filter_map(|url| url.host()?.parse::<IpAddr>().ok());
    addresses.find(|address| !address.is_loopback() && !address.is_unspecified())
}

async fn connect(url: &Url, source: Option<IpAddr>) -> io::Result<PlainSocket> {
    if url.host().is_none() {
        return Ok(Either::Right(UnixStream::connect(url.address()).await?));
    }

    let socket = metastore_dial::connect_from(source, url.address()).await?;
    // Sandboxes with a network stack of their own lack the option.
    let _ = SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    Ok(Either::Left(socket))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn with_the_gate_connections_come_from_the_advertised_address() {
        let dialer = |gate: &str| {
            let urls =
                "--initial-advertise-peer-urls=http://127.0.0.1:1,http://192.0.2.7:1,http://a:1";
            let config = Config::from_flags(&[urls, gate]).expect("good flags").config;
            Dialer::new(&config).expect("it needs no files")
        };
        assert_eq!(dialer("--feature-gates=").source, None);
        let dialer = dialer("--feature-gates=SetMemberLocalAddr=true");
        assert_eq!(dialer.source, Some([192, 0, 2, 7].into()));

        // An address that this machine has.
        let source = IpAddr::from([127, 0, 0, 7]);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let dialer = Dialer { source: Some(source), timeout: testkit::PATIENCE, ..dialer };
        let _socket = dialer.dial(&Url::parse(&url).expect("a URL")).await.expect("connected");
        assert_eq!(listener.accept().await.expect("a connection").1.ip(), source);
    }
}
