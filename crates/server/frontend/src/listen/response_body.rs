//! The body of a response of gRPC or of plain HTTP, and how it ends when it fails.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use metastore_proto::calls::{Method, Property};

use crate::grpc::body::GrpcBody;

pub(super) enum ResponseBody {
    Grpc(GrpcBody),
    /// Of a call that changes nothing.
    GrpcRead(GrpcBody),
    Http(axum::body::Body),
}

impl ResponseBody {
    /// The kind for a call of this method.
    pub(super) fn of_call(method: Option<Method>) -> fn(GrpcBody) -> ResponseBody {
        let is_read = method.is_some_and(|it| it.has(Property::LargeRead));
        if is_read { ResponseBody::GrpcRead } else { ResponseBody::Grpc }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match &mut *self {
            ResponseBody::Grpc(body) => {
                Pin::new(body).poll_frame(context).map_err(|never| match never {})
            }
            ResponseBody::GrpcRead(body) => {
                let frame = ready!(Pin::new(&mut *body).poll_frame(context));
                // Go and Java report a status inside a message as `Internal`. This reset is
                // `Unavailable` for all clients, but they may repeat the call by themselves.
                if body.is_broken_off() {
                    let reset = h2::Error::from(h2::Reason::REFUSED_STREAM);
                    return Poll::Ready(Some(Err(axum::Error::new(reset))));
                }
                Poll::Ready(frame).map_err(|never| match never {})
            }
            ResponseBody::Http(body) => {
                // Other requests share the connection. After the error, the body is not polled
                // again.
                let poll = AssertUnwindSafe(|| Pin::new(body).poll_frame(context));
                let failed = |_| Poll::Ready(Some(Err(axum::Error::new("the body has panicked"))));
                catch_unwind(poll).unwrap_or_else(failed)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Grpc(body) | ResponseBody::GrpcRead(body) => body.is_end_stream(),
            ResponseBody::Http(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Grpc(body) | ResponseBody::GrpcRead(body) => body.size_hint(),
            ResponseBody::Http(body) => body.size_hint(),
        }
    }
}
