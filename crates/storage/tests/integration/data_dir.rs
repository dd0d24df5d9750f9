//! Which directories a member accepts as its data directory, and the error texts for the others.

use std::error::Error;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use state::{ClusterId, FormatLevel, LogIndex, MemberId};
use storage::data_dir::{DataDir, DataDirError, Stamp};
use storage::encryption::MasterKeys;
use storage::files::FileError;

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
    assert_eq!(names(&path), ["LOCK", "MANIFEST", "log", "snap"]);
    assert_eq!(data_dir.log(), path.join("log"));
    assert_eq!(data_dir.snapshots(), path.join("snap"));
    assert_eq!(fs::metadata(&path).expect("metadata").permissions().mode() & 0o777, 0o700);
    drop(data_dir);
    assert_eq!(DataDir::stamp_of(&path).expect("stamp"), Some(stamp()));
    assert_eq!(open(&path).expect("open again").stamp(), &stamp());
}

#[test]
fn the_manifest_is_json() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let text = fs::read_to_string(folder.path().join("MANIFEST")).expect("read");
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
        |path| fs::create_dir_all(path).expect("folder"),
        |path| fs::write(path.join("LOCK"), "").expect("lock"),
        |path| fs::create_dir(path.join("log")).expect("log"),
        |path| fs::create_dir(path.join("snap")).expect("snap"),
        |path| fs::write(path.join("MANIFEST.tmp"), "{\"mag").expect("manifest"),
    ];
    for done in 0..=steps.len() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("data");
        steps[..done].iter().for_each(|step| step(&path));
        assert_eq!(DataDir::stamp_of(&path).expect("stamp"), None, "after {done} steps");
        drop(open(&path).expect("create what is missing"));
        assert_eq!(names(&path), ["LOCK", "MANIFEST", "log", "snap"], "after {done} steps");
    }
    // A power cut may keep the manifest and lose the folders.
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    fs::remove_dir(folder.path().join("log")).expect("remove");
    fs::remove_dir(folder.path().join("snap")).expect("remove");
    drop(open(folder.path()).expect("open"));
    assert_eq!(names(folder.path()), ["LOCK", "MANIFEST", "log", "snap"]);
}

#[test]
fn a_directory_with_only_lost_and_found_is_accepted() {
    let folder = tempfile::tempdir().expect("temporary folder");
    fs::create_dir(folder.path().join("lost+found")).expect("folder");
    drop(open(folder.path()).expect("create"));
}

#[test]
fn a_directory_with_other_files_is_refused_and_not_changed() {
    let folder = tempfile::tempdir().expect("temporary folder");
    fs::write(folder.path().join("thesis.tex"), "").expect("file");
    let path = folder.path().display();
    let text = format!(
        "data directory {path} contains \"thesis.tex\", which is not a file of MetaStore: \
         use an empty or a new directory"
    );
    assert_eq!(refusal(folder.path()), text);
    assert_eq!(names(folder.path()), ["thesis.tex"]);
}

#[test]
fn a_data_directory_of_etcd_is_refused() {
    let folder = tempfile::tempdir().expect("temporary folder");
    fs::create_dir_all(folder.path().join("member/wal")).expect("folder");
    let text = format!(
        "data directory {0} belongs to etcd (its database cannot be read): stop etcd, and start with \
         --adopt-etcd-data {0} and another --data-dir, which gets a copy of the data",
        folder.path().display()
    );
    assert_eq!(refusal(folder.path()), text);
    assert_eq!(names(folder.path()), ["member"]);
}

#[test]
fn data_without_a_manifest_is_refused() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let data_dir = open(folder.path()).expect("create");
    fs::write(data_dir.log().join("0000000000000001.wal"), "").expect("segment");
    drop(data_dir);
    fs::remove_file(folder.path().join("MANIFEST")).expect("remove");
    let text = format!(
        "data directory {} contains data in log/ but no MANIFEST: \
         restore the MANIFEST or use an empty directory",
        folder.path().display()
    );
    assert_eq!(refusal(folder.path()), text);
}

#[test]
fn a_newer_format_is_refused_even_if_other_fields_differ() {
    let folder = tempfile::tempdir().expect("temporary folder");
    drop(open(folder.path()).expect("create"));
    let manifest = r#"{"magic": "metastore data directory", "format": 4, "engines": []}"#;
    fs::write(folder.path().join("MANIFEST"), manifest).expect("write");
    let text = format!(
        "data directory {} has format 4, and this version reads formats up to 3: \
         use the version that wrote it or a newer one",
        folder.path().display()
    );
    assert_eq!(refusal(folder.path()), text);
    assert_eq!(fs::read_to_string(folder.path().join("MANIFEST")).expect("read"), manifest);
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
    let good = fs::read_to_string(folder.path().join("MANIFEST")).expect("read");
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
        fs::write(folder.path().join("MANIFEST"), &text).expect("write");
        let error = open(folder.path()).expect_err("it is refused");
        let expected = format!("read the manifest of data directory {}", folder.path().display());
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

    fs::create_dir(folder.path().join("rocksdb-0000000000000009.tmp")).expect("folder");
    data_dir.remove_old_rocksdb().expect("remove");
    let kept = names(folder.path());
    assert_eq!(kept, ["LOCK", "MANIFEST", "log", "rocksdb-0000000000100000", "snap"]);
}

#[test]
fn the_log_can_be_in_a_folder_outside() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let [path, outside, other] =
        ["data", "disk2/log", "disk3"].map(|name| folder.path().join(name));
    for _ in 0..2 {
        DataDir::place_log(&path, &outside).expect("the same folder each time");
        let data_dir = open(&path).expect("open");
        fs::write(data_dir.log().join("segment"), "").expect("write to the log");
    }
    assert_eq!(names(&outside), ["segment"]);
    drop(open(&path).expect("the link says where it is"));
    let refused = DataDir::place_log(&path, &other).expect_err("the log is elsewhere").to_string();
    assert!(refused.starts_with("the log of this member is in /"), "{refused}");
    let refused = DataDir::place_log(&folder.path().join("data2"), &outside);
    assert!(matches!(refused, Err(DataDirError::NotEmpty { .. })), "{refused:?}");

    // What the message says: the files are moved.
    fs::remove_file(path.join("log")).expect("remove the link");
    fs::remove_dir(&other).expect("it was created");
    fs::rename(&outside, &other).expect("move the log");
    DataDir::place_log(&path, &other).expect("it is there now");
    assert_eq!(names(&open(&path).expect("open").log()), ["segment"]);
}

#[test]
fn the_format_level_only_rises_and_survives_a_new_key() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let key = |byte: &str| MasterKeys::parse(&byte.repeat(32)).expect("a key");
    let manifest = || fs::read_to_string(folder.path().join("MANIFEST")).expect("it exists");
    let data_dir = DataDir::open_with(folder.path(), &stamp(), Some(&key("01"))).expect("create");
    data_dir.raise_level(FormatLevel::FIRST).expect("nothing to do");
    assert!(manifest().contains("\"format\": 2") && !manifest().contains("level"));
    data_dir.raise_level(FormatLevel(2)).expect("write");
    data_dir.raise_level(FormatLevel::FIRST).expect("nothing to do");
    assert!(data_dir.rotate(&key("02")).expect("write"));
    drop(data_dir);
    DataDir::open_with(folder.path(), &stamp(), Some(&key("02"))).expect("the new key opens it");
    assert!(manifest().contains("\"format\": 3") && manifest().contains("\"level\": 2"));

    fs::write(folder.path().join("MANIFEST"), manifest().replace("\"level\": 2", "\"level\": 99"))
        .expect("write");
    let error = open(folder.path()).expect_err("a newer version has written it");
    let cause = error.source().expect("it says why").to_string();
    assert!(cause.starts_with("format level 99 is active, and this version reads"), "{cause}");
}
