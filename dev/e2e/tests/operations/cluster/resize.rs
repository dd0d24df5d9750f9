//! `metastorectl member apply` with processes that have `--initial-cluster-state=auto`.

mod places;

use std::process::Command;

use e2e::until;
use serde_json::{Value, json};
use testkit::finished::run;
use testkit::programs::{bare, metastorectl};
use testkit::{Follow, Member, Running, Setup, serve_all};

use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, Settings};

const ROOT: &str = "--user=root --password-file=password";

/// So many processes, of which the first `founders_count` run as a cluster.
fn start(count: usize, founders_count: usize) -> Vec<Member> {
    let flags = [
        "--initial-cluster-state=auto",
        "--unsafe-no-fsync",
        "--log-segment-bytes=1048576",
        "--bcrypt-cost=4",
    ];
    let mut members = Setup::new().flags(flags).build_cluster(count);
    let founders = &mut members[..founders_count];
    let initial_cluster = list(founders);
    founders.iter_mut().for_each(|it| it.setup.initial_cluster.clone_from(&initial_cluster));
    serve_all(founders).expect("they bootstrap");
    std::fs::write(members[0].folder().join("password"), "open: sesame\n").expect("write a file");
    members
}

fn list(members: &[Member]) -> String {
    members.iter().map(Member::cluster_entry).collect::<Vec<_>>().join(",")
}

fn command(member: &Member, line: &str) -> Command {
    let mut command = bare(metastorectl(), member.folder());
    command.env("ETCDCTL_ENDPOINTS", member.client_url()).args(line.split_whitespace());
    command
}

/// The output, or the error.
fn ctl(member: &Member, line: &str) -> Result<String, String> {
    let finished = run(&mut command(member, line), b"").expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if finished.code == Some(0) { Ok(text(&finished.stdout)) } else { Err(text(&finished.stderr)) }
}

fn apply(member: &Member, list: &str, flags: &str) -> Value {
    let printed = ctl(member, &format!("member apply {list} -w json {ROOT} {flags}"));
    serde_json::from_str(&printed.expect("the list is applied")).expect("JSON")
}

fn assert_rejected(member: &Member, list: &str, reason: &str) {
    let line = format!("member apply {list} {ROOT} --command-timeout=1s");
    let error = ctl(member, &line).expect_err(reason);
    assert!(error.contains(reason) && error.contains("nothing was changed"), "{error}");
}

fn enable_users(member: &Member) {
    ctl(member, "auth enable --root-password-file=password --command-timeout=30s")
        .expect("it works");
}

#[test]
fn a_cluster_with_users_grows_shrinks_and_grows_onto_its_old_data() {
    let mut members = start(3, 1);
    let (one, three) = (list(&members[..1]), list(&members));
    let opened = json!(["open a place for m1", "open a place for m2"]);
    let planned = json!({"steps": opened, "voters": ["m0"], "places": [], "is_done": false});
    assert_eq!(apply(&members[0], &three, "--dry-run"), planned);
    enable_users(&members[0]);
    assert_eq!(apply(&members[0], &three, "")["steps"], opened);
    let repeated = json!({"steps": [], "voters": ["m0"], "places": ["m1", "m2"], "is_done": true});
    assert_eq!(apply(&members[0], &three, ""), repeated);

    // The first round rolls back a growth whose processes have never started.
    for round in ["first", "second"] {
        apply(&members[0], &one, "--command-timeout=30s");
        let left = ctl(&members[0], &format!("member list {ROOT}")).expect("it has a quorum");
        assert_eq!(left.lines().count(), 1, "{left}");
        members[1..].iter_mut().for_each(Member::kill);
        ctl(&members[0], &format!("put round {round} {ROOT}")).expect("it has a quorum");
        assert_eq!(apply(&members[0], &three, "")["steps"], opened);
        serve_all(&mut members[1..]).expect("they fill their places");
        for member in &members {
            let read = until("a voter", async || ctl(member, &format!("get round {ROOT}")).ok());
            assert_eq!(read, format!("round\n{round}\n"));
        }
    }
}

#[test]
fn a_cluster_with_faults_accepts_only_its_own_list() {
    let mut members = start(3, 3);
    let (two, three) = (list(&members[..2]), list(&members));
    let with_tls = three.replace("http:", "https:");
    enable_users(&members[0]);
    assert_rejected(&members[0], &with_tls, "the peer URL of m0 would change");
    let stranger = Setup::new().build();
    assert_rejected(&members[0], &stranger.cluster_entry(), "none of the voters");

    let ok_to_stop =
        |member: &Member, names| ctl(member, &format!("member ok-to-stop {names} {ROOT}"));
    until("a spare voter", async || ok_to_stop(&members[0], "m2").ok());
    assert!(ok_to_stop(&members[0], "m1 m2").expect_err("one remains").contains("1 of 3"));
    assert!(ok_to_stop(&members[0], "m3").expect_err("it is unknown").contains("no member has"));

    members[1].stop();
    assert!(ok_to_stop(&members[0], "m2").expect_err("m1 is down").contains("m1 does not respond"));
    until("no need for m1", async || ok_to_stop(&members[0], "m1").ok());
    assert_rejected(&members[0], &two, "m1 is to stay, but does not respond");
    let unchanged = |is_done| json!({"steps": [], "voters": ["m0", "m1", "m2"], "places": [], "is_done": is_done});
    assert_eq!(apply(&members[0], &three, ""), unchanged(true));

    members[2].kill();
    let survivor = &members[0];
    std::thread::scope(|scope| {
        for changed in [&two, &with_tls] {
            let mut command = command(survivor, &format!("member apply {changed} {ROOT}"));
            scope.spawn(move || {
                let finished = run(&mut command, b"").expect("it starts");
                let error = String::from_utf8_lossy(&finished.stderr);
                assert!(finished.code == Some(1) && error.contains("the list differs"), "{error}");
            });
        }
        assert_eq!(apply(survivor, &three, ""), unchanged(false));
    });
}

#[test]
fn a_member_is_replaced_although_the_command_is_killed() {
    let mut members = start(3, 2);
    let wanted = list(&members[1..]);
    // The only endpoint is the member that leaves.
    let mut first = command(&members[0], &format!("member apply {wanted} --command-timeout=30s"));
    let mut first = Running::start(&mut first, Follow::Stdout).expect("it starts");
    first.wait_for_line("make m2 a voter");
    first.kill();
    assert_rejected(&members[0], &wanted, "m2 is to stay, but does not respond");
    members[2].serve();
    assert_eq!(apply(&members[0], &wanted, "--command-timeout=30s")["voters"], json!(["m1", "m2"]));
    members[0].wait_for_line("was removed");
}

#[test]
fn the_leader_and_a_follower_leave_under_load() {
    let mut cluster = Cluster::start(Settings::with_stable_leader());
    cluster.move_leader(3);
    let load = Load::start(&cluster, 48);
    load.clients.wait_for_writes(50);
    let line = format!("member apply m1={} --command-timeout=30s", cluster.peer_url(1));
    let printed = ctl(cluster.member(3), &line).expect("the list is applied");
    assert!(printed.contains("move the leadership to m1\n"), "{printed}");
    assert!(printed.ends_with("Voters: m1\n"), "{printed}");
    for number in [2, 3] {
        assert_eq!(cluster.member(number).wait_for_end(), Some(0));
    }
    load.clients.wait_for_writes(50);
    load.judge(&cluster);
}

#[test]
fn the_root_password_is_set_after_any_interruption_but_never_replaced_once_it_counts() {
    let members = start(1, 1);
    let member = &members[0];
    for line in ["user add root --no-password", "role add root"] {
        ctl(member, line).expect("authentication is off");
    }
    enable_users(member);
    enable_users(member);
    ctl(member, "put key value").expect_err("authentication is on");
    for (content, reason) in [("wrong", "another password"), ("\n", "is empty")] {
        std::fs::write(member.folder().join("other"), content).expect("write a file");
        let error = ctl(member, "auth enable --root-password-file=other").expect_err(reason);
        assert!(error.contains(reason), "{error}");
    }
    let mut put = command(member, "put key value --user=root");
    assert_eq!(run(put.arg("--password=open: sesame"), b"").expect("it starts").code, Some(0));
}
