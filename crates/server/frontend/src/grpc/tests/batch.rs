//! Many keys in one request.

use metastore_proto::metastore::v1::batch_client::BatchClient;
use metastore_proto::metastore::v1::{BatchDeleteRequest, BatchGetRequest, BatchPutRequest};

use super::*;

#[tokio::test]
async fn an_atomic_batch_has_one_revision_and_another_one_a_result_for_each_key() {
    let member = TestServer::start().await;
    let mut batches = BatchClient::new(member.channel().await);
    let puts = ["a", "b", "c"].map(|key| put(key, "1")).to_vec();
    let atomic = BatchPutRequest { puts: puts.clone(), atomic: true };
    let done = batches.batch_put(atomic).await.expect("put").into_inner();
    assert_eq!((done.header.expect("a header").revision, done.changed), (2, 3));

    let puts = [puts, vec![put("", "1")]].concat();
    let atomic = BatchPutRequest { puts: puts.clone(), atomic: true };
    assert_eq!(refused(batches.batch_put(atomic).await), is(EtcdError::EmptyKey));
    let single = BatchPutRequest { puts, atomic: false };
    let done = batches.batch_put(single).await.expect("put").into_inner();
    let codes: Vec<i32> = done.results.iter().map(|result| result.code).collect();
    assert_eq!((codes, done.changed), (vec![0, 0, 0, 3], 3));
    let mut revisions: Vec<i64> = done.results.iter().map(|result| result.revision).collect();
    revisions.sort_unstable();
    assert_eq!(revisions, [0, 3, 4, 5]);

    let get = BatchGetRequest {
        keys: ["c", "x", "a"].map(Bytes::from).to_vec(),
        ..BatchGetRequest::default()
    };
    let found = batches.batch_get(get).await.expect("read").into_inner();
    assert_eq!(keys(&found.kvs), [b"c", b"a"]);
    let delete = BatchDeleteRequest { keys: ["a", "x"].map(Bytes::from).to_vec(), atomic: true };
    let deleted = batches.batch_delete(delete).await.expect("deleted").into_inner();
    assert_eq!((deleted.header.expect("a header").revision, deleted.changed), (6, 1));
    let many = BatchGetRequest { keys: vec!["a".into(); 10_001], ..BatchGetRequest::default() };
    assert_eq!(refused(batches.batch_get(many).await), is(EtcdError::TooManyOps));
}

#[tokio::test]
async fn the_results_of_many_keys_are_in_the_order_of_the_request() {
    let member = TestServer::start().await;
    let mut batches = BatchClient::new(member.channel().await);
    let mut keys: Vec<String> = (0..100).map(|number| format!("{number}")).collect();
    keys[42].clear();
    let puts = keys.iter().map(|key| put(key.clone(), "1")).collect();
    let done = batches.batch_put(BatchPutRequest { puts, atomic: false }).await.expect("put");
    let results = done.into_inner().results;
    assert_eq!(results[42].code, 3, "the empty key is refused");

    keys.remove(42);
    let keys = keys.into_iter().map(Bytes::from).collect();
    let get = BatchGetRequest { keys, ..BatchGetRequest::default() };
    let found = batches.batch_get(get).await.expect("read").into_inner().kvs;
    let written = results.iter().filter(|result| result.code == 0).map(|result| result.revision);
    assert!(written.eq(found.iter().map(|kv| kv.mod_revision)), "{results:?}");
}

#[tokio::test]
async fn a_request_with_too_many_parts_is_refused_before_it_is_decoded() {
    let member = TestServer::start().await;
    let address = ([127, 0, 0, 1], member.port).into();
    let connection = testkit::grpc::Connection::open(address, 1 << 20).await.expect("it listens");
    // The decoder would report the malformed end.
    let request = [&b"\x12\0".repeat(100_000)[..], b"\xff"].concat();
    let (path, requests) = ("/etcdserverpb.KV/Txn".to_owned(), vec![request.into()]);
    let reply =
        connection.call(&testkit::grpc::Call { path, requests, ..Default::default() }).await;
    assert_eq!(reply.text, EtcdError::TooManyOps.text());
}
