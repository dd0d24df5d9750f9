//! Serves one connection.
//!
//! ```text
//! accept ─▶ TLS handshake ─▶ HTTP/1 or HTTP/2 ─▶ for each request: Caller, RequestMeasurement ─┬▶ Services::call    gRPC
//!                                                                                              └▶ axum::Router      the rest
//! ```
//!
//! A request can switch to another protocol, which then has the connection for itself: see [`NextProtocol`].

use std::convert::Infallible;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use admission::connections::ConnectionSlot;
use admission::{Admission, Pool};
use api::caller::{Caller, Connection, RemoteAddress, WayIn};
use api::limits::memory_budget::MemoryBudget;
use config::Limits;
use futures_util::FutureExt as _;
use http::{HeaderMap, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use metastore_proto::calls::Method;
use rustix::net::{RecvFlags, recv};
use telemetry::metrics::{Counted, METRICS};
use telemetry::shutdown::Shutdown;
use telemetry::supervised;
use tls::{Accepted, MemberCertificate, Rejection, ServerTls};
use tokio::io::{AsyncRead, Interest};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tower::ServiceExt;

use super::age::{AgeLimit, until_passed};
use super::coalescing::CoalescingWriter;
use super::opening::OpenedSocket;
use super::protocol::{Drain, Protocols, until_stopped_and_idle};
use super::request_headers::{self, HeaderRefusal};
use super::requests::{MeasuredBody, RequestMeasurement};
use super::response_body::ResponseBody;
use super::socket::ClientSocket;
use super::socket::silence::until_silent;
use super::unread_body;
use super::{ListenSettings, Routes};
use crate::grpc::{RequestBody, Services, headers, status};
use crate::http::next_protocol::NextProtocol;
use crate::http::route;

/// The time that a client has to read the last messages of a stream or connection that a stopping member has ended.
const FINAL_MESSAGES_MAX: Duration = Duration::from_secs(1);

/// The first byte of a client of TLS. No request of HTTP begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A connection without TLS.
pub(super) type PlainSocket = Either<TcpStream, UnixStream>;

/// The TLS stream is large. It is boxed, so that connections without TLS stay small.
type Socket = Either<PlainSocket, Box<TlsStream<PlainSocket>>>;

/// A connection after its TLS handshake, if any, and the first bytes of its client.
struct Opened {
    socket: OpenedSocket<Socket>,
    /// The name in the certificate of the client.
    certificate: Option<String>,
    way_in: WayIn,
    member: Option<MemberCertificate>,
    rejection: Rejection,
}

/// Serves connections. Cheap to clone: each connection has its own.
#[derive(Clone)]
pub(super) struct Server {
    routes: Routes,
    tls: Option<ServerTls>,
    /// See [`super::Endpoint::plain_routes`].
    plain_routes: Option<Routes>,
    handshakes: Pool,
    shutdown: Shutdown,
    grace: Duration,
    age_limit: AgeLimit,
    delays_grpc_clients: bool,
    protocols: Protocols,
    admission: Arc<Admission>,
    limits: Arc<Limits>,
    side: &'static str,
}

impl Server {
    pub(super) fn new(
        routes: Routes,
        tls: Option<ServerTls>,
        plain_routes: Option<Routes>,
        handshakes: Pool,
        shutdown: Shutdown,
        settings: &ListenSettings,
    ) -> Server {
        let protocols = Protocols::new(settings);
        let (grace, limits) = (settings.grace, Arc::new(settings.limits));
        let admission = Arc::clone(&settings.admission);
        Server {
            routes,
            tls,
            plain_routes,
            handshakes,
            shutdown,
            grace,
            age_limit: settings.age_limit,
            delays_grpc_clients: settings.delays_grpc_clients,
            protocols,
            admission,
            limits,
            side: settings.side,
        }
    }

    /// Waits for the handshake and the first bytes of the client, then serves the connection until it ends.
    pub(super) async fn accept(
        self,
        socket: PlainSocket,
        address: RemoteAddress,
        port_offset: u16,
        slot: &Arc<ConnectionSlot>,
    ) {
        let client = slot.client(&self.admission.clients, address.ip());
        let count = || {
            // Clients of a unix socket have no address, and no such limit.
            let counted = address.ip().map(|_| slot.count_for(&client).ok_or(())).transpose();
            counted.inspect_err(|()| {
                METRICS.refused("connections");
                tracing::debug!(%address, "rejected connection: too many from this address");
            })
        };
        // Rejects before the handshake, which costs far more than this check. The connection is counted below.
        if self.tls.is_some() && count().is_err() {
            return;
        }
        // An established connection does not need the memory of the handshake.
        let opening = Box::pin(async {
            let mut opened = self.open(socket, address, Arc::clone(slot)).await?;
            opened.way_in.port_offset = port_offset;
            self.delay_while_starting(&mut opened.socket).await.ok()?;
            Some(opened)
        });
        let accepted = Instant::now();
        let stopped = until_stopped_and_idle(&self.shutdown, || accepted);
        let opened = slot.until_opened(opening, stopped).await;
        let Some(opened) = opened else { return };
        let Ok(_of_address) = count() else { return };
        let memory = MemoryBudget::new(&self.admission, client);
        self.admission.stalled.add(slot, Arc::clone(memory.unread()));
        let _counted = Counted::new(&METRICS.connections);
        self.serve(opened, address, memory, slot).await;
    }

    /// Waits for the handshake of TLS, if the endpoint has it, and until the client has begun its protocol.
    async fn open(
        &self,
        socket: PlainSocket,
        address: RemoteAddress,
        slot: Arc<ConnectionSlot>,
    ) -> Option<Opened> {
        readable(&socket).await.ok()?;
        let is_plain = self.plain_routes.is_some() && first_byte(&socket).await? != TLS_HANDSHAKE;
        let Some(acceptor) = self.tls.clone().filter(|_| !is_plain) else {
            let socket = OpenedSocket::open(Either::Left(socket)).await.ok()?;
            return Some(Opened {
                socket,
                certificate: None,
                way_in: WayIn::default(),
                member: None,
                rejection: Rejection::default(),
            });
        };
        let handshake = self.handshakes.drive(async move {
            // The slot must outlive the socket, and a cancelled handshake closes that only when its turn in the pool has come.
            let _slot = slot;
            acceptor.accept(socket, address.ip()).await
        });
        let handshake = tokio::time::timeout(self.limits.tls_handshake, handshake);
        match handshake.await.unwrap_or_else(|late| Ok(Err(late.into()))).ok()? {
            Ok(Accepted { stream, user, common_name, server_name, member, rejection }) => {
                let socket = OpenedSocket::open(Either::Right(Box::new(stream))).await.ok()?;
                let way_in = WayIn { port_offset: 0, server_name, common_name };
                Some(Opened { socket, certificate: user, way_in, member, rejection })
            }
            // Probes connect and send nothing.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                tracing::debug!(%address, "a connection ended before its TLS handshake");
                None
            }
            Err(error) => {
                let etcd = format!("rejected connection on {} endpoint", self.side);
                tracing::warn!("remote-addr" = %address, %error, etcd, "rejected connection");
                None
            }
        }
    }

    /// Leaves a gRPC client unconnected while the member starts, so that it sends its calls to other members. Probes pass.
    async fn delay_while_starting(&self, socket: &mut OpenedSocket<Socket>) -> io::Result<()> {
        if self.delays_grpc_clients {
            return socket.until_request().await;
        }
        let Some(services) = &self.routes.grpc else { return Ok(()) };
        tokio::select! {
            biased;
            ready = services.cluster().default_keyspace().until_ready() => ready.map_err(|_| ErrorKind::ConnectionAborted.into()),
            request = socket.until_request() => request,
        }
    }

    async fn serve(
        self,
        opened: Opened,
        address: RemoteAddress,
        memory: MemoryBudget,
        slot: &Arc<ConnectionSlot>,
    ) {
        let Opened { socket, certificate, way_in, member, rejection } = opened;
        let deadlines = self.age_limit.begin();
        let drain = Drain { too_old: deadlines.drain, shutdown: self.shutdown.child() };
        let is_http2 = socket.is_http2();
        let is_plain = matches!(socket.socket, Either::Left(_));
        let routes = self.plain_routes.as_ref().filter(|_| is_plain).unwrap_or(&self.routes);
        let socket = CoalescingWriter::new(ClientSocket::new(socket, memory.clone(), &self.limits));
        let connection = Connection::new(address, certificate, memory).with_way_in(way_in);
        let connection = Arc::new(connection.with_slot(slot));
        *connection.deadline.lock() = deadlines.close;
        charge_to_tenant(routes, &connection);
        let routes = Arc::new(routes.for_connection());
        let next_protocol = NextProtocol::default();
        let respond = |mut request: Request<Incoming>| {
            if !is_http2 {
                self.age_limit.postpone(&connection.deadline);
            }
            if request.headers().contains_key(header::UPGRADE) {
                request.extensions_mut().insert(next_protocol.clone());
            }
            if let Some(member) = &member {
                request.extensions_mut().insert(member.clone());
            }
            handle(Arc::clone(&routes), Arc::clone(&connection), request, self.limits.header_bytes)
        };

        let served = async {
            let ended = match is_http2 {
                true => self.protocols.serve_http2(socket.clone(), respond, &drain).await,
                false => self.protocols.serve_http1(socket.clone(), respond, &drain).await,
            };
            if let Err(error) = &ended {
                if let Some(limit) = exceeded_limit(error) {
                    METRICS.refused(limit);
                }
                // Clients vanish all the time, and probes send nonsense.
                tracing::debug!(error = error as &dyn Error, "a connection ended with an error");
            }

            match next_protocol.take() {
                Some(upgraded) => upgraded.await,
                None if ended.is_ok() && drain.has_begun() => wait_for_client(socket.clone()).await,
                None => {}
            }
        };

        let served = pin!(served);
        tokio::select! {
            biased;
            () = self.until_closed(&connection, slot, rejection, address, &drain.shutdown) => {}
            () = socket.run(served) => {}
            () = until_silent(&socket, self.protocols.ping_times.filter(|_| is_http2)) => {
                tracing::debug!(%address, "closing a connection that does not respond to pings");
            }
        }
    }

    /// Waits until this member closes the connection, whatever still runs on it.
    async fn until_closed(
        &self,
        connection: &Connection,
        slot: &ConnectionSlot,
        rejection: Rejection,
        address: RemoteAddress,
        own: &Shutdown,
    ) {
        tokio::select! {
            biased;
            () = until_passed(&connection.deadline) => {}
            () = self.until_grace_ends(own) => {}
            () = slot.until_rejected() => {
                METRICS.refused("connections");
                tracing::debug!(%address, "rejected connection: too many of its keyspace, or it has stalled");
                own.draining.cancel();
                own.closed.cancel();
            }
            // After a change of CAs, the client may return with a new certificate. So it learns
            // which requests were not executed.
            () = rejection => {
                own.draining.cancel();
                own.closed.cancel();
            }
        }

        // Watches, lists and snapshots that were under way end with `Unavailable` now.
        tokio::time::sleep(FINAL_MESSAGES_MAX).await;
    }

    /// Waits until a stopping member ends the requests that still run. `own` has the tokens of
    /// the connection.
    async fn until_grace_ends(&self, own: &Shutdown) {
        own.draining.cancelled().await;
        tokio::select! {
            () = own.closed.cancelled() => {}
            () = tokio::time::sleep(self.grace) => self.shutdown.closed.cancel(),
        }
    }
}

/// Counts a connection for the tenant of its port or its names, even if it sends no request.
fn charge_to_tenant(routes: &Routes, connection: &Arc<Connection>) {
    if let Some(services) = &routes.grpc {
        // The slot reports a rejection. Other errors are left to the requests.
        let mut caller = Caller::new(Arc::clone(connection), &HeaderMap::new());
        if let Ok(api) = services.cluster().route(&mut caller) {
            api.count_connection(&caller);
        }
    }
}

/// The limit for which a library has closed a connection, if any: too many useless frames of HTTP/2, or too large headers of HTTP/1.
fn exceeded_limit(error: &(dyn Error + 'static)) -> Option<&'static str> {
    if let Some(error) = error.downcast_ref::<h2::Error>() {
        let is_flood = error.is_library() && error.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM);
        return is_flood.then_some("frames");
    }
    if error.downcast_ref().is_some_and(hyper::Error::is_parse_too_large) {
        return Some("headers");
    }
    error.source().and_then(exceeded_limit)
}

async fn readable(socket: &PlainSocket) -> io::Result<()> {
    match socket {
        Either::Left(socket) => socket.readable().await,
        Either::Right(socket) => socket.readable().await,
    }
}

/// The first byte of a client, which stays in the socket. `None` if the connection has ended before.
async fn first_byte(socket: &PlainSocket) -> Option<u8> {
    let peek = |socket: BorrowedFd<'_>| -> io::Result<Option<u8>> {
        let mut byte = [0];
        let (length, _) = recv(socket, &mut byte[..], RecvFlags::PEEK)?;
        Ok((length > 0).then_some(byte[0]))
    };
    let peeked = match socket {
        Either::Left(socket) => socket.async_io(Interest::READABLE, || peek(socket.as_fd())).await,
        Either::Right(socket) => socket.async_io(Interest::READABLE, || peek(socket.as_fd())).await,
    };
    peeked.ok()?
}

/// Waits until the client has closed its side of a connection that has ended, too.
///
/// The last message tells the client which requests are not executed, so that it can send them to another member. It may have
/// sent some before it reads that. If they arrived at a closed socket, the client would get an error instead of the message.
async fn wait_for_client(mut socket: impl AsyncRead + Unpin) {
    let mut nowhere = tokio::io::sink();
    let rest = tokio::io::copy(&mut socket, &mut nowhere);
    // Neither a client that hangs nor a broken connection matters now.
    let _ = tokio::time::timeout(FINAL_MESSAGES_MAX, rest).await;
}

/// Handles one request, and measures it for the metrics and the log of slow requests.
///
/// The future is copied several times for each request. It stays small because [`begin`] is not `async`: an `async`
/// function keeps its arguments twice.
async fn handle(
    routes: Arc<Routes>,
    connection: Arc<Connection>,
    request: Request<Incoming>,
    header_bytes_max: u32,
) -> Result<Response<MeasuredBody<ResponseBody>>, Infallible> {
    let (measurement, response) = begin(&routes, connection, request, header_bytes_max);
    Ok(measurement.answer(response.await))
}

fn begin(
    routes: &Routes,
    connection: Arc<Connection>,
    request: Request<Incoming>,
    header_bytes_max: u32,
) -> (Box<RequestMeasurement>, impl Future<Output = Response<ResponseBody>>) {
    connection.note_user_agent(request.headers());
    let caller = Caller::new(connection, request.headers());
    let slow = routes.grpc.as_ref().map_or(Duration::MAX, Services::slow_request);
    let path = request.uri().path();
    let method = Method::of_path(path);
    let mut measurement = RequestMeasurement::begin(caller.clone(), method, path, slow);
    let memory = &caller.connection.memory;
    let admitted = request_headers::admit(&request, method, header_bytes_max, memory);
    let refusal = admitted.map(|reservation| measurement.header_memory = reservation).err();
    let response = match grpc_services(routes, &request) {
        Some(services) if headers::is_grpc(request.headers()) && refusal.is_none() => {
            let body = ResponseBody::of_call(method);
            let response = services.call(method, request.map(RequestBody::Connection), caller);
            Either::Left(response.map(move |response| response.map(body)))
        }
        _ => Either::Right(Box::pin(respond_to_http(routes, caller, request, refusal))),
    };
    (measurement, response)
}

/// The gRPC services, if the endpoint has them and the protocol of the request can carry a call.
fn grpc_services<'a>(routes: &'a Routes, request: &Request<Incoming>) -> Option<&'a Services> {
    routes.grpc.as_ref().filter(|_| request.version() == Version::HTTP_2)
}

const INVALID_REQUESTS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED];

async fn respond_to_http(
    routes: &Routes,
    caller: Caller,
    mut request: Request<Incoming>,
    refusal: Option<HeaderRefusal>,
) -> Response<ResponseBody> {
    if let Some(refusal) = refusal {
        return match refusal.grpc_status().filter(|_| headers::is_grpc(request.headers())) {
            Some(status) => status::response(&status).map(ResponseBody::Grpc),
            None => empty(refusal.http_status()).map(ResponseBody::Http),
        };
    }
    if grpc_services(routes, &request).is_some()
        && request.method() == http::Method::POST
        && headers::is_method(request.uri().path())
    {
        return headers::not_grpc(request.headers()).map(ResponseBody::Grpc);
    }
    request_headers::copy_uri(&mut request);
    request.extensions_mut().insert(caller.clone());
    let path = request.uri().path().to_owned();
    let request = unread_body::discard_at_drop(request);
    match supervised::contain(route(&path), routes.http.clone().oneshot(request)).await {
        Some(Ok(response)) => {
            if let Some(services) = &routes.grpc
                && INVALID_REQUESTS.contains(&response.status())
            {
                services.cluster().count_invalid_request(caller);
            }
            response.map(ResponseBody::Http)
        }
        Some(Err(never)) => match never {},
        None => empty(StatusCode::INTERNAL_SERVER_ERROR).map(ResponseBody::Http),
    }
}

fn empty(status: StatusCode) -> Response<axum::body::Body> {
    let mut response = Response::new(axum::body::Body::empty());
    *response.status_mut() = status;
    response
}
