//! Messages in a stream of bytes.
//!
//! ```text
//! length, 4 bytes big-endian │ message │ length │ message │ …
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Bytes of messages that have arrived in part, from all members. One stream gets half, which the longest message fits. It does
/// not depend on the memory limit: a member must be able to receive every entry that another one has accepted.
pub(super) const PENDING_BYTES_MAX: u64 = 520 << 20;
const _: () = assert!(PENDING_BYTES_MAX / 2 >= LENGTH_BYTES as u64 + MESSAGE_BYTES_MAX as u64);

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

#[cfg(test)]
mod tests {
    use super::*;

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
