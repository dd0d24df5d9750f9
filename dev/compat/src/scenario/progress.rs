//! Periodic progress notifications.
//!
//! The number of notifications depends on timing. The responses of each watcher are therefore compared without
//! duplicates, until every watcher that expects notifications has received two. By then a watcher that expects
//! none would have received one.

use std::collections::BTreeMap;

use anyhow::Result;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;

use super::listener::{Listener, watcher};
use super::{Servers, put};

/// The watcher with notifications.
const WITH: i64 = 0;
/// The watcher without notifications.
const WITHOUT: i64 = 1;
/// The watcher with notifications that starts at a future revision.
const FUTURE: i64 = 2;
/// The number of notifications of each watcher at one revision.
const NOTIFICATIONS: usize = 2;

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    servers.call("KV.Put", &put("a", "1")).await?;
    let (etcd, subject) = servers.connections();
    let (mut etcd, mut subject) = servers.listen((&etcd, &subject)).await?;
    for create in [
        pb::WatchCreateRequest { progress_notify: true, ..watcher("a", "") },
        watcher("a", ""),
        pb::WatchCreateRequest { progress_notify: true, start_revision: 4, ..watcher("a", "") },
    ] {
        let (one, other) = tokio::try_join!(etcd.watch(create.clone()), subject.watch(create))?;
        servers.compare_responses("created", &[one], &[other]);
    }
    // No write, a write to a key that is not watched, a write to the watched key.
    for (writes, revision, expecting) in
        [(None, 2, &[WITH][..]), (Some("z"), 3, &[WITH]), (Some("a"), 4, &[WITH, FUTURE])]
    {
        if let Some(key) = writes {
            servers.call("KV.Put", &put(key, "2")).await?;
        }
        let (one, other) = tokio::try_join!(
            received(&mut etcd, revision, expecting),
            received(&mut subject, revision, expecting)
        )?;
        for id in [WITH, WITHOUT, FUTURE] {
            let of = |all: &BTreeMap<i64, Vec<_>>| all.get(&id).cloned().unwrap_or_default();
            servers.compare_responses(&format!("watch {id} at {revision}"), &of(&one), &of(&other));
        }
    }
    for listener in [&mut etcd, &mut subject] {
        listener.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: WITH }));
    }
    let (one, other) = tokio::try_join!(after_cancel(&mut etcd), after_cancel(&mut subject))?;
    servers.compare_responses("after the cancel", &one, &other);
    Ok(())
}

/// The responses at this revision without duplicates, until the watchers in `expecting` have received their
/// notifications.
async fn received(
    listener: &mut Listener,
    revision: i64,
    expecting: &[i64],
) -> Result<BTreeMap<i64, Vec<pb::WatchResponse>>> {
    let mut received: BTreeMap<i64, Vec<pb::WatchResponse>> = BTreeMap::new();
    let mut counts: BTreeMap<i64, usize> = BTreeMap::new();
    while !expecting.iter().all(|id| counts.get(id).is_some_and(|count| *count >= NOTIFICATIONS)) {
        let response = listener.next().await?;
        // A notification that was sent before the write.
        if response.header.as_ref().is_some_and(|header| header.revision < revision) {
            continue;
        }
        if response.events.is_empty() {
            *counts.entry(response.watch_id).or_default() += 1;
        }
        let before = received.entry(response.watch_id).or_default();
        if before.last() != Some(&response) {
            before.push(response);
        }
    }
    Ok(received)
}

/// The responses after the first watcher was cancelled. Only the last watcher gets notifications.
async fn after_cancel(listener: &mut Listener) -> Result<Vec<pb::WatchResponse>> {
    let canceled = listener.until(|response| response.canceled).await?;
    let mut responses: Vec<pb::WatchResponse> =
        canceled.into_iter().skip_while(|r| !r.canceled).collect();
    for _ in 0..NOTIFICATIONS {
        let response = listener.next().await?;
        if responses.last() != Some(&response) {
            responses.push(response);
        }
    }
    Ok(responses)
}
