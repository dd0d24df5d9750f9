//! Batches. With etcd, the client sends other requests, and the results are the same.

use metastore_client::{BatchDelete, BatchGet, BatchPut, Put, Reason};
use testkit::Cluster;

fn puts(count: usize) -> impl Iterator<Item = Put> {
    (0..count).map(|index| Put::new(format!("k/{index:03}"), format!("{index}")))
}

#[tokio::test]
async fn a_batch_has_a_result_for_each_key() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let before = client.put("a", "1").await.unwrap().revision;
    let answer = client.batch_put(BatchPut::new(puts(300).chain([Put::new("", "")]))).await;
    let answer = answer.unwrap();
    assert_eq!((answer.changed, answer.results.len()), (300, 301));
    let (refused, written) = answer.results.split_last().unwrap();
    assert_eq!(refused.as_ref().unwrap_err().reason(), Some(Reason::EmptyKey));
    let mut revisions: Vec<i64> = written.iter().map(|result| *result.as_ref().unwrap()).collect();
    // In the order of the request, whatever the order of the changes was.
    let last = client.get("k/299").await.unwrap();
    assert_eq!(last.first().unwrap().mod_revision, revisions[299]);
    revisions.sort_unstable();
    assert!(revisions.into_iter().eq(before + 1..=before + 300));

    let keys = (0..300).rev().map(|index| format!("k/{index:03}")).chain(["absent".to_owned()]);
    let found = client.batch_get(BatchGet::new(keys)).await.unwrap();
    assert_eq!((found.count, found.kvs.len()), (300, 300));
    assert_eq!((found.kvs[0].key_str(), found.kvs[0].value_str()), ("k/299".into(), "299".into()));
    let earlier = BatchGet::new(["a", "k/000"]).revision(before);
    assert_eq!(client.batch_get(earlier).await.unwrap().count, 1);

    let deleted =
        client.batch_delete(BatchDelete::new(["k/000", "absent", "k/001"])).await.unwrap();
    assert_eq!((deleted.changed, deleted.results.len()), (2, 3));
}

#[tokio::test]
async fn an_atomic_batch_is_one_change_or_none() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let before = client.put("a", "1").await.unwrap().revision;
    let answer = client.batch_put(BatchPut::new(puts(100)).atomic()).await.unwrap();
    assert_eq!((answer.revision, answer.changed, answer.results.len()), (before + 1, 100, 0));
    let twice = [Put::new("b", "1"), Put::new("b", "2")];
    let refused = client.batch_put(BatchPut::new(twice).atomic()).await.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::DuplicateKey));
    let answer = client.batch_delete(BatchDelete::new(["k/000", "b", "k/001"]).atomic()).await;
    let answer = answer.unwrap();
    assert_eq!((answer.revision, answer.changed), (before + 2, 2));
}
