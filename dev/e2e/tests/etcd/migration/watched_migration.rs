//! A client that watches all keys sees each change exactly once, although the cluster is replaced meanwhile.
//!
//! ```text
//! writers ─▶ etcd ───────────▶ cut-over: refused      ─▶ MetaStore
//! watcher ─▶ etcd ── until it is killed, at revision n ─▶ MetaStore, from n + 1
//! ```
//!
//! Both clusters have three members, and the new ones use RocksDB if the build has it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use compat::process::{End, Server};
use e2e::binaries;
use futures_util::future::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::event::EventType;
use sim::checks::history::Change;
use testkit::block_on;
use testkit::ports::PortBlock;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

use crate::migration::{Tools, data_dir};

/// Clients that write at the same time.
const WRITERS: usize = 8;
/// The puts of each writer after the cut-over.
const LATER_PUTS: usize = 20;

#[test]
fn a_watcher_sees_each_change_once_while_the_cluster_is_replaced() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let ports = Arc::new(PortBlock::reserve());
    let mut old = Server::start_cluster(&binaries.etcd, &[], &ports).expect("they start");
    tools.etcdctl(&old[0], "snapshot save etcd.db");
    let engine = binaries.engines().last().expect("an engine");
    let new = tools.restored_cluster("etcd.db --follow", engine);
    let subject = &new[2];

    let old_address = old[1].address;
    let writers = thread::spawn(move || write_all(old_address, usize::MAX));
    let watcher = thread::spawn(move || block_on(watch(old_address, 2, i64::MAX)));
    while tools.etcdctl(&old[0], "get --from-key 0 --limit=1").is_empty() {
        assert!(!writers.is_finished(), "nothing is written");
    }
    let output = tools.cut_over_all(&old, &new, &[]);
    assert!(output.contains("both have the hash"), "{output}");
    let mut written = writers.join().expect("no panic");
    for etcd in &mut old {
        etcd.stop(End::Killed).expect("it is killed");
    }
    let mut seen = watcher.join().expect("no panic");

    // One member of the old cluster cannot become a cluster of its own by mistake.
    let adopt = [format!("--adopt-etcd-data={}", data_dir(&old[0]).display())];
    let refused = Server::start(&binaries.subject, &adopt).expect_err("there are others");
    assert!(format!("{refused:#}").contains("a cluster of 3 members"), "{refused:#}");

    // After a linearizable read, the member knows of the cut-over.
    assert_eq!(tools.etcdctl(subject, "get none --command-timeout=30s"), "");
    let refused = block_on(replay(subject.address, seen.len()));
    assert!(refused.message().contains("follows no other one"), "{refused}");
    written.extend(write_all(subject.address, LATER_PUTS));
    written.sort_by_key(|change| change.revision);
    let last = written.last().expect("something was written").revision;
    let next = seen.last().map_or(2, |change| change.revision + 1);
    seen.extend(block_on(watch(subject.address, next, last)));

    assert!(written.len() > WRITERS * LATER_PUTS, "nothing was written during the migration");
    let revisions: Vec<i64> = seen.iter().map(|change| change.revision).collect();
    assert_eq!(revisions, (2..=last).collect::<Vec<_>>());
    // A refused put may have been executed, but no acknowledged one may be missing.
    for change in written {
        let found = usize::try_from(change.revision - 2).ok().and_then(|index| seen.get(index));
        assert_eq!(found, Some(&change));
    }
}

async fn connect(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid URL");
    endpoint.connect().await.expect("the server runs")
}

/// The acknowledged puts of all writers.
fn write_all(address: SocketAddr, puts_max: usize) -> Vec<Change> {
    let writers = (0..WRITERS).map(|writer| write(address, writer, puts_max));
    block_on(join_all(writers)).concat()
}

/// Puts one key after the other until one is refused, and returns those that were acknowledged.
async fn write(address: SocketAddr, writer: usize, puts_max: usize) -> Vec<Change> {
    let mut client = KvClient::new(connect(address).await);
    let mut written = Vec::new();
    while written.len() < puts_max {
        let key = Bytes::from(format!("{writer}"));
        let value = Bytes::from(format!("{address} {}", written.len()));
        let put = pb::PutRequest { key, value, ..pb::PutRequest::default() };
        let Ok(answer) = client.put(put.clone()).await else { break };
        let revision = answer.into_inner().header.expect("a header").revision;
        written.push(Change::put(revision, &put.key, &put.value));
    }
    written
}

/// Sends a change of the migration, which comes too late.
async fn replay(address: SocketAddr, revision: usize) -> Status {
    let put = pb::PutRequest { key: "late".into(), ..pb::PutRequest::default() };
    let success = vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }];
    let mut request = tonic::Request::new(pb::TxnRequest { success, ..pb::TxnRequest::default() });
    request.metadata_mut().insert("metastore-revision", MetadataValue::from(revision));
    let answer = KvClient::new(connect(address).await).txn(request).await;
    answer.expect_err("clients write by now")
}

/// All changes from a revision on, up to `last` or until the connection breaks.
async fn watch(address: SocketAddr, start_revision: i64, last: i64) -> Vec<Change> {
    let client = WatchClient::new(connect(address).await);
    let mut client = client.max_decoding_message_size(usize::MAX);
    let all = Bytes::from_static(b"\0");
    let create = pb::WatchCreateRequest {
        key: all.clone(),
        range_end: all,
        start_revision,
        ..pb::WatchCreateRequest::default()
    };
    let (requests, receiver) = mpsc::channel(1);
    let create = RequestUnion::CreateRequest(create);
    requests.try_send(pb::WatchRequest { request_union: Some(create) }).expect("space for one");
    let answers = client.watch(ReceiverStream::new(receiver)).await;
    let mut answers = answers.expect("the watch begins").into_inner();
    let mut seen: Vec<Change> = Vec::new();
    while seen.last().is_none_or(|change| change.revision < last) {
        let Ok(Some(answer)) = answers.message().await else { break };
        seen.extend(answer.events.into_iter().map(change));
    }
    seen
}

fn change(event: metastore_proto::mvccpb::Event) -> Change {
    let is_put = event.r#type() == EventType::Put;
    let kv = event.kv.expect("an event has a key");
    Change { revision: kv.mod_revision, key: kv.key, value: is_put.then_some(kv.value) }
}
