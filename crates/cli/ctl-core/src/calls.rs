//! Sends the calls with one request and one response. Only encoding and decoding are compiled for
//! each of them.

use std::any::Any;

use metastore_client::{Client, Error, Rpc};
use metastore_proto::calls::Request;
use metastore_proto::etcdserverpb as pb;
use prost::{DecodeError, Message};
use tonic::Status;

impl<R: Request + Clone + 'static> Call for R {}

/// A request in the table of calls.
pub trait Call: Request + Clone + 'static {
    fn rpc(&self) -> Rpc {
        Rpc::of_read(Self::METHOD, is_serializable(self))
    }

    /// Unlike `Cluster::call`, it has no size limits, and its error contains the reason of a rejection.
    fn send_to(
        self,
        client: &Client,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send {
        let rpc = self.rpc();
        self.send_as(rpc, client)
    }

    /// [`Call::send_to`] with another kind of request than that in the table.
    fn send_as(
        self,
        rpc: Rpc,
        client: &Client,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send {
        send_encoded(client, rpc, Self::METHOD.path(), self.encode_to_vec())
    }
}

fn is_serializable(request: &dyn Any) -> bool {
    request.downcast_ref().is_some_and(|it: &pb::RangeRequest| it.serializable)
        || request.downcast_ref().is_some_and(|it: &pb::MemberListRequest| !it.linearizable)
}

async fn send_encoded<R: Message + Default>(
    client: &Client,
    rpc: Rpc,
    path: &'static str,
    request: Vec<u8>,
) -> Result<R, Error> {
    let response = client.call_encoded(rpc, path, request.into(), &ignore).await?;
    R::decode(response).map_err(undecodable)
}

fn ignore(_: &Status) {}

/// The error of `Client::call` for a response that tonic cannot decode.
pub(crate) fn undecodable(error: DecodeError) -> Error {
    Error::Interrupted { source: Status::internal(error.to_string()).into() }
}

/// The method of a generated client, without its size limit: `send!(KvClient.range_stream)`.
#[macro_export]
macro_rules! send {
    ($client:ident.$method:ident) => {
        |channel, request| async move {
            let mut client = $client::new(channel).max_decoding_message_size(usize::MAX);
            client.$method(request).await
        }
    };
}
pub use send;
