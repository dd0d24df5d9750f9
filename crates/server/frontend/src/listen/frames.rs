//! Finds the HTTP/2 frames in the bytes of a client, however they are cut. It leaves all errors to the HTTP/2 library.

/// How every connection of HTTP/2 begins.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Length, type, flags, stream.
pub(super) const FRAME_HEAD_BYTES: usize = 9;
/// The type of the frame that begins a request.
pub(super) const HEADERS: u8 = 1;
pub(super) const PING: u8 = 6;
pub(super) const WINDOW_UPDATE: u8 = 8;
/// The place of the type in a head.
pub(super) const KIND_AT: usize = 3;
/// A flag of `PING`.
pub(super) const ACK: u8 = 1;
/// A flag of `HEADERS` and `DATA`: the payload begins with the length of its padding.
pub(super) const PADDED: u8 = 8;

#[derive(Debug, Default)]
pub(super) struct FrameSplitter {
    /// How much of the preface has arrived.
    preface_bytes: usize,
    is_http1: bool,
    head: [u8; FRAME_HEAD_BYTES],
    /// How much of `head` has arrived.
    head_bytes: usize,
    /// The rest of the last frame.
    payload_bytes: usize,
}

/// What some bytes of a connection are.
pub(super) enum Piece {
    /// They complete the head of a frame.
    Head(FrameHead),
    Payload {
        is_last: bool,
    },
    /// The preface, or the beginning of a head.
    Incomplete,
    Http1,
}

pub(super) struct FrameHead {
    pub(super) length: u32,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: u32,
}

impl FrameSplitter {
    /// Forgets the beginning of a head that it has got last, and returns its length.
    pub(super) fn take_back_head(&mut self) -> usize {
        std::mem::take(&mut self.head_bytes)
    }

    /// The piece that `bytes` begin with, and its length. The next call gets the bytes after it. `None` if there are no bytes.
    pub(super) fn next(&mut self, bytes: &[u8]) -> Option<(Piece, usize)> {
        bytes.first()?;
        if self.is_http1 || self.preface_bytes < PREFACE.len() {
            let count = bytes.len().min(PREFACE.len() - self.preface_bytes);
            self.is_http1 |= !PREFACE[self.preface_bytes..].starts_with(&bytes[..count]);
            self.preface_bytes += count;
            return Some(if self.is_http1 {
                (Piece::Http1, bytes.len())
            } else {
                (Piece::Incomplete, count)
            });
        }
        if self.payload_bytes > 0 {
            let count = bytes.len().min(self.payload_bytes);
            self.payload_bytes -= count;
            return Some((Piece::Payload { is_last: self.payload_bytes == 0 }, count));
        }
        let count = bytes.len().min(FRAME_HEAD_BYTES - self.head_bytes);
        self.head[self.head_bytes..][..count].copy_from_slice(&bytes[..count]);
        self.head_bytes += count;
        if self.head_bytes < FRAME_HEAD_BYTES {
            return Some((Piece::Incomplete, count));
        }
        let [high, middle, low, kind, flags, stream @ ..] = self.head;
        let length = u32::from_be_bytes([0, high, middle, low]);
        // The first bit is reserved.
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        (self.head_bytes, self.payload_bytes) = (0, length as usize);
        Some((Piece::Head(FrameHead { length, kind, flags, stream }), count))
    }
}
