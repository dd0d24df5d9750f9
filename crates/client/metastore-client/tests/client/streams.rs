//! Ranges and watches as streams.

use futures_util::{StreamExt as _, TryStreamExt as _};
use metastore_client::{Error, Get, KeyRange, Watch};
use testkit::Cluster;

#[tokio::test]
async fn a_streamed_range_has_the_keys_of_a_get() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await.namespace("own/");
    for key in 0..40 {
        client.put(key.to_string(), vec![0; 100_000]).await.unwrap();
    }

    let all = || Get::range(KeyRange::all());
    for get in [all(), all().revision(9), all().min_mod_revision(9), Get::key("7"), Get::key("no")]
    {
        let streamed = client.get_stream(get.clone()).into_stream().try_concat().await.unwrap();
        assert!(streamed == client.get(get.clone()).await.unwrap().kvs, "{get:?}");
    }
    assert!(client.get_stream(all()).into_stream().count().await > 1, "it is one response");
}

#[tokio::test]
async fn the_stream_of_a_watch_ends_after_its_error() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut live = client.watch("key").await.unwrap().into_stream();
    let revision = client.put("key", "1").await.unwrap().revision;
    assert_eq!(live.try_next().await.unwrap().unwrap()[0].kv.value, "1");

    client.compact(revision).await.unwrap();
    let late = client.watch(Watch::key("key").start_revision(1)).await.unwrap();
    let results: Vec<_> = late.into_stream().take(2).collect().await;
    assert!(matches!(results[..], [Err(Error::Compacted { .. })]), "{results:?}");
}
