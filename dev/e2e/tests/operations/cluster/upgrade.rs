//! Members of this build and of earlier releases with the format levels 1, 4 and 5, side by side.

use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::until;
use futures_util::future::join_all;
use metastore_proto::metastore::v1::UpgradeStatusRequest;
use metastore_proto::metastore::v1::upgrade_client::UpgradeClient;
use testkit::block_on;
use testkit::finished::run;
use testkit::metrics::metric;
use testkit::programs::{built, metastore};

use crate::cluster::catch_up::write_much;
use crate::cluster::judge::Load;
use crate::cluster::lost_files::{damage_value, has_data, votes_again, with_data};
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::mistakes::{get, put, replace_directory};
use crate::cluster::startups::{WAITS_FOR_QUORUM, salvage};

/// The commits of these releases.
const LEVEL_1: &str = "ca0a8d42a2691e57129e8f4f2703b2eadec6ad0b";
const LEVEL_4: &str = "741b8fbcad946c3fa9ea2d51c9ed51e7cda2cf69";
const RELEASE_0_2: &str = "d3c248cd9a84f3f97c61590038dcca3fa4870cbb";
const LAST_RELEASE: &str = "bc060651ea2e3f7e14da2f2ba209ca4d269b4356";

/// The program of level 1; `None` if this checkout lacks the history.
fn older_release() -> Option<PathBuf> {
    built("scripts/release/build-earlier", &[LEVEL_1])
}

fn restart_with(cluster: &mut Cluster, number: u16, program: &Path) {
    cluster.member(number).stop();
    cluster.member(number).setup.program = program.to_owned();
    cluster.start_again(&[number]);
    cluster.wait_for_leader();
}

/// `metastorectl upgrade COMMAND` with the endpoints of all members: its output, or its error.
fn upgrade(cluster: &Cluster, command: &str) -> Result<String, String> {
    let endpoints = cluster.endpoints.lock().expect("nobody panics with it").clone();
    let endpoints: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
    let mut ctl = Command::new(metastore());
    ctl.args(["upgrade", command, "--endpoints", &endpoints.join(",")]).env_clear();
    std::os::unix::process::CommandExt::arg0(&mut ctl, "metastorectl");
    let finished = run(&mut ctl, b"").expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if finished.code == Some(0) { Ok(text(&finished.stdout)) } else { Err(text(&finished.stderr)) }
}

/// Repeats the command until it succeeds or fails with this text. A busy member may respond too late to be counted.
fn until_upgrade(cluster: &Cluster, command: &str, expected: Result<&str, &str>) {
    until(&format!("upgrade {command}: {expected:?}"), async || {
        match (upgrade(cluster, command), expected) {
            (Ok(text), Ok(part)) | (Err(text), Err(part)) => text.contains(part).then_some(()),
            _ => None,
        }
    });
}

#[test]
fn a_cluster_under_load_is_upgraded_rolled_back_upgraded_and_finalized() {
    let Some(older) = older_release() else { return };
    let newer = metastore();
    let mut cluster =
        Cluster::start(Settings { program: Some(older.clone()), ..Settings::with_stable_leader() });
    until_upgrade(&cluster, "status", Err("a MetaStore of format level 1"));
    let entries = [1, 2, 3, 4].map(|number| format!("m{number}={}", cluster.peer_url(number)));
    let apply = |count: usize| {
        cluster.ctl(1, &format!("member apply {} --command-timeout=1s", entries[..count].join(",")))
    };
    assert!(apply(3).expect("nothing changes").contains("Voters: m1, m2, m3"));
    cluster.ctl(1, "member ok-to-stop m1").expect("the older members serve");
    assert!(apply(4).expect_err("it has no places").contains("upgrade finalize"));
    assert!(apply(2).expect_err("its health is unknown").contains("Upgrade it first"));
    let load = Load::start(&cluster, 22);
    for program in [newer, &older, newer] {
        for number in FOUNDERS {
            load.clients.wait_for_writes(50);
            restart_with(&mut cluster, number, program);
            // Each release leads members of the other one.
            cluster.move_leader(number);
            if number == 2 {
                until_upgrade(&cluster, "finalize", Err("reads format levels only up to 1"));
            }
        }
    }
    until_upgrade(
        &cluster,
        "status",
        Ok("level 1 is active. `upgrade finalize` activates level 5"),
    );
    cluster.member(3).stop();
    until_upgrade(&cluster, "finalize", Err("does not respond"));
    cluster.start_again(&[3]);
    until_upgrade(&cluster, "finalize", Ok("level 5 is active. The upgrade is finalized."));

    let member = cluster.member(1);
    member.wait_for_line("raised the format level");
    member.stop();
    assert!(member.data_dir().join(testkit::files::MANIFEST).exists(), "the files have moved");
    member.setup.program = older;
    member.spawn();
    assert_eq!(member.wait_for_end(), Some(1));
    let log = member.log();
    assert!(
        log.contains("belongs to etcd"),
        "it knows the directory member/ only from there: {log}"
    );
    member.setup.program = newer.to_owned();
    cluster.start_again(&[1]);
    load.clients.wait_for_writes(50);
    load.judge(&cluster);
}

#[test]
fn the_last_release_is_upgraded_and_rolled_back_with_the_memory_engine() {
    upgrade_and_roll_back(LAST_RELEASE, "memory", "--max-memory-bytes=0", "memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn the_last_release_is_upgraded_and_rolled_back_with_rocksdb() {
    upgrade_and_roll_back(LAST_RELEASE, "rocksdb", "--max-memory-bytes=0", "rocksdb");
}

#[cfg(feature = "rocksdb")]
#[test]
fn release_0_2_is_upgraded_and_rolled_back_with_rocksdb() {
    upgrade_and_roll_back(RELEASE_0_2, "rocksdb", "--max-memory-bytes=0", "rocksdb");
}

/// A new member of this build would take RocksDB.
#[test]
fn a_member_of_release_0_2_keeps_its_engine_in_little_memory() {
    upgrade_and_roll_back(RELEASE_0_2, "auto", "--max-memory-bytes=402653184", "memory");
}

fn upgrade_and_roll_back(commit: &str, engine_flag: &str, memory_flag: &'static str, engine: &str) {
    let Some(older) = built("scripts/release/build-earlier", &[commit]) else { return };
    let mut settings = Settings::with_stable_leader();
    settings.program = Some(older.clone());
    settings.engine = Some(engine_flag.to_owned());
    settings.flags.push(memory_flag);

    let mut cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 23);
    let in_use = format!("metastore_engine_in_use{{engine=\"{engine}\"}}");

    for program in [metastore(), &older, metastore()] {
        for number in FOUNDERS {
            restart_with(&mut cluster, number, program);
            assert_eq!(metric(cluster.client_address(number).port(), &in_use), 1.0);

            // Each release leads the other one, and writes saved states that the other one opens.
            cluster.move_leader(number);
            load.clients.wait_for_writes(50);
            write_much(&cluster);
        }
    }

    load.judge(&cluster);
}

#[test]
fn a_member_that_joins_before_the_cluster_is_finalized_can_be_rolled_back() {
    let Some(older) = older_release() else { return };
    let settings = Settings { program: Some(older.clone()), ..Settings::with_stable_leader() };
    let mut cluster = Cluster::start_small(settings, &[1]);
    put(&cluster, 1, "value");
    cluster.announce(2, false);
    cluster.member(2).setup.program = metastore().into();
    cluster.start_again(&[2]);
    restart_with(&mut cluster, 2, &older);
    assert_eq!(get(&cluster, 2).as_deref(), Some("value"));
}

#[test]
fn a_new_cluster_has_the_highest_level_and_leaves_out_an_older_member() {
    let Some(older) = older_release() else { return };
    let mut cluster = Cluster::start_small(Settings::with_stable_leader(), &[1, 2]);
    until_upgrade(&cluster, "status", Ok("level 5 is active"));
    cluster.announce(3, true);
    cluster.member(3).setup.program = older;
    cluster.spawn(3);
    cluster.member(1).wait_for_line("another member gets no raft messages until it is upgraded");
    put(&cluster, 1, "value");
    cluster.member(3).kill();
    cluster.member(3).setup.program = metastore().into();
    cluster.start_again(&[3]);
}

#[test]
fn many_requests_for_the_status_do_not_use_up_the_open_files() {
    let mut cluster = Cluster::start_small(Settings::with_stable_leader(), &[1, 2]);
    cluster.member(1).stop();
    let process = cluster.member(1).spawn();
    cluster.member(1).wait_until_ready();
    let open_files = || std::fs::read_dir(format!("/proc/{process}/fd")).expect("Linux").count();
    put(&cluster, 1, "value");
    let before = open_files();
    let most = block_on(async {
        let client = UpgradeClient::new(cluster.channel(1));
        let ask = async |_| {
            // A request that times out on a busy machine has had its chance to open files as well.
            let _ = client.clone().upgrade_status(UpgradeStatusRequest {}).await;
            open_files()
        };
        join_all((0..300).map(ask)).await.into_iter().max()
    });
    assert!(most < Some(before + 50), "{most:?} files after {before}");
}

#[test]
fn an_older_first_member_that_has_lost_its_disk_expels_nobody() {
    let Some(older) = older_release() else { return };
    let mut cluster =
        Cluster::start_small(Settings { program: Some(older), ..Settings::quick() }, &[1]);
    put(&cluster, 1, "precious");
    for number in [2, 3] {
        cluster.add(number, false);
    }
    for number in [2, 3] {
        restart_with(&mut cluster, number, metastore());
    }
    replace_directory(cluster.member(1), None);
    cluster.spawn(1);
    for number in [2, 3] {
        cluster.member(number).wait_for_line("shows no record of it");
    }
    assert_eq!(get(&cluster, 3).as_deref(), Some("precious"));
}

/// Three members of level 4 with data, and their program.
fn of_level_4() -> Option<(Cluster, PathBuf)> {
    let older = built("scripts/release/build-earlier", &[LEVEL_4])?;
    Some((
        with_data(Settings { program: Some(older.clone()), ..Settings::with_stable_leader() }),
        older,
    ))
}

#[test]
fn members_of_level_4_and_new_ones_repair_each_other_and_roll_back_until_the_finalization() {
    let Some((mut cluster, older)) = of_level_4() else { return };
    let newer = metastore();
    for (leading, repaired) in [(&*older, newer), (newer, &*older)] {
        [1, 2].into_iter().for_each(|number| restart_with(&mut cluster, number, leading));
        cluster.move_leader(1);
        replace_directory(cluster.member(3), None);
        cluster.member(3).setup.program = repaired.to_owned();
        cluster.start_again(&[3]);
        has_data(&cluster, 3);
    }
    restart_with(&mut cluster, 3, newer);
    damage_value(cluster.member(3), "precious");
    cluster.start_again(&[3]);
    for program in [&*older, newer] {
        for number in FOUNDERS {
            restart_with(&mut cluster, number, program);
            has_data(&cluster, number);
        }
    }
    until_upgrade(&cluster, "finalize", Ok("level 5 is active. The upgrade is finalized."));
    let member = cluster.member(1);
    member.wait_for_line("raised the format level");
    member.stop();
    member.setup.program = older;
    assert!(member.try_serve().expect_err("it is too old").log.contains("format level 5"));
    member.setup.program = newer.to_owned();
    member.spawn();
    votes_again(&mut cluster, 1);
}

#[test]
fn directories_that_level_4_has_left_fenced_or_half_set_aside_continue() {
    for left in ["empty", "set aside", "half set aside"] {
        let Some((mut cluster, _)) = of_level_4() else { return };
        cluster.member(2).stop();
        let kept = damage_value(cluster.member(3), "precious");
        if left == "empty" {
            replace_directory(cluster.member(3), None);
        }
        cluster.spawn(3);
        cluster.member(3).wait_for_line("last entry of the log");
        cluster.member(3).kill();
        let data_dir = cluster.member(3).data_dir();
        match left {
            "set aside" => assert!(salvage(&mut cluster, 3).contains("saved revision 2")),
            // The last step of the move puts its plan beside the files, and the new log comes after it.
            "half set aside" => {
                let (home, log) =
                    (data_dir.join(testkit::files::HOME), data_dir.join(testkit::files::LOG));
                std::fs::rename(kept.join("SET_ASIDE"), home.join("SET_ASIDE")).expect("the plan");
                std::fs::remove_dir_all(&log)
                    .and_then(|()| std::fs::create_dir(&log))
                    .expect("no log");
                std::fs::remove_file(home.join("BORN")).expect("the mark of the log");
            }
            _ => {}
        }
        cluster.member(3).setup.program = metastore().into();
        cluster.spawn(3);
        cluster.member(3).wait_for_line(WAITS_FOR_QUORUM);
        cluster.start_again(&[2]);
        votes_again(&mut cluster, 3);
    }
}

#[test]
fn a_state_that_level_4_has_set_aside_for_a_missing_mount_returns_as_repair_says() {
    let Some((mut cluster, older)) = of_level_4() else { return };
    // The log no longer reaches back to its first entry.
    cluster.member(1).add_flag("--follower-log-bytes=0");
    restart_with(&mut cluster, 1, &older);
    let filler: &str = "x".repeat(256 << 10).leak();
    let second =
        cluster.member(1).data_dir().join(testkit::files::LOG).join("0000000000000002.wal");
    let count = (1..200).find(|_| {
        put(&cluster, 1, filler);
        !second.exists()
    });
    put(&cluster, 1, "precious");
    FOUNDERS.into_iter().for_each(|number| has_data(&cluster, number));
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).stop());
    let (away, saved) = (cluster.folder().join("unmounted"), cluster.folder().join("saved.db"));
    let member = cluster.member(1);
    let (data_dir, log) = (member.data_dir(), member.data_dir().join(testkit::files::LOG));
    std::fs::rename(&log, &away).and_then(|()| std::fs::create_dir(&log)).expect("a mount point");
    member.spawn();
    member.wait_for_line("last entry of the log");
    member.kill();
    std::fs::remove_dir_all(&log).and_then(|()| std::fs::rename(&away, &log)).expect("the mount");

    let mut repair = Command::new(metastore());
    repair.args(["repair", "--data-dir"]).args([&data_dir, &saved]);
    let refusal = String::from_utf8(repair.output().expect("it runs").stderr).expect("a text");
    assert!(refusal.contains("copy `snap`") && !saved.exists(), "{refusal}");
    let old = data_dir.join("set-aside-log-damaged-1").join(testkit::files::SNAPSHOTS);
    let copied =
        Command::new("cp").arg("-r").args([old, data_dir.join(testkit::files::HOME)]).status();
    assert!(copied.expect("cp runs").success());
    let printed = salvage(&mut cluster, 1);
    let revision = printed.split_whitespace().skip_while(|word| *word != "revision").nth(1);
    assert!(
        revision.and_then(|it| it.parse().ok())
            >= Some(count.expect("the log is released") + 4_u64),
        "{printed}"
    );
}
