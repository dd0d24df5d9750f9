//! Proves that two clusters have the same data.

use std::cmp::Ordering;
use std::time::Duration;

use metastore_client::{Client, Error, HashKv, Reason};

use super::not_a_copy;
use super::users::compare_users;
use crate::failure::Failure;

/// The source may be compacted again while the hashes are computed.
const ATTEMPTS_MAX: u32 = 10;

/// How often a member that is behind is asked for a hash.
const HASH_ATTEMPTS_MAX: u32 = 100;
/// The time between two attempts.
const HASH_PAUSE: Duration = Duration::from_millis(50);

/// Compares users, roles, and the hashes of all keys, values and revisions up to `revision`. Returns the hash. The target is
/// compacted like the source for that.
pub(crate) async fn compare(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<u32, Failure> {
    compare_users(source, target).await?;
    for _ in 0..ATTEMPTS_MAX {
        let compacted = match compare_keys(source, target, revision).await? {
            Keys::Equal { hash } => return Ok(hash),
            Keys::NeedCompaction { revision } => target.compact(revision).await,
        };
        match compacted {
            // The hash was that of a member that had not applied the compaction yet.
            Err(Error::Refused { reason: Reason::Compacted, .. }) => {
                tokio::time::sleep(HASH_PAUSE).await;
            }
            compacted => drop(compacted?),
        }
    }
    let failure = Failure::error("the source is compacted too often to be compared");
    Err(failure.advise("Run the command again."))
}

/// Keys that are not known to differ.
pub(super) enum Keys {
    Equal {
        hash: u32,
    },
    /// The hashes can be compared when the target is compacted at this revision.
    NeedCompaction {
        revision: i64,
    },
}

/// Compares the hashes once, and changes nothing.
pub(super) async fn compare_keys(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<Keys, Failure> {
    let expected = hash(source, revision).await?;
    let found = hash(target, revision).await?;
    let (target_compacted, source_compacted) = (found.compact_revision, expected.compact_revision);
    match target_compacted.cmp(&source_compacted) {
        Ordering::Equal if found == expected => Ok(Keys::Equal { hash: found.hash }),
        Ordering::Equal => {
            Err(not_a_copy(format!("the clusters have different data at revision {revision}")))
        }
        Ordering::Less => Ok(Keys::NeedCompaction { revision: source_compacted }),
        Ordering::Greater => {
            let message = format!(
                "the new cluster is compacted at revision {target_compacted}, and the source at {source_compacted}: they cannot be compared"
            );
            let advice = "Start the new cluster without `--auto-compaction-retention`, or compact the source.";
            Err(Failure::error(message).advise(advice))
        }
    }
}

/// Any member of the cluster answers, and may not have applied the revision yet.
async fn hash(client: &Client, revision: i64) -> Result<HashKv, Failure> {
    let mut attempts_count = 0;
    loop {
        attempts_count += 1;
        let error = match client.maintenance().hash_kv(revision).await {
            Ok(hash) => return Ok(hash),
            Err(error) => error,
        };
        match error.reason() {
            Some(Reason::FutureRevision) if attempts_count < HASH_ATTEMPTS_MAX => {
                tokio::time::sleep(HASH_PAUSE).await;
            }
            Some(Reason::Compacted) => {
                return Err(not_a_copy(format!("revision {revision} is compacted")));
            }
            _ => return Err(error.into()),
        }
    }
}
