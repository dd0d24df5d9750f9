//! Reads and discards the body of an HTTP/1 request that was answered without it.
//!
//! Otherwise the library closes the connection without notice. The client then gets a broken pipe
//! instead of the refusal, or for its next request.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{Request, Version, header};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;

/// More than the largest request with the default settings, even in base64.
const DISCARDED_BYTES_MAX: usize = 4 << 20;
/// A client that is slower loses its connection.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) fn discard_at_drop(request: Request<Incoming>) -> Request<Body> {
    // HTTP/2 ends only the stream. A client with `Expect` sends no body after a refusal.
    match request.version() == Version::HTTP_2 || request.headers().contains_key(header::EXPECT) {
        true => request.map(Body::new),
        false => request.map(|body| Body::new(DiscardedAtDrop(Body::new(body)))),
    }
}

struct DiscardedAtDrop(Body);

impl Drop for DiscardedAtDrop {
    fn drop(&mut self) {
        if self.0.is_end_stream() {
            return;
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };

        let mut rest = Limited::new(std::mem::take(&mut self.0), DISCARDED_BYTES_MAX);
        let discard = async move { while let Some(Ok(_)) = rest.frame().await {} };
        thread_group::task::spawn_on(&runtime, tokio::time::timeout(DISCARD_TIME_MAX, discard));
    }
}

impl http_body::Body for DiscardedAtDrop {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
