//! Clients that see only the keys with their prefix.

use std::time::Duration;

use metastore_client::concurrency::{Mutex, Session};
use metastore_client::{
    BatchGet, BatchPut, Compare, Delete, Get, KeyRange, Put, Reason, Txn, Update, Watch,
};
use testkit::Cluster;

#[tokio::test]
async fn a_namespace_looks_like_a_cluster_of_its_own() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    for key in ["a", "p", "p/", "p0", "q"] {
        client.put(key, "outside").await.unwrap();
    }
    let inside = client.namespace("p/");
    let mut watcher = inside.watch(Watch::range(KeyRange::all()).return_previous()).await.unwrap();
    inside.put("a", "1").await.unwrap();
    client.put("p0", "still outside").await.unwrap();
    let put = Put::new("a", "2").return_previous();
    assert_eq!(inside.put_with(put).await.unwrap().previous.unwrap().key, "a");
    let mut events = Vec::new();
    while events.len() < 2 {
        events.extend(watcher.next().await.unwrap());
    }
    assert!(events.iter().map(|event| event.kv.value_str()).eq(["1", "2"]), "{events:?}");
    assert_eq!(
        (&events[0].kv.key, &events[1].previous.as_ref().unwrap().key),
        (&"a".into(), &"a".into())
    );
    assert_eq!(client.get("p/a").await.unwrap().first().unwrap().value, "2");

    let txn = Txn::new()
        .when(Compare::value("a").equals("2"))
        .then(Put::new("b", "3"))
        .then(Txn::new().then(Get::range(KeyRange::from_key("a"))));
    let answer = inside.txn(txn).await.unwrap();
    assert!(answer.succeeded, "{answer:?}");
    assert!(format!("{answer:?}").contains(r#"key: b"b""#), "{answer:?}");
    inside.batch_put(BatchPut::new([Put::new("c", "4")])).await.unwrap();
    assert_eq!(inside.batch_get(BatchGet::new(["c", "q"])).await.unwrap().kvs[0].key, "c");
    let Update::State { kvs, .. } = inside.mirror(KeyRange::all()).next().await.unwrap() else {
        panic!("the state is first");
    };
    assert!(kvs.iter().map(|kv| kv.key_str()).eq(["a", "b", "c"]));
    assert_eq!(inside.namespace("a").get("").await.unwrap_err().reason(), Some(Reason::EmptyKey));

    let all = Delete::range(KeyRange::all()).return_previous();
    assert_eq!(inside.delete(all).await.unwrap().previous[0].key, "a");
    assert_eq!(client.get(KeyRange::all()).await.unwrap().count, 5);
}

#[tokio::test]
async fn locks_and_leases_are_in_the_namespace() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let inside = client.namespace("p/").namespace("q/");
    let lock = Mutex::new(&Session::start(&inside).await.unwrap(), "lock").lock().await.unwrap();
    assert!(inside.txn(Txn::new().when(lock.is_held())).await.unwrap().succeeded);
    assert_eq!(client.get(KeyRange::prefix("p/q/lock/")).await.unwrap().count, 1);
    let other = Mutex::new(&Session::start(&client).await.unwrap(), "p/q/lock");
    assert!(other.try_lock().await.unwrap().is_none());
    lock.unlock().await.unwrap();
    assert!(other.try_lock().await.unwrap().is_some());

    let lease = inside.grant(Duration::from_secs(60)).await.unwrap().id;
    inside.put_with(Put::new("a", "").lease(lease)).await.unwrap();
    client.put_with(Put::new("a", "").lease(lease)).await.unwrap();
    assert_eq!(inside.lease_status(lease).await.unwrap().unwrap().keys, ["a"]);
}
