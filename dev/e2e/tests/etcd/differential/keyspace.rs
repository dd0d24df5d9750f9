//! Compares etcd with a keyspace, through its port, while `default` and another keyspace use the same keys and lease ids. The
//! scenarios run there as well.
//!
//! | what differs | how it is compared |
//! |---|---|
//! | `MoveLeader`, which only `default` may call | it is not sent; no comparison changes the members |
//! | the cluster id | it is translated |
//! | the client URL | the member advertises etcd's minus the port offset |
//! | the quota of the member | the keyspace gets etcd's quota, and the member keeps its default |

use compat::neighbors::Neighbors;
use compat::run::Pair;
use compat::step::call;
use metastore_proto::etcdserverpb as pb;
use testkit::client::put;
use testkit::grpc::{Call, Connection};
use testkit::{Member, block_on};

use super::{cluster_requests, requests, run};

#[test]
fn responses_equal_those_of_etcd_with_the_memory_engine() {
    compare(pair("memory"), requests());
}

#[test]
fn responses_equal_those_of_etcd_with_rocksdb() {
    compare(pair("rocksdb"), requests());
}

#[test]
fn responses_of_three_members_equal_those_of_etcd() {
    compare(pair("memory").map(|pair| Pair { is_cluster: true, ..pair }), cluster_requests());
}

#[test]
fn the_neighbors_find_a_foreign_value() {
    let fault = disturb_neighbors(&call("/etcdserverpb.KV/Put", &put("z", "1")));
    assert_eq!(fault, "in the keyspace default, the key z has a foreign value");
}

#[test]
fn the_neighbors_find_a_foreign_alarm() {
    let action = pb::alarm_request::AlarmAction::Activate.into();
    let alarm = pb::AlarmRequest { action, member_id: 1, alarm: pb::AlarmType::Nospace.into() };
    let fault = disturb_neighbors(&call("/etcdserverpb.Maintenance/Alarm", &alarm));
    assert!(fault.ends_with("database space exceeded"), "{fault}");
}

/// Sends a request to `default`, and returns what the neighbors report.
fn disturb_neighbors(request: &Call) -> String {
    let member = Member::start(&["--unsafe-no-fsync"]);
    block_on(async {
        let neighbors = Neighbors::start(member.client);
        neighbors.wait_for_round().await.expect("nothing disturbs them");
        let connection = Connection::open(member.client, 1 << 20).await.expect("it listens");
        assert_eq!(connection.call(request).await.code, Some(0));
        // The first round may have begun before the request.
        let first = neighbors.wait_for_round().await;
        first.and(neighbors.wait_for_round().await).expect_err("a fault").to_string()
    })
}

fn compare(pair: Option<Pair>, requests_count: usize) {
    let Some(pair) = pair else { return };
    let report = run(&pair, requests_count);
    assert!(report.failure.is_none(), "{}", report.failure.unwrap_or_default());
}

pub(super) fn pair(engine: &str) -> Option<Pair> {
    Some(Pair { is_in_keyspace: true, ..super::pair(engine)? })
}
