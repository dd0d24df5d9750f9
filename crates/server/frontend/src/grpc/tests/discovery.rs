//! A member as the discovery service of another cluster.

use config::Config;
use metastore_proto::etcdserverpb::PutRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use peer_dial::discovery;

use crate::test_server::TestServer;

/// The first start of a member that knows only a token and a member of another cluster.
async fn discover(port: u16, number: u16, token: &str) -> Result<config::Bootstrap, String> {
    let flags = [
        format!("--name=infra{number}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{number}"),
        format!("--discovery-endpoints=127.0.0.1:1,127.0.0.1:{port}"),
        format!("--discovery-token={token}"),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let config = Config::from_flags(&flags).expect("good flags").config;
    let found =
        discovery::discover(&config.initial_cluster).await.map_err(|error| error.to_string())?;
    Ok(found.bootstrap().expect("it is listed"))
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
    assert_ne!(one.member_id, two.member_id);
    assert_eq!((one.cluster_id, &one.members), (two.cluster_id, &two.members));
    assert_eq!(one.members.len(), 2);
    let third = discover(port, 3, "t").await.expect_err("two members found the cluster");
    assert!(third.contains("(discovery: cluster is full"), "{third}");
    assert_eq!(discover(port, 1, "t").await, Ok(one), "its first start was interrupted");
}
