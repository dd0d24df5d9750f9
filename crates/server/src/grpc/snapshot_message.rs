//! The message with a part of a snapshot, framed without a copy of its data.
//!
//! ```text
//! 0 length remaining_bytes, tag and length of blob │ data │ version
//! ```
//!
//! A copy would move page-aligned data by a few bytes, which takes a second for each gigabyte on some processors of AMD.

use bytes::{BufMut as _, Bytes, BytesMut};
use metastore_proto::etcdserverpb::SnapshotResponse;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::api::SnapshotPart;

/// The number of the field `blob`.
const BLOB: u32 = 3;

/// The bytes of one `SnapshotResponse` behind its prefix, in three pieces.
pub(super) fn pieces(part: SnapshotPart, version: &str) -> [Bytes; 3] {
    let SnapshotPart { bytes: data, remaining_bytes } = part;
    let mut before = SnapshotResponse { remaining_bytes, ..Default::default() }.encode_to_vec();
    encode_key(BLOB, WireType::LengthDelimited, &mut before);
    encode_varint(data.len() as u64, &mut before);
    let after = SnapshotResponse { version: version.to_owned(), ..Default::default() };
    let after = after.encode_to_vec();
    let mut head = BytesMut::new();
    head.put_u8(0);
    head.put_u32(u32::try_from(before.len() + data.len() + after.len()).expect("a part is small"));
    head.extend_from_slice(&before);
    [head.freeze(), data, after.into()]
}

#[test]
fn the_pieces_are_the_framed_message() {
    for (bytes, remaining_bytes) in [(32, 0), (32 << 10, 1 << 33)] {
        let blob = Bytes::from(vec![7; bytes]);
        let part = SnapshotPart { bytes: blob.clone(), remaining_bytes };
        let version = "3.7.0".to_owned();
        let whole = SnapshotResponse { header: None, remaining_bytes, blob, version };
        assert_eq!(pieces(part, "3.7.0").concat(), super::body::frame(&whole));
    }
}
