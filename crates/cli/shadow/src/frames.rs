//! Splits the bytes of one side of a connection into the frames of HTTP/2, and the data of a call into the messages of gRPC.
//!
//! ```text
//! frame     length (3)  kind (1)  flags (1)  stream (4)  payload
//! message   compressed? (1)  length (4)  protobuf
//! ```

use bytes::{Buf as _, Bytes, BytesMut};
use loona_hpack::Decoder;

const FRAME_HEAD_BYTES: usize = 9;
const MESSAGE_HEAD_BYTES: usize = 5;
const PRIORITY_BYTES: usize = 5;

/// The limit for the headers of a call, and for the table that compresses them.
const HEADERS_BYTES_MAX: usize = 1 << 20;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// The bytes are not those of gRPC over HTTP/2, or they are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unreadable;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) stream: u32,
    pub(super) content: Content,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    Data(Bytes),
    Headers(Headers),
    Reset,
}

/// The headers that the comparison needs. Missing ones are empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Headers {
    pub(super) path: Vec<u8>,
    pub(super) grpc_status: Vec<u8>,
    pub(super) grpc_message: Vec<u8>,
    /// Whether this side sends nothing more in the call.
    pub(super) is_end: bool,
}

/// The frames of one side.
pub(super) struct Frames {
    bytes: BytesMut,
    /// Headers are compressed with those that were sent before.
    decoder: Decoder<'static>,
    /// Headers whose rest follows.
    block: Vec<u8>,
    block_is_end: bool,
}

impl Frames {
    pub(super) fn new() -> Frames {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(HEADERS_BYTES_MAX);
        Frames { bytes: BytesMut::new(), decoder, block: Vec::new(), block_is_end: false }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// The next complete frame that belongs to a call.
    pub(super) fn next(&mut self) -> Result<Option<Frame>, Unreadable> {
        while let Some(&[a, b, c, kind, flags, stream @ ..]) =
            self.bytes.first_chunk::<FRAME_HEAD_BYTES>()
        {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            if self.bytes.len() < FRAME_HEAD_BYTES + length {
                break;
            }
            self.bytes.advance(FRAME_HEAD_BYTES);
            let payload = self.bytes.split_to(length).freeze();
            if let Some(content) = self.content(kind, flags, payload)? {
                let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
                return Ok(Some(Frame { stream, content }));
            }
        }
        Ok(None)
    }

    fn content(
        &mut self,
        kind: u8,
        flags: u8,
        payload: Bytes,
    ) -> Result<Option<Content>, Unreadable> {
        match kind {
            DATA => return Ok(Some(Content::Data(without_padding(flags, payload)?))),
            RESET => return Ok(Some(Content::Reset)),
            HEADERS => {
                let payload = without_padding(flags, payload)?;
                let start = if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
                self.block = payload.get(start..).ok_or(Unreadable)?.to_vec();
                self.block_is_end = flags & END_STREAM != 0;
            }
            CONTINUATION if self.block.len() > HEADERS_BYTES_MAX => return Err(Unreadable),
            CONTINUATION => self.block.extend_from_slice(&payload),
            _ => return Ok(None),
        }
        if flags & END_HEADERS == 0 {
            return Ok(None);
        }
        let mut headers = Headers { is_end: self.block_is_end, ..Headers::default() };
        let decoded = self.decoder.decode_with_cb(&self.block, |name, value| match &*name {
            b":path" => headers.path = value.into_owned(),
            b"grpc-status" => headers.grpc_status = value.into_owned(),
            b"grpc-message" => headers.grpc_message = value.into_owned(),
            _ => {}
        });
        decoded.map_err(|_| Unreadable)?;
        Ok(Some(Content::Headers(headers)))
    }
}

fn without_padding(flags: u8, mut payload: Bytes) -> Result<Bytes, Unreadable> {
    if flags & PADDED != 0 {
        let padding = payload.try_get_u8().map_err(|_| Unreadable)?;
        payload.truncate(payload.len().checked_sub(usize::from(padding)).ok_or(Unreadable)?);
    }
    Ok(payload)
}

/// The messages that one side sends in a call.
#[derive(Default)]
pub(super) struct Messages(BytesMut);

impl Messages {
    pub(super) fn push(&mut self, data: &[u8]) {
        self.0.extend_from_slice(data);
    }

    /// The next complete message.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Unreadable> {
        let Some(&[compressed, length @ ..]) = self.0.first_chunk::<MESSAGE_HEAD_BYTES>() else {
            return Ok(None);
        };
        if compressed != 0 {
            return Err(Unreadable);
        }
        let length = u32::from_be_bytes(length) as usize;
        if self.0.len() - MESSAGE_HEAD_BYTES < length {
            return Ok(None);
        }
        self.0.advance(MESSAGE_HEAD_BYTES);
        Ok(Some(self.0.split_to(length).freeze()))
    }

    /// All messages, one after the other. Protobuf reads them as one message with the fields of all.
    pub(super) fn join(&mut self) -> Result<Bytes, Unreadable> {
        let mut messages = Vec::new();
        while let Some(message) = self.next()? {
            messages.push(message);
        }
        Ok(if messages.len() == 1 { messages.remove(0) } else { messages.concat().into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u8::try_from(payload.len()).expect("a short payload");
        [&[0, 0, length, kind, flags, 0, 0, 0, 7], payload].concat()
    }

    #[test]
    fn frames_are_found_wherever_the_bytes_are_split() {
        let bytes = [
            // The name `:path` has the index 4. The header is added to the table, where it gets the index 62.
            frame(HEADERS, PADDED | PRIORITY | END_STREAM, b"\x01\0\0\0\0\0\x44\x02/\0"),
            frame(CONTINUATION, END_HEADERS, b"a"),
            frame(6, 0, b"a ping.."),
            frame(DATA, PADDED, b"\x02data\0\0"),
            frame(HEADERS, END_HEADERS, &[0x80 | 62]),
        ];
        let (mut frames, mut found) = (Frames::new(), Vec::new());
        for byte in bytes.concat() {
            frames.push(&[byte]);
            found.extend(frames.next().expect("HTTP/2").map(|frame| frame.content));
        }
        let headers =
            |is_end| Content::Headers(Headers { path: "/a".into(), is_end, ..Headers::default() });
        assert_eq!(found, [headers(true), Content::Data("data".into()), headers(false)]);
    }

    #[test]
    fn damaged_frames_are_unreadable() {
        for bytes in [
            frame(DATA, PADDED, b""),
            frame(DATA, PADDED, b"\x09data"),
            frame(HEADERS, END_HEADERS | PRIORITY, b"\0"),
            frame(HEADERS, END_HEADERS, &[0x80 | 62]),
            frame(HEADERS, END_HEADERS, &[0x3f]),
        ] {
            let mut frames = Frames::new();
            frames.push(&bytes);
            assert_eq!(frames.next(), Err(Unreadable), "{bytes:?}");
        }
    }
}
