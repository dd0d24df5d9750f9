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
//!
//! The list of a user who has exceeded the rate for lists is sent in chunks as well, even if it is small, and with a pause after each.
//! The requests of other users are served during these pauses.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec::IntoIter;

use api::memory_budget::{MemoryBudget, ResponseReservation};
use api::{Api, Caller, EtcdError};
use bytes::{BufMut, Bytes, BytesMut};
use metastore_proto::server::etcdserverpb::RangeResponse;
use prost::Message;
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;

use super::body::{GrpcBody, frame, hold};
use super::fair_stream::FairStream;
use super::idle_timeout::IdleTimeoutStream;
use super::limits::{
    CHUNK_BYTES, PACED_CHUNK_BYTES_MIN, PACED_CHUNK_INTERVAL, PREFIX_BYTES, WHOLE_RESPONSE_BYTES,
};

/// No client takes a larger message, and etcd sends none.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The pace for sending a list of a user who has exceeded the rate for lists.
pub(super) struct SendPace {
    chunk_bytes: usize,
    memory: MemoryBudget,
}

impl SendPace {
    /// `None` if the list did not pause while it was read. Otherwise it is sent at twice the rate of the flag, within the limits on
    /// the size of a chunk.
    pub(super) fn of(api: &Api, caller: &Caller) -> Option<SendPace> {
        if !caller.notes.has_paused() {
            return None;
        }
        let bytes_per_ms = api.config().limits.user_list_rate?.get() / 1000;
        let chunk_bytes = usize::try_from(2 * bytes_per_ms).unwrap_or(usize::MAX);
        let chunk_bytes = chunk_bytes.clamp(PACED_CHUNK_BYTES_MIN, WHOLE_RESPONSE_BYTES);
        Some(SendPace { chunk_bytes, memory: caller.connection.memory.clone() })
    }
}

/// The body with this list, whole if it is small and has no pace. The memory of its values is held until they have been sent, or the
/// client has not read for `unread_max`.
pub(super) fn body(
    list: RangeResponse,
    memory: Option<ResponseReservation>,
    pace: Option<SendPace>,
    unread_max: Duration,
) -> Result<GrpcBody, Status> {
    let bytes = list.kvs.iter().map(Bytes::len).sum::<usize>();
    if bytes <= pace.as_ref().map_or(WHOLE_RESPONSE_BYTES, |pace| pace.chunk_bytes) {
        return Ok(GrpcBody::message(&list));
    }
    check_size(list.encoded_len())?;
    let Some(pace) = pace else {
        let chunks = FairStream::new(Chunks::new(list, memory, CHUNK_BYTES));
        return Ok(GrpcBody::stream(IdleTimeoutStream::new(chunks, unread_max)));
    };
    // A chunk is encoded after its pause, so it takes no memory during it.
    let chunks = Chunks::new(list, memory, pace.chunk_bytes).throttle(PACED_CHUNK_INTERVAL);
    if bytes > WHOLE_RESPONSE_BYTES {
        return Ok(GrpcBody::stream(IdleTimeoutStream::new(chunks, unread_max)));
    }
    // As without a pace, a small list counts as memory of its request, and is not refused half way.
    let reservation = Arc::new(pace.memory.hold(bytes as u64)?);
    Ok(GrpcBody::charged_stream(
        chunks.map(move |chunk| Ok(hold(chunk?, Arc::clone(&reservation)))),
    ))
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
    api: &Api,
    message: impl Message + 'static,
    refusal: EtcdError,
) -> Result<GrpcBody, Status> {
    let bytes = message.encoded_len();
    if bytes <= WHOLE_RESPONSE_BYTES {
        return Ok(GrpcBody::message(&message));
    }
    check_size(bytes)?;
    let memory = api.hold_answer(bytes as u64).map_err(|_| refusal)?;
    let encoded = tokio::task::spawn_blocking(move || frame(&message)).await;
    let mut rest = encoded.map_err(|_| Status::internal("etcdserver: request handler failed"))?;
    let chunks = std::iter::from_fn(move || {
        let _held = &memory;
        (!rest.is_empty()).then(|| Ok(rest.split_to(CHUNK_BYTES.min(rest.len()))))
    });
    let chunks = FairStream::new(tokio_stream::iter(chunks));
    Ok(GrpcBody::stream(IdleTimeoutStream::new(chunks, api.config().limits.unread_view)))
}

/// The bytes of one message.
struct Chunks {
    /// What comes before the keys and behind them.
    head: BytesMut,
    kvs: IntoIter<Bytes>,
    tail: RangeResponse,
    chunk_bytes: usize,
    is_over: bool,
    _memory: Option<ResponseReservation>,
}

impl Chunks {
    fn new(list: RangeResponse, memory: Option<ResponseReservation>, chunk_bytes: usize) -> Chunks {
        let length = u32::try_from(list.encoded_len()).expect("at most MESSAGE_BYTES_MAX");
        let RangeResponse { header, kvs, more, count } = list;
        let head_message = RangeResponse { header, ..RangeResponse::default() };
        let mut head = BytesMut::with_capacity(PREFIX_BYTES + head_message.encoded_len());
        head.put_u8(0);
        head.put_u32(length);
        head_message.encode(&mut head).expect("it grows");
        let tail = RangeResponse { more, count, ..RangeResponse::default() };
        Chunks { head, kvs: kvs.into_iter(), tail, chunk_bytes, is_over: false, _memory: memory }
    }

    fn next_chunk(&mut self) -> Bytes {
        let mut part = RangeResponse::default();
        let mut bytes = 0;
        while bytes < self.chunk_bytes {
            let Some(kv) = self.kvs.next() else {
                part = RangeResponse { kvs: part.kvs, ..std::mem::take(&mut self.tail) };
                self.is_over = true;
                break;
            };
            bytes += kv.len();
            part.kvs.push(kv);
        }
        let mut chunk = std::mem::take(&mut self.head);
        chunk.reserve(part.encoded_len());
        part.encode(&mut chunk).expect("there is room for all of it");
        chunk.freeze()
    }
}

impl Stream for Chunks {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready((!self.is_over).then(|| Ok(self.next_chunk())))
    }
}

#[cfg(test)]
mod tests {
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

    fn whole(list: &RangeResponse) -> Vec<u8> {
        let length = u32::try_from(list.encoded_len()).expect("small").to_be_bytes();
        [&[0], &length[..], &list.encode_to_vec()].concat()
    }

    #[test]
    fn chunks_join_to_the_message() {
        for (kv_bytes, count) in
            [(100, 0), (10, 3), (1000, 1000), (CHUNK_BYTES, 5), (CHUNK_BYTES + 1, 2)]
        {
            let list = list(kv_bytes, count);
            let mut chunks = Chunks::new(list.clone(), None, CHUNK_BYTES);
            let mut joined = Vec::new();
            while !chunks.is_over {
                let chunk = chunks.next_chunk();
                assert!(chunk.len() < 2 * CHUNK_BYTES + 100, "a chunk of {} bytes", chunk.len());
                joined.extend_from_slice(&chunk);
            }
            assert_eq!(joined, whole(&list), "{count} of {kv_bytes} bytes");
        }
    }

    #[tokio::test]
    async fn a_large_list_is_answered_in_several_chunks_and_succeeds() {
        let list = list(1000, 2 * WHOLE_RESPONSE_BYTES / 1000);
        let mut body =
            body(list.clone(), None, None, Duration::from_secs(60)).expect("not too large");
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
        let status = body(list, None, None, Duration::from_secs(60)).err().expect("it is refused");
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        let text = "grpc: trying to send message larger than max (2214592677 vs. 2147483647)";
        assert_eq!(status.message(), text);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paced_list_pauses_between_its_chunks_and_is_charged_until_the_last_one_has_left() {
        let kvs = vec![Bytes::from(vec![7; 10_000]); 40];
        let list = RangeResponse { kvs, count: 40, ..RangeResponse::default() };
        let memory = MemoryBudget::default();
        let pace = SendPace { chunk_bytes: 50_000, memory: memory.clone() };
        let body = body(list.clone(), None, Some(pace), Duration::MAX).expect("there is memory");
        let begun = tokio::time::Instant::now();
        let chunks = body.into_data_stream().map(|Ok(chunk)| chunk);
        let mut chunks: Vec<Bytes> = chunks.collect().await;
        assert_eq!(chunks.concat(), frame(&list));
        assert!(begun.elapsed() >= 8 * PACED_CHUNK_INTERVAL && chunks.len() >= 8);
        let last = chunks.pop();
        drop(chunks);
        assert_eq!(memory.taken_bytes(), 400_000);
        drop(last);
        assert_eq!(memory.taken_bytes(), 0);
    }
}
