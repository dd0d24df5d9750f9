//! What members serve over HTTP: metrics and health.
//!
//! etcd accepts only HTTP/1 for these pages on a port without TLS, where it takes every HTTP/2 connection for gRPC. With TLS, the
//! connection of the client has the certificates, and both protocols share it.

use std::future::poll_fn;

use conventions::console::PROGRAM_HEADER;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use futures_util::FutureExt as _;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::{Body, Bytes};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use key_tools::metrics::Metrics;
use metastore_client::{Rpc, Source};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tonic::codegen::{Service as _, http};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub(crate) async fn metrics(context: &Context, endpoint: &str) -> Result<Metrics, Failure> {
    Ok(Metrics::parse(&fetch(context, endpoint, "/metrics").await?))
}

/// The page at a path such as `/metrics` of one member. A failed health check is an answer as well.
pub(crate) async fn fetch(
    context: &Context,
    endpoint: &str,
    path: &str,
) -> Result<String, Failure> {
    let keyspace = context.options.keyspace.as_deref();
    request(context, endpoint, Page { path, keyspace, token: None, needs_ready: true }).await
}

/// The same of a member that may not be ready.
pub(crate) async fn fetch_unchecked(
    context: &Context,
    endpoint: &str,
    path: &str,
) -> Result<String, Failure> {
    let keyspace = context.options.keyspace.as_deref();
    request(context, endpoint, Page { path, keyspace, token: None, needs_ready: false }).await
}

/// The same for a page that not every user may read.
pub(crate) async fn fetch_as_user(
    context: &Context,
    endpoint: &str,
    path: &str,
) -> Result<String, Failure> {
    fetch_with_login(context, &context.connect_one(endpoint).await?, endpoint, path).await
}

/// The same with the login of a connection.
pub(crate) async fn fetch_with_login(
    context: &Context,
    cluster: &Cluster,
    endpoint: &str,
    path: &str,
) -> Result<String, Failure> {
    // This request is not sent: it only shows the token of the login.
    let read = |_: Channel, request: Request<()>| async move {
        let token = request.metadata().get("token").and_then(|token| token.to_str().ok());
        Ok(Response::new(token.map(str::to_owned)))
    };
    let token = cluster.open(Rpc::local("token"), (), read).await?;
    let keyspace = context.options.keyspace.as_deref();
    request(context, endpoint, Page { path, keyspace, token: token.as_deref(), needs_ready: true })
        .await
}

#[derive(Clone, Copy)]
struct Page<'a> {
    path: &'a str,
    keyspace: Option<&'a str>,
    /// That of the user, if the page needs one.
    token: Option<&'a str>,
    /// Whether a connection with TLS waits for a member that serves, and logs in.
    needs_ready: bool,
}

impl Page<'_> {
    fn request(self) -> http::request::Builder {
        let mut request = http::Request::get(self.path).header(PROGRAM_HEADER, "1");
        if let Some(keyspace) = self.keyspace {
            request = request.header("x-metastore-keyspace", keyspace);
        }
        match self.token {
            Some(token) => request.header(http::header::AUTHORIZATION, token),
            None => request,
        }
    }
}

async fn request(context: &Context, endpoint: &str, page: Page<'_>) -> Result<String, Failure> {
    let fetching = async {
        match context.has_tls(endpoint)? {
            true => fetch_with_tls(context, endpoint, page).await,
            false => {
                fetch_plain(endpoint, page).await.map_err(|why| Failure::error(why.to_string()))
            }
        }
    };
    let path = page.path;
    let limit = context.options.command_timeout;
    let failed = |why| Failure::error(format!("fetch {path} of {endpoint}: {why}"));
    let page = timeout(limit, fetching).await;
    page.map_err(|_| failed("context deadline exceeded".to_owned()))?
        .map_err(|failure| failed(failure.message().to_owned()))
}

async fn fetch_plain(endpoint: &str, page: Page<'_>) -> Result<String, Source> {
    if let Some(path) = endpoint.trim().strip_prefix("unix:") {
        let socket = UnixStream::connect(path.strip_prefix("//").unwrap_or(path)).await?;
        return fetch_from(Box::new(socket), "localhost", page).await;
    }
    let address = endpoint.trim().trim_start_matches("http://").trim_end_matches('/');
    fetch_from(Box::new(metastore_dial::connect(address).await?), address, page).await
}

/// One type for both kinds of sockets, so that the HTTP client is compiled once.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

async fn fetch_from(socket: Box<dyn Socket>, host: &str, page: Page<'_>) -> Result<String, Source> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
    // Its errors are those of the request.
    tokio::spawn(connection.map(drop).boxed());
    let request = page.request().header(http::header::HOST, host).body(Empty::<Bytes>::new())?;
    Ok(text(sender.send_request(request).await?).await?)
}

async fn fetch_with_tls(
    context: &Context,
    endpoint: &str,
    page: Page<'_>,
) -> Result<String, Failure> {
    let cluster = match page.needs_ready {
        true => context.connect_one(endpoint).await?,
        false => context.with_login("").unchecked(endpoint)?,
    };
    let send = |mut channel: Channel, _: Request<()>| {
        let request = page.request().body(tonic::body::Body::empty());
        async move {
            let request = request.map_err(|error| Status::unknown(error.to_string()))?;
            let ready = poll_fn(|context| channel.poll_ready(context)).await;
            ready.map_err(|error| Status::from_error(error.into()))?;
            let response = channel.call(request).await;
            let response = response.map_err(|error| Status::from_error(error.into()))?;
            text(response).await.map(Response::new).map_err(Status::unknown)
        }
    };
    cluster.open(Rpc::local("GET"), (), send).await
}

async fn text<B>(response: http::Response<B>) -> Result<String, String>
where
    B: Body<Error: std::fmt::Display>,
{
    let status = response.status();
    let body = response.into_body().collect().await.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    let is_answer = status.is_success() || status == http::StatusCode::SERVICE_UNAVAILABLE;
    if is_answer { Ok(text) } else { Err(format!("{status}, {}", text.trim())) }
}
