//! Creates keyspaces, and sends puts to them in turn.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::PutResponse;
use metastore_proto::metastore::v1::{
    KeyspaceCreateRequest, KeyspaceListRequest, KeyspaceListResponse, KeyspaceResponse,
    UpgradeResponse, UpgradeStatusRequest,
};
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};
use workload::{Client, Error, Pace, Turn, Values};

use crate::client::{Connection, Header, method};
use crate::load::Data;

/// The format level that enables keyspaces.
const FORMAT_LEVEL: u64 = 3;
/// The time between two requests for the format level.
const POLL: Duration = Duration::from_millis(20);
/// Of all destinations together, so that one keyspace gets the same data as many.
const KEYS: u64 = 100_000;
const KEY_BYTES: usize = 32;
const VALUE_BYTES: usize = 256;

/// The header that selects a keyspace. The default has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keyspace(pub(crate) Option<Header>);

/// Where a put goes.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) connection: Connection,
    pub(super) keyspace: Keyspace,
}

/// Creates keyspaces in a new cluster, which raises its format level soon after startup.
pub(crate) async fn create_keyspaces(address: SocketAddr, count: u32) -> Result<Vec<Keyspace>> {
    let (connection, begin) = (Connection::open(address).await?, Instant::now());
    loop {
        let status: UpgradeResponse =
            connection.call(method::UPGRADE_STATUS, &UpgradeStatusRequest::default()).await?;
        if status.active_level >= FORMAT_LEVEL {
            break;
        }
        ensure!(
            begin.elapsed() < PATIENCE,
            "format level {} has no keyspaces",
            status.active_level
        );
        sleep(POLL).await;
    }
    let mut keyspaces = Vec::new();
    for index in 0..count {
        let request = KeyspaceCreateRequest { name: format!("tenant-{index:04}"), settings: None };
        let created = connection.call::<KeyspaceResponse>(method::KEYSPACE_CREATE, &request).await;
        created.with_context(|| format!("create the keyspace {}", request.name))?;
        keyspaces.push(Keyspace(Some(("x-metastore-keyspace".to_owned(), request.name.into()))));
    }
    Ok(keyspaces)
}

/// A server that ignored the header would put everything into `default`, and meet every target.
pub(super) async fn ensure_all_have_keys(address: SocketAddr) -> Result<()> {
    let connection = Connection::open(address).await?;
    let list: KeyspaceListResponse =
        connection.call(method::KEYSPACE_LIST, &KeyspaceListRequest {}).await?;
    for keyspace in list.keyspaces {
        let (name, keys) = (keyspace.name, keyspace.keys);
        ensure!((keys == 0) == (name == "default"), "the keyspace {name} has {keys} keys");
    }
    Ok(())
}

/// Sends each put to the next destination, and returns the puts per second.
pub(super) async fn run(destinations: Vec<Destination>, clients: u32, pace: Pace) -> Result<f64> {
    let data = Data::new(KEYS, KEY_BYTES, Values::like_objects(VALUE_BYTES));
    let writer = Writer { destinations: destinations.into(), data };
    let mut writers = (0..clients).map(|_| writer.clone()).collect();
    let answers = timeout(PATIENCE, workload::run(&mut writers, pace)).await;
    Ok(answers.context("wait for the responses to puts")?.complete()?.rate())
}

#[derive(Clone)]
struct Writer {
    destinations: Arc<[Destination]>,
    data: Data,
}

impl Client for Writer {
    async fn send(&mut self, turn: Turn) -> Result<(), Error> {
        let index = usize::try_from(turn.index).map_err(Error::new)? % self.destinations.len();
        let Destination { connection, keyspace } = &self.destinations[index];
        let put = self.data.new_put(turn.index);
        let call = connection.call_with::<PutResponse>(method::PUT, keyspace.0.as_slice(), &put);
        call.await.map(drop).map_err(Error::new)
    }
}
