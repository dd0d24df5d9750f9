//! Clusters whose members fail: requests go to the others.

use std::collections::HashSet;

use crate::watch::values;
use metastore_client::Client;
use testkit::Cluster;
use testkit::PATIENCE;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_happens_twice_while_members_fail() {
    let mut cluster = Cluster::three();
    let client = cluster.client().await;
    let mut watcher = client.watch("k").await.unwrap();
    let writer = tokio::spawn({
        let client = client.clone();
        async move {
            let mut written = Vec::new();
            for number in 0..600 {
                match client.put("k", number.to_string()).await {
                    Ok(_) => written.push(number.to_string()),
                    // It was sent to the killed member, and is not repeated.
                    Err(error) => assert!(error.may_have_been_executed(), "{error:?}"),
                }
            }
            written
        }
    });
    for failing in 0..3 {
        cluster[failing].kill();
        cluster[failing].serve();
    }
    let written = writer.await.unwrap();
    assert!(written.len() > 500, "{} of 600", written.len());
    client.put("k", "end").await.unwrap();
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last| last != "end") {
        seen.extend(values(&mut watcher, 1).await);
    }
    let different: HashSet<&String> = seen.iter().collect();
    assert_eq!(different.len(), seen.len(), "a value was written twice");
    assert!(written.iter().all(|value| different.contains(value)), "a value is lost");
}

#[tokio::test]
async fn a_client_can_learn_the_endpoints_from_the_cluster() {
    let mut cluster = Cluster::three();
    let client = Client::connect(cluster.endpoint(0)).await.unwrap();
    client.cluster().sync_endpoints().await.unwrap();
    cluster[0].kill();
    client.get("k").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_does_not_answer_is_avoided() {
    let mut cluster = Cluster::three();
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    cluster[1].pause();
    // Some of the reads are sent to the paused member. They move to another one after a failed health check, long before
    // their own time limit.
    let reads: Vec<_> = (0..30)
        .map(|_| {
            let client = client.clone();
            tokio::spawn(async move { client.get("a").await.unwrap().kvs.len() })
        })
        .collect();
    let finish = async {
        for read in reads {
            assert_eq!(read.await.unwrap(), 1);
        }
    };
    tokio::time::timeout(PATIENCE / 2, finish).await.expect("no read is stuck");
    // The first write of a new client is sent to a member that has answered, because it cannot be repeated.
    for _ in 0..6 {
        let write = async { cluster.client().await.put("a", "2").await.unwrap() };
        tokio::time::timeout(PATIENCE / 2, write).await.expect("no write is stuck");
    }
    cluster[1].resume();
}

#[tokio::test]
async fn one_working_endpoint_of_several_is_enough() {
    let cluster = Cluster::single(&[]);
    let endpoints = format!("127.0.0.1:1, {}, 127.0.0.1:2", cluster.endpoint(0));
    let client = Client::connect(endpoints).await.unwrap();
    for _ in 0..9 {
        client.put("a", "1").await.unwrap();
    }
}
