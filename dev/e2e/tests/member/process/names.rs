//! One program with several names: it is `metastorectl`, `etcdctl` and `etcdutl` as well.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use testkit::finished::run;
use testkit::programs::bare;
use testkit::programs::metastore;
use testkit::{Cluster, Member, PATIENCE};

fn output(command: &mut Command) -> String {
    let finished = run(command, b"").expect("it starts");
    String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned()
}

fn link(folder: &Path, name: &str) -> Command {
    let link = folder.join(name);
    if !link.exists() {
        std::os::unix::fs::symlink(metastore(), &link).expect("make a link");
    }
    bare(&link, folder)
}

#[test]
fn the_server_contains_the_tools() {
    let member = Member::start(&[]);
    let folder = member.folder();
    let endpoints = format!("--endpoints=127.0.0.1:{}", member.client_port);
    let put = output(bare(metastore(), folder).args(["ctl", "put", "a", "1", &endpoints]));
    assert_eq!(put, "OK\n");
    for name in ["metastorectl", "etcdctl"] {
        assert_eq!(output(link(folder, name).args(["get", "a", &endpoints])), "a\n1\n");
    }
    let unknown = output(bare(metastore(), folder).args(["ctl", "get", "--bogus"]));
    let expected =
        "Error: unknown flag: --bogus\nHint: Run 'metastore ctl get --help' for usage.\n";
    assert_eq!(unknown, expected);

    output(link(folder, "etcdctl").args(["snapshot", "save", "backup.db", &endpoints]));
    let hash = output(link(folder, "etcdctl").args(["endpoint", "hashkv", &endpoints]));
    let saved = output(link(folder, "etcdutl").args(["hashkv", "backup.db"]));
    let numbers = |text: &str| {
        let numbers = text.trim().rsplit(", ").map(str::to_owned);
        numbers.collect::<Vec<_>>()
    };
    // The hash and its revision; etcdutl adds the last compaction.
    assert_eq!(numbers(&hash)[..2], numbers(&saved)[1..], "{hash}{saved}");
    let status = output(link(folder, "etcdutl").args(["snapshot", "status", "backup.db"]));
    assert_eq!(status.split(", ").count(), 5, "{status}");
    let flag_first = ["--write-out=table", "snapshot", "status", "backup.db"];
    assert!(output(link(folder, "etcdutl").args(flag_first)).starts_with("┌─"));
    assert!(output(link(folder, "etcdutl").arg("version")).starts_with("etcdutl version: 3."));
}

#[test]
fn etcdutl_migrates_and_completes() {
    let mut member = Member::start(&[]);
    member.stop();
    let folder = member.folder();
    let migrate = |data_dir: &str| {
        let arguments = ["migrate", "--data-dir", data_dir, "--target-version=3.6"];
        output(link(folder, "etcdutl").args(arguments))
    };
    assert!(migrate("data").starts_with("data needs no migration: "), "{}", migrate("data"));
    assert_eq!(migrate("absent"), "Error: there is no member in absent\n");

    const COMPLETE: &str = r#"
        source <(./etcdutl completion bash)
        COMP_WORDS=(etcdutl snapshot re) COMP_CWORD=2
        _etcdutl etcdutl re snapshot
        printf '%s\n' "${COMPREPLY[@]}""#;
    let completed = output(bare("bash".as_ref(), folder).args(["--norc", "-c", COMPLETE]));
    assert_eq!(completed, "restore\n");
}

#[test]
fn a_key_is_read_as_it_was_seconds_ago() {
    let member = Member::start(&[]);
    let folder = member.folder();
    let endpoints = format!("--endpoints=127.0.0.1:{}", member.client_port);
    let ctl = |line: &str| {
        let mut command = bare(metastore(), folder);
        output(command.arg("ctl").args(line.split(' ')).arg(&endpoints))
    };
    let put = Instant::now();
    ctl("put a old");
    // The member notes its revision every second. Until the next change, more than a second has to pass.
    while ctl("get a --at 2s") != "a\nold\n" {
        assert!(put.elapsed() < PATIENCE, "the revision is not noted");
    }
    let noted = Instant::now();
    ctl("put a new");
    while ctl("get a --at 0s") != "a\nnew\n" {
        assert!(noted.elapsed() < PATIENCE, "the revision is not noted");
    }
    // The time counts from the arrival of the request, so a slow command sees the new value.
    while ctl(&format!("get a --at {}s", noted.elapsed().as_secs() + 1)) != "a\nold\n" {
        assert!(noted.elapsed() < PATIENCE, "the old value is not found");
    }
    let refused = ctl("get a --at 1h");
    assert!(refused.contains("this member knows only the last "), "{refused}");
}

#[tokio::test]
async fn other_members_know_what_a_restarted_one_has_forgotten() {
    let mut cluster = Cluster::with_short_times(&[]);
    let folder = tempfile::tempdir().expect("make a folder");
    let ports = [0, 1, 2].map(|at| cluster[at].client_port);
    let get = |at: usize, flags: &str| {
        let endpoints = format!("--endpoints=127.0.0.1:{}", ports[at]);
        let mut command = bare(metastore(), folder.path());
        output(command.args(["ctl", "get", "a", &endpoints]).args(flags.split(' ')))
    };
    cluster.put(0, "a", "old").await;
    let deadline = Instant::now() + PATIENCE;
    while (0..3).any(|at| get(at, "--at 2s") != "a\nold\n") {
        assert!(Instant::now() < deadline, "the revision is not noted");
    }
    let known = Instant::now();
    cluster[0].stop();
    cluster.serve(0, &[]);
    let ago = known.elapsed().as_secs() + 1;
    assert_eq!(get(0, &format!("--at {ago}s")), "a\nold\n");
}
