//! The gRPC services of etcd: an adapter between HTTP/2 and the [`KeyspaceApi`] or the [`ClusterApi`].
//!
//! ```text
//!  HTTP/2 request ─▶ Services::call ─▶ headers ─▶ dispatch ─▶ message ─▶ KeyspaceApi::put(caller, request)
//!                                                                            │
//!                  GrpcBody ◀── response::put ◀── Reply or EtcdError ◀───────┘
//! ```

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use api::limits::memory_budget::MemoryPriority;
use api::{Caller, ClusterApi, EtcdError, KeyspaceApi, header_names};
use bytes::Bytes;
use futures_util::poll;
use futures_util::stream::try_unfold;
use http::request::Parts;
use http::{HeaderMap, Request, Response, header};
use metastore_proto::calls::{Method, Property, Shape};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::grpc::health::v1 as health_pb;
use prost::Message;
use telemetry::metrics::METRICS;
use telemetry::shutdown::Shutdown;
use telemetry::supervised;
use tokio::time::{Instant, timeout_at};
use tokio_stream::{Stream, StreamExt as _};
use tokio_util::either::Either;
use tonic::Status;

use body::{GrpcBody, frame};
use fair_stream::FairStream;
use idle_timeout::IdleTimeoutStream;
use messages::MessageReader;
pub use request_body::RequestBody;
use shutdown_stream::ShutdownStream;
use stream_end::{LeaderLoss, StreamEnd};

mod auth;
mod batch;
pub mod body;
mod call_options;
mod chunked_list;
mod dispatch;
mod fair_stream;
mod field_count;
pub mod headers;
mod health;
mod idle_timeout;
mod keep_alive;
mod kv;
mod lock_and_election;
mod messages;
mod range_stream;
mod regions;
mod request_body;
mod response;
mod shutdown_stream;
mod snapshot_message;
pub(crate) mod status;
mod stream_end;
mod upgrade;
mod watch;

/// What gRPC's framing and metadata may add to a request of the configured size; etcd's number.
const GRPC_OVERHEAD_BYTES: usize = 512 << 10;

/// A request of up to so many bytes cannot have too many fields: each takes two bytes at least.
const UNCOUNTED_REQUEST_BYTES: usize = 32 << 10;

/// All services. Cheap to clone.
#[derive(Clone)]
pub struct Services {
    cluster: Arc<ClusterApi>,
    /// Shared, because the clone of a cancellation token takes a lock.
    leader_loss: Arc<LeaderLoss>,
    default: ApiHandle,
}

/// The outer reference count is that of one connection or call. All threads share the inner one.
type ApiHandle = Arc<Arc<KeyspaceApi>>;

/// One call on its way to its method.
struct Call<'a> {
    services: &'a Services,
    method: Method,
    /// The calls of its keyspace.
    api: ApiHandle,
    caller: Caller,
    messages: MessageReader,
    /// The header `hasleader`: the call fails if this member has no leader.
    needs_leader: bool,
}

type ResponseFuture = Pin<Box<dyn Future<Output = Result<GrpcBody, Status>> + Send>>;

/// Decodes a request, and begins to handle it.
type UnaryHandler = Box<dyn FnOnce(ApiHandle, Caller, Bytes) -> ResponseFuture + Send>;

impl Services {
    /// The services of a member, whose streams end with `shutdown`.
    ///
    /// # Panics
    /// Outside of a runtime.
    pub fn new(cluster: Arc<ClusterApi>, shutdown: Shutdown) -> Services {
        let leader_loss = LeaderLoss::watch(Arc::clone(cluster.default_keyspace()), shutdown);
        let default = Arc::new(Arc::clone(cluster.default_keyspace()));
        Services { cluster, leader_loss, default }
    }

    /// A clone with an [`ApiHandle`] of its own.
    pub(crate) fn for_connection(&self) -> Services {
        Services { default: Arc::new(Arc::clone(&*self.default)), ..self.clone() }
    }

    pub fn cluster(&self) -> &Arc<ClusterApi> {
        &self.cluster
    }

    /// The duration above which a unary call is logged as slow.
    pub fn slow_request(&self) -> Duration {
        self.cluster.config().slow_request
    }

    /// The most bytes of a message.
    pub fn request_bytes_max(&self) -> usize {
        self.cluster.config().limits.request_bytes + GRPC_OVERHEAD_BYTES
    }

    /// Waits until a request has arrived. The wait is limited: half a request takes memory that others need.
    ///
    /// # Errors
    /// The client is too slow.
    pub async fn receive<T>(&self, request: impl Future<Output = T>) -> Result<T, Status> {
        receive(self.cluster.default_keyspace(), request).await
    }

    /// Answers one request. The `method` is `None` if the path of the request names none.
    pub fn call(
        &self,
        method: Option<Method>,
        request: Request<RequestBody>,
        mut caller: Caller,
    ) -> impl Future<Output = Response<GrpcBody>> + use<> {
        if let Some(refusal) = headers::refusal(&request) {
            return Either::Left(ready(refusal));
        }
        let (head, body) = request.into_parts();
        // A malformed timeout was refused above.
        let timeout = call_options::timeout(&head.headers).ok().flatten();
        let content_type = call_options::content_type(&head.headers);
        let tenant = self.cluster.route_to_tenant(&mut caller);
        let api = tenant.map(|tenant| tenant.map_or_else(|| Arc::clone(&self.default), Arc::new));
        let memory = caller.memory().clone();
        let begun = match api {
            Ok(api) => self.begin(api, &head, body, caller, method),
            Err(_) => Ok(self.begin_when_known(head.clone(), body, caller, method)),
        };
        let answer = match begun {
            Ok(answer) => answer,
            Err(status) => return Either::Left(ready(status::response(&status))),
        };
        // Taken first: the data that the call reads is not older.
        let data_age = self.cluster.default_keyspace().data_age_header();
        Either::Right(async move {
            let deadline = timeout.map(|timeout| Instant::now() + timeout);
            let answered = match deadline {
                None => contain_panic(answer, method).await,
                Some(deadline) => Box::pin(timeout_at(deadline, contain_panic(answer, method)))
                    .await
                    .unwrap_or_else(|_| Err(EtcdError::DeadlineExceeded.into())),
            };
            let mut response = match answered {
                Ok(mut body) => {
                    body.charge_stream(&memory);
                    body.count_in(method.map(|method| METRICS.call(method)));
                    respond(body)
                }
                Err(status) => status::response(&status),
            };
            if let Some(deadline) = deadline {
                response.body_mut().end_at(deadline);
            }
            if let Some(data_age) = data_age {
                response.headers_mut().insert(&header_names::DATA_AGE, data_age);
            }
            if let Some(content_type) = content_type {
                response.headers_mut().insert(header::CONTENT_TYPE, content_type);
            }
            response
        })
    }

    /// Begins a call whose keyspace this member does not know, or not yet.
    fn begin_when_known(
        &self,
        head: Parts,
        body: RequestBody,
        mut caller: Caller,
        method: Option<Method>,
    ) -> ResponseFuture {
        let services = self.clone();
        Box::pin(async move {
            let api = services.cluster.route_when_known(&mut caller).await?;
            services.begin(Arc::new(api), &head, body, caller, method)?.await
        })
    }

    /// Checks the headers in etcd's order, takes a reservation, and returns the future of the response.
    fn begin(
        &self,
        api: ApiHandle,
        head: &Parts,
        body: RequestBody,
        caller: Caller,
        method: Option<Method>,
    ) -> Result<ResponseFuture, Status> {
        let has = |property| method.is_some_and(|method| method.has(property));
        if self.cluster.default_keyspace().is_learner()
            && !has(Property::OnLearner)
            && !has(Property::WithoutQuorum)
        {
            return Err(EtcdError::NotSupportedForLearner.into());
        }
        let needs_leader = self.check_metadata(&head.headers)?;
        let reservation = caller.memory().take_with(MemoryPriority::of(method))?;
        let method = method.ok_or_else(|| unimplemented(head.uri.path()))?;

        let accepts_gzip = headers::accepts_gzip(&head.headers);
        let bytes_max = self.request_bytes_max();
        let metrics = Some(METRICS.call(method));
        let messages = MessageReader::new(body, accepts_gzip, bytes_max, reservation, metrics);

        let call = Call { services: self, method, api, caller, messages, needs_leader };
        Ok(self.after_start(method, dispatch::dispatch(call)))
    }

    /// Delays a call that arrives while the member starts: its data may be old, or not checked yet.
    fn after_start(&self, method: Method, answer: ResponseFuture) -> ResponseFuture {
        if self.cluster.default_keyspace().is_ready() || method.has(Property::WithoutQuorum) {
            return answer;
        }
        let api = Arc::clone(self.cluster.default_keyspace());
        Box::pin(async move {
            api.until_ready_or_fenced().await?;
            // A member that joins finds out only now that it has no vote.
            if api.is_learner() && !method.has(Property::OnLearner) {
                return Err(EtcdError::NotSupportedForLearner.into());
            }
            answer.await
        })
    }

    /// Returns whether the client needs a leader.
    fn check_metadata(&self, headers: &HeaderMap) -> Result<bool, EtcdError> {
        if let Some(version) = header_names::find(headers, &header_names::CLIENT_API_VERSION)
            && std::str::from_utf8(version.as_bytes()).is_err()
        {
            return Err(EtcdError::InvalidClientApiVersion);
        }
        let needs_leader = header_names::find(headers, &header_names::HAS_LEADER)
            .is_some_and(|value| value == "true");
        if needs_leader && !self.cluster.default_keyspace().has_leader() {
            return Err(EtcdError::NoLeader);
        }
        Ok(needs_leader)
    }
}

/// See [`Services::receive`].
async fn receive<T>(api: &KeyspaceApi, request: impl Future<Output = T>) -> Result<T, Status> {
    let time_max = api.config().limits.request_receive;
    let received = tokio::time::timeout(time_max, request).await;
    received
        .inspect_err(|_| METRICS.refused("slow_senders"))
        .map_err(|_| EtcdError::DeadlineExceeded.into())
}

/// Fails a call whose handler panics, and nothing else. Nothing is left half done: calls own no state, they
/// convert and hand over.
async fn contain_panic(answer: ResponseFuture, method: Option<Method>) -> Result<GrpcBody, Status> {
    let answer = supervised::contain(method.map_or("unknown method", Method::path), answer).await;
    answer.unwrap_or_else(|| Err(Status::internal("etcdserver: request handler failed")))
}

/// The status for a path that names no method, with the texts of gRPC for Go.
fn unimplemented(path: &str) -> Status {
    let is_known = |service| Method::ALL.iter().any(|method| method.service() == service);
    Status::unimplemented(match path.strip_prefix('/').and_then(|name| name.rsplit_once('/')) {
        None => format!("malformed method name: \"{path}\""),
        Some((service, _)) if !is_known(service) => format!("unknown service {service}"),
        Some((service, name)) => format!("unknown method {name} for service {service}"),
    })
}

fn respond(body: GrpcBody) -> Response<GrpcBody> {
    let mut response = Response::new(body);
    *response.headers_mut() = body::one_header(header::CONTENT_TYPE, "application/grpc");
    response
}

fn message(message: impl Message) -> Result<GrpcBody, Status> {
    Ok(GrpcBody::message(&message))
}

/// How the methods take their requests.
impl Call<'_> {
    /// The end of a stream that has none of its own: it stops as soon as the member drains.
    fn end_on_drain(&self) -> StreamEnd {
        self.services.leader_loss.end(|shutdown| &shutdown.draining, self.needs_leader)
    }

    /// The end of a call that may finish within the grace period.
    fn end_on_close(&self) -> StreamEnd {
        self.services.leader_loss.end(|shutdown| &shutdown.closed, self.needs_leader)
    }

    /// Boxes the future of the handler, so that all such methods share one copy of `single`.
    fn unary<M, F, H>(self, handler: H) -> ResponseFuture
    where
        M: Message + Default + 'static,
        F: Future<Output = Result<GrpcBody, Status>> + Send + 'static,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        let handler: UnaryHandler =
            Box::new(|api, caller, request| match messages::decode(request, Shape::Unary) {
                Ok(request) => Box::pin(handler(api, caller, request)),
                Err(status) => Box::pin(ready(Err(status))),
            });
        self.boxed_unary(handler)
    }

    fn boxed_unary(self, handler: UnaryHandler) -> ResponseFuture {
        self.single(|encoded, _| Ok(encoded), handler)
    }

    /// A unary call on the hot path. It saves an allocation, and has its own copy of `single`.
    fn hot_unary<M, F, H>(self, handler: H) -> ResponseFuture
    where
        M: Message + Default + 'static,
        F: Future<Output = Result<GrpcBody, Status>> + Send,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        self.single(messages::decode, handler)
    }

    /// A unary call whose handler gets the [`ClusterApi`] as well.
    fn cluster_unary<M, F, H>(self, handler: H) -> ResponseFuture
    where
        M: Message + Default + 'static,
        F: Future<Output = Result<GrpcBody, Status>> + Send + 'static,
        H: FnOnce(Arc<ClusterApi>, ApiHandle, Caller, M) -> F + Send + 'static,
    {
        let cluster = Arc::clone(&self.services.cluster);
        self.unary(move |api, caller, request| handler(cluster, api, caller, request))
    }

    fn server_stream<M, F, H>(self, handler: H) -> ResponseFuture
    where
        M: Message + Default + 'static,
        F: Future<Output = Result<GrpcBody, Status>> + Send,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        self.single(messages::decode, handler)
    }

    /// Reads the one request, has it handled, and keeps its reservation until the answer has been sent.
    fn single<M, F, H>(
        self,
        decode: impl FnOnce(Bytes, Shape) -> Result<M, Status> + Send + 'static,
        handler: H,
    ) -> ResponseFuture
    where
        M: Send,
        F: Future<Output = Result<GrpcBody, Status>> + Send,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        let Call { method, api, caller, mut messages, .. } = self;
        Box::pin(async move {
            let request = receive_single(&api, &caller, &mut messages, method).await?;
            let reservation = messages.into_reservation();
            let request = decode(request, method.shape())?;
            handler(api, caller, request).await?.with_reservation(reservation)
        })
    }

    fn watch(self) -> ResponseFuture {
        let end = self.end_on_drain();
        let Call { api, caller, messages, .. } = self;
        Box::pin(async move {
            api.prepare_watch(&caller).await?;
            watch::open(Arc::unwrap_or_clone(api), caller, messages, end)
        })
    }

    fn health_watch(self) -> ResponseFuture {
        let end = self.end_on_drain();
        self.server_stream(async move |_, _, request: health_pb::HealthCheckRequest| {
            let first = tokio_stream::once(Ok(frame(&health::watch(request))));
            let stream = first.chain(tokio_stream::pending());
            Ok(GrpcBody::stream(ShutdownStream::new(stream, end)))
        })
    }

    fn snapshot(self) -> ResponseFuture {
        let end = self.end_on_close();
        self.server_stream(async move |api, caller, _: pb::SnapshotRequest| {
            let snapshot = api.snapshot(&caller).await?;
            let parts = try_unfold(snapshot, async |mut snapshot| {
                Ok::<_, Status>(snapshot.next().await?.map(|part| (part, snapshot)))
            });
            let parts = ShutdownStream::new(pausing_stream(parts, &api, &caller), end);
            let memory = caller.memory().clone();
            Ok(snapshot_message::body(parts, api.storage_version(), memory))
        })
    }

    fn lease_keep_alive(self) -> ResponseFuture {
        let end = self.end_on_drain();
        let answers =
            keep_alive::answers(Arc::unwrap_or_clone(self.api), self.caller, self.messages);
        let body = GrpcBody::stream(ShutdownStream::new(answers, end));
        Box::pin(ready(Ok(body)))
    }
}

/// Receives the one request of a call, and checks the number of its fields. It has no type
/// parameter, so that all methods share its code.
async fn receive_single(
    api: &KeyspaceApi,
    caller: &Caller,
    messages: &mut MessageReader,
    method: Method,
) -> Result<Bytes, Status> {
    let mut received = pin!(messages.only(method.shape()));
    let request = match poll!(received.as_mut()) {
        Poll::Ready(request) => request,
        Poll::Pending => receive(api, received).await?,
    }?;
    caller.notes.count_message(request.len());

    if request.len() > UNCOUNTED_REQUEST_BYTES
        && field_count::exceeds(method, &request, api.request_fields_max(caller))
    {
        METRICS.refused("txn_ops");
        return Err(EtcdError::TooManyOps.into());
    }
    Ok(request)
}

/// A stream of much data: it pauses while other requests arrive, and releases its view of the data when its
/// client stops reading.
fn pausing_stream<T: Send + 'static>(
    messages: impl Stream<Item = Result<T, Status>> + Send + 'static,
    api: &KeyspaceApi,
    caller: &Caller,
) -> impl Stream<Item = Result<T, Status>> + Send + 'static {
    let duty_cycle = caller.memory().admission().busy.duty_cycle();
    let messages = FairStream::new(Box::pin(messages), Some(duty_cycle));
    IdleTimeoutStream::new(messages, api.config().limits.unread_view)
}

#[cfg(test)]
mod tests;
