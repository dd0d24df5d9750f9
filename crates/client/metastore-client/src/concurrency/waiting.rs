//! Waits for the changes of single keys, also while no member can be reached.

use super::session_key::SessionKey;
use crate::client::Client;
use crate::connection::until_answered;
use crate::error::Error;
use crate::kv::{Get, KeyRange, KeyValue, SortOrder, SortTarget};
use crate::watch::{EventKind, Watch};

/// Waits until there are no keys under the prefix that are older than `own`. It watches only the youngest of them, so that
/// each release wakes one waiter.
pub(super) async fn wait_for_older(own: &SessionKey, prefix: &str) -> Result<(), Error> {
    let client = own.session().client();
    let youngest = Get::range(KeyRange::prefix(prefix))
        .sort(SortTarget::CreateRevision, SortOrder::Descending)
        .max_create_revision(own.revision() - 1)
        .limit(1);
    own.session()
        .unless_ended(async {
            loop {
                let answer = until_answered(|| client.get(youngest.clone())).await?;
                let Some(other) = answer.first() else { break };
                wait_for_deletion(client, other, answer.revision).await?;
            }
            let found = until_answered(|| client.get(own.name())).await?;
            let is_same = |kv: &KeyValue| kv.create_revision == own.revision();
            found.first().is_some_and(is_same).then_some(()).ok_or(Error::SessionExpired)
        })
        .await
}

/// Waits until a key is deleted that existed in this revision.
pub(super) async fn wait_for_deletion(
    client: &Client,
    kv: &KeyValue,
    revision: i64,
) -> Result<(), Error> {
    let is_deleted =
        |now: Option<&KeyValue>| now.is_none_or(|now| now.create_revision != kv.create_revision);
    wait_for(client, &kv.key, EventKind::Delete, revision, is_deleted).await
}

/// Waits until a key exists that did not exist in this revision.
pub(super) async fn wait_for_creation(
    client: &Client,
    key: &str,
    revision: i64,
) -> Result<(), Error> {
    wait_for(client, key.as_bytes(), EventKind::Put, revision, |now| now.is_some()).await
}

async fn wait_for(
    client: &Client,
    key: &[u8],
    kind: EventKind,
    revision: i64,
    has_happened: impl Fn(Option<&KeyValue>) -> bool,
) -> Result<(), Error> {
    let mut revision = revision;
    loop {
        let watch = Watch::key(key).after(revision);
        let mut watcher = until_answered(|| client.watch(watch.clone())).await?;
        loop {
            match watcher.next().await {
                Ok(events) if events.iter().any(|event| event.kind == kind) => return Ok(()),
                Ok(_) => {}
                // The event may have been among those that are gone.
                Err(Error::Compacted { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        let now = until_answered(|| client.get(key)).await?;
        if has_happened(now.first()) {
            return Ok(());
        }
        revision = now.revision;
    }
}
