//! The commands for a data directory, on the files of a member that runs or has stopped. `crash/offline.rs` tests them on
//! damaged files.

use std::process::Command;

use testkit::Member;
use testkit::finished::run;
use testkit::programs::bare;
use testkit::programs::metastore;

/// The exit code and the output of a command in the folder of the member, whose data is in `data`.
pub(super) fn offline(member: &Member, line: &str) -> (Option<i32>, String) {
    let mut command: Command = bare(metastore(), member.folder());
    let finished = run(command.args(line.split(' ')), b"").expect("it starts");
    let output = [finished.stdout, finished.stderr].concat();
    (finished.code, String::from_utf8_lossy(&output).into_owned())
}

#[test]
fn a_running_member_has_its_files_for_itself() {
    let member = Member::start(&[]);
    for command in ["check", "dump-log", "defrag", "repair saved.db"] {
        let (code, text) = offline(&member, &format!("{command} --data-dir data"));
        let expected = "data directory data is in use by another process";
        assert!(code == Some(1) && text.contains(expected), "{command}: {text}");
    }
}

#[test]
fn a_restore_that_skips_existing_data_needs_its_backup_only_once() {
    let member = Member::start(&[]);
    let save = format!("ctl snapshot save saved.db --endpoints=127.0.0.1:{}", member.client_port);
    assert_eq!(offline(&member, &save).0, Some(0));
    for (arguments, expected_code, part) in [
        ("missing.db --skip-existing", 1, "missing.db"),
        ("saved.db --skip-existing", 0, "created new"),
        ("missing.db --skip-existing", 0, "restored nothing: new already has a member"),
        ("saved.db", 1, "not empty"),
    ] {
        let (code, text) =
            offline(&member, &format!("snapshot restore --data-dir new {arguments}"));
        assert!(code == Some(expected_code) && text.contains(part), "{arguments}: {text}");
    }
    let plan =
        |flags: &str| offline(&member, &format!("snapshot restore saved.db --dry-run{flags}"));
    assert_eq!(plan(""), plan(""));
    assert_ne!(plan(" --skip-existing"), plan(" --skip-existing"), "another cluster id");
}

#[test]
fn files_without_unused_space_hold_the_same_data() {
    let engines = if cfg!(feature = "rocksdb") { &["memory", "rocksdb"][..] } else { &["memory"] };
    for engine in engines {
        let mut member = Member::start(&[&format!("--engine={engine}")]);
        let endpoints = format!("--endpoints=127.0.0.1:{}", member.client_port);
        for line in ["put a 1", "put a 2", "del a", "put b 1", "compaction 4"] {
            let (code, text) = offline(&member, &format!("ctl {line} {endpoints}"));
            assert_eq!(code, Some(0), "{line}: {text}");
        }
        member.stop();
        let check = || offline(&member, "check --data-dir data");
        let before = check();
        assert_eq!(before.0, Some(0), "{}", before.1);
        assert!(before.1.contains(&format!(", engine {engine}\n")), "{}", before.1);
        let (code, text) = offline(&member, "defrag --data-dir data");
        assert!(code == Some(0) && text.ends_with(" after\n"), "{text}");
        assert_eq!(check(), before);
        let (code, text) = offline(&member, "repair --data-dir data saved.db");
        assert!(code == Some(0) && text.starts_with("saved revision 5 in saved.db\n"), "{text}");
        let (_, text) = offline(&member, "snapshot status saved.db");
        assert!(text.contains(", 5, 1, "), "{text}");
        // A directory that no member has started with.
        let line = "snapshot restore saved.db --data-dir new --wal-dir log --engine";
        assert_eq!(offline(&member, &format!("{line} {engine}")).0, Some(0));
        assert!(member.folder().join("log").read_dir().is_ok_and(|files| files.count() > 0));
        let (code, text) = offline(&member, "check --data-dir new");
        assert_eq!(code, Some(0), "{text}");
        let (_, text) = offline(&member, "repair --data-dir new again.db");
        assert!(text.starts_with("saved revision 5 in again.db\n"), "{text}");
    }
}

#[test]
fn a_salvage_has_the_last_write_before_the_damage() {
    let engines = if cfg!(feature = "rocksdb") { &["memory", "rocksdb"][..] } else { &["memory"] };
    for engine in engines {
        let mut member = Member::start(&[&format!("--engine={engine}")]);
        for value in ["precious", "rotten", "later", "last"] {
            put(&member, value);
        }
        member.kill();

        for entry in member.data_dir().join("member/wal").read_dir().expect("the log") {
            let path = entry.expect("a file").path();
            let mut bytes = std::fs::read(&path).unwrap_or_default();
            if let Some(at) = bytes.windows(6).take(1 << 20).position(|it| it == b"rotten") {
                bytes[at] ^= 1;
                std::fs::write(path, bytes).expect("damage it");
            }
        }

        let (_, text) = offline(&member, "repair --data-dir data saved.db");
        assert!(text.contains("saved revision 2 in"), "{engine}: {text}");
    }
}

fn put(member: &Member, value: &str) {
    assert_eq!(testkit::http1::send(member.client_port, "PUT /kv/a", "", value).0, 204);
}

#[test]
fn only_a_startup_replaces_the_key() {
    let keys = tempfile::tempdir().expect("a folder");
    let flag = |name: &str, bytes: &[&str]| {
        let lines: Vec<String> = bytes.iter().map(|byte| byte.repeat(32)).collect();
        std::fs::write(keys.path().join(name), lines.join("\n")).expect("write");
        format!("--encryption-key-file={}", keys.path().join(name).display())
    };
    let old = flag("old", &["01"]);
    let both = flag("both", &["02", "01"]);
    let mut member = Member::start(&[&old]);
    member.stop();

    for command in ["check", "dump-log", "defrag", "repair saved.db"] {
        let (code, text) = offline(&member, &format!("{command} --data-dir data {both}"));
        assert_eq!(code, Some(0), "{command}: {text}");
    }

    for flag in [old, both, flag("new", &["02"])] {
        member.set_flags(&[&flag]).serve();
        member.stop();
    }
}

#[test]
fn the_salvage_of_a_copy_does_not_read_the_log_of_the_original() {
    let mut member = Member::start(&["--wal-dir=wal"]);
    put(&member, "copied");
    member.stop();
    let copied =
        Command::new("cp").args(["-a", "data", "copy"]).current_dir(member.folder()).status();
    assert!(copied.expect("it runs").success());
    member.serve();
    put(&member, "later");

    let (_, text) = offline(&member, "repair --data-dir copy saved.db");
    assert!(text.contains("may be missing.\nsaved revision 2 in"), "{text}");
    let (code, text) = offline(&member, "check --data-dir copy");
    assert!(code == Some(1) && text.contains("is a copy of"), "{text}");
}

#[test]
fn a_wrong_id_in_the_manifest_does_not_prevent_a_salvage() {
    let mut member = Member::start(&[]);
    put(&member, "precious");
    member.stop();

    let path = member.data_dir().join(testkit::files::MANIFEST);
    let text = std::fs::read(&path).expect("read");
    let mut manifest: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
    manifest["member"] = "0000000000000007".into();
    std::fs::write(path, manifest.to_string()).expect("write");

    let (_, text) = offline(&member, "repair --data-dir data saved.db");
    assert!(text.starts_with("saved revision 2 in"), "{text}");
}

#[cfg(feature = "rocksdb")]
#[test]
fn an_engine_that_an_older_release_has_moved_away_is_used_again() {
    let mut member = Member::start(&["--engine=rocksdb"]);
    put(&member, "precious");
    member.stop();
    // This startup lets the log begin after the saved state.
    member.serve();
    member.stop();

    let engine = member.data_dir().join(testkit::files::ROCKSDB);
    std::fs::rename(&engine, engine.with_extension("damaged")).expect("rename");
    std::fs::create_dir(&engine).expect("create");

    let (_, text) = offline(&member, "repair --data-dir data saved.db");
    assert!(text.starts_with("saved revision 2 in"), "{text}");
    member.serve();
    assert_eq!(testkit::http1::get(member.client_port, "/kv/a").1, "precious");
    assert!(!engine.with_extension("damaged").exists());
}

#[test]
fn wrong_arguments_are_explained() {
    let member = Member::start(&[]);
    for (line, code, expected) in [
        ("check", 128, "Error: --data-dir is missing\n"),
        ("check --data-dir data file", 128, "Error: \"file\" is not a flag\n"),
        (
            "dump-log --data-dir data --from x",
            128,
            "Error: --from is the number of an entry, not \"x\"\n",
        ),
        ("repair --data-dir data", 128, "Error: repair requires exactly one argument: FILE\n"),
        ("defrag --data-dir none", 1, "Error: there is no member in none\n"),
        ("hashkv", 1, "Error: accepts 1 arg(s), received 0: name one FILE\n"),
        ("hashkv none -w xml", 4, "Error: xml not supported as output format\n"),
        ("snapshot status none --bogus", 128, "Error: unknown flag: --bogus\n"),
    ] {
        assert_eq!(offline(&member, line), (Some(code), expected.to_owned()), "{line}");
    }
    let (code, usage) = offline(&member, "snapshot --help");
    assert!(code == Some(0) && usage.contains("metastore hashkv FILE"), "{usage}");
    let (code, usage) = offline(&member, "check --help");
    assert!(code == Some(0) && usage.contains("metastore defrag --data-dir DIR"), "{usage}");
}
