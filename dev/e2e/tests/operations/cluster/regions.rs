//! Standbys, the preferred region, long links and planned switches.

use std::net::TcpListener;
use std::time::Duration;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::metrics::value;
use testkit::network::{Direction, Fault};
use testkit::programs::{bare, metastorectl};
use testkit::{Follow, Running, http1};

use crate::cluster::judge::Load;
use crate::cluster::leases::Leases;
use crate::cluster::members::{Cluster, Settings};

const DATA_AGE: &str = "metastore_standby_data_age_milliseconds";

fn with_round_trip(round_trip_ms: u64, election_ms: u64) -> Settings {
    Settings {
        round_trip: Some(Duration::from_millis(round_trip_ms)),
        election_ms,
        ..Settings::quick()
    }
}

/// The header of a serializable read.
fn data_age(cluster: &Cluster, number: u16) -> Option<String> {
    until("a serializable read", async || {
        let range = pb::RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
        let response = KvClient::new(cluster.channel(number)).range(range).await.ok()?;
        let age = response.metadata().get("x-metastore-data-age-ms");
        Some(age.map(|age| age.to_str().expect("a text").to_owned()))
    })
}

#[test]
fn standbys_serve_everything_and_old_data_while_they_are_cut_off() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "west", "west", "west"]);
    assert_eq!(
        cluster.ok(2, "member list").matches(", true\n").count(),
        3,
        "more than --max-learners"
    );
    cluster.ok(2, "put a 1");
    assert_eq!(cluster.ok(3, "get a"), "a\n1\n");
    assert!(cluster.ok(4, "lock held echo inside").contains("inside"));
    let port = cluster.client_address(2).port();
    assert_eq!(http1::get(port, "/readyz").0, 200);
    assert_eq!(data_age(&cluster, 1), None);
    until("the age is known", async || value(&http1::get(port, "/metrics").1, DATA_AGE));

    cluster.cut(Fault::Silence, &[1], &[2, 3, 4]);
    cluster.ok(1, "put a 2");
    until("the age grows", async || {
        value(&http1::get(port, "/metrics").1, DATA_AGE).filter(|ms| *ms > 1500.0)
    });
    assert!(data_age(&cluster, 2).is_some_and(|age| age.parse::<u64>().expect("a number") > 1500));
    assert_eq!(cluster.ok(2, "get a --consistency=s"), "a\n1\n");
    cluster.fails(2, "get a --command-timeout=500ms", "Error");
    let rest = http1::try_send(port, "GET /kv/a?serializable", "", "").expect("a response").head;
    assert!(rest.to_lowercase().contains("x-metastore-data-age-ms: "), "{rest}");
    let status = cluster.eventually(2, "region status", "The cluster has no quorum");
    assert!(status.contains("no response") && !status.contains("leader"), "{status}");
    cluster.member(2).stop();
    cluster.start_again(&[2]);
    assert_eq!(cluster.ok(2, "get a --consistency=s"), "a\n1\n");
    assert_eq!(data_age(&cluster, 2).as_deref(), Some("unknown"));

    cluster.network().heal();
    cluster.eventually(2, "get a", "a\n2\n");
    until("the age is known again", async || value(&http1::get(port, "/metrics").1, DATA_AGE));
}

#[test]
fn a_switch_loses_nothing_and_continues_after_an_interruption() {
    let regions = ["east", "east", "east", "west", "west", "west"];
    let cluster = Cluster::with_standbys(with_round_trip(20, 500), &regions);
    let before = cluster.roles(1);
    let planned = cluster.ok(4, "region switch west --dry-run");
    assert_eq!(planned.lines().filter(|line| line.starts_with("would ")).count(), 8, "{planned}");
    assert!(!planned.contains("number of voters"), "{planned}");
    let hanging = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = hanging.local_addr().expect("an address");
    cluster.ok(4, &format!("--endpoints={address} region switch west --dry-run"));
    cluster.fails(4, "region switch wset", "has no voter and no standby");
    assert_eq!(cluster.roles(1), before);

    let (load, leases) = (Load::start(&cluster, 27), Leases::start(&cluster.endpoints, 27));
    load.clients.wait_for_writes(50);
    let mut command = bare(metastorectl(), cluster.folder());
    command.args([
        "region",
        "switch",
        "west",
        "--endpoints",
        &cluster.client_address(1).to_string(),
    ]);
    Running::start(&mut command, Follow::Stdout)
        .expect("it starts")
        .wait_for_line("make m5 a voter");
    let text = cluster.ok(1, "region switch west");
    assert!(text.contains("All voters are in region west") && !text.contains("m4"), "{text}");
    let after = "m1/east standby, m2/east standby, m3/east standby, m4/west voter, m5/west voter, m6/west voter";
    assert_eq!(cluster.roles(1), after);
    assert!(cluster.wait_for_leader() > 3);
    assert!(cluster.ok(2, "region switch west").starts_with("All voters"));
    load.clients.wait_for_writes(50);

    cluster.ok(6, "region switch east");
    assert_eq!(cluster.roles(6), before);
    load.clients.wait_for_writes(50);
    leases.stop().expect("no lease ends early");
    load.judge(&cluster);
}

#[test]
fn the_leadership_returns_to_the_preferred_region() {
    let mut cluster =
        Cluster::start(Settings { regions: vec!["a", "b", "c"], ..Settings::quick() });
    cluster.wait_for_regions();
    cluster.eventually(
        1,
        "region status",
        "The cluster survives the loss of 1 voter, or of any one region.",
    );
    cluster.fails(1, "region prefer d", "no member is in this region");
    cluster.move_leader(1);
    cluster.eventually(1, "region prefer c", "returns to c");
    until("m3 leads", async || cluster.leader().await.filter(|leader| *leader == 3));
    cluster.member(3).kill();
    cluster.wait_for_leader_other_than(3);
    cluster.eventually(1, "region status", "does not survive the loss of a voter");
    cluster.start_again(&[3]);
    until("m3 leads again", async || cluster.leader().await.filter(|leader| *leader == 3));
    cluster.eventually(1, "region prefer --none", "No region");
    assert_eq!(cluster.json(1, "region status")["preferred_region"], "");
}

#[test]
fn entries_and_snapshots_for_another_region_are_compressed() {
    const PUTS: u64 = 100;
    let mut settings = Settings::quick();
    settings.flags.push("--follower-log-bytes=1");
    let mut cluster = Cluster::with_standbys(settings, &["east", "west"]);
    let value = "a text that repeats, ".repeat(5000);
    let put_all = |cluster: &Cluster| {
        for number in 0..PUTS {
            let put = pb::PutRequest {
                key: number.to_string().into(),
                value: value.clone().into(),
                ..Default::default()
            };
            until("a put", async || KvClient::new(cluster.channel(1)).put(put.clone()).await.ok());
        }
    };
    put_all(&cluster);
    cluster.eventually(2, "get 99", &value);
    put_all(&cluster);
    cluster.network().break_connections(3, 3);
    cluster.add_standby(3);
    cluster.member(3).wait_for_line("installed the snapshot of another member");
    cluster.eventually(2, "get 99 -w fields", "\"Version\" : 2");
    let hash = |number| {
        cluster.json(number, "endpoint hashkv")[0]["HashKV"]["hash"].as_u64().expect("a hash")
    };
    for to in [2, 3] {
        assert_eq!(hash(1), hash(to));
        let carried = cluster.network().carried_bytes(Direction { from: 1, to });
        assert!(
            carried < PUTS * value.len() as u64 / 2,
            "{carried} bytes for four times as much data"
        );
    }
}

#[test]
fn an_election_timeout_that_does_not_fit_the_round_trip_is_reported() {
    let mut cluster = Cluster::with_standbys(with_round_trip(100, 300), &["east", "west"]);
    let advice = "--election-timeout=300 is too short for a round trip of ";
    cluster.eventually(1, "region status", advice);
    let status = cluster.json(1, "region status");
    let round_trips =
        status["members"][0]["progress"]["round_trips_us"].as_object().expect("a map");
    assert!(
        round_trips.values().all(|us| us.as_u64() >= Some(100_000)) && round_trips.len() == 1,
        "{status}"
    );
    cluster.member(1).wait_for_line(advice);
}
