//! Expiring leases.
//!
//! ```text
//! lease   1        4, 5 (together)      6 (renewed)        3
//! ────────┼────────┼────────────────────┼──────────────────┼─────▶ time
//! keys    a, b     d | e                f stays            m, n
//! ```
//!
//! etcd looks for expired leases every half second. Leases that expire a second apart are revoked in this order;
//! leases that expire together are revoked in any order.

use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::event::EventType;
use prost::Message as _;

use super::listener::watcher;
use super::{Servers, path, put};

/// A small part of the TTL, because a busy machine may be late.
const RENEWED_EVERY: Duration = Duration::from_millis(250);
/// The lease that is renewed until the others have expired.
const RENEWED: i64 = 6;
/// Ids and TTLs in seconds.
const LEASES: [(i64, i64); 6] = [(1, 3), (2, 3), (3, 7), (4, 5), (5, 5), (RENEWED, 4)];

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    let (etcd, subject) = servers.connections();
    let (mut etcd_events, mut events) = servers.listen((&etcd, &subject)).await?;
    let everything = pb::WatchCreateRequest { prev_kv: true, ..watcher("\0", "\0") };
    let (one, other) =
        tokio::try_join!(etcd_events.watch(everything.clone()), events.watch(everything))?;
    servers.compare_responses("created", &[one], &[other]);
    fill(servers).await?;

    // Renews the lease on a stream to each server.
    let keep = tokio::spawn(async move {
        let mut ticks = tokio::time::interval(RENEWED_EVERY);
        let keep_alive = path("Lease.LeaseKeepAlive");
        let (Ok(mut one), Ok(mut other)) =
            (etcd.begin(&keep_alive, &[]).await, subject.begin(&keep_alive, &[]).await)
        else {
            return;
        };
        loop {
            ticks.tick().await;
            let request = pb::LeaseKeepAliveRequest { id: RENEWED }.encode_to_vec();
            one.send(&request);
            other.send(&request);
        }
    });
    let is_last = |response: &pb::WatchResponse| {
        response.events.iter().any(|event| {
            event.r#type() == EventType::Delete && event.kv.as_ref().is_some_and(|kv| kv.key == "n")
        })
    };
    let (one, other) = tokio::try_join!(etcd_events.until(is_last), events.until(is_last))?;
    servers.compare_responses("gone", &in_one_order(one), &in_one_order(other));
    for id in [1, 2, 3, 4, 5, 99] {
        read_lease(servers, id).await?;
    }
    servers.call("Lease.LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id: RENEWED }).await?;
    servers.call("Lease.LeaseLeases", &pb::LeaseLeasesRequest {}).await?;

    keep.abort();
    let is_last = |response: &pb::WatchResponse| !response.events.is_empty();
    let (one, other) = tokio::try_join!(etcd_events.until(is_last), events.until(is_last))?;
    servers.compare_responses("the renewed one gone", &one, &other);
    read_lease(servers, RENEWED).await?;
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    servers.call("KV.Range", &all).await?;
    // The id of an expired lease can be used again.
    servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id: 1, ttl: 1000 }).await?;
    servers.call("Lease.LeaseTimeToLive", &pb::LeaseTimeToLiveRequest { id: 1, keys: true }).await
}

/// Leases and keys: lease 2 has no keys, key `m` moves to another lease, and key `c` loses its lease.
async fn fill(servers: &mut Servers) -> Result<()> {
    for (id, ttl) in LEASES {
        servers.call("Lease.LeaseGrant", &pb::LeaseGrantRequest { id, ttl }).await?;
    }
    for (key, lease) in [
        ("m", 1),
        ("b", 1),
        ("a", 1),
        ("c", 1),
        ("c", 0),
        ("m", 3),
        ("n", 3),
        ("d", 4),
        ("e", 5),
        ("f", RENEWED),
    ] {
        servers.call("KV.Put", &pb::PutRequest { lease, ..put(key, key) }).await?;
    }
    Ok(())
}

/// All requests about a lease.
async fn read_lease(servers: &mut Servers, id: i64) -> Result<()> {
    for keys in [true, false] {
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        servers.call("Lease.LeaseTimeToLive", &request).await?;
    }
    servers.call("Lease.LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id }).await?;
    servers.call("Lease.LeaseRevoke", &pb::LeaseRevokeRequest { id }).await?;
    servers.call("KV.Put", &pb::PutRequest { lease: id, ..put("x", "") }).await
}

/// Sorts the responses of the two leases that expire together by their keys, and keeps the order of the
/// revisions.
fn in_one_order(mut responses: Vec<pb::WatchResponse>) -> Vec<pb::WatchResponse> {
    let of = |key: &str, response: &pb::WatchResponse| {
        response.events.iter().any(|event| {
            event.r#type() == EventType::Delete && event.kv.as_ref().is_some_and(|kv| kv.key == key)
        })
    };
    let first = responses.iter().position(|response| of("d", response));
    let second = responses.iter().position(|response| of("e", response));
    if let (Some(first), Some(second)) = (first, second)
        && first > second
    {
        responses.swap(first, second);
        let (revision, other) = (revision(&responses[first]), revision(&responses[second]));
        set_revision(&mut responses[first], other);
        set_revision(&mut responses[second], revision);
    }
    responses
}

fn revision(response: &pb::WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

fn set_revision(response: &mut pb::WatchResponse, revision: i64) {
    if let Some(header) = &mut response.header {
        header.revision = revision;
    }
    for kv in response.events.iter_mut().filter_map(|event| event.kv.as_mut()) {
        kv.mod_revision = revision;
    }
}
