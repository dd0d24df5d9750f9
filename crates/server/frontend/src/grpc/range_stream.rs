//! A large read in several messages, in constant memory.
//!
//! ```text
//! list ─▶ chunk ─▶ held back ─▶ message          header, more and count: only in the last
//!         chunk ─▶ held back ─▶ message          message, together with the last keys
//!         end ───────────────▶ last message
//! ```
//!
//! Nothing is read ahead of what the client takes but the one chunk held back: an empty last message would be
//! mistaken for the end of a page.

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
    try_unfold((Some(list), Messages::default()), async |(list, mut messages)| {
        let Some(mut list) = list else { return Ok(None) };
        loop {
            let bytes_max =
                if messages.has_begun { STREAM_CHUNK_BYTES } else { STREAM_FIRST_CHUNK_BYTES };
            let chunk = list.next(bytes_max).await?;
            let is_last = chunk.end.is_some();
            if let Some(message) = messages.next(chunk, list.header()) {
                let message = RangeStreamResponse { range_response: Some(message) };
                return Ok(Some((frame(&message), ((!is_last).then_some(list), messages))));
            }
            // A step is all that this thread gives one stream before it serves others.
            tokio::task::yield_now().await;
        }
    })
}

/// Makes messages of chunks.
#[derive(Default)]
struct Messages {
    held: Vec<Bytes>,
    /// A message has gone out or is held back.
    has_begun: bool,
}

impl Messages {
    fn next(&mut self, mut chunk: RangeChunk, header: Header) -> Option<RangeResponse> {
        if let Some(outcome) = chunk.end {
            let mut kvs = std::mem::take(&mut self.held);
            kvs.append(&mut chunk.kvs);
            let header = response::header(header.at(outcome.revision));
            return Some(RangeResponse { header, kvs, more: outcome.more, count: outcome.count });
        }
        if chunk.kvs.is_empty() {
            return None;
        }
        self.has_begun = true;
        let kvs = std::mem::replace(&mut self.held, chunk.kvs);
        (!kvs.is_empty()).then(|| RangeResponse { kvs, ..RangeResponse::default() })
    }
}

#[cfg(test)]
mod tests {
    use state::Revision;
    use state::outcome::RangeOutcome;

    use super::*;

    fn chunk(keys: &[&'static str]) -> RangeChunk {
        let kvs = keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect();
        RangeChunk { kvs, end: None }
    }

    fn last(keys: &[&'static str], count: i64) -> RangeChunk {
        let end = RangeOutcome { revision: Revision(7), count, ..RangeOutcome::default() };
        RangeChunk { end: Some(end), ..chunk(keys) }
    }

    /// Per message its keys and, if it is the last, the count.
    fn sent(chunks: Vec<RangeChunk>) -> Vec<(Vec<Bytes>, Option<i64>)> {
        let header = Header { cluster_id: 1, member_id: 2, revision: 9, raft_term: 3 };
        let mut messages = Messages::default();
        let messages = chunks.into_iter().filter_map(|chunk| messages.next(chunk, header));
        let shown = messages.map(|message| match message.header {
            Some(header) => {
                assert_eq!(header.revision, 7);
                (message.kvs, Some(message.count))
            }
            None => {
                assert_eq!((message.more, message.count), (false, 0));
                (message.kvs, None)
            }
        });
        shown.collect()
    }

    fn keys(keys: &[&'static str], count: Option<i64>) -> (Vec<Bytes>, Option<i64>) {
        (chunk(keys).kvs, count)
    }

    #[test]
    fn the_last_message_has_the_last_keys_and_the_count() {
        let all = sent(vec![chunk(&["a", "b"]), chunk(&["c"]), last(&["d"], 4)]);
        assert_eq!(all, [keys(&["a", "b"], None), keys(&["c", "d"], Some(4))]);
    }

    #[test]
    fn an_end_without_keys_joins_the_message_before_it() {
        let all = sent(vec![chunk(&["a"]), chunk(&[]), chunk(&["b"]), last(&[], 2)]);
        assert_eq!(all, [keys(&["a"], None), keys(&["b"], Some(2))]);
    }

    #[test]
    fn nothing_found_is_one_message() {
        assert_eq!(sent(vec![chunk(&[]), last(&[], 0)]), [keys(&[], Some(0))]);
    }
}
