//! Members that start with an empty or a damaged data directory, and with their usual flags. They return by themselves.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::small_disk::SmallDisk;
use e2e::until;
use testkit::files::{HOME, LOG, SNAPSHOTS};
use testkit::programs::metastore;
use testkit::{Member, PATIENCE, http1};

use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::mistakes::{copy_of, get, put, replace_directory};

const IS_EMPTY: &str = "has lost its data";
const SET_ASIDE: &str = "set-aside-log-damaged-1";

/// Three members that have the value `precious` after the value `earlier`.
pub(super) fn with_data(settings: Settings) -> Cluster {
    let mut cluster = Cluster::start_small(settings, &FOUNDERS);
    write_data(&mut cluster);
    cluster
}

pub(super) fn write_data(cluster: &mut Cluster) {
    let port = cluster.member(1).peer_port;
    until("three registered directories", async || {
        (http1::get(port, "/members").1.matches("directory").count() == 3).then_some(())
    });
    put(cluster, 1, "earlier");
    // Otherwise a follower may write both values in one record.
    FOUNDERS.into_iter().for_each(|number| assert!(get(cluster, number).is_some(), "m{number}"));
    put(cluster, 1, "precious");
    FOUNDERS.into_iter().for_each(|number| has_data(cluster, number));
}

pub(super) fn has_data(cluster: &Cluster, number: u16) {
    assert_eq!(get(cluster, number).as_deref(), Some("precious"), "m{number}");
}

/// Waits until the member is ready, and lets it form a quorum with only one other member.
pub(super) fn votes_again(cluster: &mut Cluster, number: u16) {
    cluster.member(number).wait_until_ready();
    has_data(cluster, number);
    let other = number % 3 + 1;
    cluster.move_leader(other);
    cluster.member(other).kill();
    put(cluster, number, "newer");
}

/// Changes a byte in each file with this extension for which `find` has an offset.
pub(super) fn damage(folder: &Path, extension: &str, find: impl Fn(&[u8]) -> Option<usize>) {
    let files = fs::read_dir(folder).expect("a folder").map(|file| file.expect("a file").path());
    let mut count = 0;
    for file in files.filter(|file| file.extension().is_some_and(|it| it == extension)) {
        let mut bytes = fs::read(&file).expect("read");
        if let Some(at) = find(&bytes) {
            bytes[at] ^= 1;
            fs::write(file, bytes).expect("write");
            count += 1;
        }
    }
    assert!(count > 0, "nothing to damage in {}", folder.display());
}

pub(super) fn damage_value(member: &mut Member, value: &str) -> PathBuf {
    member.stop();
    let find = |bytes: &[u8]| bytes.windows(value.len()).position(|it| it == value.as_bytes());
    damage(&member.data_dir().join(LOG), "wal", find);
    member.data_dir().join(SET_ASIDE)
}

#[test]
fn an_emptied_member_with_stale_flags_waits_for_a_quorum_and_returns_with_its_id() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    [2, 3].into_iter().for_each(|number| cluster.add(number, false));
    write_data(&mut cluster);
    let id = cluster.member_id(2);
    cluster.member(3).kill();
    replace_directory(cluster.member(2), None);

    let path = cluster.folder().join("notify");
    let systemd = UnixDatagram::bind(&path).expect("a socket");
    systemd.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let emptied = cluster.member(2);
    emptied.setup = emptied.setup.clone().envs([("NOTIFY_SOCKET", path)]);
    emptied.spawn();
    let mut message = [0; 100];
    systemd.recv(&mut message).expect("a message");
    drop(systemd);
    assert!(message.starts_with(b"EXTEND_TIMEOUT_USEC="), "it is not ready");
    assert_eq!(http1::get(emptied.client_port, "/livez").0, 200);

    emptied.kill();
    cluster.start_again(&[2, 3]);
    assert_eq!(cluster.member_id(2), id);
    votes_again(&mut cluster, 2);
}

#[test]
fn an_empty_directory_blocks_neither_a_key_nor_the_member_that_replaces_it() {
    let mut cluster = with_data(Settings::quick());
    let id = cluster.member_id(3);
    cluster.member(2).kill();
    replace_directory(cluster.member(3), None);
    cluster.spawn(3);
    cluster.member(3).wait_for_line(IS_EMPTY);
    cluster.member(3).kill();
    cluster.start_again(&[2]);

    let mut removed = cluster.member(3).setup.clone().build();
    cluster.remove(3);
    removed.spawn();
    removed.wait_for_line("add it first with `metastorectl member add`");
    removed.wait_for_end();

    cluster.announce(3, false);
    fs::write(cluster.folder().join("key"), "ab".repeat(32)).expect("write");
    cluster.member(3).add_flag("--encryption-key-file=key").serve();
    assert_ne!(cluster.member_id(3), id);
    votes_again(&mut cluster, 3);
}

#[test]
fn a_first_member_that_has_bootstrapped_again_starts_over_unless_it_has_a_write() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    [2, 3].into_iter().for_each(|number| cluster.add(number, false));
    write_data(&mut cluster);
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).kill());
    replace_directory(cluster.member(1), None);
    cluster.start_again(&[1]);
    put(&cluster, 1, "only here");
    cluster.start_again(&[2, 3]);
    cluster.member(1).wait_for_line("this member stops voting");
    has_data(&cluster, 2);
    cluster.member(1).stop();
    // It fails if the value is gone.
    damage(&cluster.member(1).data_dir().join(LOG), "wal", |log| {
        log.windows(9).position(|it| it == b"only here")
    });

    // The cluster calls it by another id than its flags give it.
    let first_setup = cluster.member(1).setup.clone();
    replace_directory(cluster.member(1), None);
    cluster.remove(1);
    cluster.add(1, false);
    has_data(&cluster, 2);
    replace_directory(cluster.member(1), None);
    cluster.member(1).setup = first_setup;
    cluster.spawn(1);
    cluster.member(1).wait_for_line("the cluster has another id for this member");
    votes_again(&mut cluster, 1);
}

#[test]
fn a_damaged_log_whose_end_is_unknown_is_kept_for_a_salvage() {
    let mut cluster = with_data(Settings::quick());
    let member = cluster.member(3);
    // The second run writes a second segment.
    member.stop();
    member.serve();
    let kept = damage_value(member, "precious");
    damage(&member.data_dir().join(LOG), "wal", |log| {
        log.windows(7).all(|it| it != b"earlier").then_some(20)
    });
    member.spawn();
    votes_again(&mut cluster, 3);
    let mut salvage = Command::new(metastore());
    salvage.args(["repair", "--data-dir"]).arg(kept).arg(cluster.folder().join("saved.db"));
    let output = salvage.output().expect("it runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("saved revision"), "{output:?}");
}

#[test]
fn an_encrypted_log_on_its_own_disk_is_replaced_if_it_is_damaged_but_not_if_it_is_unmounted() {
    let mut cluster = with_data(Settings::quick());
    let [key, wal, unmounted] = ["key", "wal", "unmounted"].map(|name| cluster.folder().join(name));
    fs::write(key, "ab".repeat(32)).expect("write");
    replace_directory(cluster.member(2), None);
    cluster.member(2).add_flag("--encryption-key-file=key").add_flag("--wal-dir=wal").serve();
    write_data(&mut cluster);
    let member = cluster.member(2);
    member.stop();

    fs::rename(&wal, &unmounted).expect("rename");
    member.spawn();
    member.wait_for_line("If --wal-dir is not mounted, mount it");
    member.kill();
    fs::remove_dir_all(&wal).expect("the startup has created it");
    fs::rename(&unmounted, &wal).expect("rename");

    damage(&wal, "wal", |_| Some(replication::wal::segment::HEADER_BYTES + 25));
    member.spawn();
    member.wait_for_line("removed old files");
    assert!(!wal.join(SET_ASIDE).exists() && !member.data_dir().join(SET_ASIDE).exists());
    votes_again(&mut cluster, 2);
}

#[test]
fn old_files_that_are_behind_make_room_for_the_new_log() {
    let Some(disk) = SmallDisk::mount(7 << 20, 0) else { return };
    let data_dirs = [(3, disk.path().join("m3"))].into();
    let mut cluster = with_data(Settings { data_dirs, ..Settings::with_stable_leader() });
    let member = cluster.member(3);
    let old = damage_value(member, "earlier");
    // They count among the old files.
    fs::write(member.data_dir().join(SNAPSHOTS).join("ballast"), vec![1; 2 << 20]).expect("room");
    member.spawn();
    member.wait_for_line("last entry of the log");
    assert!(!old.exists(), "{}", member.log());
    votes_again(&mut cluster, 3);
}

#[test]
fn a_process_without_room_for_a_log_does_not_take_the_vote_of_its_member() {
    let Some(disk) = SmallDisk::mount(64 << 10, 0) else { return };
    let mut cluster = with_data(Settings::quick());
    let member = cluster.member(3);
    member.stop();

    let volume = member.folder().join("unmounted");
    fs::rename(member.data_dir(), &volume).expect("rename");
    std::os::unix::fs::symlink(disk.path(), member.data_dir()).expect("link");
    member.spawn();
    member.wait_for_line("it cannot begin a new log");
    member.kill();
    fs::remove_file(member.data_dir()).expect("unlink");
    fs::rename(&volume, member.data_dir()).expect("rename");

    cluster.member(2).kill();
    cluster.start_again(&[3]);
    has_data(&cluster, 3);
}

#[test]
fn files_that_are_set_aside_keep_the_recorded_end_of_their_log() {
    let mut cluster = with_data(Settings::with_syncs());
    let member = cluster.member(3);
    member.stop();

    let files = fs::read_dir(member.data_dir().join(LOG)).expect("the log");
    let files = files.map(|file| file.expect("a file").path());
    let newest = files.filter(|file| file.extension().is_some_and(|it| it == "wal")).max();
    let file = fs::File::options().write(true).open(newest.expect("a segment")).expect("open");
    file.set_len(1000).expect("shorten");
    member.serve();

    let mut check = Command::new(metastore());
    check.args(["check", "--data-dir"]).arg(member.data_dir().join(SET_ASIDE));
    let output = check.output().expect("it runs");
    assert!(String::from_utf8_lossy(&output.stderr).contains("the log is cut off"), "{output:?}");
}

#[test]
fn a_member_with_a_damaged_state_and_a_sound_log_is_part_of_the_quorum_that_repairs_it() {
    let filler: &str = "x".repeat(256 << 10).leak();
    let memory = (3, SNAPSHOTS, "snap");
    let rocksdb = cfg!(feature = "rocksdb").then_some((2, testkit::files::ROCKSDB, "sst"));
    for (number, folder, extension) in [memory].into_iter().chain(rocksdb) {
        let mut settings = Settings::with_stable_leader();
        settings.flags.push("--follower-log-bytes=0");
        let mut cluster = with_data(settings);
        // A leader gets no snapshot from another member.
        cluster.move_leader(number);
        let data_dir = cluster.member(number).data_dir();
        let has_first_entries =
            || (1..=2).any(|it| data_dir.join(LOG).join(format!("{it:016x}.wal")).exists());
        while has_first_entries() {
            put(&cluster, number, filler);
        }
        cluster.member(number).stop();
        damage(&data_dir.join(folder), extension, |file| {
            Some(if extension == "sst" { file.len() - 1 } else { file.len() / 2 })
        });
        put(&cluster, 1, "precious");
        cluster.member(1).kill();
        cluster.start_again(&[number]);
        has_data(&cluster, number);
        assert!(cluster.member(number).log().contains("because its data was damaged"));
    }
}

#[test]
fn a_member_with_a_damaged_state_is_not_repaired_into_another_history() {
    let filler: &str = "x".repeat(256 << 10).leak();
    let mut settings = Settings::quick();
    settings.flags.push("--follower-log-bytes=0");
    let mut cluster = with_data(settings);
    let data_dir = cluster.member(3).data_dir();
    while (1..=2).any(|it| data_dir.join(LOG).join(format!("{it:016x}.wal")).exists()) {
        put(&cluster, 3, filler);
    }
    // Both histories begin with an election, so their terms usually have the same number.
    FOUNDERS.into_iter().for_each(|number| cluster.member(number).kill());
    let copies = [1, 2].map(|number| (number, copy_of(cluster.member(number))));
    cluster.start_again(&FOUNDERS);
    put(&cluster, 3, "only here");
    copies.iter().for_each(|(number, copy)| replace_directory(cluster.member(*number), Some(copy)));
    cluster.member(3).stop();
    cluster.start_again(&[1, 2]);
    (0..40).for_each(|_| put(&cluster, 1, "other"));
    damage(&data_dir.join(SNAPSHOTS), "snap", |file| Some(file.len() / 2));
    cluster.spawn(3);
    cluster.member(3).wait_for_line("has another history");
}

#[test]
fn a_member_that_is_alone_serves_although_the_id_of_its_directory_is_damaged() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    put(&cluster, 1, "precious");
    let member = cluster.member(1);
    member.stop();
    fs::write(member.data_dir().join(HOME).join("DIRECTORY"), "damage").expect("write");
    member.serve();
    has_data(&cluster, 1);
}
