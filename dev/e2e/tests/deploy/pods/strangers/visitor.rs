//! A client or a browser: where it connects, and what it sends with each request.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use prost::Message;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use testkit::PATIENCE;
use testkit::grpc::{Call, Connection, Reply};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::{Entrance, KEYSPACES};

/// Where `metastore setup` has written the folders of its clients.
pub(super) const CLIENTS: &str = "prod/clients";

const CLIENT_PORT: u16 = 2379;

#[derive(Clone)]
pub(super) struct Visitor {
    /// The address of the member that it connects to.
    pub(super) address: IpAddr,
    pub(super) page: Option<Page>,
    pub(super) has_certificate: bool,
    token: Option<String>,
    tls: Option<Arc<ClientConfig>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Page {
    /// The member has served it.
    Own,
    OtherSite,
    /// The name of its site now leads to the member, so the browser takes both for one site.
    Rebound,
}

type Socket = Either<TcpStream, TlsStream<TcpStream>>;

impl Visitor {
    pub(super) fn at(address: IpAddr) -> Visitor {
        Visitor { address, page: None, has_certificate: false, token: None, tls: None }
    }

    pub(super) fn on(&self, page: Page) -> Visitor {
        Visitor { page: Some(page), ..self.clone() }
    }

    pub(super) fn with_token(&self, token: String) -> Visitor {
        Visitor { token: Some(token), ..self.clone() }
    }

    /// It shows the certificate of this client.
    #[expect(deprecated, reason = "the provider with post-quantum algorithms needs a C library")]
    pub(super) fn with_tls(&self, client: Option<&str>) -> Visitor {
        let folder = Path::new(CLIENTS).join(client.unwrap_or("root"));
        let certificate = |name| CertificateDer::from_pem_file(folder.join(name)).expect("PEM");
        let key = PrivateKeyDer::from_pem_file(folder.join("client.key")).expect("PEM");

        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca.crt")).expect("a certificate");

        let provider = rustls::crypto::ring::default_provider().into();
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().expect("it has them");
        let config = config.with_root_certificates(roots);
        let config = match client {
            Some(_) => config.with_client_auth_cert(vec![certificate("client.crt")], key),
            None => Ok(config.with_no_client_auth()),
        };

        let tls = Some(config.expect("the key fits").into());
        Visitor { tls, has_certificate: client.is_some(), ..self.clone() }
    }

    pub(super) fn without_tls(&self) -> Visitor {
        Visitor { tls: None, has_certificate: false, ..self.clone() }
    }

    pub(super) async fn grpc(
        &self,
        entrance: Entrance,
        path: &str,
        request: impl Message,
    ) -> io::Result<Reply> {
        let address = SocketAddr::new(self.address, entrance.port());
        let connection = Connection::over(self.connect(entrance.port()).await?, address, 1 << 20);
        let connection = connection.await.map_err(io::Error::other)?;

        let headers = self.headers(entrance).map(|(name, value)| (name.to_owned(), value.into()));
        let call = Call {
            path: path.to_owned(),
            requests: vec![request.encode_to_vec().into()],
            headers: headers.collect(),
            ..Call::default()
        };
        Ok(connection.call(&call).await)
    }

    /// The whole response to a request such as `GET /metrics`.
    pub(super) async fn http(
        &self,
        port: u16,
        entrance: Entrance,
        line: &str,
        body: &str,
    ) -> io::Result<String> {
        let head = self.head(port, entrance, line, !line.starts_with("GET"));
        let length = body.len();
        let request = format!("{head}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}");

        let mut socket = self.connect(port).await?;
        socket.write_all(request.as_bytes()).await?;
        Ok(read_until(&mut socket, |_| false).await)
    }

    /// The first response of the gateway to one message, or else that to the handshake.
    pub(super) async fn websocket(
        &self,
        entrance: Entrance,
        path: &str,
        message: &str,
    ) -> io::Result<String> {
        let head = self.head(entrance.port(), entrance, &format!("GET {path}"), true);
        let request = format!(
            "{head}Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        );

        let mut socket = self.connect(entrance.port()).await?;
        socket.write_all(request.as_bytes()).await?;
        let handshake = read_until(&mut socket, has_head).await;
        if !handshake.starts_with("HTTP/1.1 101") {
            return Ok(handshake);
        }

        // A whole text frame, whose mask of zeros changes nothing.
        let length = u8::try_from(message.len()).expect("it is short");
        let frame = [&[0x81, 0x80 | length, 0, 0, 0, 0], message.as_bytes()].concat();
        socket.write_all(&frame).await?;

        Ok(read_until(&mut socket, has_frame).await)
    }

    /// A browser names the origin of its own site only if the request `may_write`.
    fn head(&self, port: u16, entrance: Entrance, line: &str, may_write: bool) -> String {
        let host = match self.page {
            Some(Page::Rebound) => format!("news.example:{port}"),
            _ => format!("{}:{port}", self.address),
        };
        let mut headers: Vec<_> = self.headers(entrance).collect();

        if let Some(page) = self.page {
            let scheme = if self.tls.is_some() { "https" } else { "http" };
            let (origin, site) = match page {
                Page::OtherSite => (Some("https://news.example".to_owned()), "cross-site"),
                Page::Own | Page::Rebound => {
                    (may_write.then(|| format!("{scheme}://{host}")), "same-origin")
                }
            };

            headers.extend(origin.map(|origin| ("Origin", origin)));
            headers.push(("User-Agent", "Mozilla/5.0".to_owned()));
            headers.push(("Sec-Fetch-Site", site.to_owned()));
            headers.push(("Sec-Fetch-Mode", "cors".to_owned()));
        }

        let lines = headers.iter().flat_map(|(name, value)| [*name, ": ", value, "\r\n"]);
        format!("{line} HTTP/1.1\r\nHost: {host}\r\n{}", lines.collect::<String>())
    }

    fn headers(&self, entrance: Entrance) -> impl Iterator<Item = (&'static str, String)> {
        let is_named = entrance.port_offset == 0 && entrance.keyspace_index != 0;
        let keyspace = is_named.then(|| KEYSPACES[entrance.keyspace_index].to_owned());

        let headers = [("x-metastore-keyspace", keyspace), ("authorization", self.token.clone())];
        headers.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    async fn connect(&self, port: u16) -> io::Result<Socket> {
        let socket = TcpStream::connect((self.address, port)).await?;
        socket.set_nodelay(true)?;

        let Some(tls) = self.tls.clone() else { return Ok(Either::Left(socket)) };
        TlsConnector::from(tls).connect(self.address.into(), socket).await.map(Either::Right)
    }
}

impl Entrance {
    pub(super) fn port(self) -> u16 {
        CLIENT_PORT + self.port_offset
    }
}

/// What arrives before the connection ends or fails counts too.
async fn read_until(socket: &mut Socket, is_whole: fn(&[u8]) -> bool) -> String {
    let mut received = Vec::new();
    let read = async {
        while socket.read_buf(&mut received).await.is_ok_and(|count| count > 0)
            && !is_whole(&received)
        {}
    };

    timeout(PATIENCE, read).await.expect("the member responds");
    String::from_utf8_lossy(&received).into_owned()
}

fn has_head(received: &[u8]) -> bool {
    received.windows(4).any(|window| window == b"\r\n\r\n")
}

fn has_frame(received: &[u8]) -> bool {
    match received {
        [_, 126, high, low, rest @ ..] => rest.len() >= u16::from_be_bytes([*high, *low]).into(),
        [_, length @ ..126, rest @ ..] => rest.len() >= usize::from(*length),
        _ => false,
    }
}
