//! Single requests to another member, each on a connection of its own.
//!
//! The futures that connect are boxed. Otherwise each crate that awaits one would compile a client of HTTP again.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use config::Url;
use futures_util::future::BoxFuture;
use http::request::Builder;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use peer_dial::Dialer;
use state::MemberId;
use thread_group::task;
use tokio::time::timeout;
use tokio_util::sync::DropGuard;

use super::Peers;
use super::outgoing::{PeerBody, connect, request};

/// The body of a response with the status 200.
pub(crate) async fn read_ok(response: Response<Incoming>, bytes_max: usize) -> Result<Bytes> {
    ensure!(response.status() == StatusCode::OK, "the status is {}", response.status());
    read_body(response.into_body(), bytes_max).await
}

pub(crate) fn read_body(body: Incoming, bytes_max: usize) -> BoxFuture<'static, Result<Bytes>> {
    Box::pin(async move {
        let collected = Limited::new(body, bytes_max).collect().await;
        Ok(collected.map_err(anyhow::Error::from_boxed)?.to_bytes())
    })
}

/// Asks an address, which may run etcd, before this member runs.
pub(crate) async fn get_once(dialer: &Dialer, url: &Url, path: &str) -> Result<Response<Incoming>> {
    send_once(dialer, url, Request::get(path)).await
}

/// The same with another method, or with headers.
pub(crate) async fn send_once(
    dialer: &Dialer,
    url: &Url,
    request: Builder,
) -> Result<Response<Incoming>> {
    send_body_once(dialer, url, request, Bytes::new()).await
}

/// The same with a body.
pub(super) fn send_body_once<'a>(
    dialer: &'a Dialer,
    url: &'a Url,
    request: Builder,
    body: Bytes,
) -> BoxFuture<'a, Result<Response<Incoming>>> {
    Box::pin(async {
        let socket = dialer.dial(url).await.context("connect")?;
        let (mut requests, connection) = http1::handshake(TokioIo::new(socket)).await?;
        // It ends with the response.
        task::spawn(connection);
        let request = request
            .header(header::HOST, url.host().unwrap_or("localhost"))
            .body(Full::new(body))?;
        Ok(requests.send_request(request).await?)
    })
}

impl Peers {
    /// Tries each URL of a member for `patience`, until `read` accepts a response.
    pub(super) async fn get<T, F: Future<Output = Result<T>>>(
        &self,
        member: MemberId,
        path: &str,
        patience: Duration,
        read: impl Fn(Response<Incoming>) -> F,
    ) -> Result<T> {
        self.exchange(member, path, None, patience, read).await
    }

    /// The same with `POST` if there is a body. The member may get the request more than once.
    pub(crate) async fn exchange<T, F: Future<Output = Result<T>>>(
        &self,
        member: MemberId,
        path: &str,
        body: Option<Bytes>,
        patience: Duration,
        read: impl Fn(Response<Incoming>) -> F,
    ) -> Result<T> {
        let method = if body.is_some() { "POST" } else { "GET" };
        let mut failed = anyhow!("the member has no valid URL");
        for url in self.urls_of(member) {
            let request = request(self, member, &url, method, path)
                .body(PeerBody::Right(body.clone().unwrap_or_default().into()));
            let attempt = async {
                let (response, _connected) =
                    self.send_to(&url, request.expect("all parts are valid")).await?;
                read(response).await
            };
            match timeout(patience, attempt).await {
                Ok(Ok(content)) => return Ok(content),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = anyhow!("no response within {patience:?}"),
            }
        }
        Err(failed)
    }

    /// The connection ends with the guard.
    fn send_to<'a>(
        &'a self,
        url: &'a Url,
        request: Request<PeerBody>,
    ) -> BoxFuture<'a, Result<(Response<Incoming>, DropGuard)>> {
        Box::pin(async {
            let (mut sender, connected) = connect(self, url).await?;
            Ok((sender.send_request(request).await?, connected))
        })
    }
}
