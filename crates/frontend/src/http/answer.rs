//! The messages in the answer of a gRPC service in this process.

use admission::Reservation;
use api::memory_budget::MemoryBudget;
use api::{Caller, EtcdError};
use bytes::{Buf as _, Bytes, BytesMut};
use http_body_util::BodyExt as _;
use telemetry::metrics::inner_calls::InnerCall;
use tonic::{Code, Status};

use crate::grpc::body::GrpcBody;
use crate::grpc::limits::{PREFIX_BYTES, UNCHARGED_BYTES_MAX};
use crate::grpc::{RequestBody, Services};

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
}

impl AnswerMessages {
    /// Makes a call. Copies of its messages count as memory of the connection until the next one is wanted.
    ///
    /// # Errors
    /// The status of an answer without messages.
    pub(super) async fn request<B: RequestBody>(
        services: &Services,
        request: http::Request<B>,
        caller: Caller,
    ) -> Result<AnswerMessages, Status> {
        let memory = caller.connection.memory.clone();
        let mut call = InnerCall::begin(request.uri().path());
        let response = services.call(request, caller).await;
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
        })
    }

    /// The next message; `None` after a successful end.
    ///
    /// # Errors
    /// The status that ends the answer.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.copies.clear();
        loop {
            if let Some(message) = self.take_message() {
                self.call.received((PREFIX_BYTES + message.len()) as u64);
                return Ok(Some(message));
            }
            if self.is_ended {
                return Ok(None);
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

    fn add(&mut self, data: Bytes) -> Result<(), Status> {
        if data.len() > UNCHARGED_BYTES_MAX {
            let copies = self.memory.hold_stream(2 * data.len() as u64);
            // The call may have changed data, so that its client must not take this for a refusal.
            self.copies.push(copies.map_err(|_| EtcdError::Timeout)?);
        }
        if self.received.is_empty() && self.pieces.is_empty() {
            self.received = data;
        } else {
            self.pieces.extend_from_slice(&std::mem::take(&mut self.received));
            self.pieces.extend_from_slice(&data);
        }
        Ok(())
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let is_whole = self.pieces.is_empty();
        let bytes: &[u8] = if is_whole { &self.received } else { &self.pieces };
        let mut prefix = bytes.get(1..PREFIX_BYTES)?;
        let end = PREFIX_BYTES + prefix.get_u32() as usize;
        if bytes.len() < end {
            return None;
        }
        let mut message = match is_whole {
            true => self.received.split_to(end),
            false => self.pieces.split_to(end).freeze(),
        };
        message.advance(PREFIX_BYTES);
        Some(message)
    }
}
