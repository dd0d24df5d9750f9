//! Reads the messages of a request, charged to its reservation as they arrive.
//!
//! ```text
//! body   ┊ flag │ length │ message … ┊ flag │ length │ message ┊
//!           1        4       length     0: as it is, 1: gzip
//! ```
//!
//! Memory is taken for what has arrived and not for what is announced: a client that announces a megabyte and
//! sends a byte costs a byte. The error texts are those of grpc-go.

use std::io::Read;

use api::EtcdError;
use api::limits::memory_budget::MemoryReservation;
use bytes::{Buf, Bytes, BytesMut};
use flate2::read::GzDecoder;
use metastore_proto::calls::Shape;
use prost::{DecodeError, Message};
use telemetry::metrics::{CallMetrics, METRICS};
use tonic::Status;

use super::RequestBody;
use super::body::PREFIX_BYTES;

/// A unary request of this size is not copied out of the read buffer of its connection. It is half of the largest frame of
/// HTTP/2, so the buffer that it keeps until its response is at most a few times larger.
const SHARED_MESSAGE_BYTES_MIN: usize = 8 << 10;

pub(super) struct MessageReader {
    body: RequestBody,
    accepts_gzip: bool,
    bytes_max: usize,
    /// It determines the error text for a message that cannot be read.
    shape: Shape,
    reservation: MemoryReservation,
    /// Bytes that have arrived and are not parsed yet.
    received: Bytes,
    /// The beginning of a prefix or a message that arrives in several frames.
    partial: BytesMut,
    /// The prefix of the message that is being read.
    prefix: Option<Prefix>,
    /// The last message was returned, and its bytes are still charged.
    has_returned: bool,
    /// `None` in tests.
    metrics: Option<&'static CallMetrics>,
}

#[derive(Clone, Copy)]
struct Prefix {
    is_compressed: bool,
    message_bytes: usize,
}

impl MessageReader {
    /// Reads messages of at most `bytes_max` bytes.
    pub(super) fn new(
        body: RequestBody,
        accepts_gzip: bool,
        bytes_max: usize,
        reservation: MemoryReservation,
        metrics: Option<&'static CallMetrics>,
    ) -> MessageReader {
        MessageReader {
            body,
            accepts_gzip,
            bytes_max,
            shape: Shape::Bidirectional,
            reservation,
            received: Bytes::new(),
            partial: BytesMut::new(),
            prefix: None,
            has_returned: false,
            metrics,
        }
    }

    /// The only message of a call. What follows it is ignored for a unary call and refused for
    /// others, as by etcd.
    pub(super) async fn only(&mut self, shape: Shape) -> Result<Bytes, Status> {
        self.shape = shape;
        let message = self.next_bytes().await?.ok_or_else(|| match shape {
            Shape::Unary => Status::unknown("EOF"),
            _ => wrong_count("no request message from"),
        })?;
        // A stream that is answered before its client has ended it is reset, which some clients take for a
        // failure.
        while !self.received.is_empty() || self.receive().await? {
            if shape != Shape::Unary {
                return Err(wrong_count("multiple request messages for"));
            }
            self.received = Bytes::new();
        }
        Ok(message)
    }

    /// Drops the body. The last message stays charged.
    pub(super) fn into_reservation(self) -> MemoryReservation {
        self.reservation
    }

    /// The next message; `None` when the client has ended its side. Cancel safe.
    pub(super) async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let bytes = self.next_bytes().await;
        let message =
            bytes.and_then(|bytes| bytes.map(|bytes| decode(bytes, self.shape)).transpose());
        if let (Err(_), Some(metrics)) = (&message, self.metrics) {
            metrics.failed_to_receive();
        }
        message
    }

    async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        // A message that has arrived in part stays charged.
        if std::mem::take(&mut self.has_returned) {
            self.reservation.message_handled();
        }
        let prefix = match self.prefix {
            Some(prefix) => prefix,
            None => match self.take(PREFIX_BYTES).await? {
                Some(bytes) => *self.prefix.insert(self.parse_prefix(bytes)?),
                // Like etcd, treat a truncated prefix as the end of the body.
                None => return Ok(None),
            },
        };
        if prefix.is_compressed && prefix.message_bytes == 0 {
            return Ok(None);
        }
        let bytes = self.take(prefix.message_bytes).await?.ok_or_else(|| match self.shape {
            Shape::Unary => Status::unknown("unexpected EOF"),
            _ => Status::internal("unexpected EOF"),
        })?;
        (self.prefix, self.has_returned) = (None, true);
        if let Some(metrics) = self.metrics {
            metrics.received();
        }
        Ok(Some(if prefix.is_compressed { self.unpack(&bytes)? } else { bytes }))
    }

    fn parse_prefix(&self, mut bytes: Bytes) -> Result<Prefix, Status> {
        let is_compressed = match bytes.get_u8() {
            0 => false,
            1 if self.accepts_gzip => true,
            1 => return Err(internal("compressed flag set with identity or empty encoding")),
            flag => return Err(internal(&format!("received unexpected payload format {flag}"))),
        };
        let announced_bytes = bytes.get_u32() as usize;
        if announced_bytes > self.bytes_max {
            METRICS.refused("request_bytes");
            return Err(too_large(&format!(
                "larger than max ({announced_bytes} vs. {})",
                self.bytes_max
            )));
        }
        Ok(Prefix { is_compressed, message_bytes: announced_bytes })
    }

    /// The next `count` bytes; `None` if the body ends before the last of them.
    async fn take(&mut self, count: usize) -> Result<Option<Bytes>, Status> {
        loop {
            // Most messages arrive in one piece. Without a copy, a few bytes would keep a whole buffer in memory.
            if self.partial.is_empty() && self.received.len() >= count {
                let whole = self.received.split_to(count);
                let is_shared = self.shape == Shape::Unary && count >= SHARED_MESSAGE_BYTES_MIN;
                return Ok(Some(if is_shared { whole } else { Bytes::copy_from_slice(&whole) }));
            }
            let missing = count - self.partial.len();
            let part = self.received.split_to(missing.min(self.received.len()));
            if self.partial.is_empty() {
                // Space for the next frame too: growing would copy this one again.
                self.partial.reserve(count.min(2 * part.len()));
            }
            self.partial.extend_from_slice(&part);
            // It is a part of a larger buffer, which must not stay in memory while the rest is waited for.
            drop(part);
            if self.partial.len() == count {
                return Ok(Some(std::mem::take(&mut self.partial).freeze()));
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
    }

    /// Waits for more bytes; `false` if there will be none.
    async fn receive(&mut self) -> Result<bool, Status> {
        loop {
            let frame = std::future::poll_fn(|context| self.body.poll_frame(context));
            let Some(frame) = frame.await else { return Ok(false) };
            let Ok(bytes) = frame.into_data() else { continue };
            if bytes.is_empty() {
                continue;
            }
            self.reservation.charge(bytes.len() as u64)?;
            METRICS.received_bytes.inc_by(bytes.len() as u64);
            self.received = bytes;
            return Ok(true);
        }
    }

    fn unpack(&mut self, packed: &[u8]) -> Result<Bytes, Status> {
        let mut unpacked = Vec::new();
        let limit = self.bytes_max as u64 + 1;
        let read = GzDecoder::new(packed).take(limit).read_to_end(&mut unpacked);
        let failed = |error: std::io::Error| match error.to_string().as_str() {
            "unexpected end of file" => "decompress the message: unexpected EOF",
            "invalid gzip header" => "decompress the message: gzip: invalid header",
            "incomplete deflate stream" => "read decompressed data: unexpected EOF",
            _ => "read decompressed data: gzip: invalid checksum",
        };
        read.map_err(|error| internal(&format!("failed to {}", failed(error))))?;
        if unpacked.len() > self.bytes_max {
            return Err(too_large(&format!(
                "after decompression larger than max {}",
                self.bytes_max
            )));
        }
        self.reservation.charge(unpacked.len() as u64)?;
        Ok(unpacked.into())
    }
}

pub(super) fn decode<M: Message + Default>(bytes: Bytes, shape: Shape) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| undecodable(&error, shape))
}

fn undecodable(error: &DecodeError, shape: Shape) -> Status {
    // Nothing but transactions is nested.
    if error.to_string().ends_with("recursion limit reached") {
        return EtcdError::TooManyOps.into();
    }
    let failed = match shape {
        Shape::Unary => "error unmarshalling request",
        _ => "failed to unmarshal the received message",
    };
    internal(&format!("{failed}: proto: cannot parse invalid wire-format data"))
}

fn internal(text: &str) -> Status {
    Status::internal(format!("grpc: {text}"))
}

fn too_large(how: &str) -> Status {
    Status::resource_exhausted(format!("grpc: received message {how}"))
}

fn wrong_count(received: &str) -> Status {
    Status::internal(format!("cardinality violation: received {received} non-client-streaming RPC"))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use api::limits::memory_budget::MemoryBudget;
    use futures_util::FutureExt as _;
    use http_body::Frame;
    use http_body_util::StreamBody;
    use metastore_proto::etcdserverpb::PutRequest;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio_stream::StreamExt as _;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::grpc::body::frame;

    fn reader(memory: &MemoryBudget) -> (UnboundedSender<Bytes>, MessageReader) {
        let (sender, chunks) = unbounded_channel();
        let frames = UnboundedReceiverStream::new(chunks).map(|chunk| Ok(Frame::data(chunk)));
        let body = StreamBody::new(frames.map(|frame: Result<_, Infallible>| frame));
        let body = RequestBody::Handler(axum::body::Body::new(body));
        (sender, MessageReader::new(body, false, 1 << 20, memory.take().expect("space"), None))
    }

    #[tokio::test]
    async fn only_a_large_unary_request_shares_the_buffer_of_its_connection() {
        let memory = MemoryBudget::default();
        for (shape, bytes, is_shared) in [
            (Shape::Unary, 12_000, true),
            (Shape::Unary, 500, false),
            (Shape::ServerStream, 12_000, false),
        ] {
            let (sender, mut reader) = reader(&memory);
            let sent = frame(&PutRequest { value: vec![7; bytes].into(), ..PutRequest::default() });
            sender.send(sent.clone()).expect("the reader waits");
            drop(sender);
            let message = reader.only(shape).await.expect("valid");
            assert_eq!(message, sent.slice(PREFIX_BYTES..));
            assert_eq!(sent.as_ptr_range().contains(&message.as_ptr()), is_shared);
        }
    }

    #[tokio::test]
    async fn the_buffer_for_a_message_in_two_frames_does_not_grow() {
        let memory = MemoryBudget::default();
        let (sender, mut reader) = reader(&memory);
        let sent = frame(&PutRequest { value: vec![7; 20_000].into(), ..PutRequest::default() });
        sender.send(sent.slice(..16 << 10)).expect("the reader waits");
        assert!(reader.next_bytes().now_or_never().is_none(), "it is not complete");
        assert_eq!(reader.partial.capacity(), sent.len() - PREFIX_BYTES);
    }

    #[tokio::test]
    async fn a_message_in_parts_stays_charged_until_it_is_complete() {
        let memory = MemoryBudget::default();
        let (sender, mut reader) = reader(&memory);
        let overhead = memory.admission().requests.taken();
        let put = PutRequest { value: vec![7; 100_000].into(), ..PutRequest::default() };
        let message = frame(&put);
        for chunk in message.chunks(30_000).take(3) {
            sender.send(Bytes::copy_from_slice(chunk)).expect("the reader waits");
            // The task of a stream asks again whenever anything happens.
            let next = reader.next::<PutRequest>();
            assert!(next.now_or_never().is_none(), "it is not complete");
        }
        assert_eq!(memory.admission().requests.taken() - overhead, 90_000);
        sender.send(message.slice(90_000..)).expect("the reader waits");
        let whole = reader.next_bytes().await.expect("valid").expect("complete");
        assert!(whole.is_unique(), "the reader keeps its buffer");
        assert_eq!(decode::<PutRequest>(whole, Shape::Unary).expect("valid"), put);
        drop(sender);
        assert_eq!(reader.next::<PutRequest>().await.expect("an end"), None);
        assert_eq!(memory.admission().requests.taken(), overhead);
    }
}
