//! The HTTP client for S3: that of hyper, which verifies certificates like all other connections.
//!
//! ```text
//! no proxy             connect ─▶ TLS, for https ─▶ request
//! https with a proxy   connect to the proxy ─▶ CONNECT ─▶ TLS with the store ─▶ request
//! http with a proxy    connect to the proxy ─▶ request with the whole URL
//! ```

use std::error::Error;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::uri::Scheme;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::Connect;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{self, Client};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use metastore_dial::Connector as TcpConnector;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequestBody, HttpResponseBody,
    HttpService,
};
use rustls::{CertificateError, ClientConfig};
use thread_group::task;
use tls::Authorities;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tower::Service as _;
use tower::util::MapResponse;

use super::progress::{WatchedBody, unless_stalled};
use super::proxy::Proxies;

const NO_AUTHORITY: &str =
    "the system trusts no CA: install ca-certificates, or set AWS_CA_BUNDLE to the CA of the store";

/// Connects to a store or a proxy, with TLS if its URL says so.
type Dialer = HttpsConnector<MapResponse<TcpConnector, fn(Socket) -> Socket>>;

type Socket = TokioIo<TcpStream>;

/// What an upload may leave in the buffers of hyper, and again in those of the kernel. Their
/// progress cannot be seen, so they must drain within the time for a response.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

#[derive(Debug)]
pub(super) struct Connector {
    /// The longest time between two parts of a request or its answer.
    answer_max: Duration,
    proxies: Proxies,
    /// The error says why there are none. A store without TLS works then too.
    authorities: Result<Arc<Authorities>, String>,
}

#[derive(Debug)]
struct Service {
    dialer: Dialer,
    direct: Client<Dialer, WatchedBody>,
    tls: Arc<ClientConfig>,
    /// Made for the first request that needs it. All URLs with `https` have the same proxy.
    tunneled: OnceLock<Client<HttpsConnector<Tunnel<Dialer>>, WatchedBody>>,
    proxies: Proxies,
    /// Why no request with TLS can succeed.
    tls_error: Option<String>,
    answer_max: Duration,
}

impl Connector {
    pub(super) fn new(answer_max: Duration, proxies: Proxies) -> Connector {
        Connector { answer_max, proxies, authorities: authorities().map(Arc::new) }
    }
}

/// As in the tools of AWS, the bundle replaces the CAs of the system.
fn authorities() -> Result<Authorities, String> {
    read_bundle()?.or_else(Authorities::of_the_system).ok_or_else(|| NO_AUTHORITY.to_owned())
}

/// `None` without `AWS_CA_BUNDLE`.
pub(super) fn read_bundle() -> Result<Option<Authorities>, String> {
    let path = std::env::var_os("AWS_CA_BUNDLE").unwrap_or_default();
    let path = OsStr::from_bytes(path.as_bytes().trim_ascii());

    let read = (!path.is_empty()).then(|| tls::read_authorities(path.as_ref())).transpose();
    read.map_err(|error| format!("AWS_CA_BUNDLE: {}", config::chain(&error)))
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let tcp = MapResponse::new(TcpConnector::new(self.answer_max), limit_unsent as fn(_) -> _);
        let tls = ClientConfig::builder_with_provider(Arc::new(tls::all_algorithms()))
            .with_safe_default_protocol_versions()
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        let authorities = self.authorities.clone().unwrap_or_default();
        let tls = tls.dangerous().with_custom_certificate_verifier(authorities);
        let tls = Arc::new(tls.with_no_client_auth());
        let dialer = Dialer::from((tcp, Arc::clone(&tls)));
        Ok(HttpClient::new(Service {
            direct: client(dialer.clone()),
            dialer,
            tls,
            tunneled: OnceLock::new(),
            proxies: self.proxies.clone(),
            tls_error: self.authorities.clone().err(),
            answer_max: self.answer_max,
        }))
    }
}

fn limit_unsent(socket: Socket) -> Socket {
    // Without this option, a slow upload only needs a longer timeout.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(socket.inner()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    socket
}

fn client<C: Connect + Clone>(connector: C) -> Client<C, WatchedBody> {
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .http1_max_buf_size(UNSENT_BYTES_MAX as usize)
        .build(connector)
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(
        &self,
        request: Request<HttpRequestBody>,
    ) -> Result<Response<HttpResponseBody>, HttpError> {
        let progress = Arc::new(Notify::new());
        let request = request.map(|body| WatchedBody::new(body, Arc::clone(&progress)));

        let answer = unless_stalled(self.send(request), &progress, self.answer_max).await?;
        Ok(answer.map(|body| limited(body, self.answer_max)))
    }
}

impl Service {
    async fn send(&self, request: Request<WatchedBody>) -> Result<Response<Incoming>, HttpError> {
        let is_tls = request.uri().scheme() == Some(&Scheme::HTTPS);
        if is_tls && let Some(error) = &self.tls_error {
            // Requests that fail with this kind are not repeated.
            return Err(failure(HttpErrorKind::Unknown, error.as_str()));
        }
        let response = match self.proxies.of(request.uri()) {
            None => self.direct.request(request),
            Some(proxy) if is_tls => self.tunneled(&proxy).request(request),
            Some(proxy) => return self.forward(&proxy, request).await,
        };
        response.await.map_err(request_failure)
    }

    fn tunneled(&self, proxy: &Intercept) -> &Client<HttpsConnector<Tunnel<Dialer>>, WatchedBody> {
        self.tunneled.get_or_init(|| {
            let tunnel = Tunnel::new(proxy.uri().clone(), self.dialer.clone());
            let tunnel = proxy.basic_auth().into_iter().cloned().fold(tunnel, Tunnel::with_auth);
            client(HttpsConnector::from((tunnel, Arc::clone(&self.tls))))
        })
    }

    /// Sends a request without TLS to a proxy, on a connection of its own. Proxies allow tunnels only to the ports of TLS.
    async fn forward(
        &self,
        proxy: &Intercept,
        mut request: Request<WatchedBody>,
    ) -> Result<Response<Incoming>, HttpError> {
        let failed = |error| HttpError::new(HttpErrorKind::Request, error);
        let socket = self.dialer.clone().call(proxy.uri().clone()).await.map_err(|error| {
            failure(
                HttpErrorKind::Connect,
                format!("connect to the proxy {}: {error}", proxy.uri()),
            )
        })?;
        let (mut requests, connection) = http1::handshake(socket).await.map_err(failed)?;
        // It ends with the response.
        task::spawn(connection);
        let host = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str()));
        if let Some(Ok(host)) = host {
            request.headers_mut().entry(HOST).or_insert(host);
        }
        if let Some(authorization) = proxy.basic_auth() {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization.clone());
        }
        requests.send_request(request).await.map_err(failed)
    }
}

/// A request is not repeated if the certificate is rejected, which would only delay the error.
fn request_failure(error: legacy::Error) -> HttpError {
    match rejected_certificate(&error) {
        Some(CertificateError::UnknownIssuer) => {
            let error = config::chain(&error);
            failure(
                HttpErrorKind::Unknown,
                format!("{error}: set AWS_CA_BUNDLE to the CA of the store"),
            )
        }
        Some(_) => HttpError::new(HttpErrorKind::Unknown, error),
        None if error.is_connect() => HttpError::new(HttpErrorKind::Connect, error),
        None => HttpError::new(HttpErrorKind::Request, error),
    }
}

fn rejected_certificate<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a CertificateError> {
    if let Some(rustls::Error::InvalidCertificate(reason)) = error.downcast_ref() {
        return Some(reason);
    }
    match error.downcast_ref::<std::io::Error>() {
        // Its `source` skips the error that it wraps.
        Some(wrapper) => rejected_certificate(wrapper.get_ref()?),
        None => rejected_certificate(error.source()?),
    }
}

fn failure(kind: HttpErrorKind, message: impl Into<Box<dyn Error + Send + Sync>>) -> HttpError {
    HttpError::new(kind, std::io::Error::other(message))
}

/// Ends a body with an error if its next part is late.
fn limited(body: Incoming, part_max: Duration) -> HttpResponseBody {
    let parts = futures_util::stream::try_unfold(body, move |mut body| async move {
        let part = tokio::time::timeout(part_max, body.frame()).await;
        let part = part.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        let part = part.transpose();
        let part = part.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        Ok::<_, HttpError>(part.map(|part| (part, body)))
    });
    HttpResponseBody::new(StreamBody::new(parts))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Accepts one request, responds with 403, and returns its head.
    async fn mock() -> (String, tokio::task::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.expect("a whole request"));
            }
            let response = b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(response).await.expect("the connection is open");
            String::from_utf8(head).expect("text").to_lowercase()
        });
        (address, server)
    }

    async fn get(connector: &Connector, url: &str) -> Result<u16, String> {
        let client = connector.connect(&ClientOptions::default()).expect("a client");
        let request = Request::get(url).body(HttpRequestBody::empty()).expect("a valid request");
        let response = client.execute(request).await.map_err(|error| config::chain(&error))?;
        Ok(response.status().as_u16())
    }

    fn connector(proxies: Proxies, authorities: Result<Arc<Authorities>, String>) -> Connector {
        Connector { answer_max: Duration::from_secs(3600), proxies, authorities }
    }

    #[tokio::test]
    async fn a_proxy_gets_the_whole_url_or_a_tunnel_and_the_password() {
        let (store, _never_asked) = mock().await;
        for (scheme, line) in
            [("http", format!("get http://{store}/a ")), ("https", format!("connect {store} "))]
        {
            let (address, proxy) = mock().await;
            let url = format!("http://user:p%40ss@{address}");
            let proxies = Proxies::read(|name| (name == "ALL_PROXY").then(|| url.clone()));
            let connector = connector(proxies, Ok(Arc::default()));
            let status = get(&connector, &format!("{scheme}://{store}/a")).await;
            assert_eq!(status.ok(), (scheme == "http").then_some(403));
            assert!(proxy.is_finished(), "the request has gone elsewhere");
            let head = proxy.await.expect("a request");
            assert!(head.starts_with(&line) && head.contains(&format!("host: {store}")), "{head}");
            assert!(head.contains("proxy-authorization: basic dxnlcjpwqhnz"), "{head}");
        }
    }

    #[tokio::test]
    async fn without_authorities_only_requests_with_tls_fail() {
        let (store, _server) = mock().await;
        let connector = connector(Proxies::read(|_| None), Err(NO_AUTHORITY.to_owned()));
        let error = get(&connector, &format!("https://{store}/")).await.expect_err("no CA");
        assert!(error.contains(NO_AUTHORITY), "{error}");
        assert_eq!(get(&connector, &format!("http://{store}/")).await, Ok(403));
    }

    #[tokio::test]
    async fn a_store_that_stops_in_the_middle_of_an_answer_is_not_waited_for() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let length = stream.read(&mut [0; 4096]).await.expect("a request");
            assert!(length > 0, "the client has closed the connection");
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel";
            stream.write_all(answer).await.expect("the connection is open");
            // It stays open.
            stream
        });
        let connector = Connector::new(Duration::from_millis(200), Proxies::read(|_| None));
        let client = connector.connect(&ClientOptions::default()).expect("a client");
        let request = Request::get(format!("http://{address}/")).body(HttpRequestBody::empty());
        let answer = client.execute(request.expect("a valid request")).await.expect("a head");
        let error = answer.into_body().bytes().await.expect_err("the body is not whole");
        assert_eq!(error.kind(), HttpErrorKind::Timeout);
        drop(server.await);
    }
}
