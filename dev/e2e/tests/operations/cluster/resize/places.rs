//! Volumes of former members, and of an interrupted bootstrap, with `--initial-cluster-state=auto`.

use e2e::until;
use testkit::finished::run;
use testkit::{Member, Setup, http1, serve_all};

use super::{apply, command, ctl, list, start};

fn resize(members: &[Member]) {
    apply(&members[0], &list(members), "--command-timeout=30s");
}

fn assert_waits(member: &Member, reason: &str) {
    member.wait_for_line(reason);
    assert_eq!(http1::get(member.client_port, "/livez").0, 200);
    until(reason, async || {
        let (status, body) = http1::get(member.client_port, "/readyz");
        assert_eq!(status, 503, "{body}");
        body.contains(reason).then_some(())
    });
}

fn assert_has_order(member: &Member) {
    assert_eq!(until("a voter", async || ctl(member, "get order").ok()), "order\n17\n");
}

fn has_files(member: &Member, prefix: &str) -> bool {
    let mut entries = std::fs::read_dir(member.data_dir()).expect("it exists").flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
}

#[test]
fn a_first_startup_logs_no_advice_to_recover() {
    for state in ["new", "auto"] {
        let flags = [format!("--initial-cluster-state={state}")];
        let mut members = Setup::new().flags(flags).build_cluster(5);
        serve_all(&mut members).expect("they bootstrap");

        for member in &members {
            assert!(!member.log().contains("metastorectl recover"), "{}", member.log());
        }
    }
}

#[test]
fn a_member_that_has_missed_its_removal_learns_of_it_from_a_stranger() {
    let mut members = start(3, 3);
    ctl(&members[2], "put order 17").expect("it has a quorum");
    members[2].stop();
    // m1 returns with a new id, and then is the only member.
    resize(&members[..1]);
    assert_waits(&members[1], "no place for its peer URL");
    resize(&members[..2]);
    assert_has_order(&members[1]);
    resize(&members[1..2]);

    members[2].spawn();
    assert_waits(&members[2], "its member was removed; the cluster has no place");
    resize(&members[1..]);
    assert_has_order(&members[2]);
    until("the old files go", async || (!has_files(&members[2], "set-aside")).then_some(()));
    assert!(!members[2].log().contains("begins a repair"));
}

#[test]
fn a_left_over_volume_objects_to_a_bootstrap_and_stays_out_of_another_history() {
    let mut members = start(2, 1);
    let (one, two) = (list(&members[..1]), list(&members));
    resize(&members);
    members[1].serve();
    resize(&members[..1]);
    assert_waits(&members[1], "its member was removed");

    members[0].kill();
    std::fs::remove_dir_all(members[0].data_dir()).expect("it exists");
    members[0].setup.initial_cluster = two;
    members[0].spawn();
    assert_waits(&members[0], "has data, and no member with a quorum responds");
    members[0].stop();

    // The new cluster has the id of the old one.
    members[0].setup.initial_cluster = one;
    members[0].serve();
    resize(&members);
    assert_waits(&members[1], "nothing proves");
    assert!(!has_files(&members[1], "set-aside"));
}

#[test]
fn a_member_that_a_recovery_has_lost_keeps_its_data_and_fills_a_place() {
    let mut members = start(2, 2);
    ctl(&members[0], "put order 17").expect("it has a quorum");
    members[1].kill();
    until("a recovery", async || ctl(&members[0], "recover --yes").ok());
    members[1].spawn();
    assert_waits(&members[1], "recovered without its member; the cluster has no place");
    resize(&members);
    assert_has_order(&members[1]);
    assert!(has_files(&members[1], "superseded"));
}

#[test]
fn a_bootstrap_that_only_one_member_has_begun_continues_when_all_lists_agree() {
    let mut members = Setup::new().build_cluster(3);
    let (all, other) = (list(&members), list(&members[1..]));
    // Without the flag, it bootstraps at once.
    members[0].spawn();
    members[0].wait_for_line("last entry of the log");
    members[0].kill();
    members[2].setup.initial_cluster = other;
    for member in &mut members {
        member.add_flag("--initial-cluster-state=auto").spawn();
    }
    members[1..].iter().for_each(|it| assert_waits(it, "has another --initial-cluster"));
    members.iter_mut().for_each(Member::kill);
    members[2].setup.initial_cluster = all;
    serve_all(&mut members).expect("they form a cluster");
    assert!(members.iter().all(|it| !it.log().contains("has lost its data")));
}

#[test]
fn an_empty_member_that_has_missed_a_recovery_fills_a_place() {
    let mut members = start(2, 2);
    ctl(&members[0], "put order 17").expect("it has a quorum");
    members[1].kill();
    std::fs::remove_dir_all(members[1].data_dir()).expect("it exists");
    members[1].spawn();
    members[1].wait_for_line("this member is fenced");
    members[1].kill();
    until("a recovery", async || ctl(&members[0], "recover --yes").ok());
    members[1].spawn();
    assert_waits(&members[1], "the cluster has no place");
    resize(&members);
    assert_has_order(&members[1]);
}

#[test]
fn a_member_that_has_missed_its_removal_and_a_recovery_fills_a_place() {
    let mut members = start(3, 3);
    ctl(&members[2], "put order 17").expect("it has a quorum");
    members[2].stop();
    resize(&members[..2]);
    members[1].kill();
    until("a recovery", async || ctl(&members[0], "recover --yes").ok());
    members[2].spawn();
    assert_waits(&members[2], "the cluster has no place");
    resize(&members);
    assert_has_order(&members[2]);
}

#[test]
fn the_volumes_of_an_old_cluster_do_not_serve_while_a_new_one_has_places_for_them() {
    let mut members = start(3, 3);
    ctl(&members[0], "put order 17").expect("it has a quorum");
    members.iter_mut().for_each(Member::kill);
    std::fs::remove_dir_all(members[0].data_dir()).expect("it exists");
    members[0].setup.initial_cluster = list(&members[..1]);
    members[0].serve();
    resize(&members);
    for old in &mut members[1..] {
        old.spawn();
    }
    for old in &members[1..] {
        old.wait_for_line("runs another cluster");
        ctl(old, "put order 18 --command-timeout=1s").expect_err("it does not serve");
    }
    resize(&members[..1]);
    assert_has_order(&members[1]);

    let both = format!("{},{}", members[0].client_url(), members[1].client_url());
    let mut change = command(&members[0], &format!("member apply {} --dry-run", list(&members)));
    change.env("ETCDCTL_ENDPOINTS", both);
    until("a rejection", async || {
        let finished = run(&mut change, b"").expect("it starts");
        String::from_utf8_lossy(&finished.stderr).contains("two clusters").then_some(())
    });
}

#[test]
fn a_process_with_a_log_and_no_data_directory_never_reports_that_it_has_no_data() {
    let mut members = Setup::new().flags(["--initial-cluster-state=auto"]).build_cluster(2);
    let wal = members[0].folder().join("wal");
    members[0].add_flag(format!("--wal-dir={}", wal.display()));
    serve_all(&mut members).expect("they bootstrap");
    members.iter_mut().for_each(Member::kill);
    std::fs::remove_dir_all(members[0].data_dir()).expect("it exists");
    members[0].spawn();
    // It would wait for the other member, which is down.
    assert_eq!(members[0].wait_for_end(), Some(1));
    assert!(members[0].log().contains("contains the log"), "{}", members[0].log());
}
