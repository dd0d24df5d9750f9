//! The body of a call. It is one type, because a type parameter would compile every method again for each source of requests.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body as _, Frame};
use hyper::body::Incoming;

pub enum RequestBody {
    /// From a gRPC client, without an allocation.
    Connection(Incoming),
    /// From a handler of HTTP, such as the gateway.
    Handler(axum::body::Body),
}

impl RequestBody {
    /// `None` at the end, and after an error: a client that has reset the stream wants no response.
    pub(super) fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        match self {
            RequestBody::Connection(body) => {
                Pin::new(body).poll_frame(context).map(|frame| frame?.ok())
            }
            RequestBody::Handler(body) => {
                Pin::new(body).poll_frame(context).map(|frame| frame?.ok())
            }
        }
    }
}
