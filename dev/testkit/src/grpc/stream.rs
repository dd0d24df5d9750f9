//! A call under way: requests out, responses in.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue};

use super::{Reply, unescaped, unpacked};

/// A compression flag and the length of the message.
const PREFIX_BYTES: usize = 5;

/// A call under way.
#[derive(Debug)]
pub struct Stream {
    requests: SendStream<Bytes>,
    state: State,
    buffer: BytesMut,
    /// Everything but the messages, complete once [`Stream::next`] has answered `None`.
    pub reply: Reply,
}

#[derive(Debug)]
enum State {
    Head(ResponseFuture),
    Body(RecvStream),
    Ended,
}

/// A message of `length` bytes, which `write` appends, with its prefix.
pub fn frame(length: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("a request is smaller than 4 GiB"));
    write(&mut frame);
    frame.freeze()
}

impl Stream {
    pub(crate) fn new(requests: SendStream<Bytes>, head: ResponseFuture) -> Stream {
        let (state, buffer) = (State::Head(head), BytesMut::new());
        Stream { requests, state, buffer, reply: Reply::default() }
    }

    /// Sends one more request.
    pub fn send(&mut self, message: &[u8]) {
        self.send_frame(frame(message.len(), |frame| frame.extend_from_slice(message)), false);
    }

    /// Sends bytes as they are; `is_last` says that no request follows. Bytes that cannot be sent are
    /// noticed by the answer that never comes. Nothing limits what waits in memory.
    pub fn send_frame(&mut self, frame: Bytes, is_last: bool) {
        let _ = self.requests.send_data(frame, is_last);
    }

    /// Says that no request follows.
    pub fn close(&mut self) {
        self.send_frame(Bytes::new(), true);
    }

    /// Waits until the answer has begun, or never will.
    pub async fn answered(&mut self) {
        if let Err(error) = self.read_head().await {
            self.fail(&error);
        }
    }

    /// The next response, or `None` at the end. Cancel safe: what has come is kept.
    pub async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(message) = self.buffered() {
                return Some(message);
            }
            let chunk = self.chunk().await?;
            self.buffer.extend_from_slice(&chunk);
        }
    }

    /// Reads to the end, or to `responses_max` responses if it is not 0.
    pub async fn collect(mut self, responses_max: usize) -> Reply {
        let mut messages = Vec::new();
        while let Some(message) = self.next().await {
            messages.push(message);
            if messages.len() == responses_max {
                break;
            }
        }
        Reply { messages, ..self.reply }
    }

    /// Reads to the end without looking at the messages, and counts the bytes as they come: a
    /// reader that costs next to nothing.
    pub async fn drain(&mut self, bytes: &mut u64) {
        while let Some(chunk) = self.chunk().await {
            *bytes += chunk.len() as u64;
        }
    }

    /// The next piece of the body, or `None` at the end.
    async fn chunk(&mut self) -> Option<Bytes> {
        match self.read().await {
            Ok(Some(chunk)) => Some(chunk),
            Ok(None) => {
                self.state = State::Ended;
                None
            }
            Err(error) => {
                self.fail(&error);
                None
            }
        }
    }

    fn fail(&mut self, error: &h2::Error) {
        self.reply.broken = Some(error.to_string());
        self.reply.reset = error.reason().filter(|_| error.is_reset()).map(u32::from);
        self.state = State::Ended;
    }

    async fn read(&mut self) -> Result<Option<Bytes>, h2::Error> {
        self.read_head().await?;
        let State::Body(body) = &mut self.state else { return Ok(None) };
        if let Some(chunk) = body.data().await {
            let chunk = chunk?;
            body.flow_control().release_capacity(chunk.len())?;
            return Ok(Some(chunk));
        }
        if let Some(trailers) = body.trailers().await? {
            self.take_status(&trailers);
        }
        Ok(None)
    }

    async fn read_head(&mut self) -> Result<(), h2::Error> {
        if let State::Head(head) = &mut self.state {
            let (head, body) = head.await?.into_parts();
            self.reply.http = head.status.as_u16();
            self.reply.content_type = header_text(&head.headers, "content-type");
            // A call that fails at once has its status in the headers.
            self.take_status(&head.headers);
            self.state = State::Body(body);
        }
        Ok(())
    }

    fn take_status(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get("grpc-status") {
            self.reply.code = code.to_str().ok().and_then(|code| code.parse().ok());
            self.reply.text = unescaped(&header_text(headers, "grpc-message"));
        }
    }

    fn buffered(&mut self) -> Option<Bytes> {
        let (&[compressed, a, b, c, d], rest) = self.buffer.split_first_chunk::<PREFIX_BYTES>()?;
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?;
        if rest.len() < length {
            return None;
        }
        self.buffer.advance(PREFIX_BYTES);
        let message = self.buffer.split_to(length).freeze();
        Some(if compressed == 0 { message } else { unpacked(&message) })
    }
}

fn header_text(headers: &HeaderMap, name: &str) -> String {
    let value = headers.get(name).map_or(&b""[..], HeaderValue::as_bytes);
    String::from_utf8_lossy(value).into_owned()
}
