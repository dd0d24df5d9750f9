//! A call of a gRPC service in this process, and the messages of its answer.

use admission::Reservation;
use api::limits::memory_budget::MemoryBudget;
use api::{Caller, EtcdError};
use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, header};
use http_body_util::BodyExt as _;
use metastore_proto::calls::{Method, Property};
use prost::Message;
use telemetry::metrics::inner_calls::InnerCall;
use tonic::{Code, Status};

use crate::grpc::body::{GrpcBody, PREFIX_BYTES, UNCHARGED_BYTES_MAX};
use crate::grpc::{RequestBody, Services};

/// A message that arrives in pieces takes so many times its size: joined, and as JSON.
const JOINED_FACTOR: u64 = 3;

/// Makes nginx pass each part of a stream on at once.
pub(super) const UNBUFFERED: (http::HeaderName, http::HeaderValue) =
    (http::HeaderName::from_static("x-accel-buffering"), http::HeaderValue::from_static("no"));

/// The headers that every gRPC request has.
pub(super) fn grpc_headers() -> HeaderMap {
    HeaderMap::from_iter([
        (header::CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
        (header::TE, HeaderValue::from_static("trailers")),
    ])
}

/// A request with its prefix. It has no spare capacity: a watch keeps a part of it, and so all of it.
pub(super) fn framed(request: &impl Message) -> Result<Bytes, Status> {
    let length = request.encoded_len();
    let prefix =
        u32::try_from(length).map_err(|_| Status::invalid_argument("the request is too large"))?;
    let mut framed = Vec::with_capacity(PREFIX_BYTES + length);
    framed.push(0);
    framed.extend(prefix.to_be_bytes());
    request.encode(&mut framed).expect("a vector takes everything");
    Ok(framed.into())
}

pub(super) struct AnswerMessages {
    body: GrpcBody,
    /// For the metrics.
    call: InnerCall,
    memory: MemoryBudget,
    /// For the copies of the last message: joined from its pieces, and as JSON.
    copies: Vec<Reservation>,
    /// Arrived and not returned yet. Most messages arrive in one piece, and are not copied.
    received: Bytes,
    /// The same if a message has arrived in several pieces. Then `received` is empty.
    pieces: BytesMut,
    is_ended: bool,
    /// It changes nothing, so its client may learn why it has failed.
    is_read: bool,
}

impl AnswerMessages {
    /// Makes a call. Copies of its messages count as memory of the connection until the next one is wanted.
    ///
    /// # Errors
    /// The status of an answer without messages.
    pub(super) async fn request(
        services: &Services,
        method: Method,
        metadata: HeaderMap,
        body: axum::body::Body,
        caller: Caller,
    ) -> Result<AnswerMessages, Status> {
        let mut request = http::Request::new(RequestBody::Handler(body));
        *request.method_mut() = http::Method::POST;
        *request.headers_mut() = metadata;

        let memory = caller.memory().clone();
        let is_read = method.has(Property::LargeRead);
        let mut call = InnerCall::begin(method);
        let response = services.call(Some(method), request, caller).await;
        let status = Status::from_header_map(response.headers());
        if let Some(status) = status.filter(|status| status.code() != Code::Ok) {
            call.ended(status.code());
            return Err(status);
        }
        Ok(AnswerMessages {
            body: response.into_body(),
            call,
            memory,
            copies: Vec::new(),
            received: Bytes::new(),
            pieces: BytesMut::new(),
            is_ended: false,
            is_read,
        })
    }

    /// The next message; `None` after a successful end.
    ///
    /// # Errors
    /// The status that ends the answer.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let next = self.receive().await;
        if next.is_err() {
            // A stream must not go on behind a message that it has lost.
            (self.body, self.received, self.pieces) = Default::default();
            self.is_ended = true;
        }
        next
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Status> {
        if self.pieces.is_empty() {
            self.copies.clear();
        }
        loop {
            if let Some(message) = self.take_message() {
                self.call.received();
                return Ok(Some(message));
            }
            if self.is_ended {
                return Ok(None);
            }
            if let Some(end) = message_end(&self.received) {
                // Reserved before the first value is read.
                let copies = Box::pin(self.memory.reserve_copy(JOINED_FACTOR * end as u64)).await;
                self.copies.push(
                    copies
                        .map_err(|error| if self.is_read { error } else { EtcdError::Timeout })?,
                );
                self.pieces.reserve(end);
                self.pieces.extend_from_slice(&std::mem::take(&mut self.received));
            }
            match self.body.frame().await {
                None => self.is_ended = true,
                Some(Err(never)) => match never {},
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.add(data)?,
                    Err(frame) => {
                        self.is_ended = true;
                        let trailers = frame.into_trailers().unwrap_or_default();
                        let status = Status::from_header_map(&trailers);
                        self.call.ended(status.as_ref().map_or(Code::Ok, Status::code));
                        if let Some(status) = status.filter(|status| status.code() != Code::Ok) {
                            return Err(status);
                        }
                    }
                },
            }
        }
    }

    /// The same, decoded.
    pub(super) async fn next_as<R: Message + Default>(&mut self) -> Result<Option<R>, Status> {
        let message = self.next().await?.map(R::decode).transpose();
        message.map_err(|error| Status::internal(error.to_string()))
    }

    fn add(&mut self, data: Bytes) -> Result<(), Status> {
        if !self.pieces.is_empty() {
            self.memory.unread().note_progress();
            self.pieces.extend_from_slice(&data);
            return Ok(());
        }

        if data.len() > UNCHARGED_BYTES_MAX {
            let copies = self.memory.reserve_stream(2 * data.len() as u64);
            // The call may have changed data, so that its client must not take this for a refusal.
            self.copies.push(copies.map_err(|_| EtcdError::Timeout)?);
        }
        self.received = data;
        Ok(())
    }

    fn take_message(&mut self) -> Option<Bytes> {
        if message_end(&self.pieces).is_some_and(|end| end <= self.pieces.len()) {
            self.received = std::mem::take(&mut self.pieces).freeze();
        }

        let end = message_end(&self.received).filter(|end| *end <= self.received.len())?;
        let mut message = self.received.split_to(end);
        message.advance(PREFIX_BYTES);
        Some(message)
    }
}

/// Where the first message ends. No piece ends inside a prefix.
fn message_end(framed: &[u8]) -> Option<usize> {
    Some(PREFIX_BYTES + framed.get(1..PREFIX_BYTES)?.get_u32() as usize)
}
