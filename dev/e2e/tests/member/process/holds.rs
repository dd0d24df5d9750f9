//! Clients that hang and backups that fail keep no garbage at the cost of others.

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::{Connection, Stream};
use testkit::metrics::value;
use testkit::{Member, Setup, http1};

use super::keyspaces::ok;

const ENGINES: &[&str] =
    if cfg!(feature = "rocksdb") { &["memory", "rocksdb"] } else { &["memory"] };
const QUOTA: &str = "--quota-backend-bytes=16777216";
const ENDED: &str = "etcdserver: the read was ended to free the old data that it kept";
const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
const TENANT: &str = "noisy";

fn setup(engine: &str) -> Setup {
    Setup::new().flags(["--unsafe-no-fsync", "--rocksdb-compression=none", "--engine", engine])
}

/// Begins a call in the tenant, with a small window.
async fn begin(member: &Member, path: &str, request: impl Message) -> Stream {
    let connection = Connection::open(member.client, 64 << 10).await.expect("the member responds");
    let headers = [("x-metastore-keyspace".to_owned(), Bytes::from(TENANT))];
    let mut stream = connection.begin(path, &headers).await.expect("the member responds");
    stream.send(&request.encode_to_vec());
    stream.close();
    stream
}

/// A call whose response has begun, and is not read.
async fn hang(member: &Member, path: &str, request: impl Message) -> Stream {
    let mut stream = begin(member, path, request).await;
    stream.answered().await;
    stream
}

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() }
}

/// Overwrites the 6 MiB of the tenant, and compacts.
async fn rewrite(member: &Member) {
    let mut revision = 0;
    for key in 1..=12 {
        let (key, value) = (vec![key].into(), vec![b'x'; 512 << 10].into());
        let put = pb::PutRequest { key, value, ..Default::default() };
        let reply = begin(member, "/etcdserverpb.KV/Put", put).await.collect(0).await;
        assert_eq!(reply.code, Some(0), "{}", reply.text);
        revision = pb::PutResponse::decode(&*reply.messages[0])
            .expect("the member responds")
            .header
            .expect("the member responds")
            .revision;
    }
    ok(member, TENANT, &format!("compact {revision}"));
}

fn metric(member: &Member, name: &str) -> f64 {
    value(&http1::get(member.client_port, "/metrics").1, name).unwrap_or(0.0)
}

fn until(what: &str, is_reached: impl Fn() -> bool) {
    tokio::task::block_in_place(|| e2e::until(what, async || is_reached().then_some(())));
}

fn until_ended(member: &Member, owner: &str, cause: &str) {
    let name = format!("metastore_holds_ended_total{{cause=\"{cause}\",owner=\"{owner}\"}}");
    until(&name, || metric(member, &name) > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_lists_end_on_each_member_before_its_quota_rejects_a_write() {
    for engine in ENGINES {
        let members = setup(engine).flags([QUOTA]).start_cluster(2);
        let writer = &members[0];
        writer.wait_for_versions().expect("the member responds");
        ok(writer, "default", "keyspace create noisy");
        rewrite(writer).await;
        let mut lists = Vec::new();
        for member in &members {
            lists.push(hang(member, RANGE_STREAM, all_keys()).await);
        }
        for _ in 0..3 {
            rewrite(writer).await;
        }
        for (member, list) in members.iter().zip(lists) {
            until_ended(member, "client", "quota");
            ok(member, "default", "put k v");
            assert_eq!(list.collect(0).await.text, ENDED);
        }
        assert_eq!(ok(writer, "default", "alarm list"), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_outlives_compactions_until_its_tenant_takes_more_than_its_quota() {
    let member = setup("memory").start();
    ok(&member, "default", "keyspace create noisy --quota 16MiB");
    rewrite(&member).await;
    let slow = hang(&member, RANGE_STREAM, all_keys()).await;
    let hung = hang(&member, RANGE_STREAM, all_keys()).await;
    rewrite(&member).await;
    assert_eq!(slow.collect(0).await.code, Some(0));
    rewrite(&member).await;
    until_ended(&member, "client", "keyspace_quota");
    assert_eq!(hung.collect(0).await.text, ENDED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_backup_store_stops_no_write_and_gets_a_full_backup_afterwards() {
    let folder = tempfile::tempdir().expect("the member responds");
    let [store, away] = ["store", "away"].map(|name| folder.path().join(name));
    let flag = format!("--backup-store={}", store.display());
    let member = setup("memory")
        .flags([QUOTA, &flag, "--backup-increment-interval=1s", "--backup-failure-pause=1s"])
        .start();
    ok(&member, "default", "keyspace create noisy");
    member.process().wait_for_lines("wrote a full backup", 2);
    std::fs::rename(&store, &away).expect("the member responds");
    std::fs::write(&store, "no directory").expect("the member responds");
    for _ in 0..4 {
        rewrite(&member).await;
    }
    until_ended(&member, "backup", "quota");
    std::fs::remove_file(&store).expect("the member responds");
    std::fs::rename(&away, &store).expect("the member responds");
    member.process().wait_for_lines("wrote a full backup", 3);
}

#[cfg(feature = "rocksdb")]
fn until_files_are_below(member: &Member, bytes: f64) {
    until("the files shrink", || {
        ok(member, "default", "defrag");
        metric(member, "etcd_mvcc_db_total_size_in_bytes") < bytes
    });
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread")]
async fn a_hung_download_releases_the_files_of_its_snapshot() {
    let member = setup("rocksdb")
        .flags(["--quota-backend-bytes=14000000", "--snapshot-log-bytes=1048576"])
        .start();
    ok(&member, "default", "keyspace create noisy");
    rewrite(&member).await;
    let download =
        hang(&member, "/etcdserverpb.Maintenance/Snapshot", pb::SnapshotRequest {}).await;
    rewrite(&member).await;
    ok(&member, "default", "defrag");
    until_ended(&member, "client", "quota");
    until_files_are_below(&member, 9e6);
    assert_eq!(download.collect(0).await.text, ENDED);
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_tenant_is_freed_despite_its_waiters_and_watchers() {
    use metastore_proto::v3lockpb::LockRequest;

    let member = setup("rocksdb").flags(["--snapshot-log-bytes=1048576"]).start();
    ok(&member, "default", "keyspace create noisy");
    let pb::RangeRequest { key, range_end, .. } = all_keys();
    let create = pb::WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let _watch =
        hang(&member, "/etcdserverpb.Watch/Watch", pb::WatchRequest { request_union }).await;
    rewrite(&member).await;
    let lock = || begin(&member, "/v3lockpb.Lock/Lock", LockRequest { name: "L".into(), lease: 0 });
    assert_eq!(lock().await.collect(0).await.code, Some(0));
    let waiter = lock().await;
    until("the waiter has its key", || {
        ok(&member, TENANT, "get L/ --prefix --keys-only").matches("L/").count() == 2
    });
    ok(&member, "default", "keyspace delete noisy --yes");
    assert!(waiter.collect(0).await.text.contains("keyspace"));
    let committed = || metric(&member, "etcd_server_proposals_committed_total");
    let before = committed();
    until_files_are_below(&member, 1e6);
    assert!(committed() <= before + 1.0, "the log grows");
}
