//! Sends the bytes of a request to the secondary, whatever its method is.

use bytes::Bytes;
use http::uri::PathAndQuery;
use metastore_client::{BytesCodec, Error, Rpc};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use migrate::Target;
use prost::Message as _;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::answers::Answer;
use super::question::Question;
use super::watchers::event_revision;

/// The answer of the secondary. It is an error only if the secondary cannot be reached.
pub(super) async fn ask(secondary: &Target, question: &Question) -> Result<Answer, Error> {
    let method = question.method;
    // A member that follows executes a transaction with writes only as its next change, even if it changes nothing.
    let is_replay = question.needs_own_revision();
    let send = |channel: Channel, mut request: Request<Bytes>| async move {
        if is_replay {
            let next = MetadataValue::from(question.revision + 1);
            request.metadata_mut().insert("metastore-revision", next);
        }
        let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(method.path());
        let messages = grpc.server_streaming(request, path, BytesCodec).await?.into_inner();
        let response = match method {
            Method::Watch => read_events(messages, question.revision).await?,
            _ => read_all(messages).await?,
        };
        Ok(Response::new(response))
    };
    let rpc = Rpc::once(method.name());
    match secondary.client().call(rpc, question.request.clone(), send).await {
        Ok(response) => {
            Ok(Answer::of(method, response)
                .unwrap_or_else(|error| Answer::Refused(error.to_string())))
        }
        Err(error @ Error::Unreachable { .. }) => Err(error),
        Err(error) => Ok(refusal(&error)),
    }
}

/// The answer of the secondary, if it is an error.
pub(super) fn refusal(error: &Error) -> Answer {
    let status = match error {
        Error::Interrupted { source } => source.downcast_ref::<Status>(),
        _ => None,
    };
    Answer::Refused(status.map_or_else(|| error.to_string(), |status| status.message().to_owned()))
}

/// All messages, one after the other.
async fn read_all(mut messages: Streaming<Bytes>) -> Result<Bytes, Status> {
    let mut all = Vec::new();
    while let Some(message) = messages.message().await? {
        all.extend_from_slice(&message);
    }
    Ok(all.into())
}

/// One `WatchResponse` with the events up to a revision.
async fn read_events(mut messages: Streaming<Bytes>, last: i64) -> Result<Bytes, Status> {
    let mut events = Vec::new();
    while events.last().is_none_or(|event| event_revision(event) < last)
        && let Some(message) = messages.message().await?
    {
        let response = pb::WatchResponse::decode(message);
        let response = response.map_err(|error| Status::internal(error.to_string()))?;
        if response.canceled {
            let reason = response.cancel_reason;
            return Err(Status::aborted(format!("the watcher was cancelled: {reason}")));
        }
        events.extend(response.events);
    }
    events.retain(|event| event_revision(event) <= last);
    Ok(pb::WatchResponse { events, ..Default::default() }.encode_to_vec().into())
}
