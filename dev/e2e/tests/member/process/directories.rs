//! The data directory is the user's, and scripts treat `member/` as they treat etcd's.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use e2e::shell;
use metastore_proto::etcdserverpb as pb;
use testkit::client::put;
use testkit::{Member, Setup, block_on};

fn member(flags: &[&str]) -> Member {
    Setup::new().flags(["--log-segment-bytes=1048576"]).flags(flags).build()
}

/// Starts the member, replaces the value of a key, stops it, and returns the earlier value.
fn exchange(member: &mut Member, value: &str) -> Option<String> {
    member.serve();
    let request = pb::PutRequest { prev_kv: true, ..put("key", value) };
    let response = block_on(async { member.kv().await.put(request).await }).expect("put");
    member.stop();
    response.into_inner().prev_kv.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

#[test]
fn files_of_the_user_are_left_alone() {
    const FILES: [&str; 7] =
        ["config", ".hidden", "MANIFEST", "LOCK", "log/etcd.log", "snap/daily.db", "rocksdb.tmp/a"];
    let mut member = member(&["--wal-dir=data/wal"]);
    let folders = [member.data_dir(), member.data_dir().join("wal")];
    for folder in &folders {
        fs::create_dir_all(folder.join("lost+found")).expect("a directory");
        for file in FILES.map(|name| folder.join(name)) {
            fs::create_dir_all(file.parent().expect("a parent")).expect("a directory");
            fs::write(file, "the user's").expect("a file");
        }
        UnixListener::bind(folder.join("socket")).expect("a socket");
        symlink("nowhere", folder.join("link")).expect("a link");
    }
    assert_eq!(exchange(&mut member, "1"), None);
    assert_eq!(exchange(&mut member, "2").as_deref(), Some("1"));
    for file in folders.iter().flat_map(|folder| FILES.map(|name| folder.join(name))) {
        assert_eq!(fs::read_to_string(file).expect("it is still there"), "the user's");
    }
}

#[test]
fn scripts_that_copy_move_and_remove_the_member_get_what_they_expect() {
    let mut member = member(&[]);
    exchange(&mut member, "saved");
    let names = fs::read_dir(member.data_dir()).expect("a directory");
    assert_eq!(
        names.map(|entry| entry.expect("a name").file_name()).collect::<Vec<_>>(),
        ["member"]
    );
    for (script, expected) in [
        ("cp -r data/member saved", Some("saved")),
        ("mv data/member moved", None),
        ("rm -r data/member; cp -r saved data/member", Some("saved")),
        ("rm -r data/member/snap data/member/wal", None),
        ("rm -r data/member/*; mv moved/* data/member", Some("later")),
    ] {
        shell(member.folder(), script);
        assert_eq!(exchange(&mut member, "later").as_deref(), expected, "{script}");
    }
}

#[test]
fn a_copy_of_both_directories_uses_its_own_log() {
    let mut member = member(&["--wal-dir=data/wal"]);
    exchange(&mut member, "1");
    shell(member.folder(), "cp -a data copy");
    let mut copy = member.setup.clone().data_dir("copy").build();
    let error = copy.set_flags(&[]).try_serve().expect_err("its link leads to the original");
    assert!(error.log.contains("is a copy of"), "{error}");
    member.serve();
    let error = copy.set_flags(&["--wal-dir=data/wal"]).try_serve().expect_err("the log is locked");
    assert!(error.log.contains("data/wal is in use"), "{error}");
    member.stop();
    copy.set_flags(&["--wal-dir=copy/wal", "--log-segment-bytes=1048576"]);
    assert_eq!(exchange(&mut copy, "copy").as_deref(), Some("1"));
    assert_eq!(exchange(&mut member, "2").as_deref(), Some("1"));
}

#[test]
fn the_log_can_move_back_into_the_data_directory() {
    let mut member = member(&["--wal-dir=outside"]);
    exchange(&mut member, "1");
    shell(member.folder(), "mv outside data/member/wal");
    member.setup.flags.pop();
    assert_eq!(exchange(&mut member, "2").as_deref(), Some("1"));
}

#[test]
fn a_log_in_both_places_is_an_error_until_one_is_moved_away() {
    let mut member = member(&["--wal-dir=outside"]);
    exchange(&mut member, "1");
    shell(member.folder(), "cp -a outside data/member/wal");
    assert_eq!(exchange(&mut member, "2").as_deref(), Some("1"), "the flag decides");

    member.setup.flags.pop();
    let error = member.try_serve().expect_err("it would write to the disk that is given up");
    assert!(error.log.contains("has two logs"), "{error}");

    shell(member.folder(), "mv data/member/wal old; mkdir data/member/wal");
    shell(member.folder(), "mv outside/*.wal data/member/wal");
    assert_eq!(exchange(&mut member, "3").as_deref(), Some("2"));
    shell(member.folder(), "rm -r outside");
    assert_eq!(exchange(&mut member, "4").as_deref(), Some("3"));
}

/// `systemd-tmpfiles` skips a directory that it cannot lock.
#[test]
fn the_directories_of_a_running_member_are_locked() {
    for wal_dir in ["outside", "data"] {
        let mut member = member(&[&format!("--wal-dir={wal_dir}")]);
        let folders = ["data", "data/member", wal_dir].map(|name| member.folder().join(name));
        let is_locked = |path| fs::File::open(path).expect("a directory").try_lock().is_err();

        member.serve();
        assert_eq!(folders.each_ref().map(is_locked), [true; 3], "{wal_dir}");
        member.stop();
    }
}

#[test]
fn a_backup_that_is_unpacked_over_newer_files_is_an_error() {
    let mut member = member(&[]);
    exchange(&mut member, "saved");
    shell(member.folder(), "tar cf backup.tar data");
    exchange(&mut member, "newer");
    shell(member.folder(), "tar xf backup.tar");
    let error = member.try_serve().expect_err("it would serve the newer value");
    assert!(error.log.contains("written over its newer files"), "{error}");
    shell(member.folder(), "rm -r data/member; tar xf backup.tar");
    assert_eq!(exchange(&mut member, "later").as_deref(), Some("saved"));
}
