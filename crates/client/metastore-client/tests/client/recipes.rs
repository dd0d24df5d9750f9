//! Barriers and queues.

use metastore_client::concurrency::{Barrier, DoubleBarrier, PriorityQueue, Queue, Session};
use metastore_client::{Error, KeyRange};
use testkit::PATIENCE;
use tokio::time::timeout;

use crate::locks::wait_for_keys;
use testkit::Cluster;

async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> T {
    timeout(PATIENCE, work).await.expect("in time").expect("no error")
}

#[tokio::test]
async fn a_barrier_opens_for_all() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let barrier = Barrier::new(&client, "barrier");
    in_time(barrier.wait()).await;
    assert!(barrier.hold().await.unwrap());
    assert!(!barrier.hold().await.unwrap());
    let waiting = [barrier.clone(), barrier.clone()]
        .map(|barrier| tokio::spawn(async move { barrier.wait().await }));
    tokio::task::yield_now().await;
    assert!(waiting.iter().all(|waiting| !waiting.is_finished()));
    barrier.release().await.unwrap();
    for waiting in waiting {
        in_time(async { waiting.await.expect("no panic") }).await;
    }
}

#[tokio::test]
async fn a_group_enters_and_leaves_together() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut barriers = Vec::new();
    for _ in 0..4 {
        barriers.push(DoubleBarrier::new(&Session::start(&client).await.unwrap(), "group", 3));
    }
    let late = barriers.pop().unwrap();
    let enter = |barrier: DoubleBarrier| tokio::spawn(async move { barrier.enter().await });
    let last = barriers.pop().unwrap();
    let entering: Vec<_> = barriers.into_iter().map(enter).collect();
    wait_for_keys(&client, "group/waiters/", 2).await;
    assert!(entering.iter().all(|entering| !entering.is_finished()));
    let mut participants = vec![in_time(last.enter()).await];
    for entering in entering {
        participants.push(in_time(async { entering.await.expect("no panic") }).await);
    }
    let refused = late.enter().await.unwrap_err();
    assert!(matches!(refused, Error::BarrierFull), "{refused:?}");

    let last = participants.pop().unwrap();
    let leaving: Vec<_> = participants
        .into_iter()
        .map(|participant| tokio::spawn(async move { participant.leave().await }))
        .collect();
    tokio::task::yield_now().await;
    assert!(leaving.iter().all(|leaving| !leaving.is_finished()));
    in_time(last.leave()).await;
    for leaving in leaving {
        in_time(async { leaving.await.expect("no panic") }).await;
    }
    assert_eq!(client.get(KeyRange::prefix("group")).await.unwrap().count, 0);
}

#[tokio::test]
async fn queues_return_each_value_once() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let queue = Queue::new(&client, "queue");
    let workers: Vec<_> = (0..4)
        .map(|_| {
            let queue = queue.clone();
            tokio::spawn(async move {
                let mut taken = Vec::new();
                for _ in 0..5 {
                    taken.push(queue.dequeue().await.unwrap());
                }
                taken
            })
        })
        .collect();
    for job in 10..30 {
        queue.enqueue(job.to_string()).await.unwrap();
    }
    let mut taken = Vec::new();
    for worker in workers {
        taken.extend(timeout(PATIENCE, worker).await.expect("in time").expect("no panic"));
    }
    taken.sort();
    let expected: Vec<String> = (10..30).map(|job| job.to_string()).collect();
    assert_eq!(taken, expected);
}

#[tokio::test]
async fn a_priority_queue_returns_the_lowest_number_first() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let queue = PriorityQueue::new(&client, "queue");
    for (value, priority) in [("c", 500), ("a", 7), ("b", 7), ("d", u16::MAX)] {
        queue.enqueue(value, priority).await.unwrap();
    }
    for expected in ["a", "b", "c", "d"] {
        assert_eq!(in_time(queue.dequeue()).await, expected);
    }
    let waiting = tokio::spawn({
        let queue = queue.clone();
        async move { queue.dequeue().await }
    });
    tokio::task::yield_now().await;
    queue.enqueue("late", 0).await.unwrap();
    assert_eq!(in_time(async { waiting.await.expect("no panic") }).await, "late");
}
