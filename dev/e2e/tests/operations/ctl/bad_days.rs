//! Commands for days on which something is wrong.

use std::time::Instant;

use e2e::until;
use rustix::process::{Pid, Signal, kill_process};
use testkit::PATIENCE;

use crate::ctl::member::Member;
use crate::ctl::more_commands::next;

#[test]
fn changes_between_revisions_are_printed() {
    for member in Member::each() {
        for line in ["put a 1", "put b 1", "put c 1", "del a", "put b 2", "put d x", "put c 1"] {
            member.run(line);
        }
        assert_eq!(
            member.run("diff 4"),
            "- a \"1\"\n~ b \"1\" -> \"2\"\n~ c \"1\" -> \"1\"\n+ d \"x\"\n"
        );
        assert_eq!(member.run("diff 4 7 --keys-only"), "- a\n~ b\n+ d\n");
        assert_eq!(member.run("diff 4 --prefix d"), "+ d \"x\"\n");
        assert_eq!(member.run("diff 7 4 --prefix d"), "- d \"x\"\n");
    }
}

#[test]
fn nothing_changes_in_a_dry_run() {
    for member in Member::each() {
        for line in ["put a/1 one", "put a/2 two", "put b three"] {
            member.run(line);
        }
        assert_eq!(member.run("del a/ --prefix --dry-run"), "a/1\na/2\n2 keys would be deleted\n");
        assert_eq!(member.run("del b --dry-run"), "b\n1 keys would be deleted\n");
        let lines = member.run("export")
            + "{\"key\":\"b\",\"value\":\"new\"}\n{\"key\":\"c\",\"value\":\"\"}\n";
        assert_eq!(member.run_with("import --dry-run", &lines), "~ b\n+ c\n5 keys read\n");
        assert_eq!(member.run("get --prefix  --print-value-only"), "one\ntwo\nthree\n");
        let error = member.run_with("txn", "\ndel b --dry-run\n\n\n");
        assert_eq!(error, "Error: a transaction has no --dry-run\n");
    }
}

#[test]
fn users_with_a_permission_are_found() {
    for member in Member::each() {
        for line in [
            "role add reader",
            "role grant-permission reader read app/ --prefix",
            "role add all",
            "role grant-permission all readwrite --prefix app/",
            "user add alice:pw",
            "user add bob:pw",
            "user add carol:pw",
            "user grant-role alice reader",
            "user grant-role bob reader",
            "user grant-role bob all",
        ] {
            member.run(line);
        }
        let off = "Everybody who may use this keyspace: authentication is off. With it on, it would be:\n";
        let answer = member.run("who-can read app/1");
        assert_eq!(answer, format!("{off}alice (role reader)\nbob (role all, reader)\n"));
        assert_eq!(member.run("who-can write app/ --prefix"), format!("{off}bob (role all)\n"));
        assert_eq!(member.run("who-can read other"), off);
        member.run("user grant-role carol root");
        assert_eq!(member.run("who-can write other"), format!("{off}carol (role root)\n"));
    }
}

#[test]
fn changes_are_printed_as_lines_of_json() {
    for member in Member::each() {
        let watch = member.start_in_background("watch a --rev 1 --json-lines");
        member.run("put a 1");
        member.run("del a");
        assert_eq!(next(&watch), r#"{"type":"PUT","revision":2,"key":"a","value":"1"}"#);
        assert_eq!(next(&watch), r#"{"type":"DELETE","revision":3,"key":"a"}"#);
    }
}

#[test]
fn busy_prefixes_are_shown_with_the_members() {
    for member in Member::each() {
        let top = member.start_in_background("top --interval 200ms");
        let deadline = Instant::now() + PATIENCE;
        let (mut has_member, mut has_prefix) = (false, false);
        while !has_member || !has_prefix {
            assert!(Instant::now() < deadline, "member {has_member}, prefix {has_prefix}");
            member.run("put /registry/pods/a/b 1");
            let line = next(&top);
            let address = member.server.address.to_string();
            has_member |= line.contains(&address) && line.contains("leader");
            has_prefix |= line.ends_with(" changes/s  /registry/pods/");
        }
    }
}

#[test]
fn errors_and_members_are_explained() {
    for member in Member::each() {
        let address = member.server.address.to_string();
        let text = member.run("explain etcdserver: mvcc: database space exceeded");
        assert!(text.contains("`alarm disarm`") && text.contains(&address), "{text}");
        let mut command = member.command("explain");
        command.env("ETCDCTL_ENDPOINTS", "127.0.0.1:1").env("ETCDCTL_COMMAND_TIMEOUT", "100ms");
        let finished = testkit::finished::run(&mut command, b"").expect("it starts");
        let text = String::from_utf8_lossy(&finished.stdout);
        // The reason depends on which comes first: the end of the time, or that of the connection.
        assert!(text.starts_with("127.0.0.1:1 does not answer: "), "{text}");
    }
}

#[test]
fn a_report_contains_no_data() {
    for member in Member::each() {
        member.run("put name-of-a-key value-of-a-key");
        member.run("user add name-of-a-user:secret-of-a-user");
        let report = member.run("diagnose --cluster");
        for part in
            ["=== problems", "=== members", "=== alarms", ": status", ": hash", ": /metrics"]
        {
            assert!(report.contains(part), "{part} is missing in {report}");
        }
        assert!(report.contains("\netcd_server_has_leader 1\n"), "{report}");
        assert!(!report.contains("failed:"), "{report}");
        // etcd does not show its settings.
        let is_metastore = report.contains("\nmetastore_");
        assert_eq!(report.contains(": /config\n# Member\n"), is_metastore, "{report}");
        for secret in ["name-of-a", "value-of-a", "secret-of-a"] {
            assert!(!report.contains(secret), "{secret} is in {report}");
        }
    }
}

#[test]
fn a_secured_member_answers_its_users() {
    for member in Member::each() {
        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            member.run(line);
        }
        let report = member.run("diagnose --user root:pw");
        assert!(report.contains(": /metrics\n") && !report.contains("failed:"), "{report}");
        let table = member.run("top --count 1 --interval 100ms --user root:pw");
        assert!(table.contains("leader"), "{table}");
        let refused = member.run("explain");
        assert!(refused.contains("add `--user NAME`"), "{refused}");
    }
}

#[test]
fn requests_are_measured() {
    for member in Member::each() {
        for workload in [
            "put",
            "put --rate 100",
            "batch",
            "get",
            "list",
            "list-all",
            "list-paged",
            "list-streamed",
            "count",
            "txn",
            "watch",
            "new-watcher",
            "keep-alive",
            "snapshot",
            "hash",
            "kubernetes",
            "watch --watchers 3",
        ] {
            let text = member.run(&format!("bench {workload} --time 50ms --keys 5 --clients 2"));
            assert!(text.contains(" requests/s\n 50 % within "), "{workload}: {text}");
            assert!(!text.contains("FAIL"), "{workload}: {text}");
        }
        assert_eq!(member.run("lease list"), "found 0 leases\n");
        assert_eq!(member.run("get --prefix  --keys-only"), "");
        member.run("bench grant --time 1s --rate 3 --clients 1");
        assert!(!member.run("lease list").starts_with("found 0 "));
    }
}

#[test]
fn an_interrupted_benchmark_or_check_deletes_its_keys() {
    let member = Member::each().next().expect("MetaStore");
    let first_key = || member.run("get check/ --prefix --keys-only --limit=1");

    for line in [
        "check perf",
        "check datascale --load=m",
        "bench put --time=1h",
        // Its last client is due long after the end of the test.
        "bench put --time=1h --rate=1 --clients=200",
        // It is interrupted while it writes the keys that it would read.
        "bench get --keys=4000000000 --value-bytes=1",
        "bench kubernetes --time=1h",
    ] {
        for signal in [Signal::INT, Signal::TERM] {
            let whole_line = format!("{line} --prefix=check/ --command-timeout=1h");
            let mut check = member.start_in_background(&whole_line);
            until("it writes", async || first_key().starts_with("check/").then_some(()));

            let process = Pid::from_raw(check.id().cast_signed()).expect("it is not 0");
            kill_process(process, signal).expect("it runs");

            assert_eq!(check.wait().and_then(|status| status.code()), Some(5), "{line}");
            assert_eq!(first_key(), "", "{line}");
            assert_eq!(member.run("lease list"), "found 0 leases\n", "{line}");
        }
    }
}
