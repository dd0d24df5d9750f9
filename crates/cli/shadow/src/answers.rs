//! Reduces an answer to what must be equal in both clusters.

use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::response_op::Response;
use prost::{DecodeError, Message};

/// The first byte of an answer with a header: field 1, followed by its length.
const HEADER_TAG: u8 = 0x0a;

/// An answer without its headers, which name the member, and without the time that is left to a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The hash of the content, so that large answers need no memory while they wait.
    Content(u64),
    NoLease,
    /// The text of the error.
    Refused(String),
}

impl Answer {
    pub(super) fn of(method: Method, response: Bytes) -> Result<Answer, DecodeError> {
        Ok(match method {
            Method::Range | Method::RangeStream => {
                Answer::of_message(&pb::RangeResponse { header: None, ..range(method, response)? })
            }
            Method::Txn => Answer::of_txn(pb::TxnResponse::decode(response)?),
            Method::Watch => {
                let events = pb::WatchResponse::decode(response)?.events;
                Answer::of_message(&pb::WatchResponse { events, ..Default::default() })
            }
            Method::LeaseKeepAlive => {
                Answer::of_lease(pb::LeaseKeepAliveResponse::decode(response)?.ttl)
            }
            // The keys of a lease are not read at the revision in the header.
            Method::LeaseTimeToLive => {
                Answer::of_lease(pb::LeaseTimeToLiveResponse::decode(response)?.granted_ttl)
            }
            _ => Answer::of_bytes(without_header(&response)?),
        })
    }

    pub(super) fn of_txn(mut response: pb::TxnResponse) -> Answer {
        remove_headers(&mut response);
        Answer::of_message(&response)
    }

    fn of_lease(ttl: i64) -> Answer {
        if ttl > 0 { Answer::of_bytes(&ttl.to_be_bytes()) } else { Answer::NoLease }
    }

    fn of_message(message: &impl Message) -> Answer {
        Answer::of_bytes(&message.encode_to_vec())
    }

    fn of_bytes(bytes: &[u8]) -> Answer {
        let mut hasher = DefaultHasher::new();
        hasher.write(bytes);
        Answer::Content(hasher.finish())
    }
}

/// The revision in the header of an answer.
pub(super) fn revision(method: Method, response: Bytes) -> Result<i64, DecodeError> {
    let header = match method {
        Method::RangeStream => range(method, response)?.header,
        // This message has only a header, so the other fields are skipped.
        _ => pb::CompactionResponse::decode(response)?.header,
    };
    Ok(header.map_or(0, |header| header.revision))
}

fn range(method: Method, response: Bytes) -> Result<pb::RangeResponse, DecodeError> {
    match method {
        Method::RangeStream => {
            Ok(pb::RangeStreamResponse::decode(response)?.range_response.unwrap_or_default())
        }
        _ => pb::RangeResponse::decode(response),
    }
}

fn without_header(response: &[u8]) -> Result<&[u8], DecodeError> {
    let Some((&HEADER_TAG, mut rest)) = response.split_first() else { return Ok(response) };
    let length = prost::decode_length_delimiter(&mut rest)?;
    Ok(rest.get(length..).unwrap_or_default())
}

fn remove_headers(txn: &mut pb::TxnResponse) {
    txn.header = None;
    for response in txn.responses.iter_mut().filter_map(|op| op.response.as_mut()) {
        match response {
            Response::ResponseRange(range) => range.header = None,
            Response::ResponsePut(put) => put.header = None,
            Response::ResponseDeleteRange(delete) => delete.header = None,
            Response::ResponseTxn(inner) => remove_headers(inner),
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::mvccpb::KeyValue;

    use super::*;

    fn header(member_id: u64) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { member_id, ..pb::ResponseHeader::default() })
    }

    /// `response` gets the id of a member and a number for the content.
    fn check<M: Message>(method: Method, response: impl Fn(u64, i64) -> M) {
        let answer = |member, content| {
            Answer::of(method, response(member, content).encode_to_vec().into()).expect("a message")
        };
        assert_eq!(answer(1, 5), answer(300, 5), "{method:?}");
        assert_ne!(answer(1, 5), answer(1, 6), "{method:?}");
    }

    #[test]
    fn answers_differ_by_their_content_and_not_by_their_member() {
        let range = |member, count| pb::RangeResponse {
            header: header(member),
            count,
            ..Default::default()
        };
        check(Method::Range, range);
        check(Method::RangeStream, |member, count| pb::RangeStreamResponse {
            range_response: Some(range(member, count)),
        });
        check(Method::Txn, |member, version| {
            let prev_kv = Some(KeyValue { version, ..KeyValue::default() });
            let put = Response::ResponsePut(pb::PutResponse { header: header(member), prev_kv });
            let responses = vec![pb::ResponseOp { response: Some(put) }];
            pb::TxnResponse { header: header(member), succeeded: true, responses }
        });
        check(Method::LeaseGrant, |member, ttl| pb::LeaseGrantResponse {
            header: header(member),
            ttl,
            ..Default::default()
        });
        check(Method::LeaseTimeToLive, |member, granted_ttl| pb::LeaseTimeToLiveResponse {
            ttl: member.cast_signed(),
            granted_ttl,
            ..Default::default()
        });
    }
}
