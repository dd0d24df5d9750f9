//! `etcdserverpb.KV`.

use api::{EtcdError, PartialReply};
use metastore_proto::etcdserverpb as pb;

use super::body::GrpcBody;
use super::shutdown_stream::ShutdownStream;
use super::{Call, ResponseFuture, chunked_list, message, pausing_stream, range_stream, response};

impl Call<'_> {
    pub(super) fn kv(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "Range" => self.hot_unary(async |api, caller, request: pb::RangeRequest| {
                if api.is_learner() && !request.serializable {
                    return Err(EtcdError::NotSupportedForLearner.into());
                }
                let PartialReply { reply, unread } = api.range_partly(&caller, request).await?;
                chunked_list::body(&api, &caller, response::range(reply), unread).await
            }),
            "RangeStream" => self.range_stream(),
            "Put" => self.hot_unary(async |api, caller, request| {
                message(response::put(api.put(&caller, request).await?))
            }),
            "DeleteRange" => self.hot_unary(async |api, caller, request| {
                let PartialReply { reply, unread } =
                    api.delete_range_partly(&caller, request).await?;
                chunked_list::body(&api, &caller, response::delete_range(reply), unread).await
            }),
            "Txn" => self.hot_unary(async |api, caller, request| {
                let PartialReply { reply, unread } = api.txn_partly(&caller, request).await?;
                chunked_list::body(&api, &caller, response::txn(reply), unread).await
            }),
            "Compact" => forward!(self, compact(request) => response::only_header),
            _ => return None,
        })
    }

    fn range_stream(self) -> ResponseFuture {
        let end = self.end_on_close();
        self.server_stream(async move |api, caller, request| {
            let messages = range_stream::messages(api.range_stream(&caller, request).await?);
            Ok(GrpcBody::stream(ShutdownStream::new(pausing_stream(messages, &api, &caller), end)))
        })
    }
}
