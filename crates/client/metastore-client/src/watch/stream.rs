//! One stream of a watch: it ends with its connection.

use std::error::Error as _;
use std::time::Duration;

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tonic::{Response, Status, Streaming};

use crate::connection::{ChosenEndpoint, Connection, Requests, Rpc};
use crate::error::Error;

/// The interval in which an idle watch asks for the current revision, so that it can continue there after a compaction.
const WATCH_PROGRESS_INTERVAL: Duration = Duration::from_secs(60);
/// A watch sends one request to create it, and then asks for its progress.
const WATCH_REQUESTS_MAX: usize = 4;

pub(crate) struct WatchStream {
    endpoint: ChosenEndpoint,
    /// The revision of the member when it accepted the watch.
    pub(crate) created_revision: i64,
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
    /// The events of a response that has not arrived completely.
    fragments: Vec<mvccpb::Event>,
    next_progress: Instant,
}

impl WatchStream {
    /// Waits until the server has accepted the watch.
    pub(crate) async fn open(
        connection: &Connection,
        create: &pb::WatchCreateRequest,
    ) -> Result<WatchStream, Error> {
        let request = message(RequestUnion::CreateRequest(create.clone()));
        let send = |channel, request: tonic::Request<_>| async move {
            let (requests, more) = mpsc::channel(WATCH_REQUESTS_MAX);
            let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
            let request = request.map(|create| Requests::open(create, more));
            let mut responses = client.watch(request).await?.into_inner();
            let Some(created) = responses.message().await? else {
                return Err(Status::unavailable("the stream has ended"));
            };
            if created.canceled {
                return Err(Status::failed_precondition(created.cancel_reason));
            }
            let revision = created.header.map_or(0, |header| header.revision);
            Ok(Response::new((requests, responses, revision)))
        };
        let answer = connection.ask(Rpc::of(Method::Watch), request, send).await?;
        let (requests, responses, created_revision) = answer.value;
        let (endpoint, fragments) = (answer.endpoint, Vec::new());
        let next_progress = Instant::now() + WATCH_PROGRESS_INTERVAL;
        Ok(WatchStream {
            endpoint,
            created_revision,
            requests,
            responses,
            fragments,
            next_progress,
        })
    }

    /// The next complete response. No response is lost if this is cancelled.
    pub(crate) async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            let response = tokio::select! {
                // A last notification of progress may be waiting.
                biased;
                response = self.responses.message() => response,
                () = self.endpoint.lost() => {
                    return Err(Status::unavailable("the member does not answer"));
                }
                () = sleep_until(self.next_progress) => {
                    let request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                    // If the channel is full, the server has not read the last ones yet.
                    let _ = self.requests.try_send(message(request));
                    self.next_progress = Instant::now() + WATCH_PROGRESS_INTERVAL;
                    continue;
                }
            };
            let ended = || Status::unavailable("the stream has ended");
            let response = response.and_then(|response| response.ok_or_else(ended));
            let mut response = response.inspect_err(|status| match status.source() {
                Some(_) => self.endpoint.report(false),
                // The member has ended this stream, which is no reason to leave its other streams.
                None => self.endpoint.forget_keyspaces(),
            })?;
            self.fragments.append(&mut response.events);
            if !response.fragment {
                response.events = std::mem::take(&mut self.fragments);
                return Ok(response);
            }
        }
    }
}

fn message(request: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(request) }
}
