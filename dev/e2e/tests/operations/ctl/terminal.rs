//! What only people on a terminal see: questions, colours, and tables that replace each other.

use std::process::Command;

use compat::process::End;
use testkit::finished::run;

use crate::ctl::member::Member;

#[test]
fn people_are_asked_before_something_is_lost() {
    for member in Member::each() {
        for line in ["put a/1 x", "put a/2 x", "user add ada:pw", "role add reader"] {
            member.run(line);
        }
        let granted = member.run("lease grant 600");
        let revoke = format!("lease revoke {}", granted.split(' ').nth(1).expect("an id"));
        let members = member.run("member list");
        let remove = format!("member remove {}", members.split(',').next().expect("an id"));
        for (line, question) in [
            ("del --prefix a/", "This deletes 2 keys"),
            ("compaction 3", "This deletes the history before revision 3"),
            (revoke.as_str(), "This deletes the lease"),
            (remove.as_str(), "This removes the member"),
            ("user delete ada", "This deletes the user ada"),
            ("migrate --from old --to new --cutover", "new take them instead. The cluster is old."),
            ("role delete reader", "This deletes the role reader"),
        ] {
            let text = member.run_on_terminal(line, "n\n");
            assert!(text.contains(question) && text.contains("nothing was changed"), "{text}");
        }
        assert_eq!(member.run("get --prefix a/ --keys-only"), "a/1\n\na/2\n\n");
        assert_eq!(member.run("user list") + &member.run("role list"), "ada\nreader\n");
        let text = member.run_on_terminal("del --prefix a/1", "y\n");
        assert!(text.contains("[y/N] 1"), "{text}");
        let text = member.run_on_terminal("del --prefix a/ --yes", "");
        assert!(text.starts_with("1\r\n"), "{text}");
        assert_eq!(member.run("get --prefix a/ --keys-only"), "");
    }
}

#[test]
fn people_are_asked_before_a_copy_stops_following() {
    let metastore = testkit::programs::metastore().to_owned();
    let mut member = Member::each().next().expect("a member of MetaStore");
    let folder = member.server.folder().to_owned();
    member.run(&format!("snapshot save {}/source.db", folder.display()));
    member.server.stop(End::Killed).expect("it stops");
    std::fs::remove_dir_all(folder.join("data")).expect("it has data");
    let mut import = Command::new(metastore);
    import.args(["import", "--from-snapshot=source.db", "--follow", "--data-dir=data"]);
    assert_eq!(run(import.current_dir(folder), b"").expect("it starts").code, Some(0));
    member.server.restart(End::Killed).expect("it starts again");

    let text = member.run_on_terminal("alarm disarm", "n\n");
    assert!(text.contains("never follows") && text.contains("nothing was changed"), "{text}");
    assert_eq!(member.run("alarm list"), "alarm:1000\n");
    member.run_on_terminal("alarm disarm", "y\n");
    assert_eq!(member.run("put a 1"), "OK\n");
    let text = member.run_on_terminal("alarm disarm", "");
    assert!(!text.contains("Go on?"), "{text}");
}

#[test]
fn colours_are_only_for_terminals() {
    for member in Member::each() {
        for line in ["put a 1", "put b 1", "del a", "put b 2", "put c 1"] {
            member.run(line);
        }
        let text = member.run_on_terminal("diff 3 --keys-only", "");
        let expected = "\x1b[31m-\x1b[0m a\r\n\x1b[33m~\x1b[0m b\r\n\x1b[32m+\x1b[0m c\r\n";
        assert_eq!(text, expected);
        assert_eq!(member.run("diff 3 --keys-only"), "- a\n~ b\n+ c\n");
    }
}

#[test]
fn each_table_of_top_replaces_the_one_before() {
    const CLEAR: &str = "\x1b[H\x1b[2J";
    for member in Member::each() {
        let line = "top --count 2 --interval 100ms";
        let text = member.run_on_terminal(line, "");
        let address = member.server.address.to_string();
        assert_eq!(text.matches(CLEAR).count(), 2, "{text}");
        assert_eq!(text.matches(&address).count(), 2, "{text}");
        let text = member.run(line);
        assert!(text.contains(&address) && !text.contains('\x1b'), "{text}");
    }
}

#[test]
fn a_member_that_is_down_is_in_the_table() {
    for member in Member::each() {
        let line = "top --count 1 --interval 100ms --no-keys";
        let mut command = member.command(line);
        let address = member.server.address;
        command.env("ETCDCTL_ENDPOINTS", format!("{address},127.0.0.1:1"));
        let finished = testkit::finished::run(&mut command, b"").expect("it starts");
        let text = String::from_utf8_lossy(&finished.stdout).into_owned();
        let row = |begin: &str| text.lines().find(|line| line.contains(begin)).unwrap_or_default();
        assert!(row(&address.to_string()).contains("leader"), "{text}");
        assert!(row("127.0.0.1:1 ").contains("down"), "{text}");
    }
}

#[test]
fn control_characters_of_keys_are_escaped_only_on_a_terminal() {
    let member = Member::each().next().expect("a member of MetaStore");
    let key = "a\x1b]0;title\x07\u{9b}";
    member.run(&format!("put {key} 1"));
    for line in ["tree", "du", "diff 1", "del a --prefix --dry-run"] {
        let text = member.run_on_terminal(line, "");
        assert!(text.contains(r"a\x1b]0;title\a\u009b"), "{line}: {text:?}");
        assert!(member.run(line).contains(key), "{line}");
    }
    let text = member.run_on_terminal("export", "");
    assert!(text.contains(r"a\u001b]0;title\u0007\u009b"), "{text:?}");
}

#[test]
fn etcdctl_has_hints_only_on_a_terminal() {
    let folder = tempfile::tempdir().expect("a folder");
    let etcdctl = folder.path().join("etcdctl");
    std::os::unix::fs::symlink(testkit::programs::metastorectl(), &etcdctl).expect("a link");
    let error = "Error: compaction command needs 1 argument";
    let piped = run(Command::new(&etcdctl).arg("compaction"), b"").expect("it starts");
    assert_eq!(String::from_utf8_lossy(&piped.stderr), format!("{error}\n"));
    let line = format!("{} compaction", etcdctl.display());
    let seen = run(Command::new("script").args(["-qec", &line, "/dev/null"]), b"")
        .expect("script is installed");
    let seen = String::from_utf8_lossy(&seen.stdout);
    assert!(seen.starts_with(&format!("{error}\r\nHint: Name the revision")), "{seen}");

    let help = run(Command::new(&etcdctl).arg("--hex"), b"").expect("it starts");
    assert_eq!((help.code, &help.stderr[..]), (Some(0), &b""[..]));
    assert!(String::from_utf8_lossy(&help.stdout).contains("Usage: etcdctl"));
}
