//! Messages in a stream of bytes.
//!
//! ```text
//! length, 4 bytes big-endian │ message │ length │ message │ …
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Bytes of messages that have arrived in part, from all members: two of the largest size.
const PEER_PENDING_BYTES_MAX: usize = 520 << 20;

/// The longest message: above the largest request, with which an entry may be filled.
const MESSAGE_BYTES_MAX: u32 = 1 << 28;
const LENGTH_BYTES: usize = 4;

/// A peer announces a message that none would send.
#[derive(Debug, thiserror::Error)]
#[error("a message of {0} bytes")]
pub(super) struct TooLong(u32);

/// Appends a message.
pub(super) fn put(message: &Bytes, out: &mut BytesMut) {
    let length = u32::try_from(message.len()).expect("messages are limited far below 4 GiB");
    out.reserve(LENGTH_BYTES + message.len());
    out.put_u32(length);
    out.put_slice(message);
}

/// Finds the messages in bytes that arrive in any pieces.
#[derive(Debug, Default)]
pub(super) struct FrameReader {
    bytes: BytesMut,
}

impl FrameReader {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Bytes of the message that is not complete.
    pub(super) fn pending_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The next message that is complete.
    ///
    /// # Errors
    /// It would be too long.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, TooLong> {
        let Some(mut head) = self.bytes.get(..LENGTH_BYTES) else { return Ok(None) };
        let length = head.get_u32();
        if length > MESSAGE_BYTES_MAX {
            return Err(TooLong(length));
        }
        let end = LENGTH_BYTES + usize::try_from(length).expect("at most 256 MiB");
        // No memory is reserved for what is only announced.
        if self.bytes.len() < end {
            return Ok(None);
        }
        let mut message = self.bytes.split_to(end);
        message.advance(LENGTH_BYTES);
        Ok(Some(message.freeze()))
    }
}

/// The bytes of incomplete messages on all streams. Clones share them.
///
/// A stream may hold as much as is free for all others: one message of the largest size fits while the others are
/// small, and one stream cannot use up everything.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingBytes(Arc<AtomicUsize>);

/// The part of one stream, released when dropped.
#[derive(Debug)]
pub(super) struct StreamBytes {
    all: PendingBytes,
    bytes: usize,
}

/// The streams of all members together hold too much.
#[derive(Debug, thiserror::Error)]
#[error("too many bytes of messages have arrived in part")]
pub(super) struct TooMuch;

impl PendingBytes {
    pub(super) fn stream(&self) -> StreamBytes {
        StreamBytes { all: self.clone(), bytes: 0 }
    }
}

impl StreamBytes {
    /// Notes how much the stream holds now.
    ///
    /// # Errors
    /// It must end.
    pub(super) fn set(&mut self, bytes: usize) -> Result<(), TooMuch> {
        let all = &self.all.0;
        all.fetch_add(bytes, Ordering::Relaxed);
        let before = std::mem::replace(&mut self.bytes, bytes);
        let all_bytes = all.fetch_sub(before, Ordering::Relaxed) - before;
        let free_bytes = PEER_PENDING_BYTES_MAX.saturating_sub(all_bytes);
        if bytes <= free_bytes { Ok(()) } else { Err(TooMuch) }
    }
}

impl Drop for StreamBytes {
    fn drop(&mut self) {
        self.all.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

const _: () = assert!(PEER_PENDING_BYTES_MAX / 2 >= LENGTH_BYTES + MESSAGE_BYTES_MAX as usize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stream_leaves_room_for_others() {
        let all = PendingBytes::default();
        let (mut greedy, mut second, mut other) = (all.stream(), all.stream(), all.stream());
        greedy.set(PEER_PENDING_BYTES_MAX / 2).expect("as much as is free for others");
        second.set(PEER_PENDING_BYTES_MAX / 2).expect_err("it would take everything");
        drop(second);
        other.set(PEER_PENDING_BYTES_MAX / 4).expect("there is room for others");
        drop((greedy, other));
        assert_eq!(all.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn messages_are_found_in_any_pieces() {
        let messages = [&b"first"[..], b"", b"third"].map(Bytes::from_static);
        let mut sent = BytesMut::new();
        messages.iter().for_each(|message| put(message, &mut sent));
        for piece in 1..sent.len() {
            let mut reader = FrameReader::default();
            let mut found = Vec::new();
            for bytes in sent.chunks(piece) {
                reader.push(bytes);
                while let Some(message) = reader.next().expect("short messages") {
                    found.push(message);
                }
            }
            assert_eq!(found, messages, "pieces of {piece}");
        }
    }

    #[test]
    fn a_length_that_cannot_be_is_refused() {
        let mut reader = FrameReader::default();
        reader.push(&[0xff; 5]);
        reader.next().expect_err("4 GiB");
    }
}
