//! Threads that clients wait for have the priority of the process: with a lower one, other programs would starve them.

use std::collections::BTreeMap;
use std::fs;

use testkit::Setup;
use testkit::authority::write_self_signed;
use testkit::finished::run;
use testkit::programs::bare;
use testkit::programs::metastore;

/// The nice value of each thread, by its name.
fn nice_values(process: u32) -> BTreeMap<String, String> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs");
    let stats =
        threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    let parse = |stat: String| {
        let (head, fields) = stat.rsplit_once(") ").expect("a name in parentheses");
        let name = head.split_once('(').expect("a name in parentheses").1;
        (name.to_owned(), fields.split(' ').nth(16).expect("the nice value").to_owned())
    };
    stats.map(parse).collect()
}

#[test]
fn handshakes_passwords_and_hashes_have_the_normal_priority() {
    let folder = tempfile::tempdir().expect("make a directory");
    write_self_signed(folder.path(), &["server.pem"]);
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--bcrypt-cost=4"];
    let member = Setup::new().folder(folder.path()).client_tls().flags(flags).start();
    for (line, threads) in [
        ("user add root:pw", ["handshakes", "passwords"]),
        ("endpoint hashkv", ["scan", "log-reader"]),
    ] {
        let mut ctl = bare(metastore(), folder.path());
        ctl.arg("ctl").args(line.split(' ')).arg(format!("--endpoints={}", member.client_url()));
        ctl.args(["--cacert=server.pem", "--dial-timeout=60s", "--command-timeout=60s"]);
        let finished = run(&mut ctl, b"").expect("it starts");
        assert_eq!(finished.code, Some(0), "{}", String::from_utf8_lossy(&finished.stderr));
        let nice = nice_values(member.process().id());
        for thread in threads {
            assert_eq!(nice.get(thread), Some(&nice["core"]), "{thread} in {nice:?}");
        }
    }
}

#[test]
fn scheduled_backups_have_the_normal_priority() {
    let folder = tempfile::tempdir().expect("make a directory");
    let member = Setup::new().folder(folder.path()).flags(["--backup-store=backups"]).start();
    member.wait_for_line("wrote a full backup");

    let nice = nice_values(member.process().id());
    assert!(nice.contains_key("backup"), "{nice:?}");
    assert!(nice.values().all(|value| *value == nice["core"]), "{nice:?}");
}
