//! Calls of the gRPC services in this process.

use api::memory_budget::MemoryReservation;
use api::{Caller, Token};
use bytes::BytesMut;
use http::{HeaderValue, Method, header};
use http_body_util::Full;
use prost::Message;
use tonic::Status;

use crate::grpc::Services;
use crate::http::answer::AnswerMessages;

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";

/// The services, and who calls them.
#[derive(Clone)]
pub(super) struct Calls {
    pub(super) services: Services,
    caller: Caller,
    /// Whether streams end when the member has no leader.
    pub(super) needs_leader: bool,
}

/// The messages of one answer.
pub(super) struct Messages(AnswerMessages);

impl Calls {
    pub(super) fn new(services: Services, caller: Caller) -> Calls {
        Calls { services, caller, needs_leader: false }
    }

    /// Uses this token from now on.
    pub(super) fn set_token(&mut self, token: &str) {
        self.caller.token = Some(Token::new(token.as_bytes()).into());
    }

    /// Identifies the user once for all further calls, during which the token may expire.
    pub(super) async fn with_principal(self) -> Result<Calls, Status> {
        Ok(Calls { caller: self.services.api().with_principal(self.caller).await?, ..self })
    }

    /// For memory that this request needs beside those that it makes.
    pub(super) fn reservation(&self) -> Result<MemoryReservation, Status> {
        Ok(self.caller.connection.memory.take()?)
    }

    /// The most bytes of a value, or nearly so.
    pub(super) fn request_bytes_max(&self) -> usize {
        self.services.request_bytes_max()
    }

    /// A call with one request and one response.
    pub(super) async fn call<R: Message + Default>(
        &self,
        path: &'static str,
        request: &impl Message,
    ) -> Result<R, Status> {
        let mut messages = self.begin(path, &[request.encode_to_vec()]).await?;
        let message = messages.next().await?;
        message.ok_or_else(|| Status::internal("the answer has no message"))
    }

    /// A call with these requests, whose responses are read one by one.
    pub(super) async fn begin(
        &self,
        path: &'static str,
        requests: &[Vec<u8>],
    ) -> Result<Messages, Status> {
        let mut body = BytesMut::new();
        for request in requests {
            let length = u32::try_from(request.len())
                .map_err(|_| Status::invalid_argument("the request is too large"))?;
            body.extend_from_slice(&[0]);
            body.extend_from_slice(&length.to_be_bytes());
            body.extend_from_slice(request);
        }
        let mut call = http::Request::new(Full::new(body.freeze()));
        *call.method_mut() = Method::POST;
        *call.uri_mut() = http::Uri::from_static(path);
        let headers = call.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
        if self.needs_leader {
            headers.insert("hasleader", HeaderValue::from_static("true"));
        }
        let answer = AnswerMessages::request(&self.services, call, self.caller.clone()).await;
        answer.map(Messages)
    }
}

impl Messages {
    /// The next message; `None` after a successful end.
    pub(super) async fn next<R: Message + Default>(&mut self) -> Result<Option<R>, Status> {
        let message = self.0.next().await?.map(R::decode).transpose();
        message.map_err(|error| Status::internal(error.to_string()))
    }
}
