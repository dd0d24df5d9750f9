//! The message with a part of a snapshot, framed without a copy of its data.
//!
//! ```text
//! 0 length remaining_bytes, tag and length of blob │ data │ version
//! ```
//!
//! A copy would move page-aligned data by a few bytes, which takes a second for each gigabyte on some processors of AMD.

use api::SnapshotPart;
use api::limits::memory_budget::MemoryBudget;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use metastore_proto::etcdserverpb::SnapshotResponse;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use tonic::Status;

use super::body::{GrpcBody, charge, prefix};

/// The number of the field `blob`.
const BLOB: u32 = 3;

/// The body with these parts. An error ends it between two messages, and never between their pieces.
pub(super) fn body(
    parts: impl Stream<Item = Result<SnapshotPart, Status>> + Send + 'static,
    version: String,
    memory: MemoryBudget,
) -> GrpcBody {
    let messages = parts.map(move |part| {
        let [head, data, tail] = pieces(part?, &version);
        Ok::<_, Status>(stream::iter([head, charge(&memory, data)?, tail].map(Ok)))
    });
    GrpcBody::stream(messages.try_flatten())
}

/// The bytes of one `SnapshotResponse` with its gRPC prefix, in three pieces.
fn pieces(part: SnapshotPart, version: &str) -> [Bytes; 3] {
    let SnapshotPart { bytes: data, remaining_bytes } = part;
    let mut before = SnapshotResponse { remaining_bytes, ..Default::default() }.encode_to_vec();
    encode_key(BLOB, WireType::LengthDelimited, &mut before);
    encode_varint(data.len() as u64, &mut before);
    let after = SnapshotResponse { version: version.to_owned(), ..Default::default() };
    let after = after.encode_to_vec();
    let head = [&prefix(before.len() + data.len() + after.len())[..], &before].concat();
    [head.into(), data, after.into()]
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

#[tokio::test]
async fn a_client_that_leaves_too_much_unread_gets_whole_messages_and_an_error() {
    use http_body_util::BodyExt as _;

    let memory = MemoryBudget::default();
    memory.admission().streams.set_max(1 << 20);
    let part = SnapshotPart { bytes: vec![7; 32 << 10].into(), remaining_bytes: 1 };
    let message_bytes = pieces(part.clone(), "3.7.0").concat().len();
    let mut body = body(stream::repeat(Ok(part)).take(100), "3.7.0".to_owned(), memory.clone());
    body.charge_stream(&memory);
    let unread = body.collect().await.expect("it cannot fail");
    let status = Status::from_header_map(unread.trailers().expect("trailers")).expect("a status");
    assert_eq!(status.code(), tonic::Code::Unavailable);
    assert_eq!(unread.to_bytes().len() % message_bytes, 0);
}
