//! Three real processes, with syncs: the promise that everything else serves.

use metastore_client::Client;
use testkit::{Cluster, PATIENCE, Setup};

const WRITES: usize = 100;

#[tokio::test]
async fn a_cluster_of_three_loses_its_leader_and_keeps_its_writes() {
    let mut cluster = Cluster(Setup::new().flags(["--log-segment-bytes=1048576"]).start_cluster(3));
    let client = cluster.client().await;
    for number in 0..WRITES {
        client.put(format!("before/{number}"), number.to_string()).await.expect("a write");
    }

    let leader = client.maintenance().status().await.expect("a status").leader.expect("a leader");
    let members = client.cluster().members().await.expect("the members");
    let name = &members.iter().find(|member| member.id == leader).expect("it is a member").name;
    let killed = (0..3).find(|index| *name == format!("m{index}")).expect("it is one of three");
    cluster[killed].kill();

    // A write that was forwarded to the killed leader fails, and is not repeated by the client.
    let survivor = client_of(&cluster, (killed + 1) % 3).await;
    let write = async { while survivor.put("after", "failover").await.is_err() {} };
    tokio::time::timeout(PATIENCE, write).await.expect("the other two take a write");
    let new_leader = survivor.maintenance().status().await.expect("a status").leader;
    assert_ne!(new_leader, Some(leader));
    assert_has_all_writes(&survivor).await;

    cluster[killed].serve();
    for index in 0..3 {
        assert_has_all_writes(&client_of(&cluster, index).await).await;
    }
}

async fn client_of(cluster: &Cluster, index: usize) -> Client {
    let config = metastore_client::Config::new([cluster.endpoint(index)]);
    Client::connect(config.request_timeout(PATIENCE)).await.expect("the member is ready")
}

async fn assert_has_all_writes(client: &Client) {
    let before = (0..WRITES).map(|number| (format!("before/{number}"), number.to_string()));
    for (key, value) in before.chain([("after".to_owned(), "failover".to_owned())]) {
        let read = client.get(key.clone()).await.expect("a read");
        let values: Vec<_> = read.kvs.iter().map(|found| found.value_str()).collect();
        assert_eq!(values, [value], "{key}");
    }
}
