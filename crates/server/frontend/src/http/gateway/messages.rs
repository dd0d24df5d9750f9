//! Messages as JSON and as gRPC frames.
//!
//! JSON has the names of the protocol files, 64-bit numbers as texts, bytes in base64, and no default values. A body may contain
//! several requests, one after the other.

use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use api::limits::memory_budget::MemoryReservation;
use axum::body::Body;
use bytes::{Buf, Bytes, BytesMut};
use http_body::Frame;
use http_body_util::BodyExt as _;
use tonic::Status;

use super::routes::Route;
use super::{from_json, to_json};
use crate::http::answer::{AnswerMessages, framed};

/// Messages that are converted on the thread of their connection: a millisecond of work.
pub(super) const INLINE_BYTES_MAX: usize = 64 << 10;

/// JSON of a request may be longer than its message: base64 takes a third more, and names take some bytes.
pub(super) const JSON_FACTOR: usize = 2;

/// The requests in the body of an HTTP request, as the body of a gRPC request.
pub(super) struct Requests {
    route: &'static Route,
    body: Body,
    /// Bytes that have arrived and are no complete request yet.
    received: BytesMut,
    received_max: usize,
    /// Requests that were read ahead.
    ready: Option<Bytes>,
    is_ended: bool,
    /// For the bytes that have arrived.
    reservation: MemoryReservation,
    end: ObjectEnd,
}

/// Finds the end of a JSON object, and looks at each byte once, however small the parts are in which it arrives.
#[derive(Default)]
struct ObjectEnd {
    looked_at: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl ObjectEnd {
    /// The length of the first object in `text`, if it is complete.
    fn find(&mut self, text: &[u8]) -> Option<usize> {
        for (index, byte) in text.iter().enumerate().skip(self.looked_at) {
            self.looked_at = index + 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = self.is_in_string,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                b'}' | b']' => {
                    *self = ObjectEnd::default();
                    return Some(index + 1);
                }
                _ => {}
            }
        }
        None
    }
}

impl Requests {
    pub(super) fn new(
        route: &'static Route,
        body: Body,
        request_bytes_max: usize,
        reservation: MemoryReservation,
    ) -> Requests {
        let received_max = JSON_FACTOR * request_bytes_max;
        let received = BytesMut::new();
        Requests {
            route,
            body,
            received,
            received_max,
            ready: None,
            is_ended: false,
            reservation,
            end: ObjectEnd::default(),
        }
    }

    /// Reads the only request of a call that takes one. An empty body is an empty message.
    ///
    /// # Errors
    /// It is too long, or not JSON of this message.
    pub(super) async fn prepare(mut self) -> Result<Requests, Status> {
        if self.route.has_several_requests {
            return Ok(self);
        }
        while !self.is_ended {
            match self.body.frame().await {
                Some(Ok(frame)) => self.receive(frame)?,
                Some(Err(error)) => return Err(Status::cancelled(error.to_string())),
                None => self.is_ended = true,
            }
        }
        if self.received.iter().all(u8::is_ascii_whitespace) {
            self.received = BytesMut::from("{}");
        }
        let request =
            self.next_request(self.received.len())?.ok_or_else(|| malformed("unexpected EOF"))?;
        self.received.clear();
        self.ready = Some(request);
        Ok(self)
    }

    fn receive(&mut self, frame: Frame<Bytes>) -> Result<(), Status> {
        if let Ok(data) = frame.into_data() {
            if self.received.len() + data.len() > self.received_max {
                return Err(Status::resource_exhausted("http: request body too large"));
            }
            self.reservation.charge(data.len() as u64)?;
            self.received.extend_from_slice(&data);
        }
        Ok(())
    }

    /// Takes the first request of what was received, framed. It ends within `text_bytes`. `None` if there is none.
    fn next_request(&mut self, text_bytes: usize) -> Result<Option<Bytes>, Status> {
        if self.received.iter().all(u8::is_ascii_whitespace) {
            return Ok(None);
        }
        let text = &self.received[..text_bytes];
        let memory_bytes = from_json::memory_bytes(text);
        self.reservation.charge(memory_bytes)?;
        let (request, read) = from_json::read(&self.route.request, text).map_err(malformed)?;
        self.received.advance(read);
        let framed = framed(&request)?;
        self.reservation.release(memory_bytes);
        Ok(Some(framed))
    }
}

fn malformed(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}

impl http_body::Body for Requests {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(request) = self.ready.take() {
                return Poll::Ready(Some(Ok(Frame::data(request))));
            }
            let this = &mut *self;
            if this.route.has_several_requests
                && let Some(text_bytes) =
                    this.end.find(&this.received).or(this.is_ended.then_some(this.received.len()))
                && let Some(request) = this.next_request(text_bytes)?
            {
                // Whoever reads the request charges it again. A stream may last for years.
                this.reservation.message_handled();
                this.reservation.charge(this.received.len() as u64)?;
                return Poll::Ready(Some(Ok(Frame::data(request))));
            }
            if self.is_ended {
                return Poll::Ready(None);
            }
            match ready!(pin!(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.receive(frame)?,
                // The client has gone.
                Some(Err(_)) | None => self.is_ended = true,
            }
        }
    }
}

/// The messages of a gRPC response as JSON.
pub(super) struct Messages {
    route: &'static Route,
    /// Or the error of a response that has no messages, until it is taken.
    answer: Result<AnswerMessages, Option<Status>>,
}

impl Messages {
    pub(super) fn new(route: &'static Route, answer: Result<AnswerMessages, Status>) -> Messages {
        Messages { route, answer: answer.map_err(Some) }
    }

    /// The next message, or the error that ends the response. `None` after a success.
    pub(super) async fn next(&mut self) -> Option<Result<String, Status>> {
        let answer = match &mut self.answer {
            Ok(answer) => answer,
            Err(refusal) => return refusal.take().map(Err),
        };
        match answer.next().await {
            Ok(message) => Some(convert(self.route, message?).await),
            Err(status) => Some(Err(status)),
        }
    }
}

/// Converts a message, and a large one on another thread: other connections wait for this one.
async fn convert(route: &'static Route, message: Bytes) -> Result<String, Status> {
    if message.len() <= INLINE_BYTES_MAX {
        return to_json(route, &message);
    }
    let converted = tokio::task::spawn_blocking(move || to_json(route, &message));
    converted.await.unwrap_or_else(|error| Err(Status::internal(error.to_string())))
}

fn to_json(route: &Route, message: &[u8]) -> Result<String, Status> {
    let mut json = String::with_capacity(JSON_FACTOR * message.len());
    to_json::write(&mut json, &route.response, message)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(json)
}

#[test]
fn the_end_of_an_object_is_found_although_it_arrives_in_parts() {
    let text = br#" {"a":"}\\\"]","b":[{}]} {}"#;
    let mut end = ObjectEnd::default();
    let complete = (0..=text.len()).find_map(|length| end.find(&text[..length]));
    assert_eq!(complete, Some(text.len() - 3));
}

#[tokio::test]
async fn the_requests_of_a_stream_do_not_add_up() {
    let memory = api::limits::memory_budget::MemoryBudget::default();
    let route = super::routes::find("/v3/lease/keepalive").expect("a path");
    let body = Body::from(r#"{"ID":"7"}"#.repeat(1000));
    let mut requests = Requests::new(route, body, 1 << 20, memory.take().expect("space"));
    let (idle_bytes, mut count) = (memory.admission().requests.taken(), 0);
    while let Some(request) = requests.frame().await {
        request.expect("a request");
        count += 1;
    }
    assert_eq!((count, memory.admission().requests.taken()), (1000, idle_bytes));
}
