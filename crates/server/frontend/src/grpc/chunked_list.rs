//! A large list, sent in chunks.
//!
//! The answer to a unary read is one message, a gigabyte of it if that is what was asked for. Encoded at
//! once it would take its memory a second time, and the thread of its connection for as long as that
//! takes. Here it leaves in chunks that are encoded when the connection has room for them; what has
//! left is dropped, and between two chunks other connections are served.
//!
//! ```text
//! DATA | 0 length header kv kv … | DATA | kv kv kv … | DATA | kv kv more count |  ─▶ trailers
//! ```
//!
//! To the client it is the same message: protobuf joins messages by joining their bytes.

use std::time::Duration;

use admission::Reservation;
use admission::holds::Held;
use api::{EtcdError, KeyspaceApi, WHOLE_LIST_BYTES};
use bytes::Bytes;
use metastore_proto::server::etcdserverpb::RangeResponse;
use prost::Message;
use tonic::Status;

use super::body::{GrpcBody, frame, prefix};
use super::fair_stream::{FairStream, STREAM_CHUNK_BYTES};
use super::idle_timeout::IdleTimeoutStream;

/// No client takes a larger message, and etcd sends none.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The unsent part of a list.
type Chunks = Box<dyn Iterator<Item = Bytes> + Send>;

/// The body with this list, whole if it is small. `keep` makes a hold of a large one.
pub(super) fn body(
    list: RangeResponse,
    memory: Option<Reservation>,
    unread_max: Duration,
    keep: impl FnOnce(Chunks) -> Held<Chunks>,
) -> Result<GrpcBody, Status> {
    if list.kvs.iter().map(Bytes::len).sum::<usize>() <= WHOLE_LIST_BYTES {
        return Ok(GrpcBody::message(&list));
    }
    check_size(list.encoded_len())?;
    let chunks = keep(Box::new(chunks(list)));
    let next = move || chunks.with(Iterator::next).map_err(EtcdError::from).transpose();
    Ok(chunked(std::iter::from_fn(next), memory, unread_max))
}

/// Refuses a message that no client accepts.
fn check_size(bytes: usize) -> Result<(), Status> {
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    Err(Status::resource_exhausted(format!(
        "grpc: trying to send message larger than max ({bytes} vs. {MESSAGE_BYTES_MAX})"
    )))
}

/// The body with a message that may contain many key-values. A large one is encoded on another thread, because that
/// would delay the other connections of this one, and sent in chunks. If there is no memory for it, the client gets `refusal`.
pub(super) async fn message(
    api: &KeyspaceApi,
    message: impl Message + 'static,
    refusal: EtcdError,
) -> Result<GrpcBody, Status> {
    let bytes = message.encoded_len();
    if bytes <= WHOLE_LIST_BYTES {
        return Ok(GrpcBody::message(&message));
    }
    check_size(bytes)?;
    let memory = api.hold_answer(bytes as u64).map_err(|_| refusal)?;
    let encoded = tokio::task::spawn_blocking(move || frame(&message)).await;
    let encoded = encoded.map_err(|_| Status::internal("etcdserver: request handler failed"))?;
    Ok(chunked(split(encoded), Some(memory), api.config().limits.unread_view))
}

/// The chunks of an encoded message. Their type does not depend on the type of the message.
fn split(mut rest: Bytes) -> impl Iterator<Item = Result<Bytes, EtcdError>> {
    let next =
        move || (!rest.is_empty()).then(|| rest.split_to(STREAM_CHUNK_BYTES.min(rest.len())));
    std::iter::from_fn(next).map(Ok)
}

/// The bytes of one message.
fn chunks(list: RangeResponse) -> impl Iterator<Item = Bytes> {
    let mut chunk = prefix(list.encoded_len()).to_vec();
    let RangeResponse { mut header, kvs, more, count } = list;
    let (mut kvs, mut is_over) = (kvs.into_iter(), false);
    std::iter::from_fn(move || {
        if is_over {
            return None;
        }
        let mut part = RangeResponse { header: header.take(), ..RangeResponse::default() };
        let mut bytes = 0;
        while bytes < STREAM_CHUNK_BYTES && !is_over {
            match kvs.next() {
                Some(kv) => {
                    bytes += kv.len();
                    part.kvs.push(kv);
                }
                None => (part.more, part.count, is_over) = (more, count, true),
            }
        }
        chunk.reserve_exact(part.encoded_len());
        part.encode(&mut chunk).expect("there is room for all of it");
        Some(std::mem::take(&mut chunk).into())
    })
}

/// A body that holds `memory` until its chunks have been sent, or the client has not read for `unread_max`.
fn chunked(
    chunks: impl Iterator<Item = Result<Bytes, EtcdError>> + Send + 'static,
    memory: Option<Reservation>,
    unread_max: Duration,
) -> GrpcBody {
    let chunks = futures_util::stream::iter(chunks.map(move |chunk| {
        let _held = &memory;
        chunk.map_err(Status::from)
    }));
    GrpcBody::stream(IdleTimeoutStream::new(FairStream::new(chunks, None), unread_max))
}

#[cfg(test)]
mod tests {
    use admission::holds::{Hold, Holds, Owner};
    use http_body_util::BodyExt;
    use metastore_proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn list(kv_bytes: usize, count: usize) -> RangeResponse {
        let kv =
            |number: usize| Bytes::from(vec![u8::try_from(number % 251).expect("small"); kv_bytes]);
        RangeResponse {
            header: Some(ResponseHeader { revision: 7, ..ResponseHeader::default() }),
            kvs: (0..count).map(kv).collect(),
            more: true,
            count: 123_456,
        }
    }

    fn keep(chunks: Chunks) -> Held<Chunks> {
        let (owner, keyspace) = (Owner::Client, state::KeyspaceId::DEFAULT);
        Holds::default().keep(Hold { owner, keyspace, revision: None, view_bytes: 0 }, chunks)
    }

    fn whole(list: &RangeResponse) -> Vec<u8> {
        let length = u32::try_from(list.encoded_len()).expect("small").to_be_bytes();
        [&[0], &length[..], &list.encode_to_vec()].concat()
    }

    #[test]
    fn chunks_join_to_the_message() {
        for (kv_bytes, count) in
            [(100, 0), (10, 3), (1000, 1000), (STREAM_CHUNK_BYTES, 5), (STREAM_CHUNK_BYTES + 1, 2)]
        {
            let list = list(kv_bytes, count);
            let mut joined = Vec::new();
            for chunk in chunks(list.clone()) {
                assert!(
                    chunk.len() < 2 * STREAM_CHUNK_BYTES + 100,
                    "a chunk of {} bytes",
                    chunk.len()
                );
                joined.extend_from_slice(&chunk);
            }
            assert_eq!(joined, whole(&list), "{count} of {kv_bytes} bytes");
        }
    }

    #[tokio::test]
    async fn a_large_list_is_answered_in_several_chunks_and_succeeds() {
        let list = list(1000, 2 * WHOLE_LIST_BYTES / 1000);
        let mut body =
            body(list.clone(), None, Duration::from_secs(60), keep).expect("not too large");
        let (mut joined, mut chunks_count) = (Vec::new(), 0);
        let trailers = loop {
            let frame = body.frame().await.expect("no end yet").expect("no failure");
            match frame.into_data() {
                Ok(chunk) => joined.extend_from_slice(&chunk),
                Err(frame) => break frame.into_trailers().expect("trailers"),
            }
            chunks_count += 1;
        };
        assert!(chunks_count >= 8, "{chunks_count} chunks");
        assert_eq!(joined, whole(&list));
        assert_eq!(Status::from_header_map(&trailers).expect("a status").code(), tonic::Code::Ok);
    }

    #[test]
    fn a_message_that_no_client_takes_is_refused_as_by_every_grpc_server() {
        // The same bytes over and over: so that the test is small and its list is not.
        let kv = Bytes::from(vec![0; 64 << 20]);
        let list = RangeResponse { kvs: vec![kv; 33], ..RangeResponse::default() };
        let status = body(list, None, Duration::from_secs(60), keep).err().expect("it is refused");
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        let text = "grpc: trying to send message larger than max (2214592677 vs. 2147483647)";
        assert_eq!(status.message(), text);
    }
}
