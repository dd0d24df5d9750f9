//! A message with many key-values, which is divided into pieces before it is encoded.
//!
//! ```text
//! | header kv kv | kv kv kv | kv more count |
//! ```
//!
//! To the client it is one message: protobuf joins messages by joining their bytes.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use state::gaps::{Gap, KeyValues, READ_OVERHEAD_BYTES, wire_bytes};

/// Its key-values may be [gaps](state::gaps).
#[derive(Default)]
pub struct LargeMessage {
    parts: VecDeque<Part>,
    bytes: usize,
    pub(super) kvs_count: usize,
    pub(super) kv_bytes_max: usize,
}

enum Part {
    Encoded(Vec<u8>),
    Kvs { field: u32, kvs: std::vec::IntoIter<Bytes> },
}

impl LargeMessage {
    /// Appends the fields of a small message.
    pub fn fields(mut self, message: &impl Message) -> LargeMessage {
        self.push_encoded(message.encode_to_vec());
        self
    }

    /// Appends a repeated field.
    pub fn kvs(mut self, field: u32, kvs: Vec<Bytes>) -> LargeMessage {
        for bytes in kvs.iter().map(|kv| field_bytes(field, kv)) {
            self.bytes += bytes;
            self.kv_bytes_max = self.kv_bytes_max.max(bytes);
        }
        self.kvs_count += kvs.len();
        self.parts.push_back(Part::Kvs { field, kvs: kvs.into_iter() });
        self
    }

    /// Appends a field with another message.
    pub fn nested(mut self, field: u32, inner: LargeMessage) -> LargeMessage {
        let mut head = Vec::new();
        encode_key(field, WireType::LengthDelimited, &mut head);
        encode_varint(inner.bytes as u64, &mut head);
        self.push_encoded(head);

        self.bytes += inner.bytes;
        self.kvs_count += inner.kvs_count;
        self.kv_bytes_max = self.kv_bytes_max.max(inner.kv_bytes_max);
        self.parts.extend(inner.parts);
        self
    }

    pub fn encoded_len(&self) -> usize {
        self.bytes
    }

    /// Removes from the front what takes at most `bytes_max` bytes to read, or one larger key-value.
    pub(super) fn split_piece(&mut self, bytes_max: usize) -> LargeMessage {
        let mut piece = LargeMessage::default();
        let mut overhead_bytes = 0;

        while let Some(part) = self.parts.front_mut().filter(|_| piece.bytes < bytes_max) {
            match part {
                Part::Encoded(bytes) => piece.push_encoded(std::mem::take(bytes)),
                Part::Kvs { field, kvs } => {
                    let fits = |kv: &&Bytes| {
                        overhead_bytes += Gap::of(kv).map_or(0, |_| READ_OVERHEAD_BYTES);
                        let with_it = piece.bytes + field_bytes(*field, kv);
                        let fits = piece.bytes == 0 || with_it + overhead_bytes <= bytes_max;
                        piece.bytes = if fits { with_it } else { piece.bytes };
                        fits
                    };
                    let count = kvs.as_slice().iter().take_while(fits).count();
                    let taken: Vec<Bytes> = kvs.take(count).collect();
                    piece.parts.push_back(Part::Kvs { field: *field, kvs: taken.into_iter() });
                    if kvs.len() > 0 {
                        break;
                    }
                }
            }
            self.parts.pop_front();
        }

        self.bytes -= piece.bytes;
        piece
    }

    /// Its gaps must be filled.
    pub(super) fn encode(self) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(self.bytes);
        for part in self.parts {
            match part {
                Part::Encoded(bytes) => encoded.extend(bytes),
                Part::Kvs { field, kvs } => kvs.for_each(|kv| {
                    encode_key(field, WireType::LengthDelimited, &mut encoded);
                    encode_varint(kv.len() as u64, &mut encoded);
                    encoded.extend_from_slice(&kv);
                }),
            }
        }

        assert_eq!(encoded.len(), self.bytes, "the values have the sizes that the index knows");
        encoded
    }

    fn push_encoded(&mut self, bytes: Vec<u8>) {
        self.bytes += bytes.len();
        self.parts.push_back(Part::Encoded(bytes));
    }
}

impl KeyValues for LargeMessage {
    fn visit(&mut self, visit: &mut dyn FnMut(&mut [Bytes])) {
        for part in &mut self.parts {
            if let Part::Kvs { kvs, .. } = part {
                visit(kvs.as_mut_slice());
            }
        }
    }
}

fn field_bytes(field: u32, kv: &Bytes) -> usize {
    let bytes = wire_bytes(kv);
    key_len(field) + encoded_len_varint(bytes as u64) + bytes
}
