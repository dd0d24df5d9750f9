//! Leads from a key to its leases, and from a lease to its keys and locks.
//!
//! A key counts as that of a lock if it ends with a slash and the id of its lease, as in `lock_queue` and in etcd's clients.

use std::time::Duration;

use admission::Pool;
use bytes::Bytes;
use futures_util::future::join_all;
use metastore_proto::metastore::v1::{ClientActivity, ClientLease, ClientLeaseKey};
use state::LeaseId;
use state::command::Range;
use tokio::time::{Instant, timeout_at};

use super::shortened;
use crate::Result;
use crate::access::client_store::VisibleKeyspace;
use crate::calls::keyspace::lock_queue::{decode, key_of};

/// The leases whose keys one list asks the leader for, and how many of them at a time.
const LOOKUPS_MAX: usize = 1024;
const LOOKUPS_TOGETHER: usize = 32;
/// The time for all of them. Without a leader, the list is still of use.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);
/// The keys that are shown of one lease.
const LEASE_KEYS_MAX: usize = 10;
/// The keys that are read below the name of a lock. The name may be the prefix of all data.
const QUEUE_KEYS_MAX: i64 = 4096;

/// The lease of a key, and those that hold or wait for the lock of this name.
pub(super) fn leases_of(keyspace: &VisibleKeyspace, key: &[u8]) -> Result<Vec<i64>> {
    let own = Range { key: Bytes::copy_from_slice(key), keys_only: true, ..Range::default() };
    let (own, queued) = (keyspace.read(&own)?.kvs, keyspace.read(&queue(key))?.kvs);
    let queued = queued.iter().map(decode).filter(|it| it.key == key_of(key, it.lease));
    let mut leases: Vec<i64> = own.iter().map(decode).chain(queued).map(|it| it.lease).collect();
    leases.retain(|id| *id != 0);
    leases.sort_unstable();
    leases.dedup();
    Ok(leases)
}

/// Adds the keys to the leases of the first clients. The keys that begin with `wanted` come first.
pub(super) async fn add(
    clients: &mut [ClientActivity],
    visible: &[VisibleKeyspace],
    wanted: &[u8],
    threads: &Pool,
) {
    let names: Vec<String> = visible.iter().map(VisibleKeyspace::name).collect();
    let mut lookups = Vec::new();
    for client in &mut *clients {
        let Some(index) = names.iter().position(|it| *it == client.keyspace) else { continue };
        for lease in client.leases.iter_mut().take(LOOKUPS_MAX - lookups.len()) {
            lookups.push(look_up(lease, &visible[index], wanted, threads));
        }
    }
    let deadline = Instant::now() + LOOKUP_TIME_MAX;
    while !lookups.is_empty() {
        let next: Vec<_> = lookups.drain(..lookups.len().min(LOOKUPS_TOGETHER)).collect();
        if timeout_at(deadline, join_all(next)).await.is_err() {
            break;
        }
    }
    drop(lookups);

    // Reports show only the first leases of a client, which must include those that hold a lock.
    for client in clients {
        client.leases.sort_by_key(|it| !it.keys.iter().any(|key| key.holds_lock == Some(true)));
    }
}

async fn look_up(
    lease: &mut ClientLease,
    keyspace: &VisibleKeyspace,
    wanted: &[u8],
    threads: &Pool,
) {
    let Some(mut keys) = keyspace.keys_of(LeaseId(lease.id)).await else { return };
    lease.key_count = Some(keys.len() as u64);
    let (keyspace, wanted, suffix) = (keyspace.clone(), wanted.to_vec(), key_of(b"", lease.id));
    let described = threads.run_boxed(move |_| {
        keys.sort_by_key(|key| (!key.starts_with(&wanted), !key.ends_with(&suffix)));
        let describe = |key: &Bytes| ClientLeaseKey {
            key: shortened(key),
            holds_lock: key
                .strip_suffix(&suffix[..])
                .and_then(|name| is_first(&keyspace, name, key)),
        };
        keys.iter().take(LEASE_KEYS_MAX).map(describe).collect::<Vec<_>>()
    });
    lease.keys = described.await.unwrap_or_default();
}

/// `None` if this member cannot tell.
fn is_first(keyspace: &VisibleKeyspace, name: &[u8], key: &Bytes) -> Option<bool> {
    let queued = keyspace.read(&queue(name)).ok().filter(|it| !it.more)?;
    let first = queued.kvs.iter().map(decode).min_by_key(|it| it.create_revision)?;
    Some(first.key == *key)
}

fn queue(name: &[u8]) -> Range {
    // `0` is the byte after the slash.
    let (key, range_end) = ([name, b"/"].concat().into(), [name, b"0"].concat().into());
    Range { key, range_end, limit: QUEUE_KEYS_MAX, keys_only: true, ..Range::default() }
}
