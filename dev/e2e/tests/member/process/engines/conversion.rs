//! Members that change their engine, because of a flag or of the size of their data.

use std::fs;
use std::path::Path;
use std::process::Command;

use e2e::small_disk::SmallDisk;
use testkit::files::{HOME, MANIFEST, SNAPSHOTS};
use testkit::{Member, Setup};

use super::{FLAGS, LARGE_MB, LOW_LIMIT, TOO_LARGE, fill, refused};
use crate::process::keyspaces::ok;
use crate::process::offline::offline;
use crate::process::outvoted::ENCRYPTION;

const SAVE_OFTEN: &str = "--snapshot-log-bytes=1048576";
const TAKES_ROCKSDB: &str = "takes the engine rocksdb";
const CONVERTED: &str = "converted the data";

/// The manifest names this engine, and the other one has left no files.
#[track_caller]
fn assert_engine(member: &Member, engine: &str) {
    let manifest = fs::read_to_string(member.data_dir().join(MANIFEST)).expect("a manifest");
    assert!(manifest.contains(engine), "{manifest}\n{}", member.log());
    let (folder, part) = if engine == "memory" { (HOME, "rocksdb") } else { (SNAPSHOTS, ".snap") };
    for entry in fs::read_dir(member.data_dir().join(folder)).expect("a directory") {
        let name = entry.expect("an entry").file_name();
        assert!(!name.to_string_lossy().contains(part), "{name:?} is left");
    }
}

fn hash(member: &Member, keyspace: &str) -> String {
    ok(member, keyspace, "endpoint hashkv").replace(&member.client.to_string(), "")
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").args([from, to]).status().expect("cp").success());
}

#[test]
fn an_encrypted_member_with_a_tenant_is_converted_and_keeps_its_engine() {
    let flags = [FLAGS[0], FLAGS[1], SAVE_OFTEN, ENCRYPTION, "--wal-dir=log"];
    let mut member = Member::start(&flags);
    ok(&member, "default", "keyspace create a");
    for (flag, engine) in
        [("rocksdb", "rocksdb"), ("auto", "rocksdb"), ("memory", "memory"), ("rocksdb", "rocksdb")]
    {
        fill(&member, 1);
        ok(&member, "a", &format!("put {flag} 1"));
        let before = ["default", "a"].map(|keyspace| hash(&member, keyspace));
        member.kill();
        member.set_flags(&flags).add_flag(format!("--engine={flag}")).serve();
        assert_eq!(["default", "a"].map(|keyspace| hash(&member, keyspace)), before);
        assert_engine(&member, engine);
    }
}

/// Around the change of the manifest, the directory has the files of both engines, and perhaps unfinished ones.
#[test]
fn an_interrupted_conversion_continues_with_either_engine() {
    let mut member = Member::start(&[FLAGS[0], FLAGS[1], SAVE_OFTEN]);
    fill(&member, 2);
    member.wait_for_line("saved snapshot");
    let before = hash(&member, "default");
    member.stop();
    let (data, both) = (member.data_dir(), member.folder().join("both"));
    copy(&data, &both);
    member.set_flags(&FLAGS).add_flag("--engine=rocksdb").serve();
    assert!(member.log().contains(CONVERTED));
    member.kill();
    copy(&data, &both);
    fs::create_dir(both.join(HOME).join("rocksdb-00000000000000ff.tmp")).expect("it is new");
    let manifest = fs::read_to_string(both.join(MANIFEST)).expect("a manifest");
    for recorded in ["memory", "rocksdb"] {
        for wanted in ["memory", "rocksdb"] {
            fs::remove_dir_all(&data).expect("remove it");
            copy(&both, &data);
            fs::write(data.join(MANIFEST), manifest.replace("rocksdb", recorded)).expect("write");
            member.set_flags(&FLAGS).add_flag(format!("--engine={wanted}")).serve();
            assert_eq!(hash(&member, "default"), before, "{recorded} to {wanted}");
            assert_engine(&member, wanted);
            member.kill();
        }
    }
}

#[test]
fn a_log_that_does_not_fit_the_memory_is_replayed_by_rocksdb() {
    let mut member = Member::start(&FLAGS);
    fill(&member, LARGE_MB);
    let before = hash(&member, "default");
    member.kill();
    member.add_flag(LOW_LIMIT).serve();
    assert!(member.log().contains(TAKES_ROCKSDB));
    assert_eq!(hash(&member, "default"), before);
    member.kill();
    assert!(refused(member.add_flag("--engine=memory")).contains(TOO_LARGE));
    assert_engine(&member, "rocksdb");
}

/// Returns a cluster whose last member has caught up with more data than its limit, and the hash of that data.
fn catch_up(flags: &[&str]) -> (Vec<Member>, String) {
    let mut members = Setup::new().flags([&FLAGS, flags].concat()).start_cluster(3);
    members[2].stop();
    fill(&members[0], LARGE_MB);
    let expected = hash(&members[0], "default");
    let third = members[2].add_flag(LOW_LIMIT);
    third.serve();
    assert!(third.log().contains(CONVERTED));
    assert_eq!(hash(third, "default"), expected);
    (members, expected)
}

#[test]
fn a_member_takes_rocksdb_for_a_snapshot_that_does_not_fit() {
    let small_log = [SAVE_OFTEN, "--follower-log-bytes=1048576", "--log-segment-bytes=1048576"];
    assert_engine(&catch_up(&small_log).0[2], "rocksdb");
}

#[test]
fn a_member_takes_rocksdb_for_the_entries_or_the_report_of_its_cluster() {
    let (mut members, expected) = catch_up(&[]);
    let third = &mut members[2];
    third.stop();
    fs::remove_dir_all(third.data_dir()).expect("remove it");
    assert!(refused(third.add_flag("--engine=memory")).contains(TOO_LARGE));
    assert!(!third.data_dir().join("member").exists());
    third.add_flag("--engine=auto").serve();
    assert!(third.log().contains(TAKES_ROCKSDB) && !third.log().contains(CONVERTED));
    assert_eq!(hash(third, "default"), expected);
}

#[test]
fn a_conversion_without_disk_space_does_not_keep_a_member_from_starting() {
    let Some(disk) = SmallDisk::mount(64 << 20, 0) else { return };
    let data_dir = format!("--data-dir={}", disk.path().join("data").display());
    let buffer = "--rocksdb-write-buffer-bytes=33554432";
    let mut member = Member::start(&[FLAGS[0], FLAGS[1], buffer, &data_dir]);
    fill(&member, LARGE_MB);
    let before = hash(&member, "default");
    member.kill();
    disk.fill();
    assert!(refused(member.add_flag("--engine=rocksdb")).contains("of free disk space"));
    member.add_flag("--engine=auto").add_flag("--max-memory-bytes=12000000").serve();
    assert!(member.log().contains("keeping the engine memory"));
    assert_eq!(hash(&member, "default"), before);

    // The volume is smaller than three of the configured write buffers.
    member.kill();
    disk.remove_other_file();
    member.set_flags(&[FLAGS[0], FLAGS[1], buffer, &data_dir, "--engine=rocksdb"]).serve();
    assert_eq!(hash(&member, "default"), before);
}

#[test]
fn received_files_of_rocksdb_are_installed_before_the_memory_engine_takes_over() {
    let mut member = Member::start(&FLAGS);
    ok(&member, "default", "put a 1");
    ok(&member, "default", "snapshot save saved.db");
    member.stop();
    let data = member.data_dir();
    fs::remove_dir_all(&data).expect("remove it");
    // The log of a restored member names a snapshot, and its startup makes files of RocksDB of that.
    let restore = "snapshot restore saved.db --engine=rocksdb --data-dir data";
    assert_eq!(offline(&member, restore).0, Some(0));
    member.serve();
    member.kill();
    let received = data.join(SNAPSHOTS).join("0000000000000001-0000000000000001.snap.received");
    fs::rename(data.join(HOME).join("rocksdb-0000000000000001"), received).expect("move them");
    member.add_flag("--engine=memory").serve();
    assert_eq!(ok(&member, "default", "get a"), "a\n1\n");
    assert_engine(&member, "memory");
}

#[test]
fn a_start_without_the_snapshot_that_the_log_names_keeps_the_engine() {
    let mut member = Member::start(&FLAGS);
    ok(&member, "default", "put a 1");
    ok(&member, "default", "snapshot save saved.db");
    member.stop();

    let data = member.data_dir();
    fs::remove_dir_all(&data).expect("remove it");
    let restore = "snapshot restore saved.db --engine=memory --data-dir data";
    assert_eq!(offline(&member, restore).0, Some(0));

    let file = data.join(SNAPSHOTS).join("0000000000000001-0000000000000001.snap");
    let late = member.folder().join("late");
    fs::rename(&file, &late).expect("move it away");
    member.add_flag("--engine=rocksdb").try_serve().expect_err("it lacks its data");

    fs::rename(late, file).expect("move it back");
    member.set_flags(&FLAGS).serve();
    assert_eq!(ok(&member, "default", "get a"), "a\n1\n");
    assert_engine(&member, "memory");
}
