//! The responses of a stream that the transport has not taken yet.
//!
//! Each response is stored as gRPC sends it: one zero byte (not compressed), the length as four
//! bytes big-endian, the message. So the responses for a thousand watchers of one key are one
//! sequence of bytes, not a thousand small buffers.
//!
//! ```text
//! | 0 len | WatchResponse | 0 len | WatchResponse | …
//! ```
//!
//! The outbox is bounded: [`Outbox::is_full`] stops every loop that fills it. It may exceed its
//! limit by one response, because a response must carry all events of a revision. For a large
//! revision it has a [`LargeResponse`] instead of the bytes.

use bytes::{Buf, Bytes};

use crate::large_response::LargeResponse;

/// Bytes in front of each message: gRPC's compression flag and length.
/// Source: <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>.
pub const MESSAGE_PREFIX_BYTES: usize = 5;

/// A response of this size that follows another one makes space for a full outbox. Growing by steps would copy all values again.
const LARGE_RESPONSE_BYTES: usize = 16 << 10;

/// A limited sequence of responses.
#[derive(Debug)]
pub struct Outbox {
    bytes: Vec<u8>,
    large: Option<Box<LargeResponse>>,
    /// Where in `bytes` the large response belongs.
    large_at: usize,
    /// How many responses there are.
    responses: usize,
    /// The events in these responses.
    events: usize,
    bytes_max: usize,
    limit_bytes: usize,
    responses_max: usize,
}

impl Outbox {
    /// An empty outbox that is full at `bytes_max` bytes or `responses_max` responses.
    pub fn new(bytes_max: usize, responses_max: usize) -> Outbox {
        assert!(bytes_max > 0 && responses_max > 0, "an outbox must be able to hold something");
        Outbox {
            bytes: Vec::new(),
            large: None,
            large_at: 0,
            responses: 0,
            events: 0,
            bytes_max,
            limit_bytes: bytes_max,
            responses_max,
        }
    }

    /// Lowers its size while the transport has little memory.
    pub fn set_limit(&mut self, bytes: usize) {
        self.limit_bytes = bytes.clamp(1, self.bytes_max);
    }

    /// Whether the transport has to take something before more is produced.
    pub fn is_full(&self) -> bool {
        self.bytes.len() >= self.limit_bytes
            || self.responses >= self.responses_max
            || self.large.is_some()
    }

    /// Whether there is nothing to take.
    pub fn is_empty(&self) -> bool {
        self.responses == 0
    }

    /// How many responses it holds.
    pub fn count(&self) -> usize {
        self.responses
    }

    /// How many events its responses have.
    pub fn events_count(&self) -> usize {
        self.events
    }

    /// Counts the events of a response that was pushed.
    pub(crate) fn add_events(&mut self, count: usize) {
        self.events += count;
    }

    /// The size of its responses, prefixes included.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn take(&mut self) -> Responses {
        self.events = 0;
        self.responses = 0;

        let mut framed = Bytes::from(std::mem::take(&mut self.bytes));
        let large = self.large.take();
        let after = if large.is_some() { framed.split_off(self.large_at) } else { Bytes::new() };
        Responses { framed, large, after }
    }

    /// Appends a large response to an outbox that is not full, and fills it.
    pub(crate) fn push_large(&mut self, response: LargeResponse) {
        assert!(self.large.is_none(), "an outbox has one large response");
        self.large = Some(Box::new(response));
        self.large_at = self.bytes.len();
        self.responses += 1;
    }

    /// Appends one response; `write` adds its bytes, at least `bytes_min`, and nothing else.
    pub(crate) fn push(&mut self, bytes_min: usize, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        let mut needed_bytes = MESSAGE_PREFIX_BYTES + bytes_min;
        if bytes_min >= LARGE_RESPONSE_BYTES
            && start > 0
            && start + needed_bytes > self.bytes.capacity()
        {
            needed_bytes += self.limit_bytes.saturating_sub(start);
        }
        self.bytes.reserve(needed_bytes);
        self.bytes.extend_from_slice(&[0; MESSAGE_PREFIX_BYTES]);
        write(&mut self.bytes);
        let message = self.bytes.len() - start - MESSAGE_PREFIX_BYTES;
        // gRPC cannot frame more than 4 GiB, and no transaction comes near.
        let len = u32::try_from(message).expect("a response is below 4 GiB");
        self.bytes[start + 1..start + MESSAGE_PREFIX_BYTES].copy_from_slice(&len.to_be_bytes());
        self.responses += 1;
    }
}

/// Responses that were taken from an [`Outbox`].
#[derive(Debug, Default)]
pub struct Responses {
    /// The first ones, each with its gRPC prefix: the body of an HTTP response goes on with this.
    pub framed: Bytes,
    pub large: Option<Box<LargeResponse>>,
    /// The framed responses after the large one.
    pub after: Bytes,
}

impl Responses {
    /// Each `WatchResponse` alone, without its prefix. Only tests may leave a large one to it.
    ///
    /// # Panics
    /// If the large response cannot be read.
    pub fn messages(self) -> impl Iterator<Item = Bytes> {
        const PIECE_BYTES: usize = 64;

        let mut rest = self.framed;
        if let Some(mut large) = self.large {
            large.measure().and_then(|_| large.find_previous()).expect("a readable history");
            let next = || large.next_piece(PIECE_BYTES).expect("a readable history");
            rest = rest
                .into_iter()
                .chain(std::iter::from_fn(next).flatten())
                .chain(self.after)
                .collect();
        }

        std::iter::from_fn(move || {
            rest.try_get_u8().ok()?;
            let message_bytes = rest.get_u32() as usize;
            Some(rest.split_to(message_bytes))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_responses_do_not_grow_the_outbox_by_steps() {
        let (mut outbox, mut capacities) = (Outbox::new(256 << 10, 100), Vec::new());
        while !outbox.is_full() {
            outbox.push(24_000, |out| out.resize(out.len() + 24_000, 7));
            capacities.push(outbox.bytes.capacity());
        }
        capacities.dedup();
        assert_eq!(capacities.len(), 2);
    }

    #[test]
    fn messages_come_out_framed_and_alone() {
        let mut outbox = Outbox::new(1000, 3);
        outbox.push(0, |out| out.extend_from_slice(b"abc"));
        outbox.push(0, |_| ());
        assert!(!outbox.is_full());
        outbox.push(0, |out| out.push(7));
        assert!(outbox.is_full());
        let responses = outbox.take();
        assert!(outbox.is_empty() && !outbox.is_full());
        assert_eq!(&responses.framed[..13], b"\0\0\0\0\x03abc\0\0\0\0\0");
        let messages: Vec<Bytes> = responses.messages().collect();
        assert_eq!(messages, [&b"abc"[..], &b""[..], &b"\x07"[..]]);
    }
}
