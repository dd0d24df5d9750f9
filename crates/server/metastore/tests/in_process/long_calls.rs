//! What ends a watch or a connection, and what their clients lose by that.

use futures_util::future::join_all;
use futures_util::stream;
use metastore::Member;
use metastore_client::{Client, Config, Rpc, Tls};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use testkit::{Authority, PATIENCE};
use tokio::time::timeout;
use tonic::{Code, Request, Status, Streaming};

/// A watch of `key` that neither resumes nor asks for progress.
struct PlainWatch(Streaming<pb::WatchResponse>);

impl PlainWatch {
    async fn open(client: &Client) -> PlainWatch {
        let create = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let send = |channel, request: Request<_>| async move {
            WatchClient::new(channel).watch(request.map(|it| stream::iter([it]))).await
        };

        let mut watch =
            PlainWatch(client.call(Rpc::once("Watch"), create, send).await.expect("a stream"));
        assert!(!watch.next().await.expect("it is created").canceled);
        watch
    }

    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        let message = timeout(PATIENCE, self.0.message()).await.expect("a response in time");
        message.map(|message| message.expect("not the end"))
    }
}

#[tokio::test]
async fn a_watch_ends_only_with_its_user_or_the_credential_that_has_opened_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let authority = Authority::new(folder.path(), "ca");
    for name in ["server", "root", "app"] {
        authority.sign_for(name, &["127.0.0.1"], |_| {});
    }

    let path = folder.path().display();
    let flags = format!(
        "--listen-client-urls=https://127.0.0.1:0 --client-cert-auth --bcrypt-cost=4 \
         --cert-file={path}/server.pem --key-file={path}/server.key --trusted-ca-file={path}/ca.pem"
    );
    let member = Member::temporary_with(flags.split(' ')).await.expect("it starts");
    let config = |name| {
        let read = |name: &str| std::fs::read(folder.path().join(name)).expect("a file");
        let tls = Tls::new().identity(read(&format!("{name}.pem")), read(&format!("{name}.key")));
        Config::new(member.client_urls()).tls(tls.authority(read("ca.pem")))
    };
    let connect = async |config| Client::connect(config).await.expect("it serves");

    let root = connect(config("root")).await;
    for name in ["root", "app"] {
        root.auth().add_user(name, "old").await.expect("a user");
        root.auth().grant_role(name, "root").await.expect("a role");
    }
    root.auth().enable().await.expect("it has a root");

    let mut by_password =
        PlainWatch::open(&connect(config("server").user("app", "old")).await).await;
    let mut by_certificate = PlainWatch::open(&connect(config("app")).await).await;
    for password in ["old", "old", "new"] {
        root.auth().change_password("app", password).await.expect("it is set");
        root.put("key", "").await.expect("it writes");

        assert_eq!(by_password.next().await.expect("a response").canceled, password == "new");
        assert_eq!(by_certificate.next().await.expect("a response").events.len(), 1);
    }

    root.auth().delete_user("app").await.expect("it exists");
    assert!(by_certificate.next().await.expect("a response").canceled);
}

#[tokio::test]
async fn a_quiet_watcher_learns_where_to_resume_before_its_old_connection_ends() {
    let flags = ["--max-connection-age=2s", "--max-connection-age-grace=1s"];
    let member = Member::temporary_with(flags).await.expect("it starts");
    let client = member.client().await.expect("it serves");
    let mut watch = PlainWatch::open(&client).await;
    let revision = client.put("other", "").await.expect("it writes").revision;

    let progress = watch.next().await.expect("a notification");
    assert_eq!(progress.header.expect("a header").revision, revision);
    assert_eq!(watch.next().await.expect_err("its end").code(), Code::Unavailable);
}

#[tokio::test]
async fn no_write_is_lost_or_repeated_when_connections_are_replaced() {
    let member = Member::temporary_with(["--max-connection-age=20ms"]).await.expect("it starts");
    let client = member.client().await.expect("it serves");

    let writer = async |_| {
        for _ in 0..100 {
            client.put("key", "").await.expect("it writes");
        }
    };
    join_all((0..20).map(writer)).await;

    assert_eq!(client.get("key").await.expect("it reads").kvs[0].version, 2000);
}
