//! Leases and their renewal.

use std::time::Duration;

use metastore_client::{Client, EventKind, Put, Reason};
use testkit::Cluster;
use testkit::PATIENCE;
use tokio::io::{copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

#[tokio::test]
async fn keys_live_as_long_as_their_lease() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let [renewed, forgotten] = [
        client.grant(Duration::from_millis(5500)).await,
        client.grant(Duration::from_secs(6)).await,
    ]
    .map(Result::unwrap);
    assert_eq!(renewed.ttl, Duration::from_secs(6));
    let alive = client.keep_alive(renewed.id).await.unwrap();
    client.put_with(Put::new("renewed", "").lease(renewed.id)).await.unwrap();
    client.put_with(Put::new("forgotten", "").lease(forgotten.id)).await.unwrap();
    let status = client.lease_status(renewed.id).await.unwrap().unwrap();
    assert_eq!((status.ttl, &status.keys[0][..]), (renewed.ttl, &b"renewed"[..]));
    assert_eq!(client.leases().await.unwrap().len(), 2);

    let mut watcher = client.watch("forgotten").await.unwrap();
    let events = timeout(PATIENCE, watcher.next()).await.expect("it expires").unwrap();
    assert_eq!(events[0].kind, EventKind::Delete);
    assert_eq!(client.lease_status(forgotten.id).await.unwrap(), None);
    assert!(alive.is_alive(), "it was renewed");
    assert_eq!(client.get("renewed").await.unwrap().count, 1);

    client.revoke(renewed.id).await.unwrap();
    timeout(PATIENCE, alive.ended()).await.expect("its end is noticed");
    assert!(!alive.is_alive());
    assert_eq!(client.get("renewed").await.unwrap().count, 0);
    let gone = client.keep_alive(renewed.id).await.unwrap_err();
    assert_eq!(gone.reason(), Some(Reason::LeaseNotFound));
    let shortest = client.grant(Duration::ZERO).await.unwrap();
    assert!(shortest.ttl > Duration::ZERO);
}

#[tokio::test]
async fn renewals_continue_after_a_member_has_failed() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    // The member is back within this time.
    let lease = client.grant(Duration::from_secs(8)).await.unwrap();
    let alive = client.keep_alive(lease.id).await.unwrap();
    client.put_with(Put::new("k", "").lease(lease.id)).await.unwrap();
    cluster.restart(&client).await;
    let until = Instant::now() + lease.ttl + Duration::from_secs(1);
    while Instant::now() < until {
        assert_eq!(client.get("k").await.unwrap().count, 1);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(alive.is_alive());
}

#[tokio::test]
async fn without_a_cluster_the_lease_is_given_up_in_time() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let lease = client.grant(Duration::from_secs(2)).await.unwrap();
    let alive = client.keep_alive(lease.id).await.unwrap();
    cluster[0].kill();
    // Long before the time limit of the renewal itself.
    timeout(PATIENCE / 4, alive.ended()).await.expect("it ends by the own clock");
}

#[tokio::test]
async fn a_grant_whose_answer_is_lost_creates_one_lease() {
    let cluster = Cluster::single(&[]);
    let direct = cluster.client().await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap().to_string();
    let (connected, is_connected) = tokio::sync::oneshot::channel();
    let relay = async {
        let accept = async || {
            (
                proxy.accept().await.unwrap().0,
                TcpStream::connect(cluster.endpoint(0)).await.unwrap(),
            )
        };
        let (mut client, mut member) = accept().await;
        tokio::select! {
            biased;
            _ = is_connected => {}
            _ = copy_bidirectional(&mut client, &mut member) => {}
        }
        tokio::select! {
            _ = copy(&mut client, &mut member) => {}
            () = async { while direct.leases().await.unwrap().is_empty() {} } => {}
        }
        drop((client, member));
        let (mut client, mut member) = accept().await;
        copy_bidirectional(&mut client, &mut member).await
    };
    let grant = async {
        let client = Client::connect(address.as_str()).await.unwrap();
        connected.send(()).unwrap();
        client.grant(Duration::from_secs(600)).await.unwrap()
    };
    tokio::select! {
        lease = grant => assert_eq!(direct.leases().await.unwrap(), [lease.id]),
        ended = relay => panic!("the second connection has ended: {ended:?}"),
    }
}
