//! Connections in the form that hyper and tonic need.

use std::io;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::lookups::resolve;
use crate::tcp::connect_any;

/// The idle time before TCP's own probes, which find a dead connection, and keep a live one open in routers that forget idle ones.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Opens a TCP connection to the host of a URI, also if its scheme is `https`.
#[derive(Clone, Copy, Debug)]
pub struct Connector {
    timeout: Duration,
}

/// Why there is no connection. The texts are those of hyper.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("invalid URL, host is missing")]
    NoHost,
    #[error("dns error")]
    Resolve(#[source] io::Error),
    #[error("tcp connect error")]
    Connect(#[source] io::Error),
}

impl Connector {
    /// The timeout includes the lookup of the name.
    pub fn new(timeout: Duration) -> Connector {
        Connector { timeout }
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<TcpStream>, DialError> {
        let host = uri.host().ok_or(DialError::NoHost)?;
        let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
        let begun = Instant::now();
        let targets = within(self.timeout, resolve(host, uri.port_u16().unwrap_or(default_port)));
        let targets = targets.await.map_err(DialError::Resolve)?;
        let left = self.timeout.saturating_sub(begun.elapsed());
        let socket = within(left, connect_any(None, targets)).await.map_err(DialError::Connect)?;
        // The connection also works on a system without this option.
        let _ = SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE));
        Ok(TokioIo::new(socket))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = DialError;
    type Future = BoxFuture<'static, Result<Self::Response, DialError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.connect(uri))
    }
}

async fn within<T>(limit: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, step).await.map_err(|late| io::Error::new(io::ErrorKind::TimedOut, late))?
}
