//! Lists and deletes a quarter of the container while some readers are frozen and others are slow.
//!
//! A frozen reader takes nothing beyond its HTTP/2 window. It may be refused or lose its stream.
//! A slow reader must get everything.

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::RangeResponse;
use tokio::time::timeout;

use super::{LARGE_VALUES, Run, concurrently, delete_prefix, put_all};
use crate::client::{Connection, Responses, method};
use crate::containers::dataset::{Pairs, prefix_range, verify_pairs};
use crate::containers::retrying::Client;
use crate::containers::watcher::Watcher;

const PREFIX: &str = "reports/";
const KEYS: usize = LARGE_VALUES / 4;
/// The number of frozen lists, and of frozen watchers. Each has its own connection, and each kind
/// asks for as much as the container has.
const FROZEN_READERS: usize = 4;
/// A slow reader makes the server wait for a round trip after so many bytes.
const SLOW_WINDOW_BYTES: u32 = 16 << 10;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let pairs = run.large_pairs(PREFIX, KEYS);
    put_all(client, &pairs).await?;

    let watches = (0..FROZEN_READERS)
        .map(|_| async { Watcher::create(&run.target.connect(0).await?, PREFIX, 0).await });
    let _frozen_watchers = concurrently(watches).await?;
    let _frozen_lists = concurrently((0..FROZEN_READERS).map(|_| begin_list(run))).await?;
    run.probe.check_during_load().await;

    let result = read_slowly_and_delete(run, client, &pairs).await;
    run.probe.check_during_load().await;
    result?;
    run.verify(PREFIX, &Pairs::new()).await
}

async fn begin_list(run: &Run<'_>) -> Result<Option<Responses>> {
    let connection = run.target.connect(0).await?.connection;
    let request = prefix_range(PREFIX);
    let list = timeout(run.target.patience, connection.begin(method::RANGE, &request, true)).await;
    Ok(list.context("begin a list").flatten().inspect_err(|error| run.target.record(error)).ok())
}

async fn read_slowly_and_delete(run: &Run<'_>, client: &Client<'_>, pairs: &Pairs) -> Result<()> {
    let connection =
        Connection::open_with_window(run.target.addresses[0], SLOW_WINDOW_BYTES).await?;
    let slow = Client { target: run.target, connection };
    let mut watcher = Watcher::create(&slow, PREFIX, 0).await?;

    // The frozen watchers get their events even if this list is refused.
    let list = slow.call::<RangeResponse>(method::RANGE, &prefix_range(PREFIX)).await;
    delete_prefix(client, PREFIX, false).await?;

    verify_pairs(&list.context("list slowly")?.kvs, pairs)?;
    watcher.expect_deletions(pairs).await.context("watch slowly")
}
