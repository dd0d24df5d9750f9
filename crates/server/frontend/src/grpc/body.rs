//! The body of a response: messages with their prefixes, and the status behind them.
//!
//! ```text
//! DATA │ 0 length message │ 0 length message │ …   HEADERS grpc-status: 0
//! ```
//!
//! A response with one message needs no stream, and many streams are of bytes that are framed already: passing
//! either through the gRPC library would copy them once more.
//!
//! The HTTP/2 library keeps what the client has no space for. So the bytes themselves carry their reservation, and give it
//! back when the library has written or dropped them.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use admission::with_reservation;
use api::limits::memory_budget::{MemoryBudget, MemoryReservation};
use api::{EtcdError, header_names};
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Frame;
use prost::Message;
use telemetry::metrics::CallMetrics;
use tokio::time::{Instant, Sleep};
use tokio_stream::Stream;
use tonic::Status;

/// Bytes of a stream's messages that are not charged: an open stream takes as much memory anyway, and most events
/// are smaller.
pub(crate) const UNCHARGED_BYTES_MAX: usize = 512;

/// Bytes in front of each message: whether it is compressed, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;

#[derive(Default)]
pub struct GrpcBody {
    content: Content,
    /// The reservation of the request, until its answer has been sent.
    reservation: Option<MemoryReservation>,
    /// For the messages of a stream.
    memory: Option<MemoryBudget>,
    /// Ends a stream between two messages, never inside one: the Go client reports half a message as
    /// `Internal: unexpected EOF`, whatever status follows it. A client that stops waiting earlier resets the stream.
    deadline: Option<Pin<Box<Sleep>>>,
    /// The rest of a message of the stream that has begun.
    unsent_bytes: usize,
    /// `None` for an unknown method.
    metrics: Option<&'static CallMetrics>,
}

#[derive(Default)]
enum Content {
    /// Nothing is left, or the headers say it all.
    #[default]
    Empty,
    Message(Bytes),
    Stream(MessageStream),
    /// The message was sent.
    Success,
}

/// The bytes of framed messages: an item has several, one, or a piece of one. Its end means success.
///
/// A refusal must not come between two pieces. So the first one is small, and the stream has
/// reserved the memory of the others.
type MessageStream = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

impl GrpcBody {
    pub(super) fn message(message: &impl Message) -> GrpcBody {
        GrpcBody { content: Content::Message(frame(message)), ..GrpcBody::default() }
    }

    /// A stream of messages that are framed already.
    pub(super) fn stream(
        stream: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    ) -> GrpcBody {
        GrpcBody { content: Content::Stream(Box::pin(stream)), ..GrpcBody::default() }
    }

    /// Keeps the reservation of the request until the body has been sent, with the bytes of the answer.
    pub(super) fn with_reservation(
        mut self,
        mut reservation: MemoryReservation,
    ) -> Result<GrpcBody, Status> {
        if let Content::Message(message) = &mut self.content {
            reservation.charge_answer(message.len() as u64)?;
            *message = with_reservation(std::mem::take(message), reservation);
        } else {
            self.reservation = Some(reservation);
        }
        Ok(self)
    }

    /// Charges the messages of a stream to the connection until they have been sent.
    pub(super) fn charge_stream(&mut self, memory: &MemoryBudget) {
        if matches!(self.content, Content::Stream(_)) {
            self.memory = Some(memory.clone());
        }
    }

    /// Ends a stream when its client does not wait any longer.
    pub(super) fn end_at(&mut self, deadline: Instant) {
        if let Content::Stream(_) = self.content {
            self.deadline = Some(Box::pin(tokio::time::sleep_until(deadline)));
        }
    }

    /// Counts the messages and their bytes as they are sent: a stream may last for weeks.
    pub(super) fn count_in(&mut self, metrics: Option<&'static CallMetrics>) {
        self.metrics = metrics;
    }

    /// Whether it has ended inside a message.
    pub(crate) fn is_broken_off(&self) -> bool {
        matches!(self.content, Content::Empty) && self.unsent_bytes > 0
    }

    /// The frame for the next bytes. It follows the boundaries of the messages through them.
    fn send(&mut self, data: Bytes) -> Frame<Bytes> {
        let (mut bytes, mut messages) = (&data[..], 0);
        while let Some(next) = bytes.get(self.unsent_bytes..).filter(|next| !next.is_empty()) {
            let ([_, length @ ..], rest) =
                next.split_first_chunk::<PREFIX_BYTES>().expect("no piece ends inside a prefix");
            (self.unsent_bytes, bytes) = (u32::from_be_bytes(*length) as usize, rest);
            messages += 1;
        }
        self.unsent_bytes -= bytes.len();
        if let Some(metrics) = self.metrics {
            metrics.sent(messages, data.len() as u64);
        }
        Frame::data(data)
    }

    fn poll_stream(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Status>> {
        let Content::Stream(stream) = &mut self.content else {
            return Poll::Ready(Err(Status::ok("")));
        };
        // A stream that has panicked is not polled again.
        let poll = AssertUnwindSafe(|| stream.as_mut().poll_next(context));
        match std::panic::catch_unwind(poll) {
            Ok(Poll::Ready(item)) => {
                return Poll::Ready(item.unwrap_or_else(|| Err(Status::ok(""))));
            }
            Ok(Poll::Pending) => {}
            Err(_panic) => {
                tracing::error!("the stream of a response panicked");
                let status = Status::internal("etcdserver: request handler failed");
                return Poll::Ready(Err(status));
            }
        }
        if let (Some(sleep), 0) = (&mut self.deadline, self.unsent_bytes) {
            ready!(sleep.as_mut().poll(context));
            return Poll::Ready(Err(EtcdError::DeadlineExceeded.into()));
        }
        Poll::Pending
    }
}

/// Charges bytes of a stream to its connection until they have been sent.
///
/// # Errors
/// The client leaves too much unread. The status tells it to try again, which the Go client does by itself for a watch.
pub(super) fn charge(memory: &MemoryBudget, bytes: Bytes) -> Result<Bytes, Status> {
    if bytes.len() <= UNCHARGED_BYTES_MAX {
        return Ok(bytes);
    }
    let reservation = memory.reserve_stream(bytes.len() as u64).map_err(|_| EtcdError::Timeout)?;
    Ok(with_reservation(bytes, reservation))
}

/// A message behind its prefix, not compressed: the network beside a store is faster than a compressor.
pub(super) fn frame(message: &impl Message) -> Bytes {
    let message_bytes = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + message_bytes);
    framed.put_slice(&prefix(message_bytes));
    message.encode(&mut framed).expect("there is space for all of it");
    framed.freeze()
}

/// The prefix of a message of so many bytes. Lists that may be too long for it are refused before.
pub(super) fn prefix(message_bytes: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = u32::try_from(message_bytes).expect("less than 4 GiB").to_be_bytes();
    [0, a, b, c, d]
}

impl http_body::Body for GrpcBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let trailers = match std::mem::take(&mut self.content) {
            Content::Empty => return Poll::Ready(None),
            Content::Message(message) => {
                self.content = Content::Success;
                return Poll::Ready(Some(Ok(self.send(message))));
            }
            Content::Success => one_header(header_names::GRPC_STATUS.clone(), "0"),
            stream @ Content::Stream(_) => {
                self.content = stream;
                let next = ready!(self.poll_stream(context));
                let charged = match self.memory.as_ref().filter(|_| self.unsent_bytes == 0) {
                    Some(memory) => next.and_then(|messages| {
                        charge(memory, messages).inspect_err(|_| {
                            self.metrics.into_iter().for_each(CallMetrics::failed_to_send)
                        })
                    }),
                    None => next,
                };
                match charged {
                    Ok(messages) => return Poll::Ready(Some(Ok(self.send(messages)))),
                    Err(status) => super::status::trailers(&status),
                }
            }
        };
        // Dropping the stream also releases its views and queues.
        (self.content, self.reservation, self.deadline) = (Content::Empty, None, None);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.content, Content::Empty)
    }
}

/// A map with little space for further headers, which would take most of the memory of a small response.
pub(super) fn one_header(name: HeaderName, value: &'static str) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(2);
    headers.insert(name, HeaderValue::from_static(value));
    headers
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_stream_only_between_messages() {
    use std::time::Duration;

    use http_body_util::BodyExt as _;
    use tokio_stream::StreamExt as _;

    let message = frame(&vec![7_u8; 98]);
    let bytes = Bytes::from(message.repeat(4));
    // Pieces with the beginning of a message, its middle, several messages, and the end of one.
    let pieces = [0..5, 5..50, 50..250, 250..315, 315..420].map(|range| Ok(bytes.slice(range)));
    let pieces = tokio_stream::iter(pieces).throttle(Duration::from_secs(2));
    let mut body = GrpcBody::stream(pieces);
    body.end_at(Instant::now() + Duration::from_secs(1));
    let sent = body.collect().await.expect("it cannot fail");
    let status = Status::from_header_map(sent.trailers().expect("trailers")).expect("a status");
    assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
    assert_eq!(sent.to_bytes(), message.repeat(3));
}
