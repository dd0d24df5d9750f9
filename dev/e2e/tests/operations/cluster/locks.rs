//! Locks while the cluster cannot commit.

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::v3lockpb::LockRequest;
use metastore_proto::v3lockpb::lock_client::LockClient;
use testkit::block_on;
use tonic::Code;

use crate::cluster::disks::build_sync_delay;
use crate::cluster::members::{Cluster, FOUNDERS, Settings};

#[test]
fn lock_requests_that_are_applied_after_their_timeout_leave_no_key() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("sync_delay.so");
    build_sync_delay(&library);
    let settings = Settings { preload: Some(library), election_ms: 1000, ..Settings::with_syncs() };
    let cluster = Cluster::start(settings);
    let leader = cluster.wait_for_leader();
    let lease = until("a lease", async || {
        let grant = pb::LeaseGrantRequest { ttl: 3600, id: 0 };
        Some(
            LeaseClient::new(cluster.channel(leader))
                .lease_grant(grant)
                .await
                .ok()?
                .into_inner()
                .id,
        )
    });
    let followers = FOUNDERS.into_iter().filter(|number| *number != leader);
    followers.clone().for_each(|number| cluster.delay_syncs(number, 15_000));
    let lock = async || {
        let request = LockRequest { name: "a".into(), lease };
        let locked = LockClient::new(cluster.channel(leader)).lock(request).await;
        let error = locked.expect_err("nothing is committed");
        // The lock service of etcd sends every error as `Unknown`, with the usual text.
        assert_eq!(error.code(), Code::Unknown, "{error}");
        assert!(error.message().starts_with("etcdserver: request timed out"), "{error}");
    };
    block_on(async { tokio::join!(lock(), lock()) });
    followers.for_each(|number| cluster.delay_syncs(number, 0));
    until("the creation and the deletion of the key", async || {
        let all = pb::RangeRequest { key: "a".into(), range_end: "b".into(), ..Default::default() };
        let found = KvClient::new(cluster.channel(leader)).range(all).await.ok()?.into_inner();
        (found.count == 0 && found.header?.revision == 3).then_some(())
    });
}
