//! Members: list, add, change, remove, and the transfer of the leadership.

use metastore_client::Reason;
use testkit::Cluster;

#[tokio::test]
async fn learners_are_added_changed_and_removed() {
    let running = Cluster::single(&[]);
    let client = running.client().await;
    let cluster = client.cluster();
    let learner = cluster.add_learner(["http://127.0.0.1:1"]).await.unwrap();
    assert!(learner.is_learner && learner.name.is_empty());
    cluster.update(learner.id, ["http://127.0.0.1:2"]).await.unwrap();
    let members = cluster.members().await.unwrap();
    assert_eq!(members.len(), 2);
    let changed = members.iter().find(|member| member.id == learner.id).unwrap();
    assert_eq!(changed.peer_urls, ["http://127.0.0.1:2"]);
    let early = cluster.promote(learner.id).await.unwrap_err();
    assert_eq!(early.reason(), Some(Reason::LearnerNotReady));
    cluster.remove(learner.id).await.unwrap();
    let gone = cluster.remove(learner.id).await.unwrap_err();
    assert_eq!(gone.reason(), Some(Reason::MemberNotFound));
    assert_eq!(cluster.members().await.unwrap()[0].name, "m0");
}

#[tokio::test]
async fn the_leadership_moves_through_any_endpoint() {
    let running = Cluster::three();
    let client = running.client().await;
    let leader = client.maintenance().status().await.unwrap().leader.unwrap();
    let members = client.cluster().members().await.unwrap();
    assert_eq!(members.len(), 3);
    let other = members.iter().find(|member| member.id != leader).unwrap().id;
    client.maintenance().move_leader(other).await.unwrap();
    // The other members learn it soon.
    while client.maintenance().status().await.unwrap().leader != Some(other) {
        tokio::task::yield_now().await;
    }
}
