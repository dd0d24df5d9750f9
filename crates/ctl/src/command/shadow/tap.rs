//! Finds requests and answers in the bytes of a connection.
//!
//! ```text
//! HTTP/2 frame   length (3)  kind (1)  flags (1)  stream (4)  payload
//! DATA           [compressed? (1)  length (4)  message] of gRPC
//! HEADERS        compressed with what was sent before: the h2 library reads them
//! ```

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes, BytesMut};
use h2::server::{self, Connection};
use http::Response;
use tokio::io::{AsyncWriteExt as _, DuplexStream, Join, Sink, duplex, join, sink};

use super::relay::Side;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const EMPTY_SETTINGS: [u8; FRAME_HEAD_BYTES] = [0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];
const FRAME_HEAD_BYTES: usize = 9;
const MESSAGE_HEAD_BYTES: usize = 5;

/// The largest headers of a request that are read.
const HEADERS_BYTES_MAX: usize = 1 << 20;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;

/// The calls that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    fn of(path: &str) -> Option<Method> {
        match path.strip_prefix("/etcdserverpb.KV/")? {
            "Range" => Some(Method::Range),
            "Put" => Some(Method::Put),
            "DeleteRange" => Some(Method::DeleteRange),
            "Txn" => Some(Method::Txn),
            _ => None,
        }
    }
}

/// A request with its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exchange {
    pub(super) method: Method,
    pub(super) request: Bytes,
    pub(super) response: Bytes,
    /// From the last byte of the request to the last one of the answer.
    pub(super) latency: Duration,
}

/// The connection cannot be observed: it does not speak HTTP/2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unreadable;

pub(super) struct Tap {
    /// Bytes of the preface that are still expected.
    preface: &'static [u8],
    client: Frames,
    primary: Frames,
    paths: PathReader,
    /// Headers whose rest follows.
    headers: Vec<Bytes>,
    calls: HashMap<u32, Call>,
}

struct Call {
    method: Method,
    request: BytesMut,
    response: BytesMut,
    asked: Instant,
}

impl Tap {
    pub(super) async fn open() -> Result<Tap, Unreadable> {
        Ok(Tap {
            preface: PREFACE,
            client: Frames::default(),
            primary: Frames::default(),
            paths: PathReader::open().await.ok_or(Unreadable)?,
            headers: Vec::new(),
            calls: HashMap::new(),
        })
    }

    /// Takes the next bytes of one side, and returns the calls that end with them.
    pub(super) async fn push(
        &mut self,
        side: Side,
        mut bytes: Bytes,
        at: Instant,
    ) -> Result<Vec<Exchange>, Unreadable> {
        let mut ended = Vec::new();
        match side {
            Side::Client => {
                let expected = self.preface.len().min(bytes.len());
                let (begin, rest) = self.preface.split_at(expected);
                if bytes.split_to(expected) != begin {
                    return Err(Unreadable);
                }
                self.preface = rest;
                self.client.0.extend_from_slice(&bytes);
                while let Some(frame) = self.client.next() {
                    self.take_request(frame, at).await?;
                }
            }
            Side::Primary => {
                self.primary.0.extend_from_slice(&bytes);
                while let Some(frame) = self.primary.next() {
                    ended.extend(self.take_response(&frame, at));
                }
            }
        }
        Ok(ended)
    }

    async fn take_request(&mut self, frame: Frame, at: Instant) -> Result<(), Unreadable> {
        match frame.kind {
            HEADERS | CONTINUATION => {
                let (stream, is_whole) = (frame.stream, frame.has(END_HEADERS));
                self.headers.push(frame.bytes);
                if is_whole {
                    let path = self.paths.path(&std::mem::take(&mut self.headers)).await;
                    if let Some(method) = Method::of(&path.ok_or(Unreadable)?) {
                        let (request, response) = Default::default();
                        self.calls.insert(stream, Call { method, request, response, asked: at });
                    }
                }
            }
            DATA => {
                if let Some(call) = self.calls.get_mut(&frame.stream) {
                    call.request.extend_from_slice(frame.data());
                    call.asked = at;
                }
            }
            RESET => {
                self.calls.remove(&frame.stream);
            }
            _ => {}
        }
        Ok(())
    }

    fn take_response(&mut self, frame: &Frame, at: Instant) -> Option<Exchange> {
        match frame.kind {
            DATA => self.calls.get_mut(&frame.stream)?.response.extend_from_slice(frame.data()),
            HEADERS => {}
            RESET => {
                self.calls.remove(&frame.stream);
                return None;
            }
            _ => return None,
        }
        if !frame.has(END_STREAM) {
            return None;
        }
        let Call { method, request, response, asked } = self.calls.remove(&frame.stream)?;
        let (request, response) = (message(request.freeze())?, message(response.freeze())?);
        Some(Exchange { method, request, response, latency: at.duration_since(asked) })
    }
}

/// The only message of a body; `None` if the call has failed, or the message is compressed.
fn message(mut body: Bytes) -> Option<Bytes> {
    let head = *body.first_chunk::<MESSAGE_HEAD_BYTES>()?;
    let [0, length @ ..] = head else { return None };
    body.advance(MESSAGE_HEAD_BYTES);
    (u32::from_be_bytes(length) as usize == body.len()).then_some(body)
}

/// The frames of one side.
#[derive(Default)]
struct Frames(BytesMut);

struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    /// With the head.
    bytes: Bytes,
}

impl Frames {
    fn next(&mut self) -> Option<Frame> {
        let &[a, b, c, kind, flags, stream @ ..] = self.0.first_chunk::<FRAME_HEAD_BYTES>()?;
        let length = FRAME_HEAD_BYTES + u32::from_be_bytes([0, a, b, c]) as usize;
        if self.0.len() < length {
            return None;
        }
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
        Some(Frame { kind, flags, stream, bytes: self.0.split_to(length).freeze() })
    }
}

impl Frame {
    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload of a frame with data.
    fn data(&self) -> &[u8] {
        let payload = &self.bytes[FRAME_HEAD_BYTES..];
        match payload.split_first() {
            Some((padding, rest)) if self.has(PADDED) => {
                &rest[..rest.len().saturating_sub(usize::from(*padding))]
            }
            _ => payload,
        }
    }
}

/// A server that gets only the headers of requests.
struct PathReader {
    input: DuplexStream,
    server: Connection<Join<DuplexStream, Sink>, Bytes>,
}

impl PathReader {
    async fn open() -> Option<PathReader> {
        let (mut input, output) = duplex(2 * HEADERS_BYTES_MAX);
        input.write_all(PREFACE).await.ok()?;
        input.write_all(&EMPTY_SETTINGS).await.ok()?;
        let server = server::handshake(join(output, sink())).await.ok()?;
        Some(PathReader { input, server })
    }

    /// `None` if the headers cannot be read.
    async fn path(&mut self, frames: &[Bytes]) -> Option<String> {
        if frames.iter().map(Bytes::len).sum::<usize>() > HEADERS_BYTES_MAX {
            return None;
        }
        for (index, frame) in frames.iter().enumerate() {
            let mut frame = frame.to_vec();
            if index == 0 {
                // This server gets no body.
                *frame.get_mut(4)? |= END_STREAM;
            }
            self.input.write_all(&frame).await.ok()?;
        }
        let (request, mut respond) = self.server.accept().await?.ok()?;
        // Without an answer the stream would stay open.
        respond.send_response(Response::new(()), true).ok()?;
        Some(request.uri().path().to_owned())
    }
}
