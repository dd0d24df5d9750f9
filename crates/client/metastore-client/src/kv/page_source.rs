//! Gets one part of a range: with a request of its own, or from a stream of the server.

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use tokio::time::timeout_at;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{Get, GetResponse};
use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;

/// The entries that one request of [`Pages`](crate::Pages) reads.
const PAGE_ENTRIES: i64 = 1000;

/// What has not been read yet of a `RangeStream`.
pub(super) type Rest = Box<Streaming<pb::RangeStreamResponse>>;

#[derive(Debug)]
pub(super) struct Page {
    pub(super) response: GetResponse,
    /// `None` if the page is not from a stream.
    pub(super) rest: Option<Rest>,
}

pub(super) async fn request(client: Client, range: pb::RangeRequest) -> Result<Page, Error> {
    let response = client.get(Get(pb::RangeRequest { limit: PAGE_ENTRIES, ..range })).await?;
    Ok(Page { response, rest: None })
}

/// Takes the next page of `rest`. If that has broken, another stream continues with `range`.
pub(super) async fn stream(
    client: Client,
    mut range: pb::RangeRequest,
    rest: Option<Rest>,
) -> Result<Page, Error> {
    // A stream tells its revision only at its end, which is too late for another to continue it.
    if range.revision <= 0 {
        let first_key = pb::RangeRequest { limit: 1, keys_only: true, ..range.clone() };
        range.revision = client.get(Get(first_key)).await?.revision;
    }

    let continued = match rest {
        Some(rest) => timeout_at(client.connection.deadline(), receive(rest)).await.ok(),
        None => None,
    };
    let received = match continued {
        Some(Ok(received)) => Some(received),
        _ => open(&client, range.clone()).await?,
    };

    let revision = range.revision;
    let mut page = match received {
        Some((message, rest)) => {
            let more = message.header.is_none();
            let response = GetResponse::from_message(message, &client.namespace);
            Page { response: GetResponse { more, ..response }, rest: Some(rest) }
        }
        None => request(client, range).await?,
    };
    page.response.revision = revision;
    Ok(page)
}

/// `None` if the server cannot stream this range.
async fn open(
    client: &Client,
    mut range: pb::RangeRequest,
) -> Result<Option<(pb::RangeResponse, Rest)>, Error> {
    client.namespace.enter(&mut range.key, &mut range.range_end);
    let rpc = Rpc::of_read(Method::RangeStream, range.serializable);

    let send = |channel: Channel, request: Request<pb::RangeRequest>| async move {
        let first = async {
            let stream = send!(KvClient.range_stream)(channel, request).await?;
            receive(Box::new(stream.into_inner())).await
        };
        match first.await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            first => first.map(|first| Response::new(Some(first))),
        }
    };
    client.call(rpc, range, send).await
}

/// The next message with keys, or the last one, which alone has a header.
async fn receive(mut stream: Rest) -> Result<(pb::RangeResponse, Rest), Status> {
    while let Some(message) = stream.message().await? {
        let message = message.range_response.unwrap_or_default();
        if message.header.is_some() || !message.kvs.is_empty() {
            return Ok((message, stream));
        }
    }
    Err(Status::unavailable("the stream has ended"))
}
