//! `metastorectl recover`, and what becomes of the clients, the backups and the members that were lost.

use std::process::Stdio;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use testkit::network::Fault;
use testkit::ports::PortBlock;
use testkit::programs::{bare, metastore, metastorectl};
use testkit::{Authority, Setup};
use tokio_stream::StreamExt as _;
use tonic::Streaming;

use crate::cluster::members::{Cluster, Settings};
use crate::cluster::sites::program_output;

const BUMP: i64 = 1_000_000_000;

/// Lists and then watches, as an informer of Kubernetes does.
struct Informer {
    keys: Vec<String>,
    revision: i64,
}

impl Informer {
    fn list(cluster: &Cluster, number: u16) -> Informer {
        let all = pb::RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
        let listed = until("a list", async || {
            KvClient::new(cluster.channel(number)).range(all.clone()).await.ok()
        })
        .into_inner();
        let keys =
            listed.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect();
        Informer { keys, revision: listed.header.expect("a header").revision }
    }

    fn watch(&self, cluster: &Cluster, number: u16) -> Streaming<pb::WatchResponse> {
        let (key, range_end, start_revision) = ("a".into(), "z".into(), self.revision + 1);
        let create =
            pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut stream = until("a watch", async || {
            let requests = tokio_stream::once(create.clone()).chain(tokio_stream::pending());
            WatchClient::new(cluster.channel(number)).watch(requests).await.ok()
        })
        .into_inner();
        assert!(next(&mut stream).created);
        stream
    }
}

fn next(stream: &mut Streaming<pb::WatchResponse>) -> pb::WatchResponse {
    until("a response of a watch", async || {
        tokio::time::timeout(testkit::PATIENCE, stream.message()).await.ok()?.expect("no error")
    })
}

fn offline(cluster: &Cluster, line: &str) -> Result<String, String> {
    program_output(metastore(), cluster.folder(), line)
}

#[test]
fn a_standby_region_takes_over_and_the_old_one_returns_with_its_lost_writes() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "east", "west", "west"]);
    cluster.eventually(1, "keyspace create shop", "created");
    cluster.eventually(1, "put kept 1", "OK");
    let lease = cluster.json(1, "lease grant 600")["ID"].as_i64().expect("an id");
    cluster.fails(3, "recover --yes", "the cluster has its quorum");
    let at_survivor = Informer::list(&cluster, 3);
    let mut open_watch = at_survivor.watch(&cluster, 3);
    Informer::list(&cluster, 4);

    cluster.cut(Fault::Silence, &[1, 2], &[3, 4]);
    cluster.eventually(1, "put lost 2", "OK");
    cluster.eventually(1, "del kept", "");
    cluster.eventually(1, "--keyspace=shop put order 3", "OK");
    let at_old_side = Informer::list(&cluster, 2);
    assert_eq!(at_old_side.keys, ["lost"]);
    cluster.eventually(3, "region status -w json", r#""leader":0"#);
    // Only the peer URLs are cut off.
    cluster.fails(3, "recover --yes", "etcdserver: no recovery");
    cluster.member(2).kill();

    let plan = cluster.eventually(3, "recover --dry-run", "has the most");
    assert!(
        plan.contains(&format!("writes after revision {} may be lost", at_survivor.revision)),
        "{plan}"
    );
    assert!(plan.contains("m1 still runs"), "{plan}");
    cluster.fails(3, "recover", "Add `--yes`");
    cluster.fails(3, "--keyspace=shop recover --yes", "permission denied");
    assert!(cluster.ok(3, "recover --yes").ends_with("is in epoch 1.\n"));
    assert_eq!(cluster.roles(3), "m3/west voter, m4/west voter");
    cluster.fails(4, "recover --yes", "no recovery");

    // Both informers must list again, whichever revision they have seen.
    let jumped = at_survivor.revision + BUMP;
    assert_eq!(next(&mut open_watch).compact_revision, jumped);
    assert_eq!(next(&mut at_old_side.watch(&cluster, 4)).compact_revision, jumped);
    let informer = Informer::list(&cluster, 4);
    assert_eq!((&informer.keys[..], informer.revision), (&["kept".to_owned()][..], jumped));
    let mut watch = informer.watch(&cluster, 4);
    cluster.eventually(3, "put new 4", "OK");
    assert_eq!(next(&mut watch).events[0].kv.as_ref().map(|kv| kv.mod_revision), Some(jumped + 1));
    assert_eq!(cluster.json(4, "--keyspace=shop get order")["header"]["revision"], 1 + BUMP);
    assert!(cluster.json(4, &format!("lease timetolive {lease:x}"))["ttl"].as_i64() > Some(0));

    // m1 has been running, and m2 starts again.
    cluster.network().heal();
    cluster.spawn(2);
    for number in [1, 2] {
        assert_eq!(cluster.member(number).wait_for_end(), Some(1));
        assert!(cluster.member(number).log().contains("the cluster was recovered without"));
        let lost = offline(&cluster, &format!("lost-writes --data-dir m{number}"))
            .expect("it is superseded");
        for change in [
            r#""key":"lost","value":"2""#,
            r#""type":"DELETE""#,
            r#"{"keyspace":"shop","type":"PUT","revision":2,"key":"order""#,
        ] {
            assert!(lost.contains(change) && !lost.contains(r#""value":"1""#), "{lost}");
        }
    }
    cluster.spawn(1);
    assert_eq!(cluster.member(1).wait_for_end(), Some(1), "it stays stopped");
    let checked = offline(&cluster, "check --data-dir m1").expect_err("it cannot start");
    assert!(checked.contains("--rejoin") && !checked.contains("add it again"), "{checked}");

    let rejoin = format!("--rejoin={}", cluster.peer_url(3));
    cluster.member(1).add_flag(&rejoin);
    std::fs::remove_dir_all(cluster.folder().join("m2")).expect("its disk is lost");
    cluster.member(2).add_flag(&rejoin);
    cluster.start_again(&[1, 2]);
    cluster.wait_for_regions();
    assert_eq!(cluster.roles(1), "m1/east standby, m2/east standby, m3/west voter, m4/west voter");
    assert_eq!(Informer::list(&cluster, 1).keys, ["kept", "new"]);
    let line = cluster.member(1).wait_for_line("lost-writes --data-dir");
    let command = line.split('`').nth(1).expect("a command").trim_start_matches("metastore ");
    assert!(offline(&cluster, command).expect("the data is kept").contains(r#""key":"lost""#));

    cluster.member(1).stop();
    cluster.start_again(&[1]);
    cluster.ok(1, "region switch east");
    assert_eq!(cluster.roles(1), "m1/east voter, m2/east voter, m3/west standby, m4/west standby");
}

#[test]
fn only_root_recovers_a_cluster_with_users_also_after_a_restart_without_quorum() {
    let mut settings = Settings::quick();
    settings.flags.push("--bcrypt-cost=4");
    let mut cluster = Cluster::start(settings);
    for line in [
        "user add root:pw",
        "user add ada:pw",
        "user grant-role root root",
        "put a 1",
        "auth enable",
    ] {
        cluster.ok(2, line);
    }
    cluster.ok(2, "--user=root:pw put b 2");
    cluster.member(2).stop();
    [1, 3].into_iter().for_each(|number| cluster.member(number).kill());
    cluster.spawn(2);

    cluster.eventually(2, "--user=ada:pw region status", "has no quorum");
    cluster.fails(2, "recover --yes", "user name is empty");
    cluster.fails(2, "--user=ada:pw recover --yes", "permission denied");
    cluster.fails(2, "--user=root:wrong recover --yes", "authentication failed");
    cluster.ok(2, "--user=root:pw recover --yes --bump-revision=1000");
    cluster.member(2).wait_until_ready();
    for _ in 0..2 {
        assert_eq!(cluster.json(2, "--user=root:pw get a")["header"]["revision"], 1003);
        assert_eq!(cluster.ok(2, "--user=root:pw member list").lines().count(), 1);
        cluster.member(2).kill();
        cluster.start_again(&[2]);
    }
}

#[test]
fn a_peer_port_serves_a_recovery_to_a_peer_certificate() {
    let folder = tempfile::tempdir().expect("a directory");
    Authority::new(folder.path(), "ca").sign("member");
    let tls = [
        "--peer-cert-file=member.pem",
        "--peer-key-file=member.key",
        "--peer-trusted-ca-file=ca.pem",
        "--peer-client-cert-auth",
    ];
    let setup =
        Setup::new().folder(folder.path()).peer_tls().flags(tls).flags(["--unsafe-no-fsync"]);
    let mut members = setup.flags(["--log-segment-bytes=1048576"]).start_cluster(2);
    members[1].kill();
    let ctl = |line: String| program_output(metastorectl(), folder.path(), &line);
    let at_peer_port = format!(
        "--endpoints={} --cacert=ca.pem --cert=member.pem --key=member.key",
        members[0].peer_url()
    );
    assert!(ctl(format!("{at_peer_port} get a --command-timeout=1s")).is_err());
    until("a recovery", async || ctl(format!("{at_peer_port} recover --yes")).ok());
    assert_eq!(ctl(format!("--endpoints={} put a 1", members[0].client)).as_deref(), Ok("OK\n"));
}

#[test]
fn backups_begin_anew_without_the_lost_writes() {
    let mut settings = Settings::quick();
    settings.flags.extend(["--backup-store=backups", "--backup-increment-interval=100ms"]);
    let mut cluster = Cluster::with_standbys(settings, &["east", "west"]);
    let saved = |cluster: &Cluster, revision: i64| {
        let is_listed = |list: &String| list.contains(&format!(" to {revision}\n"));
        until("a backup", async || {
            offline(cluster, "snapshot list backups").ok().filter(is_listed)
        });
    };
    cluster.ok(2, "put kept 1");
    cluster.cut(Fault::Reset, &[1], &[2]);
    cluster.ok(1, "put lost 2");
    saved(&cluster, 3);
    cluster.member(1).kill();
    cluster.eventually(2, "recover --yes", "is recovered");
    saved(&cluster, BUMP + 2);
    cluster.ok(2, "put new 3");
    saved(&cluster, BUMP + 3);
    for (name, flag, keys) in [("newest", "", "kept new"), ("before", " --revision=3", "kept lost")]
    {
        offline(&cluster, &format!("snapshot restore backups --data-dir {name}{flag}"))
            .expect("it is restored");
        let member = Setup::new()
            .data_dir(cluster.folder().join(name))
            .flags(["--log-segment-bytes=1048576"])
            .start();
        let list = format!("--endpoints={} get a z --keys-only", member.client);
        let list = program_output(metastorectl(), cluster.folder(), &list).expect("a list");
        assert_eq!(list.split_whitespace().collect::<Vec<_>>().join(" "), keys);
    }
}

#[test]
fn a_recovery_leaves_the_backups_of_another_history_alone() {
    let mut settings = Settings::quick();
    settings.flags.extend(["--backup-store=backups", "--backup-increment-interval=100ms"]);
    let mut cluster = Cluster::with_standbys(settings, &["east", "west"]);
    let listed = |cluster: &Cluster, text: &str| {
        until(text, async || {
            offline(cluster, "snapshot list backups").ok().filter(|list| list.contains(text))
        })
    };
    cluster.ok(2, "put kept 1");
    listed(&cluster, " to 2\n");
    cluster.member(2).stop();
    cluster.member(1).kill();
    std::fs::remove_dir_all(cluster.folder().join("m1")).expect("it exists");
    cluster.start_again(&[1]);
    cluster.ok(1, "put other 1");
    listed(&cluster, "branch 1:");
    cluster.member(1).kill();
    cluster.spawn(2);
    cluster.eventually(2, "recover --yes", "is recovered");
    let list = listed(&cluster, &format!(" to {}\n", BUMP + 2));
    assert!(list.contains("branch 2:"), "{list}");
}

#[test]
fn a_log_in_its_own_directory_is_set_aside_with_the_data() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "west"]);
    cluster.member(1).stop();
    std::fs::rename(cluster.folder().join("m1/member/wal"), cluster.folder().join("log"))
        .expect("it has this layout");
    let wal_dir = format!("--wal-dir={}", cluster.folder().join("log").display());
    cluster.member(1).add_flag(wal_dir);
    cluster.cut(Fault::Reset, &[1], &[2]);
    cluster.start_again(&[1]);
    cluster.ok(1, "put lost 1");
    cluster.member(1).kill();
    assert!(
        offline(&cluster, "lost-writes --data-dir m1")
            .is_err_and(|error| error.contains("knows of no recovery"))
    );
    cluster.eventually(2, "recover --yes", "is recovered");
    cluster.fails(2, "recover --yes", "an earlier recovery has begun epoch 1");
    cluster.network().heal();

    let nobody = PortBlock::of(1);
    cluster.member(1).add_flag(format!("--rejoin=http://{}", nobody.address(0)));
    cluster.spawn(1);
    assert_eq!(cluster.member(1).wait_for_end(), Some(1), "it must not serve its old data");
    assert!(cluster.member(1).log().contains("no member responds at the URLs of --rejoin"));

    // The network carries only the connections of members, so this one uses the port behind it.
    let rejoin = format!("--rejoin=http://127.0.0.1:{}", cluster.member(2).peer_port);
    let stranger =
        Setup::new().flags([&rejoin]).try_start().expect_err("it never was a member").to_string();
    assert!(stranger.contains("no member had these --initial-advertise-peer-urls"), "{stranger}");
    cluster.member(1).add_flag(rejoin);
    cluster.start_again(&[1]);
    let line = cluster.member(1).wait_for_line("lost-writes --data-dir");
    let command = line.split('`').nth(1).expect("a command").trim_start_matches("metastore ");
    assert!(offline(&cluster, command).expect("the data is kept").contains(r#""key":"lost""#));
    assert_eq!(cluster.ok(1, "get lost"), "");
}

#[test]
fn requests_for_the_status_do_not_delay_a_recovery() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "west"]);
    cluster.member(1).pause();
    cluster.eventually(2, "recover --dry-run", "It has every write before 2");
    let mut status = bare(metastorectl(), cluster.folder());
    let endpoint = format!("--endpoints={}", cluster.client_address(2));
    status.args([&endpoint, "--command-timeout=100s", "region", "status"]);
    // Four run at a time, for two seconds each.
    let mut waiting: Vec<_> =
        (0..60).map(|_| status.stdout(Stdio::null()).spawn().expect("it starts")).collect();
    waiting[0].wait().expect("it ends");
    let planned = cluster.ctl(2, "recover --dry-run");
    let is_one_waiting = waiting.iter_mut().any(|it| it.try_wait().expect("a child").is_none());
    for mut child in waiting {
        child.kill().and_then(|()| child.wait()).expect("it ends");
    }
    assert!(planned.is_ok() && is_one_waiting, "{planned:?}");
}

#[test]
fn leases_of_all_keyspaces_run_out_unless_they_are_kept() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "west", "west"]);
    cluster.eventually(1, "keyspace create shop", "created");
    let grant = |cluster: &Cluster, keyspace: &str| {
        let id = cluster.json(3, &format!("--keyspace={keyspace} lease grant 600"))["ID"]
            .as_i64()
            .expect("an id");
        cluster.eventually(3, &format!("--keyspace={keyspace} put lock held --lease={id:x}"), "OK");
        format!("--keyspace={keyspace} lease keep-alive --once {id:x}")
    };
    let renewals = ["default", "shop"].map(|keyspace| grant(&cluster, keyspace));
    cluster.member(1).kill();
    cluster.eventually(3, "recover --yes --keep-leases", "is recovered");
    for renewal in &renewals {
        cluster.eventually(3, renewal, "TTL(600)");
    }
    cluster.member(2).kill();
    assert!(cluster.eventually(3, "recover --yes", "is recovered").contains("cannot be renewed"));
    for _ in 0..2 {
        renewals.iter().for_each(|renewal| cluster.fails(3, renewal, "lease not found"));
        assert_eq!(cluster.ok(3, "--keyspace=shop get lock"), "lock\nheld\n");
        cluster.member(3).stop();
        cluster.start_again(&[3]);
    }
    cluster.ok(3, &grant(&cluster, "shop"));
}

#[test]
fn a_leader_that_only_the_command_reaches_vetoes() {
    let mut cluster = Cluster::with_standbys(Settings::quick(), &["east", "west"]);
    let nobody = PortBlock::of(1);
    let hidden = format!("http://{}", nobody.address(0));
    cluster.member(1).stop();
    cluster.member(1).add_flag(format!("--advertise-client-urls={hidden}"));
    cluster.start_again(&[1]);
    cluster.eventually(2, "member list", &hidden);
    cluster.cut(Fault::Silence, &[1], &[2]);
    cluster.eventually(2, "recover --dry-run", "has the most");
    let both = format!(
        "--endpoints={},{} recover --yes",
        cluster.client_address(2),
        cluster.client_address(1)
    );
    let error = program_output(metastorectl(), cluster.folder(), &both).expect_err("a veto");
    assert!(error.contains("leads or has a leader"), "{error}");
    cluster.network().heal();
    cluster.eventually(2, "put kept 1", "OK");
}
