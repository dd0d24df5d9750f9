//! A load whose live data is constant.
//!
//! In each round a new client connects, logs in, watches, takes a lease, writes and lists. It
//! leaves without cleaning up, so the members must end its watch, its lease and its token.

use std::cell::Cell;
use std::fmt;

use anyhow::{Context as _, Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use workload::Values;

use crate::client::{Connection, Responses, method};
use crate::clients::retry;
use crate::containers::dataset::{key, prefix_range};
use crate::deployment::{Deployment, Endpoint};

/// A round overwrites the keys of one prefix.
const PREFIXES: usize = 50;
const PREFIX_KEYS: usize = 200;
const VALUE_BYTES: usize = 4000;
/// It also writes keys with new names, which expire.
const LEASED_KEYS: usize = 20;
const TTL_S: i64 = 60;
const PUTS_IN_FLIGHT: usize = 32;
const ROUNDS_PER_COMPACTION: usize = 30;
const ROOT: &str = "root";

pub(super) struct Load {
    values: Values,
    rounds: usize,
    attempts: Cell<usize>,
    /// One for each member, open for the whole run.
    watches: Vec<Responses>,
    /// The revision of the next compaction.
    old_revision: i64,
}

impl Load {
    pub(super) async fn start(deployment: &Deployment) -> Result<Load> {
        let connection = deployment.endpoint(0).connect().await?;
        let user = pb::AuthUserAddRequest {
            name: ROOT.into(),
            password: ROOT.into(),
            ..Default::default()
        };
        let grant = pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
        connection.call::<()>(method::USER_ADD, &user).await?;
        connection.call::<()>(method::USER_GRANT_ROLE, &grant).await?;
        connection.call::<()>(method::AUTH_ENABLE, &pb::AuthEnableRequest {}).await?;

        let mut watches = Vec::new();
        for endpoint in deployment.endpoints() {
            watches.push(watch(&log_in(&endpoint).await?, "pods/").await?);
        }

        let values = Values::like_objects(VALUE_BYTES);
        Ok(Load { values, rounds: 0, attempts: Cell::new(0), watches, old_revision: 1 })
    }

    pub(super) async fn run_round(&mut self, deployment: &Deployment) -> Result<()> {
        self.rounds += 1;
        let endpoint = deployment.endpoint(self.rounds % self.watches.len());
        let revision = retry("a round", || self.visit(&endpoint)).await?;

        for watch in &mut self.watches {
            let reading = tokio::time::timeout(testkit::PATIENCE, read_until(watch, revision));
            reading.await.context("a watch gets no events")??;
        }

        if self.rounds.is_multiple_of(ROUNDS_PER_COMPACTION) {
            let revision = std::mem::replace(&mut self.old_revision, revision);
            let request = pb::CompactionRequest { revision, physical: false };
            log_in(&endpoint).await?.call::<()>(method::COMPACT, &request).await?;
        }

        Ok(())
    }

    /// Returns the revision of the last pod.
    async fn visit(&self, endpoint: &Endpoint) -> Result<i64> {
        self.attempts.update(|count| count + 1);
        let prefix = format!("pods/{}/", self.rounds % PREFIXES);
        let connection = log_in(endpoint).await?;
        let mut events = watch(&connection, &prefix).await?;

        // These are the oldest keys, so they are read from files. Without such reads, the block
        // cache of RocksDB would still be filling in the second half of the run.
        connection.call::<()>(method::RANGE, &prefix_range(&prefix)).await?;

        let grant = pb::LeaseGrantRequest { ttl: TTL_S, id: 0 };
        let pb::LeaseGrantResponse { id, .. } =
            connection.call(method::LEASE_GRANT, &grant).await?;
        connection.call::<()>(method::LEASE_KEEP_ALIVE, &pb::LeaseKeepAliveRequest { id }).await?;

        let put = |key, lease| pb::PutRequest {
            key,
            lease,
            value: self.values.next(),
            ..Default::default()
        };
        let leased = (0..LEASED_KEYS).map(|index| put(key(&format!("events/{id}/"), index), id));
        let puts = leased.chain((0..PREFIX_KEYS).map(|index| put(key(&prefix, index), 0)));
        let send = async |put| connection.call::<()>(method::PUT, &put).await;
        stream::iter(puts).map(Ok).try_for_each_concurrent(PUTS_IN_FLIGHT, send).await?;

        let list: pb::RangeResponse =
            connection.call(method::RANGE, &prefix_range(&prefix)).await?;
        ensure!(list.kvs.len() == PREFIX_KEYS, "{prefix} has {} keys", list.kvs.len());

        let revision = list.kvs.iter().map(|it| it.mod_revision).max().unwrap_or(0);
        read_until(&mut events, revision).await?;
        Ok(revision)
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let puts = self.rounds * (PREFIX_KEYS + LEASED_KEYS);
        let failures = self.attempts.get() - self.rounds;

        write!(f, "{} clients, {puts} puts, {failures} repeated rounds", self.rounds)
    }
}

async fn log_in(endpoint: &Endpoint) -> Result<Connection> {
    let connection = endpoint.connect().await?;
    let request = pb::AuthenticateRequest { name: ROOT.into(), password: ROOT.into() };
    let login: pb::AuthenticateResponse = connection.call(method::AUTHENTICATE, &request).await?;

    connection.with_token(&login.token)
}

async fn watch(connection: &Connection, prefix: &str) -> Result<Responses> {
    let pb::RangeRequest { key, range_end, .. } = prefix_range(prefix);
    let create = pb::WatchCreateRequest { key, range_end, ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };

    let mut responses = connection.begin(method::WATCH, &request, false).await?;
    responses.watch_response().await?;
    Ok(responses)
}

async fn read_until(watch: &mut Responses, revision: i64) -> Result<()> {
    loop {
        let last = watch.watch_response().await?.events.pop().and_then(|event| event.kv);
        if last.is_some_and(|it| it.mod_revision >= revision) {
            return Ok(());
        }
    }
}
