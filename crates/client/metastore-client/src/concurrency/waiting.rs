//! Waits for the changes of single keys, also while no member can be reached.

use crate::client::Client;
use crate::connection::{Pause, until_answered};
use crate::error::Error;
use crate::kv::KeyValue;
use crate::watch::{EventKind, Watch};

/// Waits until the key that was `created` in this revision is gone. It asks again after any error.
pub(super) async fn wait_until_gone(client: &Client, key: &str, created: i64) {
    let mut pause = Pause::new();
    loop {
        let attempt = async {
            let now = client.get(key).await?;
            match now.first().filter(|kv| kv.create_revision == created) {
                Some(own) => wait_for_deletion(client, own, now.revision).await,
                None => Ok(()),
            }
        };

        let Err(error) = attempt.await else { return };
        tracing::debug!(key, %error, "a lock cannot watch its key");
        pause.wait().await;
    }
}

/// Waits until a key is deleted that existed in this revision.
pub(super) async fn wait_for_deletion(
    client: &Client,
    kv: &KeyValue,
    revision: i64,
) -> Result<(), Error> {
    let is_deleted =
        |now: Option<&KeyValue>| now.is_none_or(|now| now.create_revision != kv.create_revision);
    wait_for(client, &kv.key, EventKind::Delete, revision, is_deleted).await.map(drop)
}

/// Waits until a key is written after this revision. Returns the revision of that write.
pub(super) async fn wait_for_creation(
    client: &Client,
    key: &str,
    revision: i64,
) -> Result<i64, Error> {
    wait_for(client, key.as_bytes(), EventKind::Put, revision, |now| {
        now.is_some_and(|now| now.mod_revision > revision)
    })
    .await
}

async fn wait_for(
    client: &Client,
    key: &[u8],
    kind: EventKind,
    revision: i64,
    has_happened: impl Fn(Option<&KeyValue>) -> bool,
) -> Result<i64, Error> {
    let mut revision = revision;
    loop {
        let watch = Watch::key(key).after(revision);
        let mut watcher = until_answered(|| client.watch(watch.clone())).await?;
        loop {
            match watcher.next().await {
                Ok(events) => {
                    if let Some(event) = events.iter().find(|event| event.kind == kind) {
                        return Ok(event.kv.mod_revision);
                    }
                }
                // The event may have been among those that are gone.
                Err(Error::Compacted { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        let now = until_answered(|| client.get(key)).await?;
        if has_happened(now.first()) {
            return Ok(now.first().map_or(now.revision, |kv| kv.mod_revision));
        }
        revision = now.revision;
    }
}
