//! The gRPC services of etcd: an adapter between HTTP/2 and the [`KeyspaceApi`] or the [`ClusterApi`].
//!
//! ```text
//!  HTTP/2 request ─▶ Services::call ─▶ headers ─▶ method ─▶ message ─▶ KeyspaceApi::put(caller, request)
//!                                                                          │
//!                  GrpcBody ◀── response::put ◀── Reply or EtcdError ◀─────┘
//! ```

use std::any::TypeId;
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
use metastore_proto::calls::{Method, Property};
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
use messages::{MessageReader, RpcKind};
pub use request_body::RequestBody;
use shutdown_stream::ShutdownStream;
use stream_end::{LeaderLoss, StreamEnd};

/// A unary method that calls a method of [`KeyspaceApi`], or one of [`ClusterApi`] if its name begins with `cluster.`, and
/// converts its reply to the response.
macro_rules! forward {
    ($call:ident, cluster.$method:ident(request) => $response:expr) => {
        $call.cluster_unary(async |cluster, api, caller, request| {
            $crate::grpc::message($response(cluster.$method(&api, &caller, request).await?))
        })
    };
    ($call:ident, $method:ident(request) => $response:expr) => {
        $call.unary(async |api, caller, request| {
            $crate::grpc::message($response(api.$method(&caller, request).await?))
        })
    };
    // All requests without fields have the encoding of `()`.
    ($call:ident, $method:ident($($argument:literal)?) => $response:expr) => {
        $call.unary(async |api, caller, ()| {
            $crate::grpc::message($response(api.$method(&caller, $($argument)?).await?))
        })
    };
}

mod auth;
mod batch;
pub mod body;
mod call_options;
mod chunked_list;
mod clients;
mod fair_stream;
mod field_count;
pub mod headers;
mod health;
mod idle_timeout;
mod keep_alive;
mod keyspaces;
mod kv;
mod lock_and_election;
mod messages;
mod range_stream;
mod regions;
mod repairs;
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

    /// Answers one request.
    pub fn call(
        &self,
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
        let method = Method::of_path(head.uri.path());
        let begun = match api {
            Ok(api) => self.begin(api, &head, body, caller, method),
            Err(_) => Ok(self.begin_when_known(head.clone(), body, caller, method)),
        };
        let answer = match begun {
            Ok(answer) => answer,
            Err(status) => return Either::Left(ready(status::response(&status))),
        };
        // A copy, because the URI keeps a whole buffer of the connection in memory.
        let path: Box<str> = head.uri.path().into();
        // Taken first: the data that the call reads is not older.
        let data_age = self.cluster.default_keyspace().data_age_header();
        Either::Right(async move {
            let deadline = timeout.map(|timeout| Instant::now() + timeout);
            let answered = match deadline {
                None => contain_panic(answer, &path).await,
                Some(deadline) => Box::pin(timeout_at(deadline, contain_panic(answer, &path)))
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
        let path = head.uri.path();
        let has = |property| method.is_some_and(|method| method.has(property));
        if self.cluster.default_keyspace().is_learner()
            && !has(Property::OnLearner)
            && !has(Property::WithoutQuorum)
        {
            return Err(EtcdError::NotSupportedForLearner.into());
        }
        let needs_leader = self.check_metadata(&head.headers)?;
        let name = path.strip_prefix('/').and_then(|name| name.rsplit_once('/'));
        let Some((service, name)) = name else {
            return Err(Status::unimplemented(format!("malformed method name: \"{path}\"")));
        };
        let accepts_gzip = headers::accepts_gzip(&head.headers);
        let bytes_max = self.request_bytes_max();
        let reservation = caller.memory().take_with(MemoryPriority::of(method))?;
        let metrics = method.map(|method| METRICS.call(method));
        let messages = MessageReader::new(body, accepts_gzip, bytes_max, reservation, metrics);
        let call = Call { services: self, api, caller, messages, needs_leader };
        match service {
            "etcdserverpb.KV" => call.kv(name),
            "etcdserverpb.Watch" => call.watch(name),
            "etcdserverpb.Lease" => call.lease(name),
            "etcdserverpb.Cluster" => call.cluster(name),
            "etcdserverpb.Maintenance" => call.maintenance(name),
            "etcdserverpb.Auth" => call.auth(name),
            "grpc.health.v1.Health" => call.health(name),
            "v3lockpb.Lock" => call.lock(name),
            "v3electionpb.Election" => call.election(name),
            "metastore.v1.Batch" => call.batch(name),
            "metastore.v1.Clients" => call.clients(name),
            "metastore.v1.Keyspaces" => call.keyspaces(name),
            "metastore.v1.Regions" => call.regions(name),
            "metastore.v1.Repairs" => call.repairs(name),
            "metastore.v1.Upgrade" => call.upgrade(name),
            _ => return Err(Status::unimplemented(format!("unknown service {service}"))),
        }
        .zip(method)
        .map(|(answer, method)| self.after_start(method, answer))
        .ok_or_else(|| {
            Status::unimplemented(format!("unknown method {name} for service {service}"))
        })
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
async fn contain_panic(answer: ResponseFuture, path: &str) -> Result<GrpcBody, Status> {
    let answer = supervised::contain(path, answer).await;
    answer.unwrap_or_else(|| Err(Status::internal("etcdserver: request handler failed")))
}

fn respond(body: GrpcBody) -> Response<GrpcBody> {
    let mut response = Response::new(body);
    *response.headers_mut() = body::one_header(header::CONTENT_TYPE, "application/grpc");
    response
}

fn message(message: impl Message) -> Result<GrpcBody, Status> {
    Ok(GrpcBody::message(&message))
}

/// The methods of each service. Each function returns `None` for an unknown method.
impl Call<'_> {
    fn watch(self, method: &str) -> Option<ResponseFuture> {
        (method == "Watch").then(|| {
            let end = self.end_on_drain();
            let Call { api, caller, messages, .. } = self;
            Box::pin(async move {
                api.prepare_watch(&caller).await?;
                watch::open(Arc::unwrap_or_clone(api), caller, messages, end)
            }) as ResponseFuture
        })
    }

    fn lease(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "LeaseGrant" => forward!(self, lease_grant(request) => response::lease_grant),
            "LeaseRevoke" => forward!(self, lease_revoke(request) => response::only_header),
            "LeaseKeepAlive" => self.lease_keep_alive(),
            "LeaseTimeToLive" => {
                self.unary(async |api, caller, request: pb::LeaseTimeToLiveRequest| {
                    let id = request.id;
                    let lease = api.lease_time_to_live(&caller, request).await?;
                    message(response::lease_time_to_live(id, lease))
                })
            }
            "LeaseLeases" => forward!(self, leases() => response::leases),
            _ => return None,
        })
    }

    fn cluster(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "MemberAdd" => forward!(self, cluster.member_add(request) => response::member_add),
            "MemberRemove" => forward!(self, cluster.member_remove(request) => response::members),
            "MemberUpdate" => forward!(self, cluster.member_update(request) => response::members),
            "MemberList" => forward!(self, member_list(request) => response::members),
            "MemberPromote" => forward!(self, cluster.member_promote(request) => response::members),
            _ => return None,
        })
    }

    fn maintenance(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "Alarm" => forward!(self, alarm(request) => response::alarms),
            "Status" => self.unary(async |api, caller, _: pb::StatusRequest| {
                let quota = api.quota_status();
                message(response::status(api.status(&caller).await?, quota))
            }),
            "Defragment" => {
                self.cluster_unary(async |cluster, api, caller, _: pb::DefragmentRequest| {
                    cluster.defragment(&api, &caller).await?;
                    message(pb::DefragmentResponse { header: None })
                })
            }
            "Hash" => forward!(self, hash() => response::hash),
            "HashKV" => forward!(self, hash_kv(request) => response::hash_kv),
            "Snapshot" => self.snapshot(),
            "MoveLeader" => self.cluster_unary(async |cluster, api, caller, request| {
                cluster.move_leader(&api, &caller, request).await?;
                message(pb::MoveLeaderResponse { header: None })
            }),
            "Downgrade" => forward!(self, cluster.downgrade(request) => response::downgrade),
            _ => return None,
        })
    }

    fn health(self, method: &str) -> Option<ResponseFuture> {
        Some(match method {
            "Check" => self.unary(async |_, _, request| message(health::check(request)?)),
            "List" => self.unary(async |_, _, request| message(health::list(request))),
            "Watch" => {
                let end = self.end_on_drain();
                self.server_stream(async move |_, _, request: health_pb::HealthCheckRequest| {
                    let first = tokio_stream::once(Ok(frame(&health::watch(request))));
                    let stream = first.chain(tokio_stream::pending());
                    Ok(GrpcBody::stream(ShutdownStream::new(stream, end)))
                })
            }
            _ => return None,
        })
    }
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
            Box::new(|api, caller, request| match messages::decode(request, RpcKind::Unary) {
                Ok(request) => Box::pin(handler(api, caller, request)),
                Err(status) => Box::pin(ready(Err(status))),
            });
        self.boxed_unary(TypeId::of::<M>(), handler)
    }

    fn boxed_unary(self, request_type: TypeId, handler: UnaryHandler) -> ResponseFuture {
        self.single(RpcKind::Unary, request_type, |encoded, _| Ok(encoded), handler)
    }

    /// A unary call on the hot path. It saves an allocation, and has its own copy of `single`.
    fn hot_unary<M, F, H>(self, handler: H) -> ResponseFuture
    where
        M: Message + Default + 'static,
        F: Future<Output = Result<GrpcBody, Status>> + Send,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        self.single(RpcKind::Unary, TypeId::of::<M>(), messages::decode, handler)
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
        self.single(RpcKind::ServerStream, TypeId::of::<M>(), messages::decode, handler)
    }

    /// Reads the one request, has it handled, and keeps its reservation until the answer has been sent.
    fn single<M, F, H>(
        self,
        kind: RpcKind,
        request_type: TypeId,
        decode: impl FnOnce(Bytes, RpcKind) -> Result<M, Status> + Send + 'static,
        handler: H,
    ) -> ResponseFuture
    where
        M: Send,
        F: Future<Output = Result<GrpcBody, Status>> + Send,
        H: FnOnce(ApiHandle, Caller, M) -> F + Send + 'static,
    {
        let Call { api, caller, mut messages, .. } = self;
        Box::pin(async move {
            let request = receive_single(&api, &caller, &mut messages, kind, request_type).await?;
            let reservation = messages.into_reservation();
            let request = decode(request, kind)?;
            handler(api, caller, request).await?.hold(reservation)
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
    kind: RpcKind,
    request_type: TypeId,
) -> Result<Bytes, Status> {
    let mut received = pin!(messages.only(kind));
    let request = match poll!(received.as_mut()) {
        Poll::Ready(request) => request,
        Poll::Pending => receive(api, received).await?,
    }?;
    caller.notes.count_message(request.len());

    if request.len() > UNCOUNTED_REQUEST_BYTES
        && field_count::exceeds(request_type, &request, api.request_fields_max(caller))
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
