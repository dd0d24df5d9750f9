//! Finds requests and their answers in the bytes of a connection.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use metastore_proto::calls::{Method, Shape};
use tonic::{Code, Status};

use super::frames::{Content, Frame, Frames, Headers, Messages, Unreadable};
use super::method::compared;
use super::relay::Side;
use super::watchers::Watchers;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A request with the answer of the primary.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) method: Method,
    pub(super) request: Bytes,
    pub(super) response: Result<Bytes, Status>,
}

/// What the taps have found.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) exchanges: Vec<Exchange>,
    /// From the last byte of each request to the last one of its answer. Streams have none.
    pub(super) latencies: Vec<Duration>,
    /// Calls with compressed or invalid messages, and events whose previous values were compacted.
    pub(super) left_out_count: u64,
}

pub(super) struct Tap {
    /// Bytes of the preface that are still expected.
    preface: &'static [u8],
    client: Frames,
    primary: Frames,
    /// By the numbers of their streams.
    calls: HashMap<u32, Call>,
}

struct Call {
    method: Method,
    requests: Messages,
    responses: Messages,
    /// When the client has sent its last bytes.
    asked: Instant,
    watchers: Watchers,
}

impl Tap {
    pub(super) fn new() -> Tap {
        let (client, primary) = (Frames::new(), Frames::new());
        Tap { preface: PREFACE, client, primary, calls: HashMap::new() }
    }

    /// Takes the next bytes of one side, and adds the answers that end with them.
    pub(super) fn push(
        &mut self,
        side: Side,
        bytes: &[u8],
        at: Instant,
        found: &mut Found,
    ) -> Result<(), Unreadable> {
        match side {
            Side::Client => {
                let (expected, rest) = self.preface.split_at(self.preface.len().min(bytes.len()));
                self.client.push(bytes.strip_prefix(expected).ok_or(Unreadable)?);
                self.preface = rest;
                while let Some(frame) = self.client.next()? {
                    self.take_request(frame, at, found);
                }
            }
            Side::Primary => {
                self.primary.push(bytes);
                while let Some(frame) = self.primary.next()? {
                    let stream = frame.stream;
                    if self.take_response(frame, at, found).is_err() {
                        found.left_out_count += 1;
                        self.end(stream, found);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the events that the watchers have received since the last time.
    pub(super) fn take_events(&mut self, found: &mut Found) {
        self.calls.values_mut().for_each(|call| call.take_events(found));
    }

    /// The times of the requests that wait for their answer.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = Instant> {
        self.calls
            .values()
            .filter(|call| call.method.shape() != Shape::Bidirectional)
            .map(|call| call.asked)
    }

    fn take_request(&mut self, Frame { stream, content }: Frame, at: Instant, found: &mut Found) {
        match content {
            Content::Headers(headers) => {
                if let Some(method) = compared(&headers.path) {
                    let (requests, responses, watchers) = Default::default();
                    let call = Call { method, requests, responses, asked: at, watchers };
                    self.calls.insert(stream, call);
                }
            }
            Content::Data(data) => {
                if let Some(call) = self.calls.get_mut(&stream)
                    && !data.is_empty()
                {
                    call.requests.push(&data);
                    call.asked = at;
                    if call.take_watch_requests().is_err() {
                        found.left_out_count += 1;
                        self.end(stream, found);
                    }
                }
            }
            Content::Reset => self.end(stream, found),
        }
    }

    fn take_response(
        &mut self,
        Frame { stream, content }: Frame,
        at: Instant,
        found: &mut Found,
    ) -> Result<(), Unreadable> {
        let Some(call) = self.calls.get_mut(&stream) else { return Ok(()) };
        match content {
            Content::Data(data) => return call.take_data(&data, found),
            Content::Headers(headers) if !headers.is_end => return Ok(()),
            Content::Headers(headers) if call.method.shape() != Shape::Bidirectional => {
                let status = status(&headers).ok_or(Unreadable)?;
                let response = if status.code() == Code::Ok {
                    Ok(call.responses.join()?)
                } else {
                    Err(status)
                };
                let request = call.requests.next()?.ok_or(Unreadable)?;
                found.exchanges.push(Exchange { method: call.method, request, response });
                found.latencies.push(at.duration_since(call.asked));
            }
            Content::Headers(_) | Content::Reset => {}
        }
        self.end(stream, found);
        Ok(())
    }

    fn end(&mut self, stream: u32, found: &mut Found) {
        if let Some(mut call) = self.calls.remove(&stream) {
            call.take_events(found);
        }
    }
}

impl Call {
    /// They do not wait for a response: some never get one, and would fill the memory.
    fn take_watch_requests(&mut self) -> Result<(), Unreadable> {
        while self.method == Method::Watch
            && let Some(request) = self.requests.next()?
        {
            self.watchers.take_request(request).map_err(|_| Unreadable)?;
        }
        Ok(())
    }

    fn take_data(&mut self, data: &[u8], found: &mut Found) -> Result<(), Unreadable> {
        self.responses.push(data);
        while self.method.shape() == Shape::Bidirectional
            && let Some(response) = self.responses.next()?
        {
            if self.method == Method::Watch {
                self.watchers.take_response(response).map_err(|_| Unreadable)?;
            } else {
                // Keep-alives are answered in their order.
                let request = self.requests.next()?.ok_or(Unreadable)?;
                found.exchanges.push(Exchange {
                    method: self.method,
                    request,
                    response: Ok(response),
                });
            }
        }
        Ok(())
    }

    fn take_events(&mut self, found: &mut Found) {
        for events in self.watchers.take_events() {
            if events.lacks_previous_values() {
                found.left_out_count += 1;
                continue;
            }
            let (request, response) = (events.request(), Ok(events.response()));
            found.exchanges.push(Exchange { method: Method::Watch, request, response });
        }
    }
}

/// The result of a call, from its last headers.
fn status(headers: &Headers) -> Option<Status> {
    let mut map = HeaderMap::new();
    map.insert("grpc-status", HeaderValue::from_bytes(&headers.grpc_status).ok()?);
    map.insert("grpc-message", HeaderValue::from_bytes(&headers.grpc_message).ok()?);
    Status::from_header_map(&map)
}

#[test]
fn events_without_their_previous_value_count_as_left_out() {
    use metastore_proto::etcdserverpb as pb;
    use metastore_proto::mvccpb::{Event, KeyValue};
    use prost::Message as _;

    let create = pb::WatchCreateRequest { prev_kv: true, ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let request = Bytes::from(pb::WatchRequest { request_union }.encode_to_vec());
    let count = |version, prev_kv| {
        let kv = Some(KeyValue { version, ..KeyValue::default() });
        let events = vec![Event { kv, prev_kv, ..Event::default() }];
        let response = pb::WatchResponse { created: true, events, ..Default::default() };
        let mut watchers = Watchers::default();
        watchers.take_request(request.clone()).expect("a request");
        watchers.take_response(response.encode_to_vec().into()).expect("a response");
        let (requests, responses, mut found) = Default::default();
        let (method, asked) = (Method::Watch, Instant::now());
        Call { method, requests, responses, asked, watchers }.take_events(&mut found);
        (found.exchanges.len(), found.left_out_count)
    };
    assert_eq!(count(2, None), (0, 1));
    assert_eq!(count(2, Some(KeyValue::default())), (1, 0));
    assert_eq!(count(1, None), (1, 0), "a new key has no previous value");
}
