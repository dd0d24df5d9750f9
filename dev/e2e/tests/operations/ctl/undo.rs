//! `changes`, `undo`, `restore` and `import` against real members. The crate `key-tools` tests their decisions.

use std::process::{Command, Stdio};
use std::time::Instant;

use compat::process::Server;
use serde_json::{Value, json};
use testkit::PATIENCE;
use testkit::finished::run;
use testkit::programs::metastore;

use crate::ctl::member::Member;

fn fill(member: &Member, prefix: &str, count: usize) {
    let line =
        |number| format!("{}\n", json!({"key": format!("{prefix}{number:03}"), "value": "v"}));
    let lines: String = (0..count).map(line).collect();
    assert_eq!(member.run_with("import", &lines), format!("{count} keys imported\n"));
}

fn grant(member: &Member) -> String {
    let granted = member.run("lease grant 600");
    granted.split(' ').nth(1).expect("an id").trim_start_matches('0').to_owned()
}

fn parsed(member: &Member, line: &str) -> Value {
    let text = member.run(&format!("{line} -w json"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{line}: {error}: {text}"))
}

#[test]
fn a_deleted_prefix_is_found_and_restored() {
    for member in Member::each() {
        fill(&member, "app/", 250);
        let before = member.run("export app/");
        for line in ["del app/ --prefix", "put app/rubbish x", "put other new"] {
            member.run(line);
        }
        let without_times = |text: String| -> Vec<String> {
            let line = |line: &str| format!("{} {}", &line[..1], &line[25..]);
            text.lines().map(line).collect()
        };
        let changes = without_times(member.run("changes app/ --limit 2"));
        assert_eq!(changes, ["5 DELETE 250 keys with the prefix app/", "6 PUT app/rubbish"]);
        assert_eq!(without_times(member.run("changes --deletions")), changes[..1]);

        let unconfirmed = member.run("restore app/ --prefix --rev 4");
        let end = "+ app/009\n... and 240 more, which --dry-run lists\n\
            Back to revision 4: 250 to create, 0 to change, 1 to delete.\nError: nothing was changed\n";
        assert!(
            unconfirmed.starts_with("- app/rubbish\n+ app/000\n") && unconfirmed.ends_with(end),
            "{unconfirmed}"
        );
        let declined = member.run_on_terminal("restore app/ --prefix --rev 4", "n\n");
        assert!(
            declined.contains("This writes 251 keys") && declined.contains("nothing was"),
            "{declined}"
        );
        assert_eq!(member.run("restore app/ --prefix --rev 4 --dry-run").lines().count(), 252);
        assert_eq!(member.run("get --prefix  --print-value-only"), "x\nnew\n");

        let done = member.run("restore app/ --prefix --rev 4 --yes");
        assert!(done.ends_with("Restored 251 keys to revision 4.\n"), "{done}");
        assert_eq!(member.run("export app/"), before);
        assert_eq!(member.run("get other"), "other\nnew\n");
        let again = member.run("restore app/ --prefix --rev 4");
        assert_eq!(again, "Back to revision 4: 0 to create, 0 to change, 0 to delete.\n");
    }
}

#[test]
fn the_time_of_a_change_restores_the_state_before_it() {
    let member = Member::each().next().expect("a member of MetaStore");
    let newest = || parsed(&member, "changes a --limit 1")["changes"][0].clone();
    // Times are precise to a few seconds, and a member knows none from before it was ready.
    let deadline = Instant::now() + PATIENCE;
    member.run("put a good");
    while member.run("get a --at 2s") != "a\ngood\n" {
        assert!(Instant::now() < deadline, "the member does not note its revision");
    }
    // The last put is in the second before the deletion, if the machine is fast enough.
    member.run("put a better");
    let time_of = |change: &Value| change["time"].as_str().map(str::to_owned);
    let put = time_of(&newest());
    while time_of(&parsed(&member, "changes --limit 1")["changes"][0]) <= put {
        assert!(Instant::now() < deadline, "the time does not advance");
        member.run("put other x");
    }
    member.run("del a");
    let time = time_of(&newest()).expect("the time is known");
    let restored = member.run(&format!("restore a --time {time}"));
    // A change at the very turn of the second may have been printed with either time.
    if put < Some(time) && !restored.contains("may have begun before that time") {
        assert_eq!(member.run("get a"), "a\nbetter\n", "{restored}");
    }
    let future = member.run("restore a --time 2999-01-01T00:00:00Z");
    assert!(future.contains("in the future"), "{future}");
}

#[test]
fn restore_and_import_make_no_leased_key_permanent_unless_asked() {
    for member in Member::each() {
        let lease = grant(&member);
        let leased = format!("{}\n", json!({"key": "a", "lease": lease, "value": "1"}));
        let exported = || {
            member
                .run("export")
                .lines()
                .map(|it| format!("{}\n", it.parse::<Value>().expect("JSON")))
                .collect::<String>()
        };
        member.run(&format!("put a 1 --lease {lease}"));
        member.run("del a");
        assert_eq!(member.run("restore a --rev 2"), "a has the value of revision 2 again\n");
        assert_eq!(exported(), leased);
        assert_eq!(member.run_with("import", r#"{"key":"a","value":"1"}"#), "1 keys imported\n");
        assert_eq!(exported(), leased);
        let twice = format!("{}\n{leased}", r#"{"key":"a","value":"earlier"}"#);
        assert_eq!(member.run_with("import", &twice), "2 keys imported\n");
        assert_eq!(exported(), leased);
        member.run("del a");
        assert_eq!(member.run_with("import", &leased), "1 keys imported\n");
        assert_eq!(exported(), leased);

        member.run(&format!("lease revoke {lease}"));
        assert_eq!(
            member.run("restore a --rev 2"),
            "Error: the lease that a had at revision 2 has ended\n"
        );
        let skipped = member.run("restore a --prefix --rev 2 --yes");
        assert!(skipped.starts_with("  a (its lease has ended)\n"), "{skipped}");
        let skipped = member.run_with("import", &leased);
        assert!(skipped.starts_with("0 keys imported\nWarning: 1 keys are left out"), "{skipped}");
        assert_eq!(exported(), "");
        assert_eq!(member.run_with("import --allow-permanent", &leased), "1 keys imported\n");
        member.run("del a");
        let permanent = member.run("restore a --rev 2 --allow-permanent");
        assert!(permanent.ends_with("a is restored as a permanent key.\n"), "{permanent}");
        assert_eq!(exported(), "{\"key\":\"a\",\"value\":\"1\"}\n");
    }
}

#[test]
fn a_key_that_has_a_lease_is_deleted_only_on_request() {
    for member in Member::each() {
        member.run("put app/color blue");
        member.run(&format!("put app/lock job --lease {}", grant(&member)));

        for command in ["restore app/ --prefix --rev 2 --yes", "undo 3 --yes"] {
            let said = member.run(command);

            assert!(said.starts_with("  app/lock (belongs to a lease)\n"), "{said}");
            assert_eq!(member.run("get app/lock --print-value-only"), "job\n");
        }

        member.run("undo 3 --include-leased --yes");
        assert_eq!(member.run("get app/lock"), "");
    }
}

#[test]
fn an_import_checks_all_lines_first_and_reports_what_it_has_written() {
    for member in Member::each() {
        let line =
            |key: &str, bytes| format!("{}\r\n", json!({"key": key, "value": "v".repeat(bytes)}));
        let lines: String = (0..150).map(|number| line(&format!("a{number}"), 1)).collect();
        let error = member.run_with("import", &format!("{lines}{{\"key\":\"b\"\n"));
        assert!(error.starts_with("Error: line 151: "), "{error}");
        assert_eq!(member.run("export"), "");
        let report =
            member.run_with("import", &format!("\u{feff}{}{lines}", line("large", 3 << 20)));
        assert_eq!(report, "150 keys imported\nlarge is larger than the members accept\n");

        let lease = grant(&member);
        member.run(&format!("put r 1 --lease {lease}"));
        for line in [
            "user add root:pw",
            "user grant-role root root",
            "user add writer:pw",
            "role add writer",
            "role grant-permission writer write a --prefix",
            "role grant-permission writer readwrite r",
            "user grant-role writer writer",
            "auth enable",
        ] {
            member.run(line);
        }
        let blind = member.run_with("import --user writer:pw", &(line("r", 1) + &lines));
        let kept = member.run("export r --user root:pw");
        assert!(kept.contains(&format!(r#""value":"v","lease":"{lease}""#)), "{kept}");
        assert!(blind.starts_with("151 keys imported\nWarning: this user may not read"), "{blind}");
        let denied = member.run_with("import --user writer:pw", &line("b", 1));
        assert!(
            denied.ends_with("permission denied; at least 0 of 1 keys were written\n"),
            "{denied}"
        );
    }
}

#[test]
fn compacted_keys_are_restored_from_a_snapshot() {
    for member in Member::each() {
        let file = member.server.folder().join("backup.db").display().to_string();
        for line in ["put a/1 old", "put a/1 good", "put a/2 good", "put b old"] {
            member.run(line);
        }
        member.run(&format!("snapshot save {file}"));
        for line in ["del a/ --prefix", "put a/3 rubbish", "put b new", "compaction 8"] {
            member.run(line);
        }
        let error = member.run("restore a/ --prefix --rev 5 --yes");
        assert_eq!(error, "Error: etcdserver: mvcc: required revision has been compacted\n");
        let restore = format!("restore a/ --prefix --yes --from {file}");
        member.run(&format!("{restore}.missing"));
        assert_eq!(member.run("get --prefix  --print-value-only"), "rubbish\nnew\n");
        let done = member.run(&restore);
        assert!(done.contains("Restored 3 keys to revision 5.\n"), "{done}");
        assert_eq!(member.run("get --prefix  --print-value-only"), "good\ngood\nnew\n");
        member.run(&format!("restore a/1 --rev 2 --from {file}"));
        assert_eq!(member.run("get a/1"), "a/1\nold\n");
    }
}

#[test]
fn a_tenant_gets_neither_the_keys_of_default_nor_the_advice_to_compact() {
    let member = Member::each().next().expect("a member of MetaStore");
    let file = member.server.folder().join("all.db").display().to_string();
    member.run("keyspace create shop --quota 100kB");
    member.run(&format!("--keyspace shop put a {}", "v".repeat(60_000)));
    member.run("--keyspace shop del a");
    let failed = run(&mut member.command("--keyspace shop restore a --prefix --rev 2 --yes"), b"");
    let errors = String::from_utf8(failed.expect("it starts").stderr).expect("text");
    assert!(errors.contains("space exceeded") && errors.contains("Do not compact"), "{errors}");

    // A port or a certificate can select a tenant without its name. Another cluster has another id too.
    member.run(&format!("snapshot save {file}"));
    let mut other = Member::each().next().expect("a member of MetaStore");
    let token = ["--initial-cluster-token=other".to_owned()];
    other.server = Server::start(metastore(), &token).expect("it starts");
    let restore = format!("restore a --prefix --yes --from {file}");
    let unnamed = other.run(&restore);
    assert!(unnamed.starts_with("Error: the backup is of the cluster or keyspace"), "{unnamed}");
    let named = other.run(&format!("{restore} --from-keyspace shop --rev 2"));
    assert!(named.contains("Restored 1 key to revision 2."), "{named}");
}

#[test]
fn undo_takes_back_one_change_within_the_rights_of_the_user() {
    for member in Member::each() {
        for line in
            ["put a/1 old", "put b/1 old", "put c/1 old", "put c/2 old", "del a d", "put c/2 new"]
        {
            member.run(line);
        }
        assert!(member.run("undo 6").ends_with("Error: nothing was changed\n"));
        assert!(member.run("undo 6-99 --yes").contains("future revision"));
        for line in [
            "user add root:pw",
            "user grant-role root root",
            "user add ada:pw",
            "role add team",
            "role grant-permission team readwrite a/1",
            "role grant-permission team readwrite c/ --prefix",
            "user grant-role ada team",
            "auth enable",
        ] {
            member.run(line);
        }
        let changes = member.run("changes --user ada:pw");
        assert!(changes.contains("DELETE 3 keys\n") && !changes.contains("b/1"), "{changes}");
        assert_eq!(
            member.run("undo 6 --yes --user ada:pw"),
            "  c/2 (was changed again)\n+ a/1\n+ c/1\nUndo of 6: 2 to create, 0 to change, 0 to delete.\n\
             Left alone, because of a later change: 1 key.\nRestored 2 keys.\n\
             This covers only the keys that this user may read.\n"
        );
        assert!(member.run("undo 6 --yes --user root:pw").ends_with("Restored 1 key.\n"));
        assert_eq!(member.run("get a d --print-value-only --user root:pw"), "old\nold\nold\nnew\n");
    }
}

#[test]
fn undo_goes_back_step_by_step_and_fails_if_it_can_do_nothing() {
    for member in Member::each() {
        for line in ["put a 2", "put a 3", "put a 4", "put 2030/b 5"] {
            member.run(line);
        }

        for (line, end) in [
            ("undo 3", "Error: nothing was undone, because of later changes\n"),
            ("undo 3 --dry-run", "because of a later change: 1 key.\n"),
            ("undo 3 4", "Error: no key with the prefix \"4\" was changed in 3\n"),
            ("undo 4", "Restored 1 key.\n"),
            ("undo 3", "Restored 1 key.\n"),
            ("undo 3-4", "0 to change, 0 to delete.\n"),
            ("undo 5 2030", "Restored 1 key.\n"),
            ("undo 5 2030", "0 to change, 0 to delete.\n"),
        ] {
            let text = member.run(&format!("{line} --yes"));
            assert!(text.ends_with(end), "{line}: {text}");
        }
        assert_eq!(member.run("get 0 z"), "a\n2\n");
    }
}

#[test]
fn a_key_from_the_file_of_another_tenant_needs_consent() {
    let member = Member::each().next().expect("a member of MetaStore");
    let file = member.server.folder().join("shop.db").display().to_string();
    for name in ["shop", "blog"] {
        member.run(&format!("keyspace create {name}"));
        member.run(&format!("--keyspace {name} put a {name}"));
    }
    member.run(&format!("--keyspace shop snapshot save {file}"));
    for (consent, expected) in [("", "a\nblog\n"), (" --yes", "a\nshop\n")] {
        let output = member.run(&format!("--keyspace blog restore a --from {file}{consent}"));
        assert_eq!(member.run("--keyspace blog get a"), expected, "{output}");
    }
    member.run("--keyspace shop del a");
    let output = member.run(&format!("--keyspace shop restore a --from {file}"));
    assert_eq!(member.run("--keyspace shop get a"), "a\nshop\n", "{output}");
}

#[test]
fn an_interrupted_restore_says_how_far_it_came() {
    let mut member = Member::each().next().expect("a member of MetaStore");
    // With one key in each transaction, the restore is usually still writing when the signal arrives.
    member.server = Server::start(metastore(), &["--max-txn-ops=1".to_owned()]).expect("it starts");
    fill(&member, "a/", 500);
    member.run("del a/ --prefix");
    let mut command = member.command("restore a/ --prefix --rev 501 --yes");
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let deadline = Instant::now() + PATIENCE;
    while member.run("get a/ --prefix --limit 1").is_empty() {
        assert!(Instant::now() < deadline, "the restore does not begin");
    }
    Command::new("sh").args(["-c", &format!("kill {}", child.id())]).status().expect("it runs");
    let output = child.wait_with_output().expect("it ends");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || errors.contains("of 500 keys are restored"), "{output:?}");
}
