//! Keeps `default` and the keyspace `neighbor` busy while a test uses a third keyspace, and checks that nothing of the test reaches
//! them.
//!
//! They use the keys and lease ids of the tests. They write, delete, compact and watch, and their leases are revoked or expire. Each
//! value is the name of its keyspace, so any other value has crossed. So has any rejection, such as for an alarm or a missing user.
//!
//! The member may be absent or restart at any time: they connect again.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::metastore::v1::{KeyspaceCreateRequest, KeyspaceSettings};
use metastore_proto::mvccpb::KeyValue;
use prost::Message;
use testkit::PATIENCE;
use testkit::grpc::{Call, Connection};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::driver::WINDOW_BYTES;
use crate::step::call;

const NEIGHBOR: &str = "neighbor";
/// The pause between two rounds or attempts, which leaves most of the CPU time to the test.
const PAUSE: Duration = Duration::from_millis(20);
/// Those of the random requests, and those of etcd's tests.
const KEYS: [&str; 13] =
    ["a", "b", "c", "d", "e", "f", "ab", "k", "k01", "foo", "foo1", "hoo", "key"];
/// The random requests use the ids from 1 to this one.
const LEASE_ID_MAX: i64 = 19;
/// Most leases expire before their id is used again.
const LEASE_TTL_S: i64 = 1;
/// gRPC's codes of a member that stops or has no leader: `Canceled`, `Unknown`, `DeadlineExceeded` and `Unavailable`.
const INTERRUPTIONS: [i32; 4] = [1, 2, 4, 14];
/// The errors that the neighbors cause themselves.
const OWN_ERRORS: [&str; 3] =
    ["lease already exists", "requested lease not found", "revision has been compacted"];

/// The clients of the two keyspaces, on a thread of their own. Dropping it stops them.
#[derive(Debug)]
pub struct Neighbors {
    progress: Arc<Progress>,
    _stop: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
struct Progress {
    rounds_count: AtomicU64,
    /// The first one.
    fault: OnceLock<String>,
}

impl Neighbors {
    /// `address` is a client address of `default`, without TLS.
    pub fn start(address: SocketAddr) -> Neighbors {
        let (progress, (stop, stopped)) = (Arc::<Progress>::default(), oneshot::channel());
        let shared = Arc::clone(&progress);
        std::thread::spawn(move || {
            testkit::block_on(async {
                tokio::select! {
                    _ = stopped => {}
                    () = keep_busy(address, &shared) => {}
                }
            });
        });
        Neighbors { progress, _stop: stop }
    }

    /// Waits until both keyspaces have served a further round of requests.
    ///
    /// # Errors
    ///
    /// After the timeout, or as [`Neighbors::check`].
    pub async fn wait_for_round(&self) -> Result<()> {
        let (before, deadline) = (self.rounds_count(), Instant::now() + PATIENCE);
        while self.rounds_count() == before {
            self.check()?;
            ensure!(Instant::now() < deadline, "the other keyspaces are not served");
            sleep(PAUSE).await;
        }
        self.check()
    }

    pub fn rounds_count(&self) -> u64 {
        self.progress.rounds_count.load(Ordering::Relaxed)
    }

    /// # Errors
    ///
    /// If one of them has seen a foreign value or a rejection.
    pub fn check(&self) -> Result<()> {
        self.progress.fault.get().map_or(Ok(()), |fault| bail!("{fault}"))
    }
}

/// Creates a keyspace, unless it exists. Waits until a new cluster has enabled keyspaces.
pub(crate) async fn create_keyspace(
    connection: &Connection,
    name: &str,
    settings: KeyspaceSettings,
) -> Result<()> {
    let request = KeyspaceCreateRequest { name: name.to_owned(), settings: Some(settings) };
    let create = call("/metastore.v1.Keyspaces/KeyspaceCreate", &request);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let reply = connection.call(&create).await;
        if reply.code == Some(0) || reply.text.ends_with("keyspace already exists") {
            return Ok(());
        }
        let is_early = reply.text.contains("need format level") && Instant::now() < deadline;
        ensure!(is_early, "the keyspace {name} is not created: {reply:?}");
        sleep(PAUSE).await;
    }
}

async fn keep_busy(address: SocketAddr, progress: &Progress) {
    loop {
        use_connection(address, progress).await;
        sleep(PAUSE).await;
    }
}

/// Returns when the member does not serve.
async fn use_connection(address: SocketAddr, progress: &Progress) -> Option<()> {
    let connection = &Connection::open(address, WINDOW_BYTES).await.ok()?;
    create_keyspace(connection, NEIGHBOR, KeyspaceSettings::default()).await.ok()?;
    let [one, other] = ["default", NEIGHBOR].map(|name| Client { connection, name, progress });
    let rounds = async {
        for number in 0.. {
            one.round(number).await?;
            other.round(number).await?;
            progress.rounds_count.fetch_add(1, Ordering::Relaxed);
            sleep(PAUSE).await;
        }
        Some(())
    };
    tokio::select! {
        end = rounds => end,
        end = one.watch() => end,
        end = other.watch() => end,
    }
}

/// The client of one keyspace. Its methods return `None` if the member does not serve.
struct Client<'a> {
    connection: &'a Connection,
    name: &'static str,
    progress: &'a Progress,
}

impl Client<'_> {
    async fn round(&self, number: i64) -> Option<()> {
        let key = Bytes::from(KEYS[usize::try_from(number).ok()? % KEYS.len()]);
        let id = number % LEASE_ID_MAX + 1;
        let lease = if number % 2 == 0 { id } else { 0 };
        if lease != 0 {
            self.send("Lease/LeaseGrant", &pb::LeaseGrantRequest { id, ttl: LEASE_TTL_S }).await?;
        }
        let put = pb::PutRequest { key, value: self.name.into(), lease, ..Default::default() };
        self.send("KV/Put", &put).await?;
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let all = pb::RangeResponse::decode(self.send("KV/Range", &all).await?).ok()?;
        all.kvs.iter().for_each(|kv| self.check_value(kv));
        match number % 10 {
            4 => self.send("Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id }).await?,
            7 => {
                let (key, range_end) = ("a".into(), "g".into());
                let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
                self.send("KV/DeleteRange", &delete).await?
            }
            9 => {
                let revision = all.header?.revision;
                self.send("KV/Compact", &pb::CompactionRequest { revision, physical: false })
                    .await?
            }
            _ => return Some(()),
        };
        Some(())
    }

    async fn watch(&self) -> Option<()> {
        let (key, range_end) = ("\0".into(), "\0".into());
        let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let headers = self.headers();
        let mut stream = self.connection.begin("/etcdserverpb.Watch/Watch", &headers).await.ok()?;
        stream.send(&create.encode_to_vec());
        loop {
            for event in pb::WatchResponse::decode(stream.next().await?).ok()?.events {
                // A deletion has no value, and no version.
                let written = event.kv.iter().filter(|kv| kv.version > 0);
                written.chain(&event.prev_kv).for_each(|kv| self.check_value(kv));
            }
        }
    }

    /// Returns the response, which is empty after an error.
    async fn send(&self, method: &str, request: &impl Message) -> Option<Bytes> {
        let path = format!("/etcdserverpb.{method}");
        let request = Call { headers: self.headers(), ..call(&path, request) };
        let mut reply = self.connection.call(&request).await;
        let code = reply.code.filter(|code| !INTERRUPTIONS.contains(code))?;
        if code != 0 && !OWN_ERRORS.iter().any(|error| reply.text.ends_with(error)) {
            self.report(&format!("{method} is rejected: {}", reply.text));
        }
        Some(reply.messages.pop().unwrap_or_default())
    }

    fn headers(&self) -> Vec<(String, Bytes)> {
        vec![("x-metastore-keyspace".to_owned(), self.name.into())]
    }

    fn check_value(&self, kv: &KeyValue) {
        if kv.value != self.name {
            self.report(&format!("the key {} has a foreign value", kv.key.escape_ascii()));
        }
    }

    fn report(&self, fault: &str) {
        self.progress.fault.get_or_init(|| format!("in the keyspace {}, {fault}", self.name));
    }
}
