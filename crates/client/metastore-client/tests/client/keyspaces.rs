//! Keyspaces: their management, and clients that name one.

use metastore_client::{Client, Config, Error, KeyRange, KeyspaceSettings, Put, Reason};
use testkit::programs::go_program;
use testkit::{Cluster, PATIENCE, Setup};

fn reason<T: std::fmt::Debug>(result: Result<T, Error>) -> Option<Reason> {
    result.unwrap_err().reason()
}

#[tokio::test]
async fn keyspaces_are_created_changed_and_deleted() {
    let cluster = Cluster::single(&[]);
    let keyspaces = cluster.client().await.keyspaces();
    let settings = KeyspaceSettings::new().quota_bytes(1 << 20).server_names(["shop.example"]);
    let created = keyspaces.create("shop", settings.max_watches(5)).await.unwrap();
    assert_eq!((created.quota_bytes, created.max_leases), (Some(1 << 20), None));
    let again = keyspaces.create("shop", KeyspaceSettings::new()).await;
    assert_eq!(reason(again), Some(Reason::KeyspaceExists));

    let settings = KeyspaceSettings::new().max_watches(0).max_leases(7).client_cns(["till"]);
    let updated = keyspaces.update("shop", settings.max_requests_per_second(900)).await.unwrap();
    assert_eq!((updated.max_watches, updated.max_leases), (None, Some(7)));
    assert_eq!(updated.max_requests_per_second, Some(900));
    assert_eq!([&updated.server_names[..], &updated.client_cns].concat(), ["shop.example", "till"]);
    assert_eq!(keyspaces.get("shop").await.unwrap(), updated);
    let names: Vec<_> = keyspaces.list().await.unwrap().into_iter().map(|one| one.name).collect();
    assert_eq!(names, ["default", "shop"]);

    keyspaces.delete("shop").await.unwrap();
    assert_eq!(reason(keyspaces.get("shop").await), Some(Reason::KeyspaceNotFound));
    let connected = Client::connect(cluster.config().keyspace("shop")).await;
    assert_eq!(reason(connected), Some(Reason::KeyspaceNotFound));
}

#[tokio::test]
async fn every_call_stays_in_the_keyspace() {
    let cluster = Cluster(Cluster::setup().flags(["--bcrypt-cost=4"]).start_cluster(3));
    let default = cluster.client().await;
    default.keyspaces().create("shop", KeyspaceSettings::new()).await.unwrap();
    let config = cluster.config().keyspace("shop");
    let auth = Client::connect(config.clone()).await.unwrap().auth();
    auth.add_user("root", "secret").await.unwrap();
    auth.add_role("root").await.unwrap();
    auth.grant_role("root", "root").await.unwrap();
    auth.enable().await.unwrap();

    let shop = Client::connect(config.user("root", "secret")).await.unwrap();
    shop.cluster().sync_endpoints().await.unwrap();
    let mut watcher = shop.watch("cart").await.unwrap();
    let lease = shop.grant(PATIENCE).await.unwrap();
    let _renewals = shop.keep_alive(lease.id).await.unwrap();
    for value in ["1", "2", "3"] {
        shop.put_with(Put::new("cart", value).lease(lease.id)).await.unwrap();
        assert_eq!(watcher.next().await.unwrap()[0].kv.value, value);
    }
    assert_eq!(reason(shop.keyspaces().list().await), Some(Reason::PermissionDenied));
    assert_eq!(default.get(KeyRange::all()).await.unwrap().revision, 1);
    assert_eq!(default.leases().await.unwrap(), []);
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn etcd_gets_no_request_for_a_keyspace() {
    let Some(etcd) = go_program("etcd") else { return };
    let etcd = Cluster(Setup::of(etcd).start_cluster(1));
    let connected = Client::connect(etcd.config().keyspace("shop")).await;
    assert_eq!(reason(connected), Some(Reason::KeyspacesNotSupported));

    // Behind a member that supports keyspaces, it is found at its first turn.
    let cluster = Cluster::single(&[]);
    cluster.client().await.keyspaces().create("shop", KeyspaceSettings::new()).await.unwrap();
    let both = Config::new([cluster.endpoint(0), etcd.endpoint(0)]).request_timeout(PATIENCE);
    let client = Client::connect(both.keyspace("shop")).await.unwrap();
    for _ in 0..4 {
        if let Err(error) = client.put("cart", "1").await {
            assert_eq!(error.reason(), Some(Reason::KeyspacesNotSupported));
        }
    }
    assert_eq!(etcd.client().await.get("cart").await.unwrap().revision, 1);
}
