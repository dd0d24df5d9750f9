//! A member as the discovery service of another cluster.

use config::Config;
use member::startup::bootstrap::{FirstStart, Identity, identify};
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;

use crate::test_server::TestServer;

/// The first start of a member that knows only a token and a member of another cluster.
async fn discover(port: u16, number: u16, token: &str) -> Result<Identity, String> {
    let flags = [
        format!("--name=infra{number}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{number}"),
        format!("--discovery-endpoints=127.0.0.1:1,127.0.0.1:{port}"),
        format!("--discovery-token={token}"),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let config = Config::from_flags(&flags).expect("good flags").config;
    let identity = tokio::task::spawn_blocking(move || identify(&config)).await;
    identity.expect("it does not panic").map_err(|error| error.to_string())
}

#[tokio::test]
async fn members_find_each_other_in_the_keys_of_another_cluster() {
    let registry = TestServer::start().await;
    let port = registry.port;
    let absent = discover(port, 1, "t").await.expect_err("nobody has written the size");
    assert!(absent.contains("(discovery: size key not found"), "{absent}");
    let key = "/_etcd/registry/t/_config/size".into();
    let size = PutRequest { key, value: "2".into(), ..PutRequest::default() };
    KvClient::new(registry.channel().await).put(size).await.expect("put");

    let (one, two) = tokio::join!(discover(port, 1, "t"), discover(port, 2, "t"));
    let (one, two) = (one.expect("an initial member"), two.expect("an initial member"));
    assert_ne!(one.member, two.member);
    assert_eq!((one.cluster, &one.start), (two.cluster, &two.start));
    assert!(matches!(&one.start, FirstStart::Bootstrap(members) if members.len() == 2));
    let third = discover(port, 3, "t").await.expect_err("two members found the cluster");
    assert!(third.contains("(discovery: cluster is full"), "{third}");
    assert_eq!(discover(port, 1, "t").await, Ok(one), "its first start was interrupted");
}
