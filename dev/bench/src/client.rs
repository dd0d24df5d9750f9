//! Calls with etcd's messages, for as little of the machine's time as possible: what the client costs
//! hides what the server costs.
//!
//! ```text
//! let connection = Connection::open("127.0.0.1:2379".parse()?).await?;
//! let request = PutRequest { key: "a".into(), value: "1".into(), ..Default::default() };
//! let response: PutResponse = connection.call(method::PUT, &request).await?;
//! ```

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    PutRequest, RequestOp, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use prost::Message;
use testkit::grpc::{Reply, Stream, frame};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use workload::{Error, Method, Wire};

/// What the server may send ahead on one call.
const WINDOW_BYTES: u32 = 1 << 20;

/// The name and the value of a request header.
pub(crate) type Header = (String, Bytes);

/// One connection; clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    connection: testkit::grpc::Connection,
    /// The header that leads each request to a keyspace.
    keyspace: Option<Header>,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Connection> {
        Connection::open_with_window(address, WINDOW_BYTES).await
    }

    /// The server may send only `window_bytes` ahead on each call.
    pub(crate) async fn open_with_window(
        address: SocketAddr,
        window_bytes: u32,
    ) -> Result<Connection> {
        let connection = testkit::grpc::Connection::open(address, window_bytes).await?;
        Ok(Connection { connection, keyspace: None })
    }

    /// The same as another machine would connect.
    pub(crate) async fn open_from(source: Ipv4Addr, address: SocketAddr) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        socket.set_nodelay(true)?;

        let socket = socket.connect(address).await?;
        let connection = testkit::grpc::Connection::over(socket, address, WINDOW_BYTES).await?;
        Ok(Connection { connection, keyspace: None })
    }

    /// The same with TLS, to a server on this machine.
    pub(crate) async fn open_tls(address: SocketAddr, tls: &TlsConnector) -> Result<Connection> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let socket = tls.connect(address.ip().into(), socket).await?;
        let connection = testkit::grpc::Connection::over(socket, address, WINDOW_BYTES).await?;
        Ok(Connection { connection, keyspace: None })
    }

    /// The same connection, with the token of a user in each request.
    pub(crate) fn with_token(self, token: &str) -> Result<Connection> {
        Ok(Connection { connection: self.connection.with_token(token)?, ..self })
    }

    /// The same connection, whose calls without headers of their own go to this keyspace.
    pub(crate) fn in_keyspace(self, name: &'static str) -> Connection {
        Connection { keyspace: Some(("x-metastore-keyspace".to_owned(), name.into())), ..self }
    }

    /// A call with one request and one response.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<R> {
        self.call_with(method, self.keyspace.as_slice(), request).await
    }

    /// The same with more headers.
    pub(crate) async fn call_with<R: Message + Default>(
        &self,
        method: &'static str,
        headers: &[Header],
        request: &impl Message,
    ) -> Result<R> {
        let mut responses = self.begin_with(method, headers, request, true).await?;
        let response = responses.message().await?.context("the call ended without a response")?;
        ensure!(responses.message::<R>().await?.is_none(), "more than one response");
        Ok(response)
    }

    /// A call whose responses are read one by one. `is_last` says that no request follows the first;
    /// otherwise the server sees more to come as long as the responses are kept.
    pub(crate) async fn begin(
        &self,
        method: &'static str,
        first: &impl Message,
        is_last: bool,
    ) -> Result<Responses> {
        self.begin_with(method, self.keyspace.as_slice(), first, is_last).await
    }

    async fn begin_with(
        &self,
        method: &'static str,
        headers: &[Header],
        first: &impl Message,
        is_last: bool,
    ) -> Result<Responses> {
        let mut stream = self.connection.begin(method, headers).await?;
        stream.send_frame(encode(first), is_last);
        stream.answered().await;
        check(&stream.reply)?;
        Ok(Responses(stream))
    }
}

/// The responses of a call. What is not asked for stays with the server, but for the window.
pub(crate) struct Responses(Stream);

impl Responses {
    /// Sends one more request of a call that was begun with more to come. Nothing holds it back: who
    /// sends many without reading responses has them all in memory.
    pub(crate) fn send(&mut self, request: &impl Message) {
        self.0.send_frame(encode(request), false);
    }

    /// The next message, or `None` at a good end. Cancel safe.
    pub(crate) async fn message<R: Message + Default>(&mut self) -> Result<Option<R>> {
        let Some(message) = self.0.next().await else {
            check(&self.0.reply)?;
            return Ok(None);
        };
        Ok(Some(R::decode(message)?))
    }

    pub(crate) async fn watch_response(&mut self) -> Result<WatchResponse> {
        let response: WatchResponse = self.message().await?.context("a watch stream has ended")?;
        ensure!(!response.canceled, "a watcher was canceled: {}", response.cancel_reason);
        Ok(response)
    }

    /// Reads to the end and counts the bytes as they come.
    pub(crate) async fn drain(mut self, bytes: &mut u64) -> Result<()> {
        self.0.drain(bytes).await;
        check(&self.0.reply)
    }
}

impl workload::Connection for Connection {
    type Stream<M: Wire, R: Wire> = Responses;
    type Watchers = Responses;

    async fn call<M: Wire, R: Wire>(&self, method: Method, request: M) -> Result<R, Error> {
        Connection::call(self, method.path(), &request).await.map_err(Error::new)
    }

    async fn open<M: Wire, R: Wire>(
        &self,
        method: Method,
        first: M,
        is_last: bool,
    ) -> Result<Responses, Error> {
        self.begin(method.path(), &first, is_last).await.map_err(Error::new)
    }

    /// On a stream of their own.
    async fn watch(&self, watchers: Vec<WatchCreateRequest>) -> Result<Responses, Error> {
        let create =
            |watcher| WatchRequest { request_union: Some(RequestUnion::CreateRequest(watcher)) };
        let requests: Vec<_> = watchers.into_iter().map(create).collect();
        let mut stream =
            self.begin(method::WATCH, &requests[0], false).await.map_err(Error::new)?;
        requests[1..].iter().for_each(|request| stream.send(request));
        let mut created = 0;
        while created < requests.len() {
            created += usize::from(stream.watch_response().await.map_err(Error::new)?.created);
        }
        Ok(stream)
    }

    async fn put_all(&self, puts: Vec<PutRequest>) -> Result<(), Error> {
        let put = |put| RequestOp { request: Some(Request::RequestPut(put)) };
        let txn = TxnRequest { success: puts.into_iter().map(put).collect(), ..Default::default() };
        Connection::call::<TxnResponse>(self, method::TXN, &txn).await.map(drop).map_err(Error::new)
    }
}

impl<M: Wire, R: Wire> workload::Stream<M, R> for Responses {
    fn send(&mut self, request: M) {
        Responses::send(self, &request);
    }

    async fn next(&mut self) -> Result<Option<R>, Error> {
        self.message().await.map_err(Error::new)
    }
}

impl workload::Watchers for Responses {
    async fn events(&mut self) -> Result<usize, Error> {
        Ok(self.watch_response().await.map_err(Error::new)?.events.len())
    }
}

fn encode(message: &impl Message) -> Bytes {
    frame(message.encoded_len(), |frame| {
        message.encode(frame).expect("a buffer that grows takes everything");
    })
}

fn check(reply: &Reply) -> Result<()> {
    match (&reply.broken, reply.code) {
        (Some(broken), _) => bail!("the call broke: {broken}"),
        (None, None | Some(0)) => Ok(()),
        (None, Some(code)) => Err(Rejection { code, text: reply.text.clone() }.into()),
    }
}

/// The server has responded with an error.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) code: i32,
    pub(crate) text: String,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the server answered {}: {}", self.code, self.text)
    }
}

impl std::error::Error for Rejection {}

/// The calls that benchmarks make.
pub(crate) mod method {
    pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
    pub(crate) const BATCH_PUT: &str = "/metastore.v1.Batch/BatchPut";
    pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
    pub(crate) const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
    pub(crate) const DELETE_RANGE: &str = "/etcdserverpb.KV/DeleteRange";
    pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
    pub(crate) const COMPACT: &str = "/etcdserverpb.KV/Compact";
    pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";
    pub(crate) const LEASE_GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
    pub(crate) const LEASE_REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
    pub(crate) const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    pub(crate) const LOCK: &str = "/v3lockpb.Lock/Lock";
    pub(crate) const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
    pub(crate) const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
    pub(crate) const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
    pub(crate) const DEFRAGMENT: &str = "/etcdserverpb.Maintenance/Defragment";
    pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";
    pub(crate) const MOVE_LEADER: &str = "/etcdserverpb.Maintenance/MoveLeader";
    pub(crate) const MEMBER_ADD: &str = "/etcdserverpb.Cluster/MemberAdd";
    pub(crate) const MEMBER_PROMOTE: &str = "/etcdserverpb.Cluster/MemberPromote";
    pub(crate) const AUTH_ENABLE: &str = "/etcdserverpb.Auth/AuthEnable";
    pub(crate) const AUTH_DISABLE: &str = "/etcdserverpb.Auth/AuthDisable";
    pub(crate) const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
    pub(crate) const USER_ADD: &str = "/etcdserverpb.Auth/UserAdd";
    pub(crate) const USER_GRANT_ROLE: &str = "/etcdserverpb.Auth/UserGrantRole";
    pub(crate) const ROLE_ADD: &str = "/etcdserverpb.Auth/RoleAdd";
    pub(crate) const ROLE_GRANT_PERMISSION: &str = "/etcdserverpb.Auth/RoleGrantPermission";
    pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
    pub(crate) const HASH_KV: &str = "/etcdserverpb.Maintenance/HashKV";
    pub(crate) const UPGRADE_STATUS: &str = "/metastore.v1.Upgrade/UpgradeStatus";
    pub(crate) const KEYSPACE_CREATE: &str = "/metastore.v1.Keyspaces/KeyspaceCreate";
    pub(crate) const KEYSPACE_LIST: &str = "/metastore.v1.Keyspaces/KeyspaceList";
}
