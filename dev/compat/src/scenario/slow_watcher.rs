//! Watchers whose history is compacted before they have received it.
//!
//! ```text
//! watcher    reads nothing while 400 revisions come and all but the last are compacted
//! then reads 2, 3, 4, … 140 │ canceled, compact_revision 401
//!            the beginning, without a gap, as much as was buffered
//! ```

use std::slice::from_ref;

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use testkit::grpc::Connection;

use super::listener::{Listener, watcher};
use super::{Servers, put};

/// The smallest window of HTTP/2.
const WINDOW_BYTES: u32 = 65_535;
/// All values together are much larger than the buffers of both ends.
const VALUE_BYTES: usize = 32 << 10;
const WRITES: i64 = 400;

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    let (etcd, subject) = servers.connections();
    let etcd = Connection::open(etcd.address(), WINDOW_BYTES).await?;
    let subject = Connection::open(subject.address(), WINDOW_BYTES).await?;
    let (mut one, mut other) = servers.listen((&etcd, &subject)).await?;
    // This watcher is not read.
    let (created, by_subject) =
        tokio::try_join!(one.watch(watcher("k", "")), other.watch(watcher("k", "")))?;
    servers.compare_responses("created", &[created], &[by_subject]);
    for _ in 0..WRITES {
        servers.call("KV.Put", &put("k", Bytes::from(vec![b'x'; VALUE_BYTES]))).await?;
    }
    let now = servers.driver.state.revision;
    servers.call("KV.Compact", &pb::CompactionRequest { revision: now, physical: true }).await?;
    let is_cut = |response: &pb::WatchResponse| response.canceled;
    let (by_etcd, by_subject) = tokio::try_join!(one.until(is_cut), other.until(is_cut))?;
    for responses in [&by_etcd, &by_subject] {
        let count = beginning(responses, 2)?;
        ensure!((1..WRITES).contains(&count), "{count} of {WRITES} came before the cut");
    }
    servers.compare_responses(
        "the cut",
        &by_etcd[by_etcd.len() - 1..],
        &by_subject[by_subject.len() - 1..],
    );
    after_the_cut(servers, (&mut one, &mut other), now).await?;
    while_catching_up(servers, (&mut one, &mut other)).await
}

/// The number of events, which must be those from this revision on without a gap. The number differs between
/// runs, so that it is not compared.
fn beginning(responses: &[pb::WatchResponse], first: i64) -> Result<i64> {
    let revisions = responses.iter().flat_map(|response| &response.events);
    let revisions = revisions.filter_map(|event| event.kv.as_ref()).map(|kv| kv.mod_revision);
    let mut next = first;
    for revision in revisions {
        ensure!(revision == next, "revision {revision} instead of {next}");
        next += 1;
    }
    Ok(next - first)
}

/// The id stays in use until the client cancels the watcher. A new watcher gets what the compaction has kept.
async fn after_the_cut(
    servers: &mut Servers,
    (one, other): (&mut Listener, &mut Listener),
    compacted: i64,
) -> Result<()> {
    let again =
        pb::WatchCreateRequest { watch_id: 5, start_revision: compacted, ..watcher("k", "") };
    let cancel = |watch_id| RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id });
    let progress = || RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    for (requests, answers) in [
        (vec![progress(), cancel(0)], 1),
        (vec![RequestUnion::CreateRequest(again)], 2),
        (vec![cancel(5), cancel(0)], 1),
    ] {
        for listener in [&mut *one, &mut *other] {
            requests.iter().for_each(|request| listener.send(request.clone()));
        }
        for _ in 0..answers {
            let (by_etcd, by_subject) = tokio::try_join!(one.next(), other.next())?;
            servers.compare_responses("after the cut", &[by_etcd], &[by_subject]);
        }
    }
    Ok(())
}

/// A compaction while a watcher reads history: it is cancelled, or it receives everything. Its events have no
/// gap, and the reasons of both servers are equal.
async fn while_catching_up(
    servers: &mut Servers,
    (one, other): (&mut Listener, &mut Listener),
) -> Result<()> {
    let first = servers.driver.state.revision + 1;
    for _ in 0..WRITES {
        servers.call("KV.Put", &put("k", Bytes::from(vec![b'x'; VALUE_BYTES]))).await?;
    }
    let now = servers.driver.state.revision;
    for listener in [&mut *one, &mut *other] {
        let create = pb::WatchCreateRequest { start_revision: first, ..watcher("k", "") };
        listener.send(RequestUnion::CreateRequest(create));
    }
    servers.call("KV.Compact", &pb::CompactionRequest { revision: now, physical: false }).await?;
    let is_over = |response: &pb::WatchResponse| {
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        response.canceled || last.is_some_and(|kv| kv.mod_revision == now)
    };
    let (by_etcd, by_subject) = tokio::try_join!(one.until(is_over), other.until(is_over))?;
    for responses in [&by_etcd, &by_subject] {
        let count = beginning(responses, first)?;
        let is_cut = responses.last().is_some_and(|last| last.canceled);
        ensure!(is_cut || count == WRITES, "{count} events of {WRITES}, and no cancel");
    }
    servers.compare_responses("created in history", &by_etcd[..1], &by_subject[..1]);
    let (Some(last), Some(other_last)) = (by_etcd.last(), by_subject.last()) else { return Ok(()) };
    if last.canceled && other_last.canceled {
        servers.compare_responses("the cut in history", from_ref(last), from_ref(other_last));
    }
    Ok(())
}
