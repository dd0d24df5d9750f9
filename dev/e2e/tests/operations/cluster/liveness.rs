//! Changes of the membership count only members that respond, and a member without a vote never stops the voters.

use testkit::http1;
use testkit::network::{Direction, Fault};

use crate::cluster::members::{Cluster, Settings};

const NOT_IN_SYNC: &str = "in sync with leader";

#[test]
fn a_change_relies_on_no_member_that_is_frozen_or_cut_off_from_the_leader() {
    let regions = vec!["east", "east", "east", "west"];
    let mut cluster =
        Cluster::start(Settings { has_network: true, regions, ..Settings::with_stable_leader() });
    cluster.add_standby(4);
    cluster.wait_for_regions();
    cluster.move_leader(1);
    let [second, third, standby] = [2, 3, 4].map(|number| cluster.member_id(number));

    cluster.member(4).pause();
    cluster.fails(2, &format!("member promote {standby:x}"), NOT_IN_SYNC);
    cluster.member(4).resume();

    // This succeeds once the connections of m2 are old enough, so their age is not the reason for the rejection below.
    cluster.eventually(
        2,
        &format!("member add m5 --learner --peer-urls={}", cluster.peer_url(5)),
        "added",
    );
    cluster.network().set_faults(Fault::Silence, [Direction { from: 1, to: 3 }]);
    cluster.ok(1, "put a 1");
    cluster.fails(2, &format!("member demote {second:x}"), "unhealthy cluster");
    cluster.eventually(
        2,
        "region switch west --dry-run",
        "make m3 a standby\nwould make m4 a voter",
    );

    cluster.member(3).pause();
    cluster.ok(2, &format!("member remove {third:x}"));
    cluster.ok(1, "put a 2");
}

#[test]
fn the_quota_and_the_alarms_of_a_standby_stop_no_write() {
    let mut cluster = Cluster::with_standbys(Settings::with_stable_leader(), &["east", "west"]);
    let (id, port) = (cluster.member_id(2), cluster.client_address(1).port());
    let raise = |alarm: &str| {
        let body = format!(r#"{{"action":"ACTIVATE","memberID":"{id}","alarm":"{alarm}"}}"#);
        assert_eq!(http1::send(port, "POST /v3/maintenance/alarm", "", &body).0, 200);
    };
    cluster.member(2).stop();
    cluster.member(2).add_flag("--quota-backend-bytes=1");
    cluster.start_again(&[2]);
    cluster.ok(1, "put a 1");
    cluster.eventually(2, "put a 2", "OK");
    assert_eq!(cluster.ok(2, "alarm list"), "");

    cluster.eventually(1, &format!("member promote {id:x}"), "promoted");
    raise("NOSPACE");
    cluster.fails(1, "put a 3", "database space exceeded");
    cluster.ok(1, &format!("member demote {id:x}"));
    assert_eq!(cluster.ok(1, "alarm list"), "");

    cluster.member(2).kill();
    raise("CORRUPT");
    cluster.ok(1, "put a 4");
    assert_eq!(["/health", "/readyz"].map(|path| http1::get(port, path).0), [200, 200]);
    cluster.ok(1, &format!("member remove {id:x}"));
    cluster.ok(1, "put a 5");
}
