//! A large read in several messages, in constant memory.
//!
//! ```text
//! list ─▶ chunk ─▶ message          header, more and count: only in the last
//!         chunk ─▶ message          message, together with the last keys
//!         end ───▶ last message
//! ```
//!
//! Nothing is read ahead of what the client takes. No message of a list with keys is empty, because
//! that would be mistaken for the end of a page.

use api::List;
use bytes::Bytes;
use futures_util::stream::try_unfold;
use member::handle::Header;
use metastore_proto::server::etcdserverpb::{RangeResponse, RangeStreamResponse};
use state::mvcc::range::RangeChunk;
use tokio_stream::Stream;
use tonic::Status;

use super::body::frame;
use super::fair_stream::STREAM_CHUNK_BYTES;
use super::response;

/// Bytes of the first message of a range stream: small, so that the client can start early.
const STREAM_FIRST_CHUNK_BYTES: usize = 16 << 10;

/// The messages of one read, framed.
pub(super) fn messages(list: List) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    try_unfold((Some(list), STREAM_FIRST_CHUNK_BYTES), async |(list, bytes_max)| {
        let Some(mut list) = list else { return Ok(None) };
        loop {
            let chunk = list.next(bytes_max).await?;
            let is_last = chunk.end.is_some();
            if let Some(message) = message(chunk, list.header()) {
                let message = RangeStreamResponse { range_response: Some(message) };
                let rest = ((!is_last).then_some(list), STREAM_CHUNK_BYTES);
                return Ok(Some((frame(&message), rest)));
            }
            // A step is all that this thread gives one stream before it serves others.
            tokio::task::yield_now().await;
        }
    })
}

fn message(RangeChunk { kvs, end }: RangeChunk, header: Header) -> Option<RangeResponse> {
    let Some(totals) = end else {
        return (!kvs.is_empty()).then(|| RangeResponse { kvs, ..RangeResponse::default() });
    };

    let header = response::header(header.at(totals.revision));
    Some(RangeResponse { header, kvs, more: totals.more, count: totals.count })
}

#[cfg(test)]
mod tests {
    use state::Revision;
    use state::outcome::RangeOutcome;

    use super::*;

    /// The number of keys, the revision and the count in the message for a chunk.
    fn sent(keys: usize, count: Option<i64>) -> Option<(usize, Option<i64>, i64)> {
        let totals = |count| RangeOutcome { revision: Revision(7), count, ..Default::default() };
        let chunk = RangeChunk { kvs: vec![Bytes::new(); keys], end: count.map(totals) };
        let header = Header { cluster_id: 1, member_id: 2, revision: 9, raft_term: 3 };

        message(chunk, header).map(|it| (it.kvs.len(), it.header.map(|it| it.revision), it.count))
    }

    #[test]
    fn only_the_last_message_has_the_header_and_the_count() {
        assert_eq!(sent(2, None), Some((2, None, 0)));
        assert_eq!(sent(2, Some(4)), Some((2, Some(7), 4)));
    }

    #[test]
    fn a_chunk_without_keys_is_sent_only_as_the_last_one() {
        assert_eq!(sent(0, None), None);
        assert_eq!(sent(0, Some(0)), Some((0, Some(7), 0)));
    }
}
