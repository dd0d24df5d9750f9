//! Proves that two clusters have the same data.

use std::time::Duration;

use metastore_client::{Client, Error, HashKv, Reason, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;

use super::not_a_copy;
use crate::cluster::send;
use crate::failure::{Exit, Failure};

/// The source may be compacted again while the hashes are computed.
const ATTEMPTS_MAX: u32 = 5;

/// How often a member that is behind is asked for a hash.
const HASH_ATTEMPTS_MAX: u32 = 100;
/// The time between two attempts.
const HASH_PAUSE: Duration = Duration::from_millis(50);

/// Compares the hashes of all keys, values and revisions up to `revision`, and returns them. Users and roles are compared by
/// the number of their changes.
pub(in crate::command) async fn compare(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<u32, Failure> {
    compare_users(source, target).await?;
    let mut attempts_count = 0;
    loop {
        attempts_count += 1;
        let expected = hash(source, revision).await?;
        let found = hash(target, revision).await?;
        if found == expected {
            return Ok(found.hash);
        }
        let (target_compacted, source_compacted) =
            (found.compact_revision, expected.compact_revision);
        if target_compacted == source_compacted || attempts_count > ATTEMPTS_MAX {
            let message = format!("the clusters have different data at revision {revision}");
            return Err(not_a_copy(message));
        }
        if target_compacted > source_compacted {
            let message = format!(
                "the new cluster is compacted at revision {target_compacted}, and the source at {source_compacted}: they cannot be compared"
            );
            let advice = "Start the new cluster without `--auto-compaction-retention`, or compact the source.";
            return Err(Failure::new(Exit::Error, message).advise(advice));
        }
        target.compact(source_compacted).await?;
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

/// Changes of users and roles are not among the events.
async fn compare_users(source: &Client, target: &Client) -> Result<(), Failure> {
    let (source, target) = (auth_revision(source).await?, auth_revision(target).await?);
    match (source, target) {
        (Some(source), Some(target)) if source != target => {
            Err(not_a_copy("users or roles were changed after the snapshot"))
        }
        _ => Ok(()),
    }
}

/// How often users and roles have changed; `None` if the server does not tell it, as before etcd 3.5.
async fn auth_revision(client: &Client) -> Result<Option<u64>, Failure> {
    let rpc = Rpc::repeatable("AuthStatus");
    let status = client.call(rpc, pb::AuthStatusRequest {}, send!(AuthClient.auth_status)).await;
    match status {
        Ok(status) => Ok(Some(status.auth_revision)),
        Err(Error::Refused { message, .. }) if message.starts_with("unknown method") => Ok(None),
        Err(error) => Err(error.into()),
    }
}
