//! Proves that two clusters have the same keys.
//!
//! Hashes are only comparable between clusters that are compacted at the same revision. So the target is compacted like the source.

use std::cmp::Ordering;
use std::time::Duration;

use ctl_core::calls::Call as _;
use ctl_core::failure::Failure;
use ctl_core::join::try_join_all;
use metastore_client::{Client, Error, Get, KeyRange, Reason};
use metastore_proto::etcdserverpb as pb;

use super::change::key_after;
use super::users::compare_users;
use super::{newest_revision, not_a_copy};

/// The source may be compacted again while the hashes are computed.
const ATTEMPTS_MAX: u32 = 10;

/// How often a member that is behind is asked for a hash.
const HASH_ATTEMPTS_MAX: u32 = 100;
/// The time between two attempts.
const HASH_PAUSE: Duration = Duration::from_millis(50);

/// Keys that [`check_origin`] looks up at the same time.
const SAMPLE_KEYS: i64 = 100;

/// Keys that are not known to differ.
pub(super) enum Keys {
    Equal {
        hash: u32,
    },
    /// The hashes can be compared when the target is compacted at this revision.
    NeedCompaction {
        revision: i64,
    },
    /// The source has newer revisions, and has compacted this one.
    SourceCompacted,
    /// The target is compacted further than the source, as by `--auto-compaction-retention`.
    TargetCompacted,
}

/// Compares users, roles and hashes, for a command that copies no users and cannot do without equal compactions.
pub async fn compare(source: &Client, target: &Client, revision: i64) -> Result<(), Failure> {
    compare_users(source, target).await?;
    match compact_and_compare(source, target, revision).await? {
        Keys::TargetCompacted => {
            let message =
                "the new cluster is compacted further than the source: they cannot be compared";
            let advice = "Start the new cluster without `--auto-compaction-retention`, or compact the source.";
            Err(Failure::error(message).advise(advice))
        }
        _ => Ok(()),
    }
}

/// Compares the hashes of all keys, values and revisions up to `revision`. The result is never [`Keys::NeedCompaction`].
pub(super) async fn compact_and_compare(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<Keys, Failure> {
    for _ in 0..ATTEMPTS_MAX {
        match compare_hashes(source, target, revision).await? {
            Keys::NeedCompaction { revision } => {
                if !compact(target, revision).await? {
                    // The hash was that of a member that had not applied the compaction yet.
                    tokio::time::sleep(HASH_PAUSE).await;
                }
            }
            keys => return Ok(keys),
        }
    }
    let failure = Failure::error("the source is compacted too often to be compared");
    Err(failure.advise("Run the command again."))
}

/// Compares the hashes if it can, and removes the history that the source no longer has. `revision` is that of the target.
pub(super) async fn compact_like_source(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<(), Failure> {
    if let Keys::SourceCompacted = compact_and_compare(source, target, revision).await? {
        // Otherwise the history of a copy that is always behind would never shrink.
        compact(target, revision).await?;
    }
    Ok(())
}

/// Returns whether the revision was not compacted before.
pub(super) async fn compact(client: &Client, revision: i64) -> Result<bool, Error> {
    match client.compact(revision).await {
        Err(Error::Refused { reason: Reason::Compacted, .. }) => Ok(false),
        compacted => compacted.map(|()| true),
    }
}

/// Compares the hashes once, and changes nothing.
pub(super) async fn compare_hashes(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<Keys, Failure> {
    let Some(expected) = hash(source, revision).await? else { return Ok(Keys::SourceCompacted) };
    let Some(found) = hash(target, revision).await? else { return Ok(Keys::TargetCompacted) };
    match found.compact_revision.cmp(&expected.compact_revision) {
        Ordering::Equal if found.hash == expected.hash => Ok(Keys::Equal { hash: found.hash }),
        Ordering::Equal => Err(different(revision)),
        Ordering::Less => Ok(Keys::NeedCompaction { revision: expected.compact_revision }),
        Ordering::Greater => Ok(Keys::TargetCompacted),
    }
}

/// Compares each key at `revision`, with its value, revisions, version and lease.
pub(super) async fn compare_contents(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<(), Failure> {
    let all = || Get::range(KeyRange::all()).revision(revision);
    let (mut expected, mut found) = (source.pages(all()), target.pages(all()));
    loop {
        match tokio::try_join!(expected.next(), found.next())? {
            (None, None) => return Ok(()),
            (expected, found) if expected == found => {}
            _ => return Err(different(revision)),
        }
    }
}

/// Checks a sample of the keys that the source had at `revision`, where no hash can. Returns whether one of them proves that the
/// target descends from the source.
pub(super) async fn check_origin(
    source: &Client,
    target: &Client,
    revision: i64,
) -> Result<bool, Failure> {
    let mut rest = KeyRange::all();
    loop {
        let page = source.get(Get::range(rest).limit(SAMPLE_KEYS)).await?;
        let old: Vec<_> = page.kvs.iter().filter(|kv| kv.create_revision <= revision).collect();
        let copies =
            try_join_all(old.iter().map(|kv| target.get(Get::key(kv.key.clone())))).await?;
        for (kv, copy) in old.iter().zip(&copies) {
            let is_ancestor = copy.first().is_some_and(|copy| match kv.mod_revision <= revision {
                true => copy == *kv,
                false => copy.create_revision == kv.create_revision,
            });
            if !is_ancestor {
                return Err(different(revision));
            }
        }
        match page.kvs.last() {
            Some(last) if page.more && old.is_empty() => {
                rest = KeyRange::from_key(key_after(&last.key))
            }
            _ => return Ok(!old.is_empty()),
        }
    }
}

/// `None` if the revision is compacted and not the newest.
///
/// For the number of a compacted revision, etcd 3.4 returns an error, and later versions the hash from before that compaction.
/// So the newest revision is asked for as 0.
async fn hash(client: &Client, revision: i64) -> Result<Option<pb::HashKvResponse>, Failure> {
    for _ in 0..HASH_ATTEMPTS_MAX {
        let is_newest = newest_revision(client).await? == revision;
        let request = pb::HashKvRequest { revision: if is_newest { 0 } else { revision } };
        match request.send_to(client).await {
            Ok(hash) if !is_newest => {
                return Ok((!is_compacted(client, revision).await?).then_some(hash));
            }
            Ok(hash) if hash.header.as_ref().is_some_and(|header| header.revision == revision) => {
                return Ok(Some(hash));
            }
            Err(Error::Refused { reason: Reason::Compacted, .. }) => return Ok(None),
            // Any member responds, and may have another revision than the cluster had a moment ago.
            Ok(_) | Err(Error::Refused { reason: Reason::FutureRevision, .. }) => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(HASH_PAUSE).await;
    }
    let failure = Failure::error(format!("a member does not reach revision {revision}"));
    Err(failure.advise("See `endpoint status`, and leave its address out."))
}

/// Whether the last compaction was at this revision or a later one.
pub(super) async fn is_compacted(client: &Client, revision: i64) -> Result<bool, Error> {
    match client.get(Get::key("\0").revision(revision - 1)).await {
        Err(Error::Refused { reason: Reason::Compacted, .. }) => Ok(true),
        read => read.map(|_| false),
    }
}

fn different(revision: i64) -> Failure {
    not_a_copy(format!("the clusters have different data at revision {revision}"))
}
