//! Deletes much data whose previous values go to live watchers, to the caller, and into a replay.

use anyhow::{Context as _, Result};

use super::{LARGE_VALUES, Run, concurrently, delete_prefix, put_all};
use crate::containers::dataset::{Pairs, verify_pairs};
use crate::containers::retrying::Client;
use crate::containers::watcher::Watcher;

const PREFIX: &str = "releases/";
/// The events of all live watchers together are larger than the container.
const WATCHERS: usize = 16;
const WATCHED_KEYS: usize = LARGE_VALUES / 12;
const RETURNED_KEYS: usize = LARGE_VALUES / 4;
const REPLAYED_KEYS: usize = LARGE_VALUES / 2;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    delete_under_watchers(run, client).await.context("under live watchers")?;
    client.compact(client.revision().await?).await?;

    delete_with_previous(run, client).await.context("with prev_kv in the request")?;
    client.compact(client.revision().await?).await?;

    delete_and_replay(run, client).await.context("for a replay")?;
    run.verify(PREFIX, &Pairs::new()).await
}

async fn delete_under_watchers(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let pairs = run.large_pairs(PREFIX, WATCHED_KEYS);
    put_all(client, &pairs).await?;
    let creations = (0..WATCHERS)
        .map(|_| async { Watcher::create(&run.target.connect(0).await?, PREFIX, 0).await });
    let mut watchers = concurrently(creations).await?;

    let events = concurrently(watchers.iter_mut().map(|watcher| watcher.expect_deletions(&pairs)));
    tokio::try_join!(delete_prefix(client, PREFIX, false), events).map(drop)
}

async fn delete_with_previous(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let pairs = run.large_pairs(PREFIX, RETURNED_KEYS);
    put_all(client, &pairs).await?;

    let refusals_before = run.target.refusals();
    let previous = delete_prefix(client, PREFIX, true).await?;
    // A retry rightly finds nothing if the failed attempt has taken effect.
    let is_lost = previous.is_empty() && run.target.refusals() > refusals_before;
    anyhow::ensure!(!is_lost, "the keys were deleted, but the response was lost");
    verify_pairs(&previous, &pairs)
}

async fn delete_and_replay(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let pairs = run.large_pairs(PREFIX, REPLAYED_KEYS);
    put_all(client, &pairs).await?;
    let start_revision = client.revision().await? + 1;

    let deletions = pairs
        .keys()
        .map(|key| async move { delete_prefix(client, str::from_utf8(key)?, false).await });
    concurrently(deletions).await?;
    Watcher::create(client, PREFIX, start_revision).await?.expect_deletions(&pairs).await
}
