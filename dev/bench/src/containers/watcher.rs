//! Watches a prefix with `prev_kv` on its own stream, and resumes after losing the stream.

use std::collections::VecDeque;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;

use super::dataset::{Pairs, WrongData, prefix_range, verify_pairs};
use super::retrying::Client;
use crate::client::{Responses, method};

pub(super) struct Watcher<'a> {
    client: Client<'a>,
    /// Its start revision follows the last event that was received.
    request: WatchCreateRequest,
    stream: Option<Responses>,
    received: VecDeque<Event>,
}

impl<'a> Watcher<'a> {
    /// The start revision 0 means the next revision.
    pub(super) async fn create(
        client: &Client<'a>,
        prefix: &str,
        start_revision: i64,
    ) -> Result<Watcher<'a>> {
        let range = prefix_range(prefix);
        let request = WatchCreateRequest {
            key: range.key,
            range_end: range.range_end,
            start_revision,
            prev_kv: true,
            ..Default::default()
        };
        let mut watcher =
            Watcher { client: client.clone(), request, stream: None, received: VecDeque::new() };

        let stream = client.target.retry(async || watcher.open().await).await;
        watcher.stream = Some(stream.context("create a watch")?);
        Ok(watcher)
    }

    pub(super) async fn expect_put(&mut self, key: &Bytes, value: &Bytes) -> Result<()> {
        let pair = self.next().await?.kv.unwrap_or_default();
        ensure!(pair.key == key && pair.value == value, WrongData(format!("the event of {key:?}")));
        Ok(())
    }

    /// The next events must delete exactly these pairs, in any order.
    pub(super) async fn expect_deletions(&mut self, pairs: &Pairs) -> Result<()> {
        let mut previous = Vec::new();
        while previous.len() < pairs.len() {
            let event = self.next().await?;
            ensure!(event.r#type() == EventType::Delete, WrongData("the type of an event".into()));
            previous.push(event.prev_kv.unwrap_or_default());
        }
        verify_pairs(&previous, pairs)
    }

    pub(super) async fn next(&mut self) -> Result<Event> {
        let target = self.client.target;
        loop {
            if let Some(event) = self.received.pop_front() {
                return Ok(event);
            }
            target.retry(async || self.receive().await).await.context("receive events")?;
        }
    }

    async fn receive(&mut self) -> Result<()> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.open().await?,
        };
        let events = stream.watch_response().await?.events;

        if let Some(pair) = events.last().and_then(|event| event.kv.as_ref()) {
            self.request.start_revision = pair.mod_revision + 1;
        }
        self.received.extend(events);
        self.stream = Some(stream);
        Ok(())
    }

    async fn open(&mut self) -> Result<Responses> {
        let create = RequestUnion::CreateRequest(self.request.clone());
        let request = WatchRequest { request_union: Some(create) };
        let mut stream = self.client.connection.begin(method::WATCH, &request, false).await?;

        let header = stream.watch_response().await?.header.context("a response has no header")?;
        if self.request.start_revision == 0 {
            self.request.start_revision = header.revision + 1;
        }
        Ok(stream)
    }
}
