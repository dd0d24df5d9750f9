//! `etcdserverpb.Watch`: changes as they happen.
//!
//! [`WatchStream`] knows all the rules; this file connects it. The body of the response drives it: the HTTP/2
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
use std::time::{Duration, Instant};

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use state::command::Principal;
use state::watch::{
    CATCH_UP_BYTES_MAX, CATCH_UP_REVISIONS_MAX, FRAGMENT_OVERHEAD_BYTES, Outbox, Sender,
    StreamConfig, StreamId, WatchCreate, WatchRequest, WatchStream,
};
use state::{ClusterId, MemberId, Term};
use tokio::time::Sleep;
use tokio_stream::Stream;
use tonic::Status;

use super::RequestBody;
use super::body::GrpcBody;
use super::limits::{
    UNCHARGED_BYTES_MAX, WATCH_OUTBOX_BYTES, WATCH_OUTBOX_RESPONSES, WATCH_REQUESTS_TOGETHER,
};
use super::messages::{MessageError, MessageReader, RpcKind};
use super::shutdown_stream::ShutdownStream;
use super::stream_end::StreamEnd;
use crate::api::memory_budget::MemoryReservation;
use crate::api::{Api, Caller, EtcdError, HubSubscription, WatchContext};
use crate::member::watch_queue::WatchQueue;

/// Opens a stream.
pub(super) fn open<B: RequestBody>(
    api: Arc<Api>,
    caller: Caller,
    requests: MessageReader<B>,
    end: StreamEnd,
) -> Result<GrpcBody, Status> {
    let responses = WatchResponses::open(api, caller, requests)?;
    Ok(GrpcBody::stream(ShutdownStream::new(responses, end)))
}

/// The responses of one stream. Dropped when the client has gone.
struct WatchResponses<B> {
    api: Arc<Api>,
    caller: Caller,
    /// The user, as identified at the last request.
    principal: Principal,
    /// The permissions for which all watchers were checked.
    context: WatchContext,
    subscription: HubSubscription,
    stream: WatchStream,
    outbox: Outbox,
    queue: Arc<WatchQueue>,
    /// `None` when the client will send no more requests. It still wants responses.
    requests: Option<MessageReader<B>>,
    /// The last step took events from the queue without looking for requests.
    has_skipped_requests: bool,
    /// For the memory of large keys that are watched. Kept until the stream ends.
    large_keys: Vec<MemoryReservation>,
    opened: Instant,
    /// Wakes the task for the next progress notification.
    timer: Option<Pin<Box<Sleep>>>,
    /// The stream has more to do, but the other tasks of the thread come first.
    must_yield: bool,
    /// Ends the stream once the outbox is empty.
    failure: Option<Status>,
}

impl<B: RequestBody> Stream for WatchResponses<B> {
    type Item = Result<Bytes, Status>;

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
                    this.must_yield || this.outbox.is_full() || this.queue.is_empty()
                }
                Poll::Ready(Err(status)) => {
                    this.failure = Some(status);
                    true
                }
                Poll::Pending if this.outbox.is_empty() => return Poll::Pending,
                Poll::Pending => true,
            };
            if is_done && !this.outbox.is_empty() {
                return Poll::Ready(Some(Ok(this.outbox.take().into_framed())));
            }
        }
    }
}

impl<B: RequestBody> WatchResponses<B> {
    fn open(
        api: Arc<Api>,
        caller: Caller,
        requests: MessageReader<B>,
    ) -> Result<WatchResponses<B>, EtcdError> {
        let queue = Arc::new(WatchQueue::of_current_thread());
        let subscription = api.open_watch(Arc::clone(&queue))?;
        let stream = subscription.stream();
        let (config, header) = (api.config(), api.header());
        let config = StreamConfig {
            stream,
            sender: Sender {
                cluster: ClusterId(header.cluster_id),
                member: MemberId(header.member_id),
                term: Term(header.raft_term),
            },
            fragment_bytes: config.limits.request_bytes + FRAGMENT_OVERHEAD_BYTES,
            progress_period_ms: progress_period_ms(config.watch_progress_interval, stream),
            catch_up_revisions_max: CATCH_UP_REVISIONS_MAX,
            catch_up_bytes_max: CATCH_UP_BYTES_MAX,
        };
        Ok(WatchResponses {
            principal: Principal::Client(None),
            context: api.watch_context(),
            api,
            caller,
            subscription,
            stream: WatchStream::new(config, 0),
            outbox: Outbox::new(WATCH_OUTBOX_BYTES, WATCH_OUTBOX_RESPONSES),
            queue,
            requests: Some(requests),
            has_skipped_requests: false,
            large_keys: Vec::new(),
            opened: Instant::now(),
            timer: None,
            must_yield: false,
            failure: None,
        })
    }

    /// Handles the waiting requests, or runs one step of the stream.
    fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if self.api.is_fenced() {
            return Poll::Ready(Err(EtcdError::Corrupt.into()));
        }
        // Requests are answered soon even by a stream that has a lot to catch up with. Events that have arrived go first once:
        // mostly they have woken the task, and the next step looks for requests anyway.
        self.has_skipped_requests = !self.has_skipped_requests && !self.queue.is_empty();
        if !self.has_skipped_requests
            && let Poll::Ready(done) = self.poll_requests(context)
        {
            return Poll::Ready(done);
        }
        if !self.stream.has_work(self.subscription.reader()) && self.poll_tick(context).is_pending()
        {
            self.stream.receive(ready!(self.queue.poll_pop(context)));
        }
        self.step()?;
        self.must_yield = self.stream.has_work(self.subscription.reader());
        Poll::Ready(Ok(()))
    }

    /// Handles the requests that have arrived. A client that watches thousands of keys creates all watchers at once,
    /// and their responses are sent together.
    fn poll_requests(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let mut done = Poll::Pending;
        for _ in 0..WATCH_REQUESTS_TOGETHER {
            let Some(requests) = &mut self.requests else { return done };
            let Poll::Ready(request) = pin!(requests.next()).poll(context) else { return done };
            self.request(request)?;
            done = Poll::Ready(Ok(()));
        }
        self.must_yield = true;
        done
    }

    fn request(
        &mut self,
        request: Result<Option<pb::WatchRequest>, MessageError>,
    ) -> Result<(), Status> {
        let request = request.map_err(|error| error.status(RpcKind::BidirectionalStream))?;
        let Some(request) = request else {
            self.requests = None;
            return Ok(());
        };
        // A request that only newer servers know has no effect.
        let Some(request) = request.request_union.map(watch_request) else { return Ok(()) };
        if let WatchRequest::Create(WatchCreate { key, range_end, .. }) = &request
            && key.len() + range_end.len() > UNCHARGED_BYTES_MAX
        {
            let bytes = (key.len() + range_end.len()) as u64;
            self.large_keys.push(self.caller.connection.memory.hold(bytes)?);
        }
        self.check_permissions();
        let mut rights = self.api.watch_rights(&self.caller);
        if matches!(request, WatchRequest::Create(_))
            && let Err(error) = self.subscription.check_limits()
        {
            rights.principal = Err(error);
        }
        self.stream.request(request, self.subscription.reader(), &rights, &mut self.outbox);
        if let Ok(principal) = rights.principal {
            self.principal = principal;
        }
        self.tell_hub()
    }

    fn step(&mut self) -> Result<(), Status> {
        self.check_permissions();
        let done = self.stream.step(self.subscription.reader(), &mut self.outbox);
        done.map_err(EtcdError::from)?;
        if self.api.watch_context().auth != self.context.auth {
            // The step may have read changes that were made after a permission was revoked.
            self.outbox.take();
            return Err(EtcdError::PermissionsChanged.into());
        }
        self.tell_hub()
    }

    /// Ends the watchers that are no longer permitted. A change of permissions is published before later events are
    /// queued, so this check sees it before the stream sends them.
    fn check_permissions(&mut self) {
        let context = self.api.watch_context();
        self.stream.set_term(context.term);
        if context.auth != self.context.auth {
            let rights = self.api.watch_rights_again(&self.principal);
            let reader = self.subscription.reader();
            self.stream.check_permissions(&rights, reader, &mut self.outbox);
        }
        self.context = context;
    }

    fn poll_tick(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(tick_ms) = self.stream.next_tick_ms() else { return Poll::Pending };
        let due = (self.opened + Duration::from_millis(tick_ms)).into();
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due)));
        if timer.deadline() != due {
            timer.as_mut().reset(due);
        }
        ready!(timer.as_mut().poll(context));
        self.stream.tick(elapsed_ms(self.opened));
        Poll::Ready(())
    }

    fn tell_hub(&mut self) -> Result<(), Status> {
        self.subscription.set_watches(self.stream.watcher_count());
        for input in self.stream.take_hub_inputs() {
            self.subscription.send(input)?;
        }
        Ok(())
    }
}

impl<B> Drop for WatchResponses<B> {
    fn drop(&mut self) {
        for input in self.stream.close() {
            // A core thread that is gone has no hub either.
            let _ = self.subscription.send(input);
        }
    }
}

fn elapsed_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).expect("runs for less than 2^64 ms")
}

fn watch_request(request: RequestUnion) -> WatchRequest {
    match request {
        RequestUnion::CreateRequest(create) => WatchRequest::Create(
            WatchCreate {
                key: create.key,
                range_end: create.range_end,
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

/// The interval and up to a tenth more, so that streams that were opened together do not send at the same time.
fn progress_period_ms(interval: Duration, stream: StreamId) -> u64 {
    // Spreads consecutive numbers over 0..1024: Fibonacci hashing.
    let spread = stream.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 54;
    let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
    interval_ms.saturating_add(interval_ms / 10 * spread / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_speak_at_different_times_but_at_most_a_tenth_late() {
        let period = |stream| progress_period_ms(Duration::from_secs(600), StreamId(stream));
        let periods: Vec<u64> = (1..=100).map(period).collect();
        assert!(periods.iter().all(|period| (600_000..=660_000).contains(period)), "{periods:?}");
        let distinct: std::collections::BTreeSet<&u64> = periods.iter().collect();
        assert!(distinct.len() > 90, "{} of 100 differ", distinct.len());
    }
}
