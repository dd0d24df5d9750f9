//! Keeps a connection that drains from ending with an error.
//!
//! ```text
//! server  GOAWAY(any), PING ──────────────────▶ GOAWAY(3)
//! client  HEADERS(3) ────────▶ ACK of the ping, HEADERS(5), WINDOW_UPDATE(5)
//! ```
//!
//! The HTTP/2 library ignores the request 5, as it should. But it takes the window update for one
//! of a stream that has never begun, and drops the response to 3. gRPC's C core sends such an
//! update with each call. So that frame gets a type that the library ignores.

use super::frames::{ACK, FrameHead, PING, WINDOW_UPDATE};

/// The payload of the ping that the library sends with its first `GOAWAY`.
pub(super) const SHUTDOWN_PING: [u8; 8] = [0x0b, 0x7b, 0xa2, 0xf0, 0x8b, 0x9b, 0xfe, 0x54];

/// No extension of HTTP/2 uses this type.
pub(super) const UNKNOWN_KIND: u8 = 0xef;

#[derive(Debug, Default)]
pub(super) struct LateStreams {
    /// In the response to a ping: how much of it has matched.
    matched_bytes: Option<usize>,
    /// The last stream that is served, once the client has responded to the ping.
    last_stream: Option<u32>,
}

impl LateStreams {
    pub(super) fn is_draining(&self) -> bool {
        self.last_stream.is_some()
    }

    /// Whether the library must not see this frame.
    pub(super) fn hides(&mut self, head: &FrameHead) -> bool {
        self.matched_bytes = (head.kind == PING && head.flags & ACK != 0).then_some(0);
        head.kind == WINDOW_UPDATE && self.last_stream.is_some_and(|last| head.stream > last)
    }

    pub(super) fn read_payload(&mut self, bytes: &[u8], newest_stream: u32) {
        let Some(matched) = self.matched_bytes else { return };

        let is_match = SHUTDOWN_PING[matched..].starts_with(bytes);
        self.matched_bytes = is_match.then_some(matched + bytes.len());
        if self.matched_bytes == Some(SHUTDOWN_PING.len()) {
            self.last_stream.get_or_insert(newest_stream);
        }
    }
}
