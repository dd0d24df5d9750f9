//! Every method, for a stranger in a keyspace without the authentication that its cluster requires.

use e2e::until;
use metastore_proto::calls::Method;
use metastore_proto::metastore::v1 as own_pb;
use prost::Message as _;
use testkit::grpc::{Call, Connection};
use testkit::{Member, http1};

use super::requests::requests;

#[test]
fn a_closed_keyspace_serves_a_stranger_only_health_checks() {
    let mut member = Member::start(&[]);
    until("the tenant exists", async || {
        let create = own_pb::KeyspaceCreateRequest { name: "shop".to_owned(), settings: None };
        let call = Call {
            path: Method::KeyspaceCreate.path().to_owned(),
            requests: vec![create.encode_to_vec().into()],
            ..Call::default()
        };

        let connection = Connection::open(member.client, 1 << 20).await.ok()?;
        (connection.call(&call).await.code == Some(0)).then_some(())
    });
    member.stop();
    member.add_flag("--require-auth").serve();

    for (keyspace, remedy) in [("default", "restore the data"), ("shop", "--open-keyspaces")] {
        let others = testkit::block_on(others_than(remedy, &member, keyspace));
        // A login finds no authentication, and health checks list the alarms.
        assert_eq!(others, [Method::Alarm, Method::Authenticate]);
    }

    for path in ["/health", "/livez", "/readyz"] {
        assert_eq!(http1::get(member.client_port, path).0, 200, "{path}");
    }
}

/// Returns the methods whose request does not fail with this text, in the order of the table.
async fn others_than(text: &str, member: &Member, keyspace: &'static str) -> Vec<Method> {
    let connection = Connection::open(member.client, 1 << 20).await.expect("connect");
    let mut others = Vec::new();

    for &method in Method::ALL {
        // The first request stands for all, which differ in the keys and users that they name.
        let Some(case) = requests(method).into_iter().next() else {
            continue;
        };
        let call = Call {
            path: method.path().to_owned(),
            requests: vec![case.request],
            headers: vec![("x-metastore-keyspace".to_owned(), keyspace.into())],
            responses_max: 1,
            ..Call::default()
        };

        if !connection.call(&call).await.text.contains(text) {
            others.push(method);
        }
    }

    others
}
