//! `v3lockpb.Lock` and `v3electionpb.Election`. Their errors have no codes of their own, as in etcd.

use std::sync::Arc;

use api::{EtcdError, Reply};
use futures_util::stream::try_unfold;
use metastore_proto::server::v3electionpb as server_pb;
use metastore_proto::v3electionpb as election_pb;
use metastore_proto::v3lockpb as lock_pb;
use tonic::{Code, Status};

use super::body::{GrpcBody, frame};
use super::response::{header, only_header};
use super::shutdown_stream::ShutdownStream;
use super::stream_end::StreamEnd;
use super::{Call, ResponseFuture, message};

impl Call<'_> {
    pub(super) fn lock(self) -> ResponseFuture {
        let closed = self.end_on_close();
        self.unary(async move |api, caller, request| {
            let Reply { header: of, outcome: key } =
                wait(Arc::unwrap_or_clone(api).lock(caller, request), closed).await?;
            message(lock_pb::LockResponse { header: header(of), key })
        })
    }

    pub(super) fn unlock(self) -> ResponseFuture {
        self.unary(async |api, caller, request| {
            message(only_header(api.unlock(&caller, request).await.map_err(status)?))
        })
    }

    pub(super) fn campaign(self) -> ResponseFuture {
        let closed = self.end_on_close();
        self.unary(async move |api, caller, request| {
            let Reply { header: of, outcome } =
                wait(Arc::unwrap_or_clone(api).campaign(caller, request), closed).await?;
            message(election_pb::CampaignResponse { header: header(of), leader: Some(outcome) })
        })
    }

    pub(super) fn proclaim(self) -> ResponseFuture {
        self.unary(async |api, caller, request| {
            message(only_header(api.proclaim(&caller, request).await.map_err(status)?))
        })
    }

    pub(super) fn leader(self) -> ResponseFuture {
        self.unary(async |api, caller, request: election_pb::LeaderRequest| {
            message(leader(api.leader(&caller, &request).await.map_err(status)?))
        })
    }

    pub(super) fn resign(self) -> ResponseFuture {
        self.unary(async |api, caller, request| {
            message(only_header(api.resign(&caller, request).await.map_err(status)?))
        })
    }

    pub(super) fn observe(self) -> ResponseFuture {
        let end = self.end_on_drain();
        self.server_stream(async move |api, caller, request| {
            let observer =
                Arc::unwrap_or_clone(api).observe(caller, request).await.map_err(status)?;
            let leaders = try_unfold(observer, async |mut observer| {
                let next = observer.next().await.map_err(status)?;
                Ok::<_, Status>(Some((frame(&leader(next)), observer)))
            });
            Ok(GrpcBody::stream(ShutdownStream::new(Box::pin(leaders), end)))
        })
    }
}

/// Waits for a lock. A member that stops tells the client so, before it closes the connection.
async fn wait<T>(
    turn: impl Future<Output = Result<T, EtcdError>>,
    end: StreamEnd,
) -> Result<T, Status> {
    match end.token.run_until_cancelled(turn).await.ok_or_else(|| end.reason())? {
        // After `Unavailable`, a client continues on another member.
        Err(EtcdError::Stopped) => Err(EtcdError::Stopped.into()),
        turn => turn.map_err(status),
    }
}

fn leader(reply: Reply<bytes::Bytes>) -> server_pb::LeaderResponse {
    server_pb::LeaderResponse { header: header(reply.header), kv: reply.outcome }
}

fn status(error: EtcdError) -> Status {
    match error.row() {
        (code @ (Code::Cancelled | Code::DeadlineExceeded), text) => Status::new(code, text),
        (_, text) => Status::unknown(text),
    }
}
