//! Finds out whether TLS keeps this client from an endpoint.
//!
//! With TLS 1.3, a member rejects a certificate after the client has finished its handshake. The
//! alert is then the result of the first read, and the gRPC library may report only a closed
//! connection. So a connection is observed until its first bytes have arrived.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use futures_core::future::BoxFuture;
use hyper_util::rt::TokioIo;
use rustls::{AlertDescription, CertificateError};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

/// The type and the major version of a TLS alert. No server of HTTP/2 begins like that.
const ALERT_START: [u8; 2] = [21, 3];

/// What the connections to one endpoint have shown. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Handshakes(Arc<Mutex<Outcome>>);

#[derive(Debug, Default)]
enum Outcome {
    #[default]
    Unknown,
    /// The last connection has failed with this error, and the next one would too.
    Rejected(String),
    /// This never changes: the settings are right, so a later error may pass.
    Accepted,
}

/// Adds the outcome of each connection to the [`Handshakes`].
pub(super) struct ObservedConnector<C> {
    connector: C,
    handshakes: Handshakes,
}

pub(super) struct ObservedStream<S> {
    stream: S,
    /// `None` after the first read.
    handshakes: Option<Handshakes>,
}

impl Handshakes {
    pub(super) fn observe<C>(&self, connector: C) -> ObservedConnector<C> {
        ObservedConnector { connector, handshakes: self.clone() }
    }

    /// The error of TLS, if the endpoint has never worked, and another attempt would not help.
    pub(super) fn rejection(&self) -> Option<String> {
        match &*self.lock() {
            Outcome::Rejected(error) => Some(error.clone()),
            Outcome::Unknown | Outcome::Accepted => None,
        }
    }

    fn record(&self, new: Outcome) {
        let mut outcome = self.lock();
        if !matches!(*outcome, Outcome::Accepted) {
            *outcome = new;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Outcome> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outcome {
    fn of_error(error: &(dyn std::error::Error + 'static)) -> Outcome {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        // The `source` of an `io::Error` skips the error that it contains.
        let mut errors = causes.filter_map(|error| {
            error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<rustls::Error>()
        });

        match errors.find(|error| is_lasting(error)) {
            Some(error) => Outcome::Rejected(error.to_string()),
            None => Outcome::Unknown,
        }
    }

    fn of_first_bytes(bytes: &[u8]) -> Outcome {
        match bytes {
            [] => Outcome::Unknown,
            _ if bytes.starts_with(&ALERT_START) => {
                Outcome::Rejected("the member expects TLS".to_owned())
            }
            _ => Outcome::Accepted,
        }
    }
}

/// Whether only other settings or other certificates end the error.
fn is_lasting(error: &rustls::Error) -> bool {
    match error {
        // The clock of the issuer may be a moment ahead.
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        )
        | rustls::Error::AlertReceived(
            AlertDescription::InternalError
            | AlertDescription::UserCanceled
            | AlertDescription::CloseNotify
            | AlertDescription::BadRecordMac,
        ) => false,
        rustls::Error::InvalidCertificate(_)
        | rustls::Error::AlertReceived(_)
        | rustls::Error::InvalidMessage(_)
        | rustls::Error::PeerIncompatible(_)
        | rustls::Error::NoApplicationProtocol => true,
        _ => false,
    }
}

impl<C, S> Service<Uri> for ObservedConnector<C>
where
    C: Service<Uri, Response = TokioIo<S>, Future: Send + 'static>,
    C::Error: std::error::Error + 'static,
{
    type Response = TokioIo<ObservedStream<S>>;
    type Error = C::Error;
    type Future = BoxFuture<'static, Result<Self::Response, C::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.connector.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.connector.call(uri);
        let handshakes = self.handshakes.clone();

        Box::pin(async move {
            let connected = connecting.await;
            let stream =
                connected.inspect_err(|error| handshakes.record(Outcome::of_error(error)))?;

            let stream =
                ObservedStream { stream: stream.into_inner(), handshakes: Some(handshakes) };
            Ok(TokioIo::new(stream))
        })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));

        if let Some(handshakes) = self.handshakes.take() {
            handshakes.record(match &result {
                Ok(()) => Outcome::of_first_bytes(&buffer.filled()[start..]),
                Err(error) => Outcome::of_error(error),
            });
        }
        Poll::Ready(result)
    }
}

impl<S> ObservedStream<S> {
    /// A member closes the connection after its alert. A write that fails for that reason counts as
    /// `done`, so that the first read still takes place. A read reports the end in any case.
    fn defer_error<T>(&self, result: io::Result<T>, done: T) -> io::Result<T> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};

        let is_closed = |error: &io::Error| matches!(error.kind(), BrokenPipe | ConnectionReset);
        match result {
            Err(error) if self.handshakes.is_some() && is_closed(&error) => Ok(done),
            result => result,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ObservedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        Poll::Ready(self.defer_error(result, bytes.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices));
        Poll::Ready(self.defer_error(result, slices.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.stream).poll_flush(context));
        Poll::Ready(self.defer_error(result, ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[test]
fn only_a_lasting_error_of_an_endpoint_that_has_never_worked_is_a_rejection() {
    let handshakes = Handshakes::default();
    let is_rejected_after = |error: rustls::Error| {
        let error = tonic::ConnectError(io::Error::other(error).into());
        handshakes.record(Outcome::of_error(&error));
        handshakes.rejection().is_some()
    };

    assert!(is_rejected_after(CertificateError::UnknownIssuer.into()));
    assert!(!is_rejected_after(CertificateError::NotValidYet.into()));
    assert!(is_rejected_after(rustls::Error::AlertReceived(AlertDescription::UnknownCA)));
    assert!(!is_rejected_after(rustls::Error::AlertReceived(AlertDescription::InternalError)));

    handshakes.record(Outcome::of_first_bytes(&[0, 0, 6, 4]));
    assert!(!is_rejected_after(CertificateError::UnknownIssuer.into()));
}
