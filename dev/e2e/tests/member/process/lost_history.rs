//! Tokens and backups after a cluster has lost entries, and those that a release without random ids has left.
//!
//! `testdata/backups-level3-ENGINE.tar.gz` has the data directory, the store and the tokens of such a release. In `default` and in the
//! tenant `shop`, the key `owner` has the name of the keyspace, and the last increment has that change. `shop` has authentication.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;

use e2e::shell;
use e2e::until;
use testkit::programs::{bare, metastore};
use testkit::{Member, Setup, http1};

use super::keyspaces::{ok, output};

const SMALL: [&str; 2] = ["--unsafe-no-fsync", "--log-segment-bytes=1048576"];
const AS_ROOT: &str = "--user=root:example";

fn member() -> Member {
    let tokens = ["--bcrypt-cost=4", "--auth-token=jwt,priv-key=jwt.key,sign-method=HS256,ttl=1h"];
    let backups = ["--backup-store=store", "--backup-increment-interval=100ms", "--backup-keep=1"];
    let member = Setup::new().flags(SMALL).flags(tokens).flags(backups).build();
    shell(member.folder(), "printf example >jwt.key");
    member
}

fn create(member: &Member, keyspace: &str, owner: &str) {
    ok(member, "default", &format!("keyspace create {keyspace}"));
    ok(member, keyspace, &format!("put owner {owner}"));
}

/// Turns authentication on, and returns a token of `root`.
fn secure(member: &Member, keyspace: &str) -> String {
    for line in ["user add root:example", "user grant-role root root", "auth enable"] {
        ok(member, keyspace, line);
    }
    log_in(member, keyspace)
}

fn log_in(member: &Member, keyspace: &str) -> String {
    let (header, login) = (
        format!("x-metastore-keyspace: {keyspace}\r\n"),
        r#"{"name":"root","password":"example"}"#,
    );
    let (_, body) = http1::send(member.client_port, "POST /v3/auth/authenticate", &header, login);
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    body["token"].as_str().expect("a token").to_owned()
}

/// The HTTP status of a read with this token.
fn read_with(member: &Member, keyspace: &str, token: &str) -> u16 {
    let headers = format!("x-metastore-keyspace: {keyspace}\r\nauthorization: {token}\r\n");
    http1::send(member.client_port, "POST /v3/kv/range", &headers, r#"{"key":"YQ=="}"#).0
}

fn snapshot(member: &Member, line: &str) -> Result<String, String> {
    output(bare(metastore(), member.folder()).arg("snapshot").args(line.split(' ')))
}

/// Writes a value, and waits until the newest backup of the keyspace has it.
fn save(member: &Member, keyspace: &str, owner: &str) {
    ok(member, keyspace, &format!("{AS_ROOT} put owner {owner}"));
    let file = member.folder().join("export.db");
    until(&format!("a backup with {owner}"), async || {
        let line =
            format!("export store export.db --keyspace {keyspace} --time 2200-01-01T00:00:00Z");
        snapshot(member, &line).ok()?;
        let bytes = std::fs::read(&file).expect("it was exported");
        std::fs::remove_file(&file).expect("it exists");
        bytes.windows(owner.len()).any(|part| part == owner.as_bytes()).then_some(())
    });
}

/// Restores the newest backups. Returns the output of the command, and the owners of these keyspaces.
fn restore<const N: usize>(member: &Member, keyspaces: [&str; N]) -> (String, [String; N]) {
    restore_from(member, "store", keyspaces)
}

fn restore_from<const N: usize>(
    member: &Member,
    source: &str,
    keyspaces: [&str; N],
) -> (String, [String; N]) {
    shell(member.folder(), "rm -rf restored");
    let printed =
        snapshot(member, &format!("restore {source} --data-dir restored")).expect("it is restored");
    let restored = Setup::new().flags(SMALL).data_dir(member.folder().join("restored")).start();
    let get = format!("{AS_ROOT} get owner --print-value-only");
    (printed, keyspaces.map(|keyspace| ok(&restored, keyspace, &get).trim().to_owned()))
}

fn restart_after(member: &mut Member, script: &str) {
    member.stop();
    shell(member.folder(), script);
    member.serve();
}

#[test]
fn an_old_copy_takes_neither_the_tokens_nor_the_backups_of_what_it_has_lost() {
    let mut member = member();
    member.serve();
    create(&member, "kept", "nobody");
    let kept_token = secure(&member, "kept");
    restart_after(&mut member, "cp -r data old");

    create(&member, "shop", "alice");
    let lost_tokens = ["shop", "default"].map(|keyspace| (keyspace, secure(&member, keyspace)));
    let keyspaces = ["default", "kept", "shop"];
    for keyspace in keyspaces {
        // The lost history has the higher revisions.
        ok(&member, keyspace, &format!("{AS_ROOT} put lost 1"));
        save(&member, keyspace, "first-history");
    }
    restart_after(&mut member, "mv data lost; mv old data");

    create(&member, "shop", "bob");
    for (keyspace, lost_token) in &lost_tokens {
        let token = secure(&member, keyspace);
        assert_eq!([&token, lost_token].map(|it| read_with(&member, keyspace, it)), [200, 401]);
    }
    assert_eq!(read_with(&member, "kept", &kept_token), 200);
    keyspaces.iter().for_each(|keyspace| save(&member, keyspace, "second-history"));
    member.stop();
    let error =
        snapshot(&member, "restore store --data-dir restored").expect_err("it needs a choice");
    assert!(error.contains("Choose with --branch"), "{error}");
    assert_eq!(restore_from(&member, "store --branch 0", keyspaces).1, ["first-history"; 3]);
    let (printed, owners) = restore_from(&member, "store --branch 1", keyspaces);
    assert_eq!(owners, ["second-history"; 3]);
    assert!(printed.contains("keyspace kept has backups of several histories"), "{printed}");
    assert!(!printed.contains("keyspace shop"), "it has a directory of its own: {printed}");

    // The lost volume is found, and continues its own backups.
    shell(member.folder(), "rm -r data; mv lost data");
    member.serve();
    keyspaces.iter().for_each(|keyspace| save(&member, keyspace, "found-again"));
    member.stop();
    assert_eq!(restore(&member, keyspaces).1, ["found-again"; 3]);
    let list = snapshot(&member, "list store").expect("a list");
    assert!(list.contains("branch 1:") && !list.contains("branch 2:"), "{list}");
}

#[test]
fn a_branch_leaves_out_what_another_history_has_added_to_an_idle_keyspace() {
    let keyspaces = ["default", "shop", "blog"];
    for busy in ["default", "shop"] {
        let mut member = member();
        member.serve();
        create(&member, "shop", "nobody");
        create(&member, "blog", "nobody");
        keyspaces.iter().for_each(|keyspace| save(&member, keyspace, "common"));

        // A restart would save the idle keyspaces again.
        member.pause();
        shell(member.folder(), "cp -a data old");
        member.resume();
        save(&member, busy, "first-history");

        restart_after(&mut member, "rm -r data; mv old data");
        keyspaces.iter().for_each(|keyspace| save(&member, keyspace, "second-history"));
        member.stop();

        let first = keyspaces.map(|it| if it == busy { "first-history" } else { "common" });
        assert_eq!(restore_from(&member, "store --branch 0", keyspaces).1, first);
        assert_eq!(restore_from(&member, "store --branch 1", keyspaces).1, ["second-history"; 3]);

        let keys = snapshot(&member, "keys store --keyspace blog --branch 0").expect("the keys");
        assert!(keys.contains("common"), "{keys}");

        if busy == "shop" {
            assert_eq!(restore_from(&member, "store --branch 0,shop=0", keyspaces).1, first);
            let (printed, _) = restore_from(&member, "store --branch shop=0", keyspaces);
            assert!(
                printed.contains("of another history than branch 0 of keyspace shop"),
                "{printed}"
            );
        }
    }
}

#[test]
fn a_watch_with_a_token_of_a_lost_revision_ends_with_its_password() {
    let mut member = member();
    member.serve();
    secure(&member, "default");
    restart_after(&mut member, "cp -r data old");
    for role in ["a", "b", "c"] {
        ok(&member, "default", &format!("{AS_ROOT} role add {role}"));
    }
    let header = format!("authorization: {}\r\n", log_in(&member, "default"));
    restart_after(&mut member, "rm -r data; mv old data");

    let mut socket = TcpStream::connect(member.client).expect("it serves");
    socket.set_read_timeout(Some(testkit::PATIENCE)).expect("a timeout");
    let watch = http1::request("POST /v3/watch", &header, r#"{"create_request":{"key":"YQ=="}}"#);
    socket.write_all(watch.as_bytes()).expect("it is sent");
    let lines = BufReader::new(socket).lines().map(|line| line.expect("a response"));
    let mut responses = lines.filter(|line| line.contains("result"));
    assert!(!responses.next().expect("it is created").contains("canceled"));

    let change = r#"{"name":"root","password":"new"}"#;
    let changed = http1::send(member.client_port, "POST /v3/auth/user/changepw", &header, change);
    assert_eq!(changed.0, 200);
    ok(&member, "default", "--user=root:new put a secret");
    let response = responses.next().expect("its end");
    assert!(response.contains("canceled"), "{response}");
}

/// A stopped member with the files of the archive.
fn of_level_3(engine: &str) -> Member {
    let archive = format!("testdata/backups-level3-{engine}.tar.gz");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(archive);
    let mut member = member();
    member.add_flag(format!("--engine={engine}"));
    shell(member.folder(), &format!("tar xzf '{}'", archive.display()));
    member
}

#[test]
fn tokens_and_backups_of_format_level_3_outlive_the_upgrade() {
    let mut member = of_level_3(if cfg!(feature = "rocksdb") { "rocksdb" } else { "memory" });
    assert_eq!(restore(&member, ["default", "shop"]).1, ["default", "shop"]);
    member.serve();
    assert!(ok(&member, "default", "upgrade status").contains("level 5 is active"));
    create(&member, "new", "nobody");
    secure(&member, "new");
    let token = |name| std::fs::read_to_string(member.folder().join(name)).expect("a token");
    assert_eq!(read_with(&member, "shop", &token("shop.token")), 200);
    // It is that of a second tenant, which this data directory has lost.
    assert_eq!(read_with(&member, "new", &token("lost.token")), 401);
    let keyspaces = ["default", "shop", "new"];
    keyspaces.iter().for_each(|keyspace| save(&member, keyspace, "upgraded"));
    member.stop();
    let (printed, owners) = restore(&member, keyspaces);
    assert_eq!(owners, ["upgraded"; 3]);
    assert!(!printed.contains("warning"), "{printed}");
}
