//! `etcdserverpb.Watch`: changes as they happen.
//!
//! [`AuthorizedWatch`] knows all the rules; this file connects it. The body of the response drives it: the HTTP/2
//! library polls the body when the client can take more.
//!
//! ```text
//! client ── requests ──▶ WatchResponses ── Watch, Leave, … ──▶ core thread
//! client ◀── responses ──┘   └◀── WatchQueue ───────────────┘
//! ```
//!
//! While the client does not read, the body is not polled: nothing is produced and no requests are read. Events
//! wait in the queue; when it is full the stream goes on from history later.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use api::{AuthorizedWatch, Caller, KeyspaceApi};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use tokio_stream::Stream;
use tonic::Status;
use watch::{Outbox, Responses, WatchCreate, WatchRequest};

use super::body::GrpcBody;
use super::idle_timeout::IdleTimeoutStream;
use super::messages::MessageReader;
use super::shutdown_stream::ShutdownStream;
use super::stream_end::StreamEnd;

/// Bytes of watch responses that are given to the connection together. A client that stops reading
/// holds about two of them.
const WATCH_OUTBOX_BYTES: usize = 256 << 10;

/// Watch responses that are given to the connection together: bounds the time that a stream works without
/// reading its requests.
const WATCH_OUTBOX_RESPONSES: usize = 1024;

/// Requests of a watch stream that are handled together if they have arrived: their responses stay far below
/// [`WATCH_OUTBOX_BYTES`], and the thread serves others after some 50 µs.
const WATCH_REQUESTS_TOGETHER: usize = 64;

/// Opens a stream.
pub(super) fn open(
    api: Arc<KeyspaceApi>,
    caller: Caller,
    requests: MessageReader,
    end: StreamEnd,
) -> Result<GrpcBody, Status> {
    let responses = WatchResponses {
        api: Arc::clone(&api),
        watch: AuthorizedWatch::open(api, caller)?,
        outbox: Outbox::new(WATCH_OUTBOX_BYTES, WATCH_OUTBOX_RESPONSES),
        requests,
        has_requests_ended: false,
        has_skipped_requests: false,
        must_yield: false,
        failure: None,
    };
    Ok(GrpcBody::stream(WatchBody { responses: ShutdownStream::new(responses, end), pieces: None }))
}

/// Sends all pieces of a large response before anything else, even before the end of the stream.
struct WatchBody {
    responses: ShutdownStream<WatchResponses>,
    pieces: Option<IdleTimeoutStream<Bytes>>,
}

/// The contents of one outbox.
enum Framed {
    Whole(Bytes),
    Pieces(IdleTimeoutStream<Bytes>),
}

impl Stream for WatchBody {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(pieces) = &mut self.pieces {
                match ready!(pieces.poll_next_unpin(context)) {
                    None => self.pieces = None,
                    piece => return Poll::Ready(piece),
                }
            }

            match ready!(self.responses.poll_next_unpin(context)?) {
                Some(Framed::Whole(bytes)) => return Poll::Ready(Some(Ok(bytes))),
                Some(Framed::Pieces(pieces)) => self.pieces = Some(pieces),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// The responses of one stream. Dropped when the client has gone.
struct WatchResponses {
    api: Arc<KeyspaceApi>,
    watch: AuthorizedWatch,
    outbox: Outbox,
    /// Kept after the last request, because it holds the memory reservation of the stream.
    requests: MessageReader,
    /// The client will send no more requests. It still wants responses.
    has_requests_ended: bool,
    /// The last step took events from the queue without looking for requests.
    has_skipped_requests: bool,
    /// The stream has more to do, but the other tasks of the thread come first.
    must_yield: bool,
    /// Ends the stream once the outbox is empty.
    failure: Option<Status>,
}

impl Stream for WatchResponses {
    type Item = Result<Framed, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(status) = this.failure.take() {
                return Poll::Ready(Some(Err(status)));
            }
            if std::mem::take(&mut this.must_yield) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let is_done = match this.poll_work(context) {
                // Events that are already queued are sent in the same frame.
                Poll::Ready(Ok(())) => {
                    this.must_yield || this.outbox.is_full() || !this.watch.has_events()
                }
                Poll::Ready(Err(status)) => {
                    this.failure = Some(status);
                    true
                }
                Poll::Pending if this.outbox.is_empty() => return Poll::Pending,
                Poll::Pending => true,
            };
            if is_done && !this.outbox.is_empty() {
                return Poll::Ready(Some(Ok(this.take_outbox())));
            }
        }
    }
}

impl WatchResponses {
    fn take_outbox(&mut self) -> Framed {
        let Responses { framed, large, after } = self.outbox.take();
        let Some(large) = large else { return Framed::Whole(framed) };

        let whole = |bytes: Bytes| stream::iter((!bytes.is_empty()).then_some(Ok(bytes)));
        let pieces = self.watch.pieces(large);
        let pieces = pieces.map_ok(move |pieces| whole(framed).chain(pieces).chain(whole(after)));

        let unread_max = self.api.config().limits.unread_view;
        Framed::Pieces(IdleTimeoutStream::new(pieces.try_flatten_stream().err_into(), unread_max))
    }

    /// Handles the waiting requests, or runs one step of the stream.
    fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        // Requests are answered soon even by a stream that has a lot to catch up with. Events that have arrived go first once:
        // mostly they have woken the task, and the next step looks for requests anyway.
        self.has_skipped_requests = !self.has_skipped_requests && self.watch.has_events();
        if !self.has_skipped_requests
            && let Poll::Ready(done) = self.poll_requests(context)
        {
            return Poll::Ready(done);
        }
        ready!(self.watch.poll_step(context, &mut self.outbox))?;
        self.must_yield = self.watch.has_work();
        Poll::Ready(Ok(()))
    }

    /// Handles the requests that have arrived. A client that watches thousands of keys creates all watchers at once,
    /// and their responses are sent together.
    fn poll_requests(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let mut done = Poll::Pending;
        for _ in 0..WATCH_REQUESTS_TOGETHER {
            if self.has_requests_ended {
                return done;
            }
            let Poll::Ready(request) = pin!(self.requests.next()).poll(context) else {
                return done;
            };
            match request? {
                Some(pb::WatchRequest { request_union: Some(request) }) => {
                    self.watch.request(watch_request(request), &mut self.outbox)?;
                }
                // A request that only newer servers know has no effect.
                Some(_) => {}
                None => self.has_requests_ended = true,
            }
            done = Poll::Ready(Ok(()));
        }
        self.must_yield = true;
        done
    }
}

fn watch_request(request: RequestUnion) -> WatchRequest {
    match request {
        RequestUnion::CreateRequest(create) => WatchRequest::Create(
            WatchCreate {
                // A part of the message would keep all of it in memory, for as long as the watcher lives.
                key: Bytes::copy_from_slice(&create.key),
                range_end: Bytes::copy_from_slice(&create.range_end),
                start_revision: create.start_revision,
                progress_notify: create.progress_notify,
                prev_kv: create.prev_kv,
                watch_id: create.watch_id,
                fragment: create.fragment,
                ..WatchCreate::default()
            }
            .filtered(&create.filters),
        ),
        RequestUnion::CancelRequest(cancel) => WatchRequest::Cancel { watch_id: cancel.watch_id },
        RequestUnion::ProgressRequest(_) => WatchRequest::Progress,
    }
}

#[test]
fn a_watcher_does_not_keep_its_message_in_memory() {
    let message = Bytes::from(vec![b'k'; 1000]);
    let (key, range_end) = (message.slice(..1), message.slice(..2));
    let create = pb::WatchCreateRequest { key, range_end, ..Default::default() };
    let _watcher = watch_request(RequestUnion::CreateRequest(create));
    assert!(message.is_unique());
}
