//! Calls of the gRPC services in this process.

use api::limits::memory_budget::MemoryReservation;
use api::{Caller, Token};
use bytes::Bytes;
use http::HeaderValue;
use metastore_proto::calls::{Method, Request as GrpcRequest};
use metastore_proto::etcdserverpb as pb;
use state::{KeyspaceId, Revision};
use tonic::Status;

use crate::grpc::Services;
use crate::http::answer::{AnswerMessages, framed, grpc_headers};

/// The services, and who calls them.
#[derive(Clone)]
pub(super) struct Calls {
    pub(super) services: Services,
    caller: Caller,
    /// Whether streams end when the member has no leader.
    pub(super) needs_leader: bool,
}

impl Calls {
    pub(super) fn new(services: Services, caller: Caller) -> Calls {
        Calls { services, caller, needs_leader: false }
    }

    /// Uses this token from now on.
    pub(super) fn set_token(&mut self, token: &str) {
        self.caller.token = Some(Token::new(token.as_bytes()).into());
    }

    /// Identifies the user once for all further calls, during which the token may expire.
    pub(super) async fn with_principal(mut self) -> Result<Calls, Status> {
        let api = self.services.cluster().route(&mut self.caller)?;
        Ok(Calls { caller: api.with_principal(self.caller).await?, ..self })
    }

    /// For memory that this request needs beside those that it makes.
    pub(super) fn reservation(&self) -> Result<MemoryReservation, Status> {
        Ok(self.caller.memory().take()?)
    }

    /// The most bytes of a value, or nearly so.
    pub(super) fn request_bytes_max(&self) -> usize {
        self.services.request_bytes_max()
    }

    /// A call with one request and one response.
    pub(super) async fn call<R: GrpcRequest>(&self, request: &R) -> Result<R::Response, Status> {
        let message = self.send(R::METHOD, framed(request)?).await?.next_as().await?;
        message.ok_or_else(|| Status::internal("the answer has no message"))
    }

    /// A call whose responses are read one by one.
    pub(super) async fn begin<R: GrpcRequest>(
        &self,
        request: &R,
    ) -> Result<AnswerMessages, Status> {
        self.send(R::METHOD, framed(request)?).await
    }

    async fn send(&self, method: Method, request: Bytes) -> Result<AnswerMessages, Status> {
        let mut metadata = grpc_headers();
        if self.needs_leader {
            metadata.insert("hasleader", HeaderValue::from_static("true"));
        }
        let caller = self.caller.clone();
        AnswerMessages::request(&self.services, method, metadata, request.into(), caller).await
    }

    pub(super) fn keyspace(&self) -> Result<KeyspaceId, Status> {
        Ok(self.services.cluster().route(&mut self.caller.clone())?.keyspace())
    }

    /// The last revision at which a key existed before it was deleted at or before `revision`.
    /// gRPC could only tell that by a watcher that replays the key from its beginning.
    pub(super) async fn before_deletion(
        &self,
        key: &Bytes,
        revision: i64,
    ) -> Result<Option<i64>, Status> {
        let mut caller = self.caller.clone();
        let api = self.services.cluster().route(&mut caller)?;
        let deletion = api.last_deletion(&caller, key.clone(), Revision(revision)).await?;
        Ok(deletion.map(|it| it.0 - 1))
    }

    /// Reads a key without its value.
    pub(super) async fn look_up(&self, key: &Bytes) -> Result<pb::RangeResponse, Status> {
        let get = pb::RangeRequest { key: key.clone(), keys_only: true, ..Default::default() };
        self.call(&get).await
    }
}
