//! The watch stream of one server.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use prost::Message as _;
use testkit::grpc::{Connection, Stream};

use crate::fault::Fault;
use crate::ids::Ids;

/// The timeout for an expected response.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Listener {
    pub(super) stream: Stream,
    ids: Arc<Ids>,
    fault: Option<Fault>,
    has_injected: bool,
    waiting: VecDeque<pb::WatchResponse>,
}

impl Listener {
    pub(super) async fn open(
        connection: &Connection,
        ids: Arc<Ids>,
        fault: Option<Fault>,
    ) -> Result<Listener> {
        let stream = connection.begin("/etcdserverpb.Watch/Watch", &[]).await?;
        Ok(Listener { stream, ids, fault, has_injected: false, waiting: VecDeque::new() })
    }

    pub(super) fn send(&mut self, request: RequestUnion) {
        let request = pb::WatchRequest { request_union: Some(request) };
        self.stream.send(&request.encode_to_vec());
    }

    /// Creates a watcher and waits for the response.
    pub(super) async fn watch(
        &mut self,
        create: pb::WatchCreateRequest,
    ) -> Result<pb::WatchResponse> {
        self.send(RequestUnion::CreateRequest(create));
        self.next().await
    }

    /// The next response, or an error after the timeout.
    pub(super) async fn next(&mut self) -> Result<pb::WatchResponse> {
        while self.waiting.is_empty() {
            let next = tokio::time::timeout(PATIENCE, self.stream.next()).await;
            let bytes = next.context("a response in time")?;
            let bytes =
                bytes.with_context(|| format!("the stream ended: {:?}", self.stream.reply))?;
            let mut response = pb::WatchResponse::decode(&bytes[..])?;
            if let Some(header) = &mut response.header {
                // It differs between two runs of etcd.
                header.raft_term = 0;
                self.ids.translate_header(header);
            }
            self.waiting.extend(match &mut self.fault {
                Some(fault) => fault.inject_into_watch(response, &mut self.has_injected),
                None => vec![response],
            });
        }
        Ok(self.waiting.pop_front().expect("it is not empty"))
    }

    /// The responses up to the first for which `is_last` is true.
    pub(super) async fn until(
        &mut self,
        mut is_last: impl FnMut(&pb::WatchResponse) -> bool,
    ) -> Result<Vec<pb::WatchResponse>> {
        let mut responses = Vec::new();
        loop {
            responses.push(self.next().await?);
            if responses.last().is_some_and(&mut is_last) {
                return Ok(responses);
            }
        }
    }
}

pub(super) fn watcher(key: &'static str, range_end: &'static str) -> pb::WatchCreateRequest {
    let (key, range_end) = (key.into(), range_end.into());
    pb::WatchCreateRequest { key, range_end, ..pb::WatchCreateRequest::default() }
}
