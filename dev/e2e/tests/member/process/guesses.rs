//! Clients that try passwords. Each attempt takes tens of milliseconds of a processor.

use metastore_proto::etcdserverpb as pb;
use testkit::Member;
use testkit::PATIENCE;
use testkit::grpc::{Call, Connection, Reply};
use tokio::task::JoinSet;

/// Clients that guess, and their connections.
const GUESSING: usize = 200;
const CONNECTIONS: usize = 4;
/// The first attempt succeeds, unless the machine is so busy that a few hashes take seconds.
const ATTEMPTS_MAX: usize = 5;

async fn call(connection: &Connection, method: &str, request: &impl prost::Message) -> Reply {
    let path = format!("/etcdserverpb.Auth/{method}");
    let requests = vec![request.encode_to_vec().into()];
    connection.call(&Call { path, requests, ..Call::default() }).await
}

async fn log_in(connection: &Connection, name: &str, password: &str) -> Reply {
    let (name, password) = (name.to_owned(), password.to_owned());
    call(connection, "Authenticate", &pb::AuthenticateRequest { name, password }).await
}

/// Adds `root` with the password `right`, and turns authentication on.
async fn add_root(connection: &Connection) {
    let root = || "root".to_owned();
    let user =
        pb::AuthUserAddRequest { name: root(), password: "right".to_owned(), ..Default::default() };
    let role = pb::AuthUserGrantRoleRequest { user: root(), role: root() };
    let replies = [
        call(connection, "UserAdd", &user).await,
        call(connection, "UserGrantRole", &role).await,
        call(connection, "AuthEnable", &pb::AuthEnableRequest {}).await,
    ];
    assert!(replies.iter().all(|reply| reply.code == Some(0)), "{replies:?}");
}

#[tokio::test]
async fn a_first_login_succeeds_while_others_guess_passwords() {
    // A hash takes a millisecond, so that a busy machine does not matter.
    let member = Member::start(&["--bcrypt-cost=4"]);
    let address = ([127, 0, 0, 1], member.client_port).into();
    let connect = async || Connection::open(address, 1 << 20).await.expect("connect");
    let honest = connect().await;
    add_root(&honest).await;
    let mut guesses = JoinSet::new();
    for number in 0..CONNECTIONS {
        let connection = connect().await;
        for client in 0..GUESSING / CONNECTIONS {
            let connection = connection.clone();
            guesses.spawn(async move {
                for attempt in 0.. {
                    let name = format!("{number} {client} {attempt}");
                    let reply = log_in(&connection, &name, "wrong").await;
                    assert_ne!(reply.code, Some(0), "{reply:?}");
                }
            });
        }
    }
    // The first answer to a guess: now all others wait.
    let other = connect().await;
    let first = tokio::time::timeout(PATIENCE, log_in(&other, "somebody", "wrong")).await;
    let first = first.expect("an answer");
    assert_eq!(first.text, "etcdserver: authentication failed, invalid user ID or password");
    let mut refused = Vec::new();
    loop {
        let reply = tokio::time::timeout(PATIENCE, log_in(&honest, "root", "right")).await;
        let reply = reply.expect("an answer");
        if reply.code == Some(0) {
            break;
        }
        refused.push(reply);
        assert!(refused.len() < ATTEMPTS_MAX, "{refused:?}");
    }
    guesses.abort_all();
}
