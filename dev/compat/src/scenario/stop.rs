//! SIGTERM.
//!
//! | during the signal | the client gets |
//! |---|---|
//! | a running list | the complete list |
//! | a running snapshot | the complete snapshot |
//! | a watch, a keep-alive | `Unavailable`: client libraries connect to another member |
//! | a new call on an old connection | an error |
//! | a new connection | an error |

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::grpc::{Connection, Stream};
use tokio::net::TcpStream;

use super::listener::watcher;
use super::{Servers, path, put};
use crate::answer::Answer;
use crate::fault::Fault;
use crate::normalise;
use crate::step::call;

/// The smallest window of HTTP/2, so that a list is running until the client reads it.
const WINDOW_BYTES: u32 = 65_535;
/// A list of this many values is larger than the buffers of both ends. It is no larger, because etcd waits only five seconds for
/// the calls, however busy the machine is.
const VALUES: usize = 4;
const VALUE_BYTES: usize = 1 << 20;
/// The interval and the limit of attempts to connect.
const TRIED_EVERY: Duration = Duration::from_millis(5);
const TRIES_MAX: usize = 6_000;

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    for number in 0..VALUES {
        servers.call("KV.Put", &put(format!("{number:02}"), vec![b'x'; VALUE_BYTES])).await?;
    }
    servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id: 1, ttl: 1000 }).await?;
    let (etcd, subject) = servers.connections();
    let (one, other) = tokio::try_join!(RunningCalls::begin(&etcd), RunningCalls::begin(&subject))?;
    servers.driver.terminate()?;
    let fault = servers.fault;
    let (one, other) = tokio::try_join!(one.results(None), other.results(fault))?;
    for (one, other) in one.into_iter().zip(other) {
        servers.compare("at the stop", one, other);
    }
    Ok(())
}

/// The running calls of one server.
struct RunningCalls {
    connection: Connection,
    list: Stream,
    snapshot: Stream,
    watch: Stream,
    renewals: Stream,
}

impl RunningCalls {
    async fn begin(connection: &Connection) -> Result<RunningCalls> {
        let slow = Connection::open(connection.address(), WINDOW_BYTES).await?;
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let list = begin(&slow, "KV.Range", all.encode_to_vec()).await?;
        let snapshot = begin(&slow, "Maintenance.Snapshot", Vec::new()).await?;
        let connection =
            Connection::open(connection.address(), crate::driver::WINDOW_BYTES).await?;
        let create = pb::watch_request::RequestUnion::CreateRequest(watcher("w", ""));
        let create = pb::WatchRequest { request_union: Some(create) };
        let mut watch = connection.begin(&path("Watch.Watch"), &[]).await?;
        watch.send(&create.encode_to_vec());
        let mut renewals = connection.begin(&path("Lease.LeaseKeepAlive"), &[]).await?;
        renewals.send(&pb::LeaseKeepAliveRequest { id: 1 }.encode_to_vec());
        ensure!(watch.next().await.is_some(), "no watcher: {:?}", watch.reply);
        ensure!(renewals.next().await.is_some(), "no renewal: {:?}", renewals.reply);
        Ok(RunningCalls { connection, list, snapshot, watch, renewals })
    }

    /// The results of the calls after the signal, a line for each.
    async fn results(self, fault: Option<Fault>) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        let address = self.connection.address();
        let mut ticks = tokio::time::interval(TRIED_EVERY);
        let mut tries_count = 0;
        while TcpStream::connect(address).await.is_ok() {
            ticks.tick().await;
            tries_count += 1;
            ensure!(tries_count < TRIES_MAX, "{address} still listens");
        }
        // Existing connections are closed a little later.
        let new = call(&path("KV.Put"), &put("new", "1"));
        while self.connection.call(&new).await.code == Some(0) {
            ticks.tick().await;
            tries_count += 1;
            ensure!(tries_count < TRIES_MAX, "{address} still serves");
        }
        for (method, stream) in [("KV.Range", self.list), ("Maintenance.Snapshot", self.snapshot)] {
            lines.push(result(method, stream).await);
        }
        for (name, stream) in [("watch", self.watch), ("renewals", self.renewals)] {
            let reply = stream.collect(0).await;
            let code = match (fault, reply.code_for_clients()) {
                (Some(Fault::WrongStreamEnd), 14) => 1,
                (_, code) => code,
            };
            lines.push(format!("{name}: code {code}, {} messages", reply.messages.len()));
        }
        Ok(lines)
    }
}

/// The end of a running call. The content is compared elsewhere.
async fn result(method: &str, stream: Stream) -> String {
    let mut answer = Answer::of(&path(method), stream.collect(0).await);
    normalise::normalise(&mut answer);
    let field = |name| answer.messages.first().and_then(|message| message.get_field_by_name(name));
    let count = field("count").map(|count| count.to_string());
    let (code, text, messages) = (answer.code, &answer.text, answer.messages.len());
    format!("{method}: {code:?} {text:?}, {messages} messages, count {count:?}")
}

/// Begins a call with one request, and waits for the headers of the answer.
async fn begin(connection: &Connection, method: &str, request: Vec<u8>) -> Result<Stream> {
    let mut stream = connection.begin(&path(method), &[]).await?;
    stream.send(&request);
    stream.close();
    stream.answered().await;
    Ok(stream)
}
