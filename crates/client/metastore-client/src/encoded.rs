//! A call on encoded messages. It has no type parameters, so one copy serves all methods.

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_core::future::BoxFuture;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::client::Client;
use crate::connection::Rpc;
use crate::error::Error;

impl Client {
    /// Sends an encoded request to a path such as `/etcdserverpb.KV/Range`, and returns the encoded
    /// response, whatever its size. `on_failure` sees the status of each request that fails.
    ///
    /// It repeats requests like [`Client::call`], which is compiled again for each method. This
    /// call is compiled once, but allocates its future and copies the request.
    ///
    /// # Errors
    /// As of all other requests.
    ///
    /// # Panics
    /// If `path` is not the path of a URI.
    #[doc(hidden)]
    pub fn call_encoded<'a>(
        &'a self,
        rpc: Rpc,
        path: &'static str,
        message: Bytes,
        on_failure: &'a (dyn Fn(&Status) + Sync),
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(self.call(rpc, message, move |channel, request| async move {
            send(channel, path, request).await.inspect_err(on_failure)
        }))
    }
}

async fn send(
    channel: Channel,
    path: &'static str,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    // The generated clients return the same status.
    grpc.ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;

    grpc.unary(request, PathAndQuery::from_static(path), BytesCodec).await
}

/// Passes encoded messages as they are.
#[doc(hidden)]
#[derive(Debug)]
pub struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = BytesCodec;
    type Decoder = BytesCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> BytesCodec {
        BytesCodec
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
