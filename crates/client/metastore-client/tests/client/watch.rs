//! Watches: every change exactly once, whatever happens to members and connections.

use std::time::Duration;

use metastore_client::{
    Client, Compare, Error, Event, EventKind, KeyRange, Put, Txn, Update, Watch, Watcher,
};
use testkit::Cluster;
use testkit::PATIENCE;
use tokio::time::timeout;

async fn next(watcher: &mut Watcher) -> Vec<Event> {
    timeout(PATIENCE, watcher.next()).await.expect("an event in time").expect("events")
}

/// Reads events until there are `count`, and returns their values.
pub(crate) async fn values(watcher: &mut Watcher, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let events = next(watcher).await;
        values.extend(events.iter().map(|event| event.kv.value_str().into_owned()));
    }
    values
}

/// Writes these numbers, each exactly once: a key that exists is not written again.
async fn write(client: &Client, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let key = format!("k/{number}");
        let create = Txn::new()
            .when(Compare::version(key.as_str()).equals(0))
            .then(Put::new(key, number.to_string()));
        while let Err(error) = client.txn(create.clone()).await {
            assert!(error.is_temporary(), "{error:?}");
        }
    }
}

fn numbers(numbers: std::ops::Range<u32>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

#[tokio::test]
async fn events_have_their_kind_and_the_previous_value() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let before = client.put("k/1", "old").await.unwrap().revision;
    let mut all =
        client.watch(Watch::range(KeyRange::prefix("k/")).return_previous()).await.unwrap();
    let mut deletes = client.watch(Watch::key("k/1").without_puts()).await.unwrap();
    let mut past = client.watch(Watch::key("k/1").start_revision(before)).await.unwrap();
    client.put("other", "").await.unwrap();
    let both = Txn::new().then(Put::new("k/1", "new")).then(Put::new("k/2", "two"));
    client.txn(both).await.unwrap();
    client.delete("k/1").await.unwrap();

    let events = next(&mut all).await;
    assert_eq!(events.len(), 2, "one transaction: {events:?}");
    assert_eq!(events[0].previous.as_ref().unwrap().value, "old");
    assert_eq!((&events[1].kv.value[..], &events[1].previous), (&b"two"[..], &None));
    for watcher in [&mut all, &mut deletes] {
        let events = next(watcher).await;
        assert_eq!(events.len(), 1);
        assert_eq!((events[0].kind, &events[0].kv.key[..]), (EventKind::Delete, &b"k/1"[..]));
    }
    assert_eq!(values(&mut past, 3).await, ["old", "new", ""]);
}

#[tokio::test]
async fn a_response_of_any_size_arrives_completely() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let start = client.put("k", "").await.unwrap().revision;
    for _ in 0..9 {
        client.put("k", vec![7; 1 << 20]).await.unwrap();
    }
    let mut watcher = client.watch(Watch::key("k").start_revision(start + 1)).await.unwrap();
    let sizes: usize = values(&mut watcher, 9).await.iter().map(String::len).sum();
    assert_eq!(sizes, 9 << 20);
}

#[tokio::test]
async fn watches_that_nobody_reads_do_not_block_other_requests() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut watchers = Vec::new();
    for _ in 0..20 {
        watchers.push(client.watch("k").await.unwrap());
    }
    for _ in 0..10 {
        client.put("k", vec![7; 1 << 20]).await.unwrap();
    }
    // Events of 200 MiB wait for their readers.
    timeout(PATIENCE, client.get("k")).await.expect("no deadlock").unwrap();
    for watcher in &mut watchers {
        assert_eq!(values(watcher, 10).await.len(), 10);
    }
}

#[tokio::test]
async fn a_watch_continues_after_a_kill_without_gaps_and_doubles() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut watcher = client.watch(KeyRange::prefix("k/")).await.unwrap();
    write(&client, 0..10).await;
    assert_eq!(values(&mut watcher, 5).await[..5], numbers(0..5)[..]);
    // The other five are on their way, or not.
    let seen = watcher.revision();
    cluster.restart(&client).await;
    write(&client, 10..20).await;
    let rest = values(&mut watcher, usize::try_from(21 - seen).unwrap()).await;
    let first = u32::try_from(seen - 1).unwrap();
    assert_eq!(rest, numbers(first..20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_moves_between_the_members_of_a_cluster() {
    let mut cluster = Cluster::three();
    let client = cluster.client().await;
    let mut watchers = Vec::new();
    for _ in 0..6 {
        watchers.push(client.watch(KeyRange::prefix("k/")).await.unwrap());
    }
    let writer = tokio::spawn({
        let client = client.clone();
        async move { write(&client, 0..300).await }
    });
    for index in 0..3 {
        cluster[index].kill();
        cluster[index].serve();
    }
    // A member that is alive and does not answer.
    cluster[0].pause();
    writer.await.unwrap();
    for watcher in &mut watchers {
        assert_eq!(values(watcher, 300).await, numbers(0..300));
    }
    cluster[0].resume();
}

#[tokio::test]
async fn an_idle_watch_survives_a_compaction() {
    let mut cluster = Cluster::single(&["--watch-progress-notify-interval=100ms"]);
    let client = cluster.client().await;
    let mut watcher = client.watch("k").await.unwrap();
    let mut last = 0;
    for _ in 0..10 {
        last = client.put("other", "").await.unwrap().revision;
    }
    // No events, but the watch learns that there were none.
    while watcher.revision() < last {
        let waited = timeout(Duration::from_millis(100), watcher.next()).await;
        assert!(waited.is_err(), "{waited:?}");
    }
    client.compact(last).await.unwrap();
    cluster.restart(&client).await;
    client.put("k", "new").await.unwrap();
    assert_eq!(values(&mut watcher, 1).await, ["new"]);
}

#[tokio::test]
async fn after_a_compaction_a_watch_reports_the_gap_and_a_mirror_closes_it() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    client.put("k/1", "1").await.unwrap();
    client.put("k/2", "2").await.unwrap();
    let range = KeyRange::prefix("k/");
    let mut watcher = client.watch(range.clone()).await.unwrap();
    let mut mirror = client.mirror(range);
    let update = async |mirror: &mut metastore_client::Mirror| {
        timeout(PATIENCE, mirror.next()).await.expect("in time").expect("an update")
    };
    let state = |update: Update| match update {
        Update::State { kvs, .. } => {
            kvs.iter().map(|kv| kv.value_str().into_owned()).collect::<Vec<_>>()
        }
        Update::Changes(events) => panic!("{events:?}"),
    };
    assert_eq!(state(update(&mut mirror).await), ["1", "2"]);

    // Nobody reads the watches while all this happens, and their connections break.
    cluster.restart(&client).await;
    client.delete("k/1").await.unwrap();
    client.put("k/3", "3").await.unwrap();
    let last = client.put("k/2", "two").await.unwrap().revision;
    client.compact(last).await.unwrap();

    let gap = timeout(PATIENCE, watcher.next()).await.expect("in time").unwrap_err();
    assert!(matches!(gap, Error::Compacted { compact_revision } if compact_revision == last));
    assert_eq!(state(update(&mut mirror).await), ["two", "3"]);
    client.delete("k/3").await.unwrap();
    let Update::Changes(events) = update(&mut mirror).await else { panic!("a state again") };
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].kind, EventKind::Delete);
}
