//! Commands that etcdctl does not have, and those whose output contains random ids.

use std::time::Instant;

use compat::process::Server;
use testkit::finished::run;
use testkit::programs::metastorectl;
use testkit::{PATIENCE, Running};

use crate::ctl::member::Member;

pub(crate) fn next(running: &Running) -> String {
    running.next_line(Instant::now() + PATIENCE).expect("another line")
}

#[test]
fn an_old_value_is_found_and_restored() {
    for member in Member::each() {
        for line in ["put a 1", "put a 2", "del a", "put a 3"] {
            member.run(line);
        }
        let history = "2  PUT \"1\"\n3  PUT \"2\"\n4  DELETE\n5  PUT \"3\"\n";
        assert_eq!(member.run("history a"), history);
        assert_eq!(member.run("history none"), "");
        let dry_run = member.run("restore a --rev 3 --dry-run");
        assert_eq!(dry_run, "a has \"3\", and would get \"2\"\n");
        assert_eq!(member.run("restore a --rev 3"), "a has the value of revision 3 again\n");
        assert_eq!(member.run("get a"), "a\n2\n");
        assert_eq!(member.run("restore a --rev 3"), "a has the value of revision 3\n");
        assert_eq!(member.run("restore a --rev 4"), "Error: a did not exist at revision 4\n");
        member.run("compaction 3");
        let compacted = "3  PUT \"2\"\n4  DELETE\n5  PUT \"3\"\n6  PUT \"2\"\nThe changes before revision 3 are deleted.\n";
        assert_eq!(member.run("history a"), compacted);
        for line in ["put other 1", "compaction 7", "put a mistake"] {
            member.run(line);
        }
        assert!(member.run("history a").starts_with("6  PUT \"2\"\n8  PUT \"mistake\"\n"));
    }
}

#[test]
fn keys_are_exported_and_imported() {
    for member in Member::each() {
        for line in ["put app/a/1 one", "put app/a/2 two", "put app/b three", "put other x"] {
            member.run(line);
        }
        let lines = member.run("export app/");
        assert_eq!(lines.lines().next(), Some(r#"{"key":"app/a/1","value":"one"}"#));
        assert_eq!(member.run("tree app/"), "app/\n├── a/\n│   ├── 1\n│   └── 2\n└── b\n3 keys\n");
        let sizes = "    20 B         2 keys  app/a/\n    10 B         1 keys  app/b\n    30 B         3 keys  total\n";
        assert_eq!(member.run("du app/"), sizes);
        member.run("del app/ --prefix");
        // The second value of a key is the one that stays.
        let lines = lines + "{\"key\":\"app/b\",\"value\":\"four\"}\n";
        assert_eq!(member.run_with("import", &lines), "4 keys imported\n");
        assert_eq!(member.run("get app/ --prefix --print-value-only"), "one\ntwo\nfour\n");
        let error = member.run_with("import", "\n{\"key\":\"a\"}\n");
        assert_eq!(error, "Error: line 2: either `value` or `value_base64` is needed\n");
    }
}

#[test]
fn a_leader_is_elected_and_observed() {
    for member in Member::each() {
        let mut leader = member.start_in_background("elect name first");
        let key = next(&leader);
        assert!(key.starts_with("name/"), "{key}");
        assert_eq!(next(&leader), "first");
        let observer = member.start_in_background("elect name --listen");
        assert_eq!([next(&observer), next(&observer)], [key, "first".to_owned()]);
        let candidate = member.start_in_background("elect name second");
        assert_eq!(leader.terminate().and_then(|status| status.code()), Some(0));
        let key = next(&candidate);
        assert_eq!(next(&candidate), "second");
        assert_eq!([next(&observer), next(&observer)], [key, "second".to_owned()]);
    }
}

#[test]
fn a_lock_is_held_until_the_program_is_interrupted() {
    for member in Member::each() {
        let mut first = member.start_in_background("lock name");
        assert!(next(&first).starts_with("name/"));
        let second = member.start_in_background("lock name echo second");
        let deadline = Instant::now() + PATIENCE;
        while !member.run("get name --prefix --count-only -w fields").ends_with("\"Count\" : 2\n") {
            assert!(Instant::now() < deadline, "the second one does not wait for the lock");
        }
        assert_eq!(first.terminate().and_then(|status| status.code()), Some(0));
        assert_eq!(next(&second), "second");
    }
}

#[test]
fn a_mirror_follows_every_change() {
    for (source, target) in Member::each().zip(Member::each()) {
        source.run("put a/old 1");
        source.run("put other 1");
        let line = format!("make-mirror {} --prefix a/ --dest-prefix b/", target.server.address);
        let watch = target.start_in_background("watch --prefix b/ --rev 1");
        let _mirror = source.start_in_background(&line);
        assert_eq!([next(&watch), next(&watch), next(&watch)], ["PUT", "b/old", "1"]);
        source.run("put a/new 2");
        assert_eq!([next(&watch), next(&watch), next(&watch)], ["PUT", "b/new", "2"]);
        source.run("del a/old");
        assert_eq!([next(&watch), next(&watch), next(&watch)], ["DELETE", "b/old", ""]);
        assert_eq!(target.run("get other"), "");
    }
}

#[test]
fn debug_shows_the_options_without_the_password() {
    for member in Member::each() {
        let mut command = member.command("version --debug --user=ada:secret");
        let finished = run(command.env("ETCDCTL_KEEPALIVE_TIME", "1m"), b"").expect("it starts");
        let options = String::from_utf8_lossy(&finished.stderr);
        assert!(options.contains("ETCDCTL_KEEPALIVE_TIME=60s\n"), "{options}");
        assert!(options.contains("ETCDCTL_USER=ada\n") && !options.contains("secret"), "{options}");
    }
}

#[test]
fn errors_say_what_to_do() {
    for member in Member::each() {
        let run = |line: &str, variable: (&str, &str)| {
            let mut command = member.command(line);
            let finished = run(command.env(variable.0, variable.1), b"").expect("it starts");
            (String::from_utf8_lossy(&finished.stderr).into_owned(), finished.code)
        };
        let (errors, code) = run("get a --command-timeout=30s", ("ETCDCTL_COMMAND_TIMEOUT", ""));
        assert_eq!((errors.as_str(), code), ("", Some(0)));
        let unreachable = ("ETCDCTL_ENDPOINTS", "127.0.0.1:1");
        let (errors, code) = run("get a", ("ETCDCTL_HEX", "true"));
        assert_eq!((errors.as_str(), code), ("", Some(0)));
        let mut command = member.command("get a");
        command.env("ETCDCTL_COMMAND_TIMEOUT", "100ms").env(unreachable.0, unreachable.1);
        let finished = testkit::finished::run(&mut command, b"").expect("it starts");
        let errors = String::from_utf8_lossy(&finished.stderr);
        assert!(
            errors.starts_with("Error: context deadline exceeded\nHint: No member"),
            "{errors}"
        );
        assert_eq!(finished.code, Some(1));
    }
}

#[test]
fn a_watch_misses_nothing_if_its_connection_breaks_before_the_first_event() {
    let Some(mut member) = Member::each().next() else { return };
    member.run("put ready 1");
    let mut watch = member.start_in_background("watch -i");
    watch.send_line("watch a");
    watch.send_line("watch --rev 1 ready");
    let event = || [(); 3].map(|()| watch.next_line(Instant::now() + PATIENCE).expect("an event"));
    assert_eq!(event(), ["PUT", "ready", "1"]);
    watch.pause().expect("it runs");
    member.server.restart(compat::process::End::Killed).expect("it starts again");
    member.run("put a 2");
    watch.resume().expect("it runs");
    assert_eq!(event(), ["PUT", "a", "2"]);
}

#[test]
fn a_socket_file_is_an_endpoint() {
    let binary = testkit::programs::metastore().to_owned();
    let server = Server::start(&binary, &["--listen-client-urls=unix://a.sock".to_owned()]);
    let server = server.expect("a member");
    let ask = |endpoint: &str, line: &str| {
        let mut command = std::process::Command::new(metastorectl());
        command.env_clear().current_dir(server.folder()).arg("--command-timeout=30s");
        let finished = run(command.args(["--endpoints", endpoint]).args(line.split(' ')), b"");
        let finished = finished.expect("it starts");
        String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned()
    };
    assert_eq!(ask("unix:a.sock", "put a 1"), "OK\n");
    let absolute = format!("unix://{}/a.sock", server.folder().display());
    assert_eq!(ask(&absolute, "get a"), "a\n1\n");
    let report = ask("unix://a.sock", "diagnose");
    assert!(report.contains("\netcd_server_has_leader 1\n"), "{report}");
}

#[test]
fn sizes_include_the_history_since_the_last_compaction() {
    for member in Member::each() {
        for line in ["put a/1 1234", "put b/1 1", "put b/1 2", "put b/1 3", "put c/1 1", "del c/1"]
        {
            member.run(line);
        }
        let expect = |line: &str, sizes: &str| {
            let found = member.run(line).split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(found.contains(sizes), "{line}: {found}");
        };
        expect("du", "12 B 1 keys b/ 7 B 1 keys a/ 7 B 0 keys c/ 26 B 2 keys total");
        expect("du --no-history", "7 B 1 keys a/ 4 B 1 keys b/ 11 B 2 keys total");
        member.run("compaction 4");
        expect("du", "8 B 1 keys b/ 7 B 1 keys a/ 7 B 0 keys c/ 22 B 2 keys total");
        member.run("compaction 7");
        expect("du", "7 B 1 keys a/ 4 B 1 keys b/ 11 B 2 keys total");
    }
}

#[test]
fn du_names_the_largest_tenants_after_its_own_keys() {
    let member = Member::each().next().expect("a member of MetaStore");
    member.run("put a 1");
    let alone = member.run("du");
    for (name, bytes) in [("blog", 1000), ("shop", 90_000)] {
        member.run(&format!("keyspace create {name}"));
        member.run_with(&format!("--keyspace {name} put a"), &"x".repeat(bytes));
    }

    let text = member.run("du");
    assert!(text.starts_with(&format!("{alone}Tenants take another 9")), "{text}");
    assert!(text.contains("The largest: shop (9") && text.contains(", blog ("), "{text}");
    for line in ["du a", "du --keyspace blog", "du -w json"] {
        assert!(!member.run(line).contains("shop"), "{line}");
    }
}
