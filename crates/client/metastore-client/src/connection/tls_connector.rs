//! Opens connections with TLS. The gRPC library could do that, but reads fewer kinds of keys than etcd's client.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;
use tonic::ConnectError;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

use crate::error::Source;

pub(super) struct TlsConnector<C> {
    /// Opens the connection below TLS.
    pub(super) sockets: C,
    pub(super) config: Arc<ClientConfig>,
    pub(super) name: ServerName<'static>,
    pub(super) handshake_timeout: Duration,
}

impl<C, S> Service<Uri> for TlsConnector<C>
where
    C: Service<Uri, Response = TokioIo<S>, Error: Into<Source>, Future: Send + 'static>,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    type Response = TokioIo<TlsStream<S>>;
    /// By this type, the gRPC library knows that a request was not sent.
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, ConnectError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        self.sockets.poll_ready(context).map_err(failed)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let socket = self.sockets.call(uri);
        let connector = tokio_rustls::TlsConnector::from(Arc::clone(&self.config));
        let (name, timeout) = (self.name.clone(), self.handshake_timeout);
        Box::pin(async move {
            let socket = socket.await.map_err(failed)?.into_inner();
            let handshake = tokio::time::timeout(timeout, connector.connect(name, socket));
            let stream = handshake.await.map_err(failed)?.map_err(failed)?;
            match stream.get_ref().1.alpn_protocol() {
                Some(_) => Ok(TokioIo::new(stream)),
                None => Err(failed("HTTP/2 was not negotiated.")),
            }
        })
    }
}

fn failed(error: impl Into<Source>) -> ConnectError {
    ConnectError(error.into())
}
