//! Which directories a member accepts as its data directory, and the error texts for the others.

use std::error::Error;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use state::{ClusterId, FormatLevel, LogIndex, MemberId};
use storage::data_dir::{DataDir, DataDirError, Location, Stamp};
use storage::encryption::MasterKeys;
use storage::etcd::EtcdDir;
use storage::files::FileError;

const HOME: &str = "member/snap/db";
const MANIFEST: &str = "member/snap/db/MANIFEST";

fn stamp() -> Stamp {
    Stamp::new("memory", ClusterId(0xc1), MemberId(0xa1))
}

fn open(path: &Path) -> Result<DataDir, DataDirError> {
    DataDir::open(path, &stamp())
}

fn refusal(path: &Path) -> String {
    open(path).expect_err("it is refused").to_string()
}

fn names(path: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(path)
        .expect("list")
        .map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned())
        .collect();
    names.sort_unstable();
    names
}

#[test]
fn a_new_directory_has_mode_700_and_opens_again() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let path = folder.path().join("deep/down/data");
    assert_eq!(DataDir::stamp_of(&path).expect("stamp"), None);
    let data_dir = open(&path).expect("create");
    assert_eq!(names(&path), ["member"]);
    assert_eq!(names(&path.join(HOME)), ["LOCK", "MANIFEST", "snap"]);
    assert_eq!(data_dir.log(), path.join("member/wal"));
    assert_eq!(data_dir.snapshots(), path.join(HOME).join("snap"));
    assert_eq!(fs::metadata(&path).expect("metadata").permissions().mode() & 0o777, 0o700);
    drop(data_dir);
    assert_eq!(DataDir::stamp_of(&path).expect("stamp"), Some(stamp()));
    assert_eq!(open(&path).expect("open again").stamp(), &stamp());
}

#[test]
fn the_manifest_is_json() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let text = fs::read_to_string(folder.path().join(MANIFEST)).expect("read");
    let expected = r#"{
  "magic": "metastore data directory",
  "format": 1,
  "engine": "memory",
  "cluster": "00000000000000c1",
  "member": "00000000000000a1"
}
"#;
    assert_eq!(text, expected);
}

#[test]
fn a_crash_after_any_step_of_creation_leaves_a_directory_that_opens() {
    type Step = fn(&Path);
    let steps: [Step; 5] = [
        |path| fs::create_dir_all(path.join(HOME)).expect("folder"),
        |path| fs::write(path.join(HOME).join("LOCK"), "").expect("lock"),
        |path| fs::create_dir(path.join("member/wal")).expect("log"),
        |path| fs::create_dir(path.join(HOME).join("snap")).expect("snap"),
        |path| fs::write(path.join(HOME).join("MANIFEST.tmp"), "{\"mag").expect("manifest"),
    ];
    for done in 0..=steps.len() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("data");
        steps[..done].iter().for_each(|step| step(&path));
        assert_eq!(DataDir::stamp_of(&path).expect("stamp"), None, "after {done} steps");
        drop(open(&path).expect("create what is missing"));
        assert_eq!(names(&path.join(HOME)), ["LOCK", "MANIFEST", "snap"], "after {done} steps");
    }
    // A power cut may keep the manifest and lose the folders.
    let folder = tempfile::tempdir().expect("temporary folder");
    let data_dir = open(folder.path()).expect("create");
    let folders = [data_dir.log(), data_dir.snapshots()];
    drop(data_dir);
    folders.iter().try_for_each(fs::remove_dir).expect("remove");
    drop(open(folder.path()).expect("open"));
    assert!(folders.iter().all(|folder| folder.is_dir()));
}

/// Creates empty files.
fn touch(path: &Path, files: &[&str]) {
    for file in files.iter().map(|file| path.join(file)) {
        fs::create_dir_all(file.parent().expect("a parent")).expect("folder");
        fs::write(file, "").expect("file");
    }
}

#[test]
fn data_that_a_new_member_would_hide_is_refused_and_not_changed() {
    const LOG_OF_ETCD: &str = "member/wal/0000000000000000-0000000000000000.wal";
    for (files, expected) in [
        (&["member/snap/db", LOG_OF_ETCD][..], "has the files of etcd"),
        (&[LOG_OF_ETCD], "is a log of etcd, but its database"),
        (&["member/wal/0000000000000001.wal"], "member/wal but no MANIFEST"),
        (&["member/snap/db/rocksdb/CURRENT"], "db/rocksdb but no MANIFEST"),
        (&["log/0000000000000001.wal"], "log but no MANIFEST"),
        (&["BORN"], "BORN but no MANIFEST"),
        (&["LOCK", "restoring/MANIFEST"], "a restore that was interrupted"),
        (&["MANIFEST", "BORN"], "read the manifest"),
        (&["MANIFEST", "BORN", "member/snap/db"], "an earlier release at its top"),
        (&[MANIFEST, LOG_OF_ETCD], "is a file of etcd among the data"),
        (&[MANIFEST, LOG_OF_ETCD], "a mirror that began under etcd"),
    ] {
        let folder = tempfile::tempdir().expect("temporary folder");
        touch(folder.path(), files);
        let before = names(folder.path());
        let error = DataDir::stamp_of(folder.path()).expect_err("it is refused").to_string();
        assert!(error.contains(expected), "{files:?}: {error}");
        assert_eq!(names(folder.path()), before);
        assert_eq!(refusal(folder.path()), error);
    }
}

#[test]
fn a_flat_directory_moves_into_member_only_after_its_level_has_risen() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let path = folder.path();
    drop(open(path).expect("create"));
    fs::rename(path.join(MANIFEST), path.join("MANIFEST")).expect("move the manifest");
    fs::remove_dir_all(path.join("member")).expect("remove the rest");

    let flat = open(path).expect("open");
    assert_eq!((flat.log(), flat.flight()), (path.join("log"), path.join("flight")));
    touch(path, &["log/0000000000000001.wal", "flight/a", "FORCED", "rocksdb-notes"]);
    drop(flat);
    DataDir::relocate(path).expect("nothing to do");
    let flat = open(path).expect("open");
    assert!(!path.join("member").exists());
    flat.raise_level(FormatLevel(2)).expect("write");
    assert!(matches!(DataDir::relocate(path), Err(DataDirError::InUse { .. })));
    drop(flat);
    let moved = open(path).expect("open");
    assert_eq!(names(path), ["member", "rocksdb-notes"]);
    assert_eq!(names(&moved.log()), ["0000000000000001.wal"]);
    assert_eq!(names(&moved.flight()), ["a"]);
    assert!(moved.marks().was_forced());
    assert!(matches!(open(path), Err(DataDirError::InUse { .. })));
}

#[test]
fn a_disk_that_is_too_small_for_a_takeover_is_named() {
    let folder = tempfile::tempdir().expect("temporary folder");
    touch(folder.path(), &["member/snap/db", "member/wal/0.tmp"]);
    let etcd = EtcdDir(Location::new(folder.path()));
    etcd.check_room(1, 1).expect("there is room");
    let error = etcd.check_room(1 << 60, 1).expect_err("no disk is so large").to_string();
    assert!(
        error.contains("member/snap, and ") && error.ends_with("Nothing was changed"),
        "{error}"
    );
}

#[test]
fn a_newer_format_is_refused_even_if_other_fields_differ() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let manifest = r#"{"magic": "metastore data directory", "format": 4, "engines": []}"#;
    fs::write(folder.path().join(MANIFEST), manifest).expect("write");
    let text = format!(
        "data directory {} has format 4, and this version reads formats up to 3: \
         use the version that wrote it or a newer one",
        folder.path().join(HOME).display()
    );
    assert_eq!(refusal(folder.path()), text);
    assert_eq!(fs::read_to_string(folder.path().join(MANIFEST)).expect("read"), manifest);
}

#[test]
fn a_directory_of_another_engine_cluster_or_member_is_refused() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let path = folder.path().display();
    let cases = [
        (
            Stamp { engine: "rocksdb".to_owned(), ..stamp() },
            format!(
                "data directory {path} was created with engine \"memory\", not \"rocksdb\": \
                 start with engine \"memory\" or use an empty directory"
            ),
        ),
        (
            Stamp { cluster: ClusterId(0xc2), ..stamp() },
            format!("data directory {path} belongs to cluster c1, not to cluster c2"),
        ),
        (
            Stamp { member: MemberId(0xa2), ..stamp() },
            format!("data directory {path} belongs to member a1, not to member a2"),
        ),
    ];
    for (wanted, text) in cases {
        let error = DataDir::open(folder.path(), &wanted).expect_err("it is refused");
        assert_eq!(error.to_string(), text);
    }
    drop(open(folder.path()).expect("the right member still opens it"));
}

#[test]
fn a_damaged_manifest_is_refused_with_its_cause() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let good = fs::read_to_string(folder.path().join(MANIFEST)).expect("read");
    let cases = [
        (good[..good.len() / 2].to_owned(), "parse it as JSON"),
        (String::new(), "parse it as JSON"),
        ("\0".repeat(200), "parse it as JSON"),
        (
            good.replace("metastore", "other"),
            "its magic is \"other data directory\", not \"metastore data directory\"",
        ),
        (
            good.replace("\"format\": 1", "\"format\": 0"),
            "its format is 0, which no version writes",
        ),
        (
            good.replace("00000000000000c1", "c1"),
            "its cluster is \"c1\", not 16 hexadecimal digits",
        ),
        (
            good.replace("00000000000000a1", "+0000000000000a1"),
            "its member is \"+0000000000000a1\", not 16 hexadecimal digits",
        ),
    ];
    for (text, cause) in cases {
        fs::write(folder.path().join(MANIFEST), &text).expect("write");
        let error = open(folder.path()).expect_err("it is refused");
        let expected =
            format!("read the manifest of data directory {}", folder.path().join(HOME).display());
        assert_eq!(error.to_string(), expected);
        let source = std::error::Error::source(&error).expect("a cause");
        assert_eq!(source.to_string(), cause, "{text}");
    }
}

#[test]
fn a_new_folder_of_rocksdb_replaces_the_old_one_when_it_is_complete() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let data_dir = open(folder.path()).expect("create");
    let old = data_dir.rocksdb().expect("list");
    fs::create_dir(&old).expect("folder");

    let interrupted =
        data_dir.new_rocksdb(LogIndex(8), |unfinished| -> Result<(), Box<dyn Error>> {
            fs::create_dir(unfinished).expect("folder");
            Err("the disk is full".into())
        });
    interrupted.expect_err("it was not filled");
    assert_eq!(data_dir.rocksdb().expect("list"), old, "the old one is still in use");

    for index in [8, 0x10_0000] {
        let new = data_dir.new_rocksdb(LogIndex(index), |unfinished| {
            assert!(!unfinished.exists(), "nothing of an earlier attempt is left");
            fs::create_dir(unfinished).expect("folder");
            Ok::<_, FileError>(())
        });
        assert_eq!(data_dir.rocksdb().expect("list"), new.expect("renamed"));
        assert!(old.exists(), "it may still be read");
    }

    fs::create_dir(folder.path().join(HOME).join("rocksdb-0000000000000009.tmp")).expect("folder");
    data_dir.remove_old_rocksdb().expect("remove");
    let kept = names(&folder.path().join(HOME));
    assert_eq!(kept, ["LOCK", "MANIFEST", "rocksdb-0000000000100000", "snap"]);
}

#[test]
fn the_log_can_be_in_a_folder_outside() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let [path, outside, other] =
        ["data", "disk2/log", "disk3"].map(|name| folder.path().join(name));
    const SEGMENT: &str = "0000000000000001.wal";
    let open_with = |path: &Path, log: &Path| {
        DataDir::open_at(Location { path, log_folder: Some(log) }, &stamp(), None)
    };
    for _ in 0..2 {
        let data_dir = open_with(&path, &outside).expect("the same folder each time");
        fs::write(data_dir.log().join(SEGMENT), "").expect("write to the log");
    }
    assert_eq!(names(&outside), [SEGMENT]);
    drop(open(&path).expect("the link says where it is"));
    let refused = open_with(&path, &other).expect_err("the log is elsewhere").to_string();
    assert!(refused.starts_with("the log of this member is in /"), "{refused}");
    let refused = open_with(&folder.path().join("data2"), &outside);
    assert!(matches!(refused, Err(DataDirError::OtherLog { .. })), "{refused:?}");

    // What the message says: the files are moved.
    fs::remove_dir(&other).expect("it was created");
    fs::rename(&outside, &other).expect("move the log");
    drop(open_with(&path, &other).expect("it is there now"));
    assert_eq!(names(&open(&path).expect("open").log()), [SEGMENT]);

    // The flag may name the default.
    let path = folder.path().join("data3");
    drop(open_with(&path, &path.join("member/wal")).expect("create"));
    assert_eq!(names(&path.join(HOME)), ["LOCK", "MANIFEST", "snap"]);
}

#[test]
fn a_directory_that_cannot_be_read_does_not_count_as_empty() {
    let folder = tempfile::tempdir().expect("temporary folder");
    // Permissions do not stop root, but a link to itself stops everybody.
    std::os::unix::fs::symlink("member", folder.path().join("member")).expect("a link");
    let error = DataDir::stamp_of(folder.path()).expect_err("it may have a member");
    assert_eq!(error.to_string(), format!("read the data directory {}", folder.path().display()));
}

#[test]
fn the_format_level_only_rises_and_survives_a_new_key() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let key = |byte: &str| MasterKeys::parse(&byte.repeat(32)).expect("a key");
    let manifest = || fs::read_to_string(folder.path().join(MANIFEST)).expect("it exists");
    let data_dir = DataDir::open_with(folder.path(), &stamp(), Some(&key("01"))).expect("create");
    data_dir.raise_level(FormatLevel::FIRST).expect("nothing to do");
    assert!(manifest().contains("\"format\": 2") && !manifest().contains("level"));
    data_dir.raise_level(FormatLevel(2)).expect("write");
    data_dir.raise_level(FormatLevel::FIRST).expect("nothing to do");
    assert!(data_dir.rotate(&key("02")).expect("write"));
    drop(data_dir);
    DataDir::open_with(folder.path(), &stamp(), Some(&key("02"))).expect("the new key opens it");
    assert!(manifest().contains("\"format\": 3") && manifest().contains("\"level\": 2"));

    fs::write(folder.path().join(MANIFEST), manifest().replace("\"level\": 2", "\"level\": 99"))
        .expect("write");
    let error = open(folder.path()).expect_err("a newer version has written it");
    let cause = error.source().expect("it says why").to_string();
    assert!(cause.starts_with("format level 99 is active, and this version reads"), "{cause}");
}
