//! A single etcd is swapped for MetaStore, with the same flags and directories.

use std::path::Path;

use e2e::binaries::{self, Binaries};
use e2e::shell;
use testkit::{Member, Setup};

use crate::migration::Tools;
use crate::migration::killed::LATE_COMMITS;

/// Members of etcd. MetaStore gets small log segments by a variable that etcd does not read.
pub(crate) fn etcd(binaries: &Binaries) -> Setup {
    let timing = ["--heartbeat-interval=50", "--election-timeout=500"];
    Setup::of(&binaries.etcd).flags(timing).envs([("METASTORE_LOG_SEGMENT_BYTES", "1048576")])
}

/// Stops either program, and chooses the next one. etcd ends by its signal.
pub(crate) fn swap(member: &mut Member, program: &Path) {
    if member.is_serving() {
        member.process().request_stop().expect("it runs");
        member.try_wait_for_end().expect("it ends");
    }
    program.clone_into(&mut member.setup.program);
}

/// The last line of a startup that fails.
pub(crate) fn failure(member: &mut Member, program: &Path) -> String {
    swap(member, program);
    let error = member.try_serve().expect_err("it must not start");
    assert!(error.code.is_some_and(|code| code != 0), "{error}");
    error.log.lines().last().unwrap_or_default().to_owned()
}

fn ctl(tools: &Tools<'_>, member: &Member, line: &str) -> String {
    let output = tools.etcdctl_at(member.client, line, "");
    assert!(!output.starts_with("failed"), "{line}: {output}");
    output
}

fn with_etcd(flags: &[&str], test: impl FnOnce(&Tools<'_>, &mut Member)) {
    let Some(binaries) = binaries::find() else { return };
    let mut member = etcd(binaries).flags(flags).start();
    let folder = member.folder().to_owned();
    let tools = Tools { binaries, folder: &folder };
    ctl(&tools, &member, "put key old");
    test(&tools, &mut member);
}

#[test]
fn a_crashed_etcd_is_taken_over_and_cannot_start_again_until_its_files_are_put_back() {
    with_etcd(&LATE_COMMITS, |tools, member| {
        let Binaries { etcd, subject, .. } = tools.binaries;
        let lease = ctl(tools, member, "lease grant 600");
        let lease = lease.split(' ').nth(1).expect("lease 1234 granted");
        ctl(tools, member, &format!("put leased 1 --lease={lease}"));
        ctl(tools, member, "user add ada --no-password");
        let questions = ["member list", "endpoint hashkv", "lease list", "user list"];
        let answers = |member: &Member| questions.map(|line| ctl(tools, member, line));
        let header = |member: &Member| {
            let json: serde_json::Value =
                serde_json::from_str(&ctl(tools, member, "get key -w json")).expect("JSON");
            ["cluster_id", "revision", "raft_term"].map(|field| json["header"][field].as_u64())
        };
        let (expected, [cluster, revision, term]) = (answers(member), header(member));
        member.kill();

        swap(member, subject);
        member.serve();
        assert_eq!(answers(member), expected);
        assert_eq!(header(member)[..2], [cluster, revision]);
        assert!(header(member)[2] > term, "clients take an older term for a stale member");
        ctl(tools, member, "put key new");
        failure(member, etcd);
        swap(member, subject);
        member.serve();
        assert_eq!(ctl(tools, member, "get key"), "key\nnew\n");

        swap(member, etcd);
        shell(tools.folder, "mv data/member later; mv later/etcd-original data/member");
        member.serve();
        assert_eq!(answers(member), expected);
    });
}

#[test]
fn etcd_with_its_log_elsewhere_is_taken_over_only_with_that_flag() {
    with_etcd(&["--wal-dir=log"], |tools, member| {
        let flag = member.setup.flags.pop().expect("--wal-dir");
        let error = failure(member, &tools.binaries.subject);
        assert!(error.contains("set --wal-dir as for etcd"), "{error}");
        member.setup.flags.push(flag);
        member.setup.flags.extend(tools.binaries.engines().last().expect("an engine").to_vec());
        member.serve();
        assert_eq!(ctl(tools, member, "get key"), "key\nold\n");
    });
}

#[test]
fn a_member_with_an_encryption_key_imports_the_data_instead_of_taking_it_over() {
    const KEY: &str = "--encryption-key-file=key";

    with_etcd(&[], |tools, member| {
        ctl(tools, member, "put card plain-secret");
        shell(tools.folder, &format!("umask 077; echo {} > key", "5a".repeat(32)));
        member.setup.flags.push(KEY.into());
        let error = failure(member, &tools.binaries.subject);
        assert!(error.contains("would keep etcd's files in plain text"), "{error}");

        shell(tools.folder, "mv data of-etcd");
        let output =
            tools.metastore(&format!("import --from-data-dir of-etcd --data-dir data {KEY}"));
        assert!(!output.starts_with("failed"), "{output}");
        member.serve();
        assert_eq!(ctl(tools, member, "get card"), "card\nplain-secret\n");
        member.stop();
        shell(tools.folder, "! grep -rq plain-secret data");
    });
}

#[test]
fn a_restore_by_etcdutl_replaces_our_data_or_is_an_error() {
    with_etcd(&[], |tools, member| {
        ctl(tools, member, "snapshot save saved.db");
        let (entry, url) = (member.cluster_entry(), member.peer_url());
        let restore = format!(
            "snapshot restore saved.db --data-dir new --initial-cluster {entry} --initial-advertise-peer-urls {url}"
        );
        assert!(!tools.etcdutl(&restore).starts_with("failed"));
        for script in [
            "rm -r data/member; cp -r new/member data",
            "rm -r data/member/snap data/member/wal; cp -r new/member/* data/member",
        ] {
            swap(member, &tools.binaries.subject);
            shell(tools.folder, script);
            member.serve();
            assert_eq!(
                ctl(tools, member, "put key spoiled --prev-kv"),
                "OK\nkey\nold\n",
                "{script}"
            );
        }
        member.stop();
        assert!(
            tools
                .metastore("defrag --data-dir new")
                .starts_with("the files of etcd were not changed")
        );
        for command in ["snapshot restore --skip-hash-check", "snapshot status", "hashkv"] {
            let output = tools.metastore(&format!("{command} data/member/snap/db"));
            assert!(!output.starts_with("failed"), "{command}: {output}");
        }
        shell(tools.folder, "cp saved.db data/member/snap/db");
        let error = failure(member, &tools.binaries.subject);
        assert!(error.contains("saved.db is a file of etcd among the data"), "{error}");
    });
}

#[test]
fn an_adopted_directory_starts_neither_etcd_nor_a_takeover() {
    with_etcd(&[], |tools, member| {
        let Binaries { etcd, subject, .. } = tools.binaries;
        swap(member, subject);
        let mut adopter =
            member.setup.clone().data_dir("copy").flags(["--adopt-etcd-data=data"]).build();
        adopter.serve();
        adopter.stop();
        failure(member, etcd);
        let error = failure(member, subject);
        assert!(error.contains("--adopt-etcd-data has copied it"), "{error}");

        // As after a release without fences, whose files were copied since.
        const UNFENCE: &str = "rm -r data/member/wal/ffff*; touch data/member/snap/db";
        shell(tools.folder, UNFENCE);
        adopter.serve();
        adopter.stop();
        shell(tools.folder, UNFENCE);
        swap(member, etcd);
        member.serve();
        ctl(tools, member, "put key newer");
        member.kill();
        let error = failure(&mut adopter, subject);
        assert!(error.contains("etcd has run with data since"), "{error}");
    });
}

#[test]
fn the_database_of_an_etcd_that_never_started_is_no_obstacle() {
    let Some(binaries) = binaries::find() else { return };
    let mut member = etcd(binaries).flags(["--initial-cluster-state=existing"]).build();
    failure(&mut member, &binaries.etcd);
    assert!(member.data_dir().join("member/snap/db").is_file());
    member.setup.flags.pop();
    swap(&mut member, &binaries.subject);
    member.serve();
}
