//! What follows a call that has failed or was cancelled. The tests of the crate `metastore` search
//! for more on a bad network.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use metastore_client::concurrency::{Isolation, Mutex, PriorityQueue, Session};
use metastore_client::{Error, KeyRange, LeaseId, Put};
use testkit::{Cluster, PATIENCE, eventually};
use tokio::time::{sleep, timeout};

#[tokio::test]
async fn a_value_that_no_call_fetches_goes_to_another_consumer() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let queue = PriorityQueue::new(&client, "jobs");
    queue.enqueue("job", 7).await.unwrap();
    let mut changes = client.watch(KeyRange::prefix("jobs/")).await.unwrap();

    let mut call = Box::pin(queue.dequeue());
    assert!(call.as_mut().now_or_never().is_none());
    let taken = changes.next().await.unwrap().remove(0).kv.key;
    drop(call);
    drop(queue);

    let other = PriorityQueue::new(&client, "jobs");
    assert_eq!(timeout(PATIENCE, other.dequeue()).await.unwrap().unwrap(), "job");
    assert_eq!(changes.next().await.unwrap()[0].kv.key, taken, "it has kept its priority");
}

#[tokio::test]
async fn a_consumer_whose_runtime_rests_holds_up_no_clone() {
    let cluster = Cluster::single(&[]);
    let queue = PriorityQueue::new(&cluster.client().await, "jobs");
    for job in ["first", "second"] {
        queue.enqueue(job, 0).await.unwrap();
    }

    let clone = queue.clone();
    let resting = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            assert_eq!(clone.dequeue().await.unwrap(), "first");
            assert!(clone.dequeue().now_or_never().is_none());
        });
        runtime
    });
    let resting = resting.await.unwrap();

    assert_eq!(timeout(PATIENCE, queue.dequeue()).await.unwrap().unwrap(), "second");
    resting.shutdown_background();
}

#[tokio::test]
async fn the_key_of_a_very_late_request_blocks_nobody() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let session = Session::start(&client).await.unwrap();
    assert!(Mutex::new(&session, "lock").lock().now_or_never().is_none());

    // The first search ends after 8 seconds.
    sleep(Duration::from_secs(11)).await;
    let key = format!("lock/{}", session.lease());
    client.put_with(Put::new(key.clone(), "").lease(session.lease())).await.unwrap();

    eventually("it is deleted", async || client.get(key.clone()).await.unwrap().kvs.is_empty())
        .await;
}

#[tokio::test]
async fn after_a_failed_commit_another_commit_repeats_it_and_a_read_begins_anew() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    client.put("balance", "100").await.unwrap();

    let mut stm = client.stm(Isolation::default());
    stm.put_with(Put::new("balance", "90").lease(LeaseId(1)));
    for _ in 0..2 {
        stm.commit().await.expect_err("there is no such lease");
    }

    assert_eq!(stm.get("balance").await.unwrap().unwrap(), "100");
    assert!(!stm.commit().await.unwrap(), "the write is missing");
}

#[tokio::test]
async fn a_closure_runs_again_after_a_compaction_and_writes_nothing_after_its_own_error() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let is_first = AtomicBool::new(true);

    let result = client.transact(Isolation::default(), async |stm| {
        stm.get("a").await?;
        stm.put("a", "1");
        if is_first.swap(false, Ordering::Relaxed) {
            client.compact(client.put("b", "").await?.revision).await?;
        }
        stm.get("b").await?;
        Err::<(), _>(Error::NotLeader)
    });

    assert!(matches!(result.await, Err(Error::NotLeader)));
    assert!(client.get("a").await.unwrap().kvs.is_empty());
}
