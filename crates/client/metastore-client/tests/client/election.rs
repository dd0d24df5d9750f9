//! Elections and their observers.

use metastore_client::concurrency::{Election, Observer, Session};
use metastore_client::{Error, Txn};
use testkit::PATIENCE;
use tokio::time::timeout;

use crate::locks::wait_for_keys;
use testkit::Cluster;

async fn next(observer: &mut Observer) -> String {
    let leader = timeout(PATIENCE, observer.next()).await.expect("a leader in time");
    leader.expect("no error").value_str().into_owned()
}

#[tokio::test]
async fn observers_see_every_leader_and_its_values() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let [left, right] = [Session::start(&client).await, Session::start(&client).await];
    let (left, right) = (left.unwrap(), right.unwrap());
    assert!(Election::leader(&client, "e").await.unwrap().is_none());
    let mut observer = Election::observe(&client, "e");
    assert!(timeout(std::time::Duration::from_millis(50), observer.next()).await.is_err());

    let leading = Election::new(&left, "e").campaign("left").await.unwrap();
    assert_eq!(next(&mut observer).await, "left");
    let candidate = Election::new(&right, "e");
    let waiting = tokio::spawn(async move { candidate.campaign("right").await });
    wait_for_keys(&client, "e/", 2).await;
    leading.proclaim("left again").await.unwrap();
    assert_eq!(next(&mut observer).await, "left again");
    let leader = Election::leader(&client, "e").await.unwrap().unwrap();
    assert_eq!(leader.key, leading.key());
    leading.resign().await.unwrap();
    let leading = timeout(PATIENCE, waiting).await.expect("in time").unwrap().unwrap();
    assert_eq!(next(&mut observer).await, "right");
    assert!(client.txn(Txn::new().when(leading.is_held())).await.unwrap().succeeded);

    client.delete(leading.key()).await.unwrap();
    let lost = leading.proclaim("still here").await.unwrap_err();
    assert!(matches!(lost, Error::NotLeader), "{lost:?}");
}

#[tokio::test]
async fn a_cancelled_candidate_does_not_block_the_others() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut sessions = Vec::new();
    for _ in 0..3 {
        sessions.push(Session::start(&client).await.unwrap());
    }
    let leading = Election::new(&sessions[0], "e").campaign("0").await.unwrap();
    let cancelled = Election::new(&sessions[1], "e");
    let waited = timeout(std::time::Duration::from_millis(50), cancelled.campaign("1")).await;
    assert!(waited.is_err());
    drop(leading);
    let next = timeout(PATIENCE, Election::new(&sessions[2], "e").campaign("2")).await;
    assert!(next.expect("in time").is_ok());
}
