//! A response with key-values, sent in [pieces](KeyspaceApi::pieces) if it is large.
//!
//! The answer to a unary read is one message, a gigabyte of it if that is what was asked for.
//!
//! ```text
//! DATA | 0 length | DATA | header kv kv … | DATA | kv kv more count |  ─▶ trailers
//! ```

use std::mem::take;

use api::{Caller, KeyspaceApi, LargeMessage, MESSAGE_BYTES_MAX, Unread, WHOLE_LIST_BYTES};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _};
use metastore_proto::server::etcdserverpb::response_op::Response;
use metastore_proto::server::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse,
};
use prost::Message;
use tonic::Status;

use super::body::{GrpcBody, prefix};
use super::fair_stream::FairStream;
use super::idle_timeout::IdleTimeoutStream;

/// The body with the response that was made of a [`PartialReply`](api::PartialReply).
pub(super) async fn body(
    api: &KeyspaceApi,
    caller: &Caller,
    response: impl ListResponse,
    unread: Unread,
) -> Result<GrpcBody, Status> {
    if !unread.has_gaps() && response.is_small() {
        return Ok(GrpcBody::message(&response));
    }
    in_pieces(api, caller, response.into_large(), unread).await
}

fn in_pieces<'a>(
    api: &'a KeyspaceApi,
    caller: &'a Caller,
    message: LargeMessage,
    unread: Unread,
) -> BoxFuture<'a, Result<GrpcBody, Status>> {
    Box::pin(async move {
        let head = tokio_stream::once(Ok(head(&message)?));
        let pieces = FairStream::new(api.pieces(caller, message, unread).await?.err_into(), None);

        let unread_max = api.config().limits.unread_view;
        Ok(GrpcBody::stream(IdleTimeoutStream::new(head.chain(pieces), unread_max)))
    })
}

/// The prefix of a message, unless no client would accept that.
fn head(message: &LargeMessage) -> Result<Bytes, Status> {
    let bytes = message.encoded_len();
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(Bytes::copy_from_slice(&prefix(bytes)));
    }
    Err(Status::resource_exhausted(format!(
        "grpc: trying to send message larger than max ({bytes} vs. {MESSAGE_BYTES_MAX})"
    )))
}

/// A response with key-values. The numbers below are those of its fields in etcd's `rpc.proto`.
pub(super) trait ListResponse: Message {
    fn into_large(self) -> LargeMessage;

    fn is_small(&self) -> bool {
        self.encoded_len() <= WHOLE_LIST_BYTES
    }
}

impl ListResponse for RangeResponse {
    fn into_large(mut self) -> LargeMessage {
        let head = RangeResponse { header: self.header.take(), ..RangeResponse::default() };
        LargeMessage::default().fields(&head).kvs(2, take(&mut self.kvs)).fields(&self)
    }

    fn is_small(&self) -> bool {
        self.kvs.iter().map(Bytes::len).sum::<usize>() <= WHOLE_LIST_BYTES
    }
}

impl ListResponse for PutResponse {
    fn into_large(mut self) -> LargeMessage {
        let previous = Some(take(&mut self.prev_kv)).filter(|kv| !kv.is_empty());
        LargeMessage::default().fields(&self).kvs(2, previous.into_iter().collect())
    }
}

impl ListResponse for DeleteRangeResponse {
    fn into_large(mut self) -> LargeMessage {
        let previous = take(&mut self.prev_kvs);
        LargeMessage::default().fields(&self).kvs(3, previous)
    }
}

impl ListResponse for TxnResponse {
    fn into_large(mut self) -> LargeMessage {
        let steps = take(&mut self.responses).into_iter().filter_map(|step| step.response);

        steps.fold(LargeMessage::default().fields(&self), |message, step| {
            let (field, response) = match step {
                Response::ResponseRange(range) => (1, range.into_large()),
                Response::ResponsePut(put) => (2, put.into_large()),
                Response::ResponseDeleteRange(delete) => (3, delete.into_large()),
                Response::ResponseTxn(inner) => (4, inner.into_large()),
            };
            message.nested(3, LargeMessage::default().nested(field, response))
        })
    }
}

#[test]
fn a_message_that_no_client_takes_is_refused_as_by_every_grpc_server() {
    // The same bytes over and over: so that the test is small and its list is not.
    let kv = Bytes::from(vec![0; 64 << 20]);
    let list = RangeResponse { kvs: vec![kv; 33], ..RangeResponse::default() };
    let status = head(&list.into_large()).expect_err("it is refused");
    assert_eq!(status.code(), tonic::Code::ResourceExhausted);
    let text = "grpc: trying to send message larger than max (2214592677 vs. 2147483647)";
    assert_eq!(status.message(), text);
}
