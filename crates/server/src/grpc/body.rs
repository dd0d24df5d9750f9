//! The body of a response: messages with their prefixes, and the status behind them.
//!
//! ```text
//! DATA │ 0 length message │ 0 length message │ …   HEADERS grpc-status: 0
//! ```
//!
//! A response with one message needs no stream, and many streams are of bytes that are framed already: passing
//! either through the gRPC library would copy them once more.
//!
//! The HTTP/2 library keeps what the client has no room for. So the bytes themselves carry their reservation, and give it
//! back when the library has written or dropped them.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Frame;
use prost::Message;
use tokio::time::{Instant, Sleep};
use tokio_stream::Stream;
use tonic::Status;

use super::limits::PREFIX_BYTES;
use super::limits::UNCHARGED_BYTES_MAX;
use super::status::deadline_exceeded;
use crate::api::EtcdError;
use crate::api::memory_budget::{MemoryBudget, MemoryReservation};
use crate::header_names;

#[derive(Default)]
pub struct GrpcBody {
    content: Content,
    /// The reservation of the request, until its answer has been sent.
    reservation: Option<MemoryReservation>,
    /// For the messages of a stream.
    memory: Option<MemoryBudget>,
    /// The stream charges its messages itself.
    charges_itself: bool,
    deadline: Option<Pin<Box<Sleep>>>,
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

    /// A stream of pieces of messages, which calls [`charge`] itself: a refusal must not come between two pieces.
    pub(super) fn charged_stream(
        stream: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    ) -> GrpcBody {
        GrpcBody { charges_itself: true, ..GrpcBody::stream(stream) }
    }

    /// Keeps the reservation of the request until the body has been sent, with the bytes of the answer.
    pub(super) fn hold(&mut self, mut reservation: MemoryReservation) {
        if let Content::Message(message) = &mut self.content {
            reservation.charge_answer(message.len() as u64);
            *message = hold(std::mem::take(message), reservation);
        } else {
            self.reservation = Some(reservation);
        }
    }

    /// Charges the messages of a stream to the connection until they have been sent.
    pub(super) fn charge_stream(&mut self, memory: &MemoryBudget) {
        if matches!(self.content, Content::Stream(_)) && !self.charges_itself {
            self.memory = Some(memory.clone());
        }
    }

    /// Ends a stream when its client does not wait any longer.
    pub(super) fn end_at(&mut self, deadline: Instant) {
        if let Content::Stream(_) = self.content {
            self.deadline = Some(Box::pin(tokio::time::sleep_until(deadline)));
        }
    }

    fn charge(&self, messages: Bytes) -> Result<Bytes, Status> {
        match &self.memory {
            Some(memory) => charge(memory, messages),
            None => Ok(messages),
        }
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
        if let Some(deadline) = &mut self.deadline {
            ready!(deadline.as_mut().poll(context));
            return Poll::Ready(Err(deadline_exceeded()));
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
    let reservation = memory.hold_stream(bytes.len() as u64).map_err(|_| EtcdError::Timeout)?;
    Ok(hold(bytes, reservation))
}

/// Bytes that give back their reservation when they are dropped.
struct Held<P> {
    bytes: Bytes,
    _reservation: P,
}

impl<P> AsRef<[u8]> for Held<P> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Keeps the reservation until the bytes are dropped.
pub fn hold(bytes: Bytes, reservation: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Held { bytes, _reservation: reservation })
}

/// A message behind its prefix, not compressed: the network beside a store is faster than a compressor.
pub(super) fn frame(message: &impl Message) -> Bytes {
    let message_bytes = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + message_bytes);
    framed.put_u8(0);
    // Lists that may be longer are not framed here.
    framed.put_u32(u32::try_from(message_bytes).expect("a message of less than 4 GiB"));
    message.encode(&mut framed).expect("there is room for all of it");
    framed.freeze()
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
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            Content::Success => one_header(header_names::GRPC_STATUS.clone(), "0"),
            stream @ Content::Stream(_) => {
                self.content = stream;
                match ready!(self.poll_stream(context)).and_then(|messages| self.charge(messages)) {
                    Ok(messages) => return Poll::Ready(Some(Ok(Frame::data(messages)))),
                    Err(status) => trailers(&status),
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

/// A map with little room for further headers, which would take most of the memory of a small response.
pub(super) fn one_header(name: HeaderName, value: &'static str) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(2);
    headers.insert(name, HeaderValue::from_static(value));
    headers
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if status.add_header(&mut trailers).is_err() {
        // Text that no header can hold: the code still tells what to do.
        trailers.insert("grpc-status", HeaderValue::from(status.code() as i32));
    }
    trailers
}
