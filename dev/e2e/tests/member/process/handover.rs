//! Leaders that are stopped one after the other.

use metastore_proto::etcdserverpb::MoveLeaderRequest;
use testkit::{Cluster, Setup, eventually};

/// The long timeout keeps a busy machine from causing elections, and keeps a stopped member active in the eyes of raft.
const TIMING: [&str; 2] = ["--heartbeat-interval=100", "--election-timeout=5000"];

/// A transfer that goes to a stopped member leaves the others without a leader when the process ends.
#[tokio::test]
async fn each_stop_of_a_leader_costs_one_term() {
    let setup = Setup::new().flags(["--log-segment-bytes=1048576"]).flags(TIMING);
    let mut cluster = Cluster(setup.start_cluster(5));
    let mut ids = Vec::new();
    for at in 0..5 {
        ids.push(cluster.status(at).await.header.expect("a header").member_id);
    }
    let position = |id| ids.iter().position(|other| *other == id).expect("a member leads");
    // Among equal logs the highest id is chosen, so the first member to stop is a candidate for the second transfer.
    let target_id = *ids.iter().max().expect("five");
    let mut leader = cluster[position(cluster.status(0).await.leader)].maintenance().await;
    leader.move_leader(MoveLeaderRequest { target_id }).await.expect("a transfer");

    let (mut running, mut leader): (Vec<usize>, _) = ((0..5).collect(), position(target_id));
    cluster.put_eventually(leader, "a", "1").await;
    // No further write: it would leave the log of the stopped member behind.
    for _ in 0..2 {
        let term = cluster.status(leader).await.raft_term;
        running.retain(|at| *at != leader);
        cluster.stop(leader).await;
        let mut known = Vec::new();
        for at in &running {
            known.push(cluster.status(*at).await.leader);
        }
        let successor = known.into_iter().find(|id| ![0, ids[leader]].contains(id));
        leader = position(successor.expect("the leader has stopped without a successor"));
        eventually("a new term", async || cluster.status(leader).await.raft_term > term).await;
        assert_eq!(cluster.status(leader).await.raft_term, term + 1);
    }
}
