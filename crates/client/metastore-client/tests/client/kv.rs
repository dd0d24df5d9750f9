//! Keys, ranges, transactions, and the errors of requests.

use std::time::Duration;

use metastore_client::{
    Client, Compare, Config, Delete, Error, Get, KeyRange, Put, Reason, SortOrder, SortTarget, Txn,
    TxnAnswer,
};
use testkit::Cluster;
use testkit::ports::free_ports;

#[tokio::test]
async fn keys_are_written_read_and_deleted() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let first = client.put("a/1", "one").await.unwrap();
    let second = client.put_with(Put::new("a/1", "uno").return_previous()).await.unwrap();
    assert_eq!(second.revision, first.revision + 1);
    assert_eq!(second.previous.unwrap().value, "one");
    client.put("a/2", "two").await.unwrap();
    client.put("b", [0_u8, 255]).await.unwrap();

    let found = client.get("a/1").await.unwrap();
    let kv = found.first().unwrap();
    assert_eq!((kv.value_str().as_ref(), kv.version), ("uno", 2));
    assert_eq!((kv.create_revision, kv.mod_revision), (first.revision, second.revision));
    assert!(client.get("absent").await.unwrap().first().is_none());

    let values = async |get: Get| {
        let found = client.get(get).await.unwrap();
        found.kvs.iter().map(|kv| kv.value_str().into_owned()).collect::<Vec<_>>()
    };
    let range = KeyRange::prefix("a/");
    assert_eq!(values(Get::range(range.clone())).await, ["uno", "two"]);
    assert_eq!(values(Get::range(range.clone()).revision(first.revision)).await, ["one"]);
    let newest =
        Get::range(KeyRange::all()).sort(SortTarget::CreateRevision, SortOrder::Descending);
    assert_eq!(values(newest.limit(1)).await, ["\0\u{fffd}"]);
    let counted = client.get(Get::range(KeyRange::all()).count_only()).await.unwrap();
    assert_eq!((counted.count, counted.kvs.len()), (3, 0));

    let deleted = client.delete(Delete::range(range).return_previous()).await.unwrap();
    assert_eq!((deleted.deleted, deleted.previous.len()), (2, 2));
    assert_eq!(client.delete("a/1").await.unwrap().deleted, 0);
}

#[tokio::test]
async fn a_large_range_is_read_in_parts_of_one_revision() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    for batch in 0..21 {
        let put = |txn: Txn, index| txn.then(Put::new(format!("k/{batch:02}/{index:03}"), "v"));
        client.txn((0..100).fold(Txn::new(), put)).await.unwrap();
    }
    let mut pages = client.pages(KeyRange::prefix("k/"));
    let mut keys = Vec::new();
    while let Some(page) = pages.next().await.unwrap() {
        keys.extend(page.into_iter().map(|kv| kv.key));
        client.delete(KeyRange::prefix("k/2")).await.unwrap();
        client.put("k/30", "late").await.unwrap();
    }
    assert_eq!(keys.len(), 2100);
    assert!(keys.is_sorted());
    let earlier = Get::range(KeyRange::prefix("k/")).revision(pages.revision()).keys_only();
    let mut pages = client.pages(earlier);
    let mut again = Vec::new();
    while let Some(page) = pages.next().await.unwrap() {
        assert!(page.iter().all(|kv| kv.value.is_empty()));
        again.extend(page.into_iter().map(|kv| kv.key));
    }
    assert_eq!(again, keys);
    assert!(client.pages("absent").next().await.unwrap().is_none());
}

#[tokio::test]
async fn a_transaction_executes_one_of_its_branches() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let create = Txn::new()
        .when(Compare::create_revision("a").equals(0))
        .then(Put::new("a", "1"))
        .then(Txn::new().then(Put::new("b", "2")).then(Get::key("b")))
        .otherwise(Get::key("a"));
    let created = client.txn(create.clone()).await.unwrap();
    assert!(created.succeeded && created.get(0).is_none());
    let TxnAnswer::Txn(inner) = &created.answers[1] else { panic!("{created:?}") };
    assert_eq!(inner.get(1).unwrap().first().unwrap().value, "2");
    let exists = client.txn(create).await.unwrap();
    assert!(!exists.succeeded);
    assert_eq!(exists.get(0).unwrap().first().unwrap().value, "1");

    let holds = async |compare| client.txn(Txn::new().when(compare)).await.unwrap().succeeded;
    assert!(holds(Compare::value("a").equals("1")).await);
    assert!(holds(Compare::value("a").differs_from("2")).await);
    assert!(holds(Compare::version("a").is_less_than(2)).await);
    assert!(holds(Compare::mod_revision(KeyRange::all()).is_greater_than(1)).await);
    assert!(!holds(Compare::lease("a").is_greater_than(metastore_client::LeaseId(0))).await);
}

#[tokio::test]
async fn refusals_have_their_reason() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let revision = client.put("a", "1").await.unwrap().revision;
    client.put("a", "2").await.unwrap();
    client.compact(revision + 1).await.unwrap();
    let compacted = client.get(Get::key("a").revision(revision)).await.unwrap_err();
    assert_eq!(compacted.reason(), Some(Reason::Compacted));
    assert!(!compacted.may_have_been_executed());
    let future = client.get(Get::key("a").revision(revision + 9)).await.unwrap_err();
    assert_eq!(future.reason(), Some(Reason::FutureRevision));
    assert_eq!(client.put("", "1").await.unwrap_err().reason(), Some(Reason::EmptyKey));
    let large = client.put("a", vec![0; 3 << 20]).await.unwrap_err();
    assert!(matches!(large, Error::Refused { .. }), "{large:?}");
}

#[tokio::test]
async fn a_request_that_was_never_sent_is_known_to_have_no_effect() {
    let [port] = free_ports();
    let config = Config::new([format!("127.0.0.1:{port}")]);
    let config = config.request_timeout(Duration::from_millis(300));

    // On a busy machine the time may end during an attempt, whose outcome is then unknown.
    let deadline = std::time::Instant::now() + testkit::PATIENCE;
    let error = loop {
        match Client::connect(config.clone()).await.unwrap_err() {
            Error::Timeout { .. } if std::time::Instant::now() < deadline => {}
            error => break error,
        }
    };

    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
    assert!(!error.may_have_been_executed() && error.is_temporary());
}
