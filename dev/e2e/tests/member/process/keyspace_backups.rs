//! Keyspaces in scheduled backups, in snapshots and in a repair.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use e2e::until;
use serde_json::json;
use testkit::finished::run;
use testkit::programs::{bare, metastore, metastorectl};
use testkit::{Member, Setup, http1, metrics};

use crate::process::s3::S3;

const STORE: &str = "s3://bucket/backups";

/// Runs the programs in one directory, with one bucket.
struct Shell {
    directory: tempfile::TempDir,
    s3: S3,
}

impl Shell {
    fn output(&self, program: &Path, line: &str) -> String {
        let mut command: Command = bare(program, self.directory.path());
        command.env("HOME", self.directory.path()).env("ETCDCTL_COMMAND_TIMEOUT", "30s");
        command.envs(self.s3.variables()).args(line.split_whitespace());
        let finished = run(&mut command, b"").expect("it can be run");
        String::from_utf8([finished.stdout, finished.stderr].concat()).expect("a text")
    }

    #[track_caller]
    fn metastore(&self, line: &str, part: &str) {
        let output = self.output(metastore(), line);
        assert!(output.contains(part), "{line}: {output}");
    }

    #[track_caller]
    fn ctl(&self, member: &Member, line: &str, part: &str) {
        let output = self.output(metastorectl(), &format!("--endpoints={} {line}", member.client));
        assert!(output.contains(part), "{line}: {output}");
    }

    /// The last line of a command with `-w json`. All of them must be JSON.
    #[track_caller]
    fn json(&self, line: &str) -> serde_json::Value {
        let mut command = bare(metastore(), self.directory.path());
        command.envs(self.s3.variables()).args(line.split(' ')).args(["-w", "json"]);
        let finished = run(&mut command, b"").expect("it can be run");
        assert_eq!(finished.code, Some(0), "{}", String::from_utf8_lossy(&finished.stderr));
        let text = String::from_utf8(finished.stdout).expect("a text");
        let values = text.lines().map(|line| serde_json::from_str(line).expect(line));
        values.collect::<Vec<_>>().pop().expect("a line")
    }

    /// Checks that the source has the second value of `shop`, with the cluster id that its clients see.
    fn has_old_key(&self, source: &str, member: &Member) {
        let line = format!("--endpoints={} --keyspace shop get owner -w json", member.client);
        let response: serde_json::Value =
            serde_json::from_str(&self.output(metastorectl(), &line)).expect("JSON");
        let cluster = response["header"]["cluster_id"].as_u64().expect("an id");
        let line = format!("snapshot keys {source} --keyspace shop --revision 3 --key owner");
        let first = format!(r#"{{"revision":3,"cluster_id":"{cluster:x}"}}"#);
        self.metastore(&line, &format!("{first}\n{}\n", r#"{"key":"owner","value":"second"}"#));
    }

    /// Restores a cluster with this engine, and checks that it has the last state of each keyspace.
    fn restore_cluster(&self, source: &str, data_dir: &str, engine: &str) {
        let flags = format!("--data-dir {data_dir} --engine {engine} --bump-revision 0");
        let restore = format!("snapshot restore {source} {flags}");
        self.metastore(&restore, "keyspaces besides default: 2\n");
        let setup = Setup::new().data_dir(self.directory.path().join(data_dir));
        let member = setup.flags([format!("--engine={engine}")]).start();
        self.ctl(&member, "get owner", "owner\ndefault\n");
        self.ctl(&member, "--keyspace shop get owner", "owner\nthird\n");
        self.ctl(&member, "--keyspace shop get owner --rev 2", "owner\nfirst\n");
        self.ctl(&member, "--keyspace idle put owner new", "OK");
    }
}

#[test]
fn keyspaces_are_restored_alone_and_together() {
    let engine = if cfg!(feature = "rocksdb") { "rocksdb" } else { "memory" };
    let shell = Shell { directory: tempfile::tempdir().expect("a directory"), s3: S3::start() };
    let flags = [format!("--backup-store={STORE}"), format!("--engine={engine}")];
    let setup = Setup::new().flags(flags).flags(["--backup-increment-interval=100ms"]);
    let mut member = setup.envs(shell.s3.variables()).start();
    for name in ["shop", "idle"] {
        shell.ctl(&member, &format!("keyspace create {name}"), "created");
    }
    shell.ctl(&member, "put owner default", "OK");
    for value in ["first", "second", "third"] {
        shell.ctl(&member, &format!("--keyspace shop put owner {value}"), "OK");
    }
    until("all keyspaces are saved", async || {
        let list = shell.output(metastore(), &format!("snapshot list {STORE}"));
        let ranges = ["revisions 1 to 1\n", "revisions 1 to 2\n", "revisions 1 to 4\n"];
        ranges.iter().all(|range| list.contains(range)).then_some(())
    });
    shell.restore_cluster(STORE, "from-store", engine);
    let backup_time = || {
        let name = r#"metastore_keyspace_backup_last_success_timestamp_seconds{keyspace="idle"}"#;
        metrics::value(&http1::get(member.client_port, "/metrics").1, name)
    };
    let first = until("the age is measured", async || backup_time());
    until("an idle tenant stays current", async || backup_time().filter(|time| *time > first));

    shell.ctl(&member, "snapshot save all.db", "saved");
    shell.restore_cluster("all.db", "from-snapshot", "memory");
    shell.metastore("snapshot restore all.db --data-dir partial --skip-keyspace idle", "left out");
    let partial = Setup::new().data_dir(shell.directory.path().join("partial")).start();
    shell.ctl(&partial, "--keyspace shop get owner", "owner\nthird\n");
    shell.ctl(&partial, "--keyspace idle get owner", "keyspace not found");
    drop(partial);
    shell.metastore("snapshot status all.db", "--keyspace chooses among: default, idle, shop");
    shell.metastore("snapshot status all.db --keyspace shop", ", 4, 1, ");
    shell.metastore("hashkv all.db --keyspace shop", ", 4, -1");
    for source in [STORE, "all.db"] {
        shell.has_old_key(source, &member);
    }
    let mut keys = bare(metastore(), shell.directory.path());
    keys.args(["snapshot", "keys", "all.db", "--key"]).arg(OsStr::from_bytes(b"\xff"));
    let finished = run(&mut keys, b"").expect("it can be run");
    assert!(finished.code == Some(0) && finished.stdout.starts_with(br#"{"revision":2,"#));
    shell.metastore("snapshot export all.db x --keyspace shoe", "but of: default, idle, shop");

    let exports = [
        ("old", format!("{STORE} --revision 3"), "second"),
        ("late", format!("{STORE} --time 2200-01-01T00:00:00Z"), "third"),
        ("copy", "all.db".to_owned(), "third"),
    ];
    for (name, source, _) in &exports {
        let export = format!("snapshot export {source} {name}.db --keyspace shop");
        shell.metastore(&export, "saved keyspace shop");
        shell.metastore(&export, "exists already");
    }
    let metadata = shell.directory.path().join("old.db").metadata().expect("it exists");
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);

    member.stop();
    let data_dir = format!("--data-dir {}", member.data_dir().display());
    shell.metastore(&format!("check {data_dir}"), "No file is damaged");
    shell.metastore(&format!("dump-log {data_dir}"), "keyspace:<id:1 > put:");
    shell.metastore(&format!("defrag {data_dir}"), " after");
    shell.metastore(&format!("repair {data_dir} repaired.db"), "saved revision 2");
    shell.restore_cluster("repaired.db", "from-repair", engine);
    for (line, field, expected) in [
        (format!("check {data_dir}"), "/state/tenants", json!(2)),
        (format!("defrag {data_dir}"), "/defragmented", json!(true)),
        (format!("repair {data_dir} again.db"), "/revision", json!(2)),
        (format!("snapshot list {STORE}"), "/keyspaces/1/branches/0/revisions/0/last", json!(4)),
        (format!("snapshot export {STORE} json.db --keyspace shop"), "/revision", json!(4)),
        ("snapshot keys all.db".to_owned(), "/value", json!("default")),
        ("snapshot restore all.db --dry-run --skip-keyspace idle".to_owned(), "/tenants", json!(1)),
        (
            format!("import --from-snapshot all.db --skip-existing {data_dir}"),
            "/created",
            json!(false),
        ),
    ] {
        assert_eq!(shell.json(&line).pointer(field), Some(&expected), "{line}");
    }
    assert!(shell.json(&format!("dump-log {data_dir}"))["index"].as_u64() > Some(5));

    member.serve();
    for (name, _, value) in exports {
        shell.ctl(&member, &format!("keyspace restore {name} {name}.db"), "restored");
        shell.ctl(&member, &format!("--keyspace {name} get owner"), &format!("owner\n{value}\n"));
    }
}

#[test]
fn a_snapshot_has_the_format_and_the_version_that_were_asked_for() {
    let shell = Shell { directory: tempfile::tempdir().expect("a directory"), s3: S3::start() };
    let mut member = Member::start(&["--snapshot-format=etcd", "--downgrade-check-time=10ms"]);
    shell.ctl(&member, "snapshot save before.db", "saved");
    shell.metastore("snapshot status before.db", ", 3.7.0\n");
    shell.ctl(&member, "keyspace create shop", "created");
    shell.ctl(&member, "snapshot save all.db", "cannot save a cluster with tenants");
    assert!(!shell.directory.path().join("all.db").exists());

    shell.ctl(&member, "downgrade enable 3.6", "success");
    until("the version is lowered", async || {
        let line = format!("--endpoints={} --keyspace shop endpoint status", member.client);
        let status = shell.output(metastorectl(), &format!("{line} -w fields"));
        status.contains(r#""StorageVersion" : "3.6.0""#).then_some(())
    });
    shell.ctl(&member, "--keyspace shop snapshot save saved.db", "saved");
    member.stop();
    member.set_flags(&[&format!("--backup-store={}", shell.directory.path().display())]).serve();
    shell.ctl(&member, "snapshot save all.db", "saved");
    shell.metastore("snapshot export all.db from-file.db --keyspace shop", "saved");
    until("the tenant has a backup", async || {
        let export = shell.output(metastore(), "snapshot export . from-store.db --keyspace shop");
        export.starts_with("saved").then_some(())
    });
    for file in ["saved.db", "from-file.db", "from-store.db"] {
        shell.metastore(&format!("snapshot status {file}"), ", 3.6.0\n");
    }
}
