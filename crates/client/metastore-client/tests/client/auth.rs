//! Users: login, permissions, and the renewal of expired logins.

use crate::watch::values;
use metastore_client::{Access, Client, Config, KeyRange, Permission, Reason, Rpc};
use metastore_proto::etcdserverpb::AuthenticateRequest;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use testkit::Cluster;
use testkit::PATIENCE;

/// Creates `root`, and `alice`, who may only use the keys under `a/`.
async fn enable(client: &Client) {
    let auth = client.auth();
    auth.add_user("root", "root's").await.unwrap();
    auth.grant_role("root", "root").await.unwrap();
    auth.add_role("a").await.unwrap();
    let permission = Permission::new(Access::ReadWrite, KeyRange::prefix("a/"));
    auth.grant_permission("a", permission.clone()).await.unwrap();
    assert_eq!(auth.permissions("a").await.unwrap(), [permission]);
    auth.add_user("alice", "alice's").await.unwrap();
    auth.grant_role("alice", "a").await.unwrap();
    assert_eq!(auth.roles_of("alice").await.unwrap(), ["a"]);
    auth.enable().await.unwrap();
    assert!(auth.is_enabled().await.unwrap());
}

#[tokio::test]
async fn users_have_their_permissions() {
    let cluster = Cluster::single(&[]);
    let open = cluster.client().await;
    // A user can be configured before authentication is enabled.
    let early = Client::connect(cluster.config().user("alice", "alice's")).await.unwrap();
    early.put("a/1", "1").await.unwrap();
    enable(&open).await;
    early.put("a/1", "2").await.unwrap();
    assert_eq!(open.get("a/1").await.unwrap_err().reason(), Some(Reason::UserEmpty));
    assert_eq!(open.watch("a/1").await.unwrap_err().reason(), Some(Reason::UserEmpty));
    assert_eq!(early.get("b").await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    assert_eq!(early.watch("b").await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    let wrong = Client::connect(cluster.config().user("alice", "bob's")).await.unwrap_err();
    assert_eq!(wrong.reason(), Some(Reason::AuthFailed));

    let root = Client::connect(cluster.config().user("root", "root's")).await.unwrap();
    let auth = root.auth();
    auth.add_user_without_password("bob").await.unwrap();
    assert_eq!(auth.users().await.unwrap(), ["alice", "bob", "root"]);
    auth.revoke_permission("a", KeyRange::prefix("a/")).await.unwrap();
    assert_eq!(early.get("a/1").await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    auth.revoke_role("alice", "a").await.unwrap();
    auth.delete_role("a").await.unwrap();
    assert_eq!(auth.roles().await.unwrap(), [""; 0]);
    auth.delete_user("bob").await.unwrap();
    auth.disable().await.unwrap();
    open.get("a/1").await.unwrap();
}

/// The token of `alice`.
async fn log_in(client: &Client) -> String {
    let login = AuthenticateRequest { name: "alice".into(), password: "alice's".into() };
    let login =
        client.call(Rpc::repeatable("Authenticate"), login, |channel, request| async move {
            AuthClient::new(channel).authenticate(request).await
        });
    login.await.unwrap().token
}

#[tokio::test]
async fn a_token_is_valid_on_every_member_at_once_and_outlives_each_of_them() {
    let mut cluster = Cluster::three();
    let open = cluster.client().await;
    enable(&open).await;
    for index in 0..3 {
        let token = log_in(&open).await;
        for other in 0..3 {
            let config = Config::new([cluster.endpoint(other)]).request_timeout(PATIENCE);
            let client = Client::connect(config.token(&token)).await.unwrap();
            client.get("a/1").await.unwrap();
            assert_eq!(client.get("b").await.unwrap_err().reason(), Some(Reason::PermissionDenied));
        }
        // One of them leads.
        cluster[index].kill();
        let client = Client::connect(cluster.config().token(&token)).await.unwrap();
        client.get("a/1").await.unwrap();
        cluster[index].serve();
        client.get("a/1").await.unwrap();
    }
}

#[tokio::test]
async fn a_program_can_have_a_token_instead_of_a_password() {
    let cluster = Cluster::single(&[]);
    let open = cluster.client().await;
    enable(&open).await;
    let token = log_in(&open).await;
    let client = Client::connect(cluster.config().token(&token)).await.unwrap();
    client.put("a/1", "1").await.unwrap();
    assert!(!format!("{client:?}").contains(&token));
    assert_eq!(client.get("b").await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    let wrong = Client::connect(cluster.config().token("nonsense")).await.unwrap();
    assert_eq!(wrong.get("a/1").await.unwrap_err().reason(), Some(Reason::InvalidAuthToken));
}

#[tokio::test]
async fn an_expired_login_is_renewed() {
    let mut cluster = Cluster::single(&[]);
    enable(&cluster.client().await).await;
    let client = Client::connect(cluster.config().user("alice", "alice's")).await.unwrap();
    let root = Client::connect(cluster.config().user("root", "root's")).await.unwrap();
    let mut watcher = client.watch(KeyRange::prefix("a/")).await.unwrap();
    // All logins of the user end.
    root.auth().change_password("alice", "alice's").await.unwrap();
    client.put("a/1", "1").await.unwrap();
    cluster.restart(&client).await;
    client.put("a/2", "2").await.unwrap();
    assert_eq!(values(&mut watcher, 2).await, ["1", "2"]);
    root.auth().change_password("alice", "new").await.unwrap();
    assert_eq!(client.get("a/1").await.unwrap_err().reason(), Some(Reason::AuthFailed));
}
