//! Calls with etcd's messages, for as little of the machine's time as possible: what the client costs
//! hides what the server costs.
//!
//! ```text
//! let connection = Connection::open("127.0.0.1:2379".parse()?).await?;
//! let request = PutRequest { key: "a".into(), value: "1".into(), ..Default::default() };
//! let response: PutResponse = connection.call(method::PUT, &request).await?;
//! ```

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use prost::Message;
use testkit::grpc::{Reply, Stream, frame};

/// What the server may send ahead on one call.
const WINDOW_BYTES: u32 = 1 << 20;

/// One connection; clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    connection: testkit::grpc::Connection,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Connection> {
        let connection = testkit::grpc::Connection::open(address, WINDOW_BYTES).await?;
        Ok(Connection { connection })
    }

    /// The same connection, with the token of a user in each request.
    pub(crate) fn with_token(self, token: &str) -> Result<Connection> {
        Ok(Connection { connection: self.connection.with_token(token)? })
    }

    /// A call with one request and one response.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<R> {
        let mut responses = self.begin(method, request, true).await?;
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
        let mut stream = self.connection.begin(method, &[]).await?;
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

    /// Reads to the end and counts the bytes as they come.
    pub(crate) async fn drain(mut self, bytes: &mut u64) -> Result<()> {
        self.0.drain(bytes).await;
        check(&self.0.reply)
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
        (None, Some(code)) => bail!("the server answered {code}: {}", reply.text),
    }
}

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
    pub(crate) const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    pub(crate) const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
    pub(crate) const STATUS: &str = "/etcdserverpb.Maintenance/Status";
    pub(crate) const MOVE_LEADER: &str = "/etcdserverpb.Maintenance/MoveLeader";
    pub(crate) const AUTH_ENABLE: &str = "/etcdserverpb.Auth/AuthEnable";
    pub(crate) const AUTH_DISABLE: &str = "/etcdserverpb.Auth/AuthDisable";
    pub(crate) const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
    pub(crate) const USER_ADD: &str = "/etcdserverpb.Auth/UserAdd";
    pub(crate) const USER_GRANT_ROLE: &str = "/etcdserverpb.Auth/UserGrantRole";
    pub(crate) const ROLE_ADD: &str = "/etcdserverpb.Auth/RoleAdd";
    pub(crate) const ROLE_GRANT_PERMISSION: &str = "/etcdserverpb.Auth/RoleGrantPermission";
    pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
    pub(crate) const HASH_KV: &str = "/etcdserverpb.Maintenance/HashKV";
}
