//! `etcdserverpb.WatchResponse` on the wire, assembled from encoded parts.
//!
//! ```text
//! WatchResponse  header=1 watch_id=2 created=3 canceled=4 compact_revision=5 cancel_reason=6
//!                fragment=7 events=11
//! header         cluster_id=1 member_id=2 revision=3 raft_term=4
//! Event          type=1 (0 put, 1 delete) kv=2 prev_kv=3
//! ```
//!
//! Records are already encoded, so that a response is a few copies: the
//! header of its revision, the watcher's id, the events it wants. The kv of a put is
//! [`Record::bytes`]; that of a delete is the key and the revision.
//!
//! It only writes: the server's generated messages read requests.

use prost::encoding::{encode_varint, encoded_len_varint};

use state::mvcc::record::Record;
use state::mvcc::record::wire::{LENGTH_DELIMITED, VARINT, int_field};
use state::types::{ClusterId, MemberId, Revision, Term};

/// The largest varint: 64 bits in groups of seven.
const VARINT_BYTES_MAX: usize = 10;
/// Largest encoded header: tag and length, then four numbers with a tag each.
const HEADER_BYTES_MAX: usize = 2 + 4 * (1 + VARINT_BYTES_MAX);
// The length of a header is written as one byte.
const _: () = assert!(HEADER_BYTES_MAX < 0x80);

/// What the response headers of a stream contain besides the revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sender {
    pub cluster: ClusterId,
    /// The member that serves the stream.
    pub member: MemberId,
    /// The raft term as the member knows it now.
    pub term: Term,
}

impl Sender {
    /// Field 1 of a response at `revision`, tag and length included.
    pub(crate) fn header(&self, revision: Revision) -> HeaderBytes {
        let mut header = HeaderBytes { bytes: [0; HEADER_BYTES_MAX], len: 2 };
        header.number(1, self.cluster.0);
        header.number(2, self.member.0);
        header.number(3, revision.0.cast_unsigned());
        header.number(4, self.term.0);
        header.bytes[0] = 1 << 3 | LENGTH_DELIMITED;
        header.bytes[1] = u8::try_from(header.len - 2).expect("bounded by HEADER_BYTES_MAX");
        header
    }
}

/// An encoded header, without a heap allocation: one is made per revision sent.
#[derive(Clone, Copy)]
pub(crate) struct HeaderBytes {
    bytes: [u8; HEADER_BYTES_MAX],
    len: usize,
}

impl HeaderBytes {
    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    fn number(&mut self, field: u8, mut value: u64) {
        if value == 0 {
            return;
        }
        self.push(field << 3 | VARINT);
        while value >= 0x80 {
            self.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.push(value.to_le_bytes()[0]);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }
}

/// A response without events: the answer to a request, a cancellation or a progress notification.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Control<'a> {
    pub(crate) watch_id: i64,
    pub(crate) created: bool,
    pub(crate) canceled: bool,
    pub(crate) compact_revision: Revision,
    pub(crate) cancel_reason: &'a str,
}

impl Control<'_> {
    pub(crate) fn write(&self, header: &HeaderBytes, out: &mut Vec<u8>) {
        out.extend_from_slice(header.as_slice());
        int_field(out, 2, self.watch_id);
        int_field(out, 3, i64::from(self.created));
        int_field(out, 4, i64::from(self.canceled));
        int_field(out, 5, self.compact_revision.0);
        if !self.cancel_reason.is_empty() {
            bytes_field(out, 6, self.cancel_reason.as_bytes());
        }
    }
}

/// Writes what comes before the events of a response.
pub(crate) fn write_events_head(
    header: &HeaderBytes,
    watch_id: i64,
    fragment: bool,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(header.as_slice());
    int_field(out, 2, watch_id);
    int_field(out, 7, i64::from(fragment));
}

/// The size of what [`write_events_head`] writes.
pub(crate) fn events_head_bytes(header: &HeaderBytes, watch_id: i64, fragment: bool) -> usize {
    let id = if watch_id == 0 { 0 } else { 1 + encoded_len_varint(watch_id.cast_unsigned()) };
    header.as_slice().len() + id + if fragment { 2 } else { 0 }
}

/// One event as an element of field 11. Its values are copied only into the response.
pub(crate) struct WireEvent<'a> {
    record: &'a Record,
    previous: Option<&'a Record>,
    kv_bytes: usize,
    body_bytes: usize,
}

impl<'a> WireEvent<'a> {
    pub(crate) fn new(record: &'a Record, previous: Option<&'a Record>) -> WireEvent<'a> {
        let mut kv_bytes = wire_bytes(record);
        let mut body_bytes = previous.map_or(0, |previous| field_bytes(wire_bytes(previous)));
        if !record.is_put() {
            kv_bytes += 1 + encoded_len_varint(record.revision().0.cast_unsigned());
            body_bytes += 2;
        }
        WireEvent { record, previous, kv_bytes, body_bytes: body_bytes + field_bytes(kv_bytes) }
    }

    /// [`WireEvent::wire_bytes`] if only the size of the previous version is known.
    pub(crate) fn wire_bytes_with(record: &Record, previous_bytes: Option<usize>) -> usize {
        field_bytes(WireEvent::new(record, None).body_bytes + previous_bytes.map_or(0, field_bytes))
    }

    /// The size of what [`WireEvent::write`] writes, tag and length included.
    pub(crate) fn wire_bytes(&self) -> usize {
        field_bytes(self.body_bytes)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        field_head(out, 11, self.body_bytes);
        let start = out.len();
        if !self.record.is_put() {
            int_field(out, 1, 1);
        }
        field_head(out, 2, self.kv_bytes);
        out.extend_from_slice(self.record.bytes());
        if !self.record.is_put() {
            int_field(out, 3, self.record.revision().0);
        }
        if let Some(previous) = self.previous {
            bytes_field(out, 3, previous.bytes());
        }
        assert_eq!(out.len() - start, self.body_bytes, "an event has the length that was computed");
    }
}

/// The size of a record with its value, even if that is on disk.
pub(crate) fn wire_bytes(record: &Record) -> usize {
    usize::try_from(record.wire_bytes()).expect("it has been in memory")
}

/// The size of a length-delimited field, for field numbers below 16.
fn field_bytes(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

/// Writes the field even if `value` is empty: an absent message is not an empty one.
fn bytes_field(out: &mut Vec<u8>, number: u8, value: &[u8]) {
    field_head(out, number, value.len());
    out.extend_from_slice(value);
}

fn field_head(out: &mut Vec<u8>, number: u8, len: usize) {
    out.push(number << 3 | LENGTH_DELIMITED);
    encode_varint(len as u64, out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_those_of_the_bytes_written() {
        for value in [0, 1, 127, 128, 16_383, 16_384, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            encode_varint(value, &mut out);
            assert_eq!(out.len(), encoded_len_varint(value), "{value}");
        }
        let sender = Sender {
            cluster: ClusterId(u64::MAX),
            member: MemberId(u64::MAX),
            term: Term(u64::MAX),
        };
        let header = sender.header(Revision(i64::MAX));
        for (watch_id, fragment) in [(0, false), (0, true), (-1, true), (300, false)] {
            let mut out = Vec::new();
            write_events_head(&header, watch_id, fragment, &mut out);
            assert_eq!(out.len(), events_head_bytes(&header, watch_id, fragment));
        }
    }
}
