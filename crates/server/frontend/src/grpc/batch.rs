//! `metastore.v1.Batch`.

use api::{BatchOutcome, EtcdError, PartialReply, Reply};
use metastore_proto::metastore::v1 as batch_pb;

use super::response::{self, header};
use super::{Call, ResponseFuture, chunked_list};

impl Call<'_> {
    pub(super) fn batch_get(self) -> ResponseFuture {
        self.unary(async |api, caller, request| {
            let PartialReply { reply, unread } = api.batch_get(&caller, request).await?;
            chunked_list::body(&api, &caller, response::range(reply), unread).await
        })
    }
}

pub(super) fn changed(reply: Reply<BatchOutcome>) -> batch_pb::BatchResponse {
    let Reply { header: of, outcome: BatchOutcome { changed, results } } = reply;
    let result = |result: Result<i64, EtcdError>| match result {
        Ok(revision) => batch_pb::BatchResult { revision, ..batch_pb::BatchResult::default() },
        Err(error) => {
            let (code, text) = error.row();
            let message = text.to_owned();
            batch_pb::BatchResult { code: code as i32, message, revision: 0 }
        }
    };
    let results = results.into_iter().map(result).collect();
    batch_pb::BatchResponse { header: header(of), changed, results }
}
