//! Limits the time in which a request makes no progress, however long its upload takes.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpErrorKind, HttpRequestBody};
use tokio::sync::Notify;
use tokio::time::timeout;

/// The connection takes the next part when it has space, so small parts show its progress.
const PART_BYTES_MAX: usize = 16 << 10;

pub(super) struct WatchedBody {
    body: HttpRequestBody,
    /// The rest of the body's last frame.
    rest: Bytes,
    left_bytes: u64,
    progress: Arc<Notify>,
}

impl WatchedBody {
    pub(super) fn new(body: HttpRequestBody, progress: Arc<Notify>) -> WatchedBody {
        WatchedBody { left_bytes: body.content_length() as u64, body, rest: Bytes::new(), progress }
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        while self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)) else {
                return Poll::Ready(None);
            };
            self.rest = frame?.into_data().unwrap_or_default();
        }

        let length = self.rest.len().min(PART_BYTES_MAX);
        self.left_bytes -= length as u64;
        self.progress.notify_one();
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.left_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left_bytes)
    }
}

/// Waits for `response`, unless `progress` is silent for `silence_max`.
pub(super) async fn unless_stalled<T>(
    response: impl Future<Output = Result<T, HttpError>>,
    progress: &Notify,
    silence_max: Duration,
) -> Result<T, HttpError> {
    let mut response = pin!(response);
    loop {
        tokio::select! {
            biased;
            response = &mut response => return response,
            sent = timeout(silence_max, progress.notified()) => {
                sent.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
            }
        }
    }
}
