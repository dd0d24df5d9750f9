//! `etcdserverpb.KV`.

use api::{EtcdError, PartialReply};
use metastore_proto::etcdserverpb as pb;

use super::body::GrpcBody;
use super::shutdown_stream::ShutdownStream;
use super::{Call, ResponseFuture, chunked_list, message, pausing_stream, range_stream, response};

impl Call<'_> {
    pub(super) fn range(self) -> ResponseFuture {
        self.hot_unary(async |api, caller, request: pb::RangeRequest| {
            if api.is_learner() && !request.serializable {
                return Err(EtcdError::NotSupportedForLearner.into());
            }
            let PartialReply { reply, unread } = api.range_partly(&caller, request).await?;
            chunked_list::body(&api, &caller, response::range(reply), unread).await
        })
    }

    pub(super) fn put(self) -> ResponseFuture {
        self.hot_unary(async |api, caller, request| {
            message(response::put(api.put(&caller, request).await?))
        })
    }

    pub(super) fn delete_range(self) -> ResponseFuture {
        self.hot_unary(async |api, caller, request| {
            let PartialReply { reply, unread } = api.delete_range_partly(&caller, request).await?;
            chunked_list::body(&api, &caller, response::delete_range(reply), unread).await
        })
    }

    pub(super) fn txn(self) -> ResponseFuture {
        self.hot_unary(async |api, caller, request| {
            let PartialReply { reply, unread } = api.txn_partly(&caller, request).await?;
            chunked_list::body(&api, &caller, response::txn(reply), unread).await
        })
    }

    pub(super) fn range_stream(self) -> ResponseFuture {
        let end = self.end_on_close();
        self.server_stream(async move |api, caller, request| {
            let messages = range_stream::messages(api.range_stream(&caller, request).await?);
            Ok(GrpcBody::stream(ShutdownStream::new(pausing_stream(messages, &api, &caller), end)))
        })
    }
}
