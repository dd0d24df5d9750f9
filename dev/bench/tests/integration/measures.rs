//! Runs the measurements of `dev/bench` with little data on the binary of this build. The tests check
//! that they run and print their tables, not the numbers.

use std::ffi::OsString;
use std::process::Command;

use testkit::programs::{metastore, skipped};

#[test]
fn several_servers_are_compared() {
    // The same binary stands in for etcd. The numbers, and whether a limit is kept, are random.
    let (table, result) = beside(&["--report-only"]);
    result.expect("everything can be measured");
    let servers: &[&str] = if cfg!(feature = "rocksdb") {
        &["again", "memory", "rocksdb"]
    } else {
        &["again", "memory"]
    };
    for what in [
        "bytes written to disk per put, 1000 overwrites of 10 keys",
        "bytes written to disk per put, 1000 new keys",
        "resident memory 0 s after the last put, 1000 keys",
        "restart to the ready line, 1000 keys",
        "counting 1000 keys",
        "a list of 100 keys, streamed",
        "a list of 100 keys, in pages of 500",
        "10 new watchers, streams: 1",
        "10 new watchers, streams: 10",
        "p99 of 500 put/s while 500 revisions are compacted",
        "p99 of 500 put/s while lists of 123 keys with 4096 bytes each stream",
        "p99 of 500 put/s while snapshots stream",
    ] {
        for server in servers {
            let begin = format!("| {what} | {server} | ");
            let line = table.lines().find(|line| line.starts_with(&begin));
            let line = line.unwrap_or_else(|| panic!("no line {begin}\n{table}"));
            let measured = &line[begin.len()..];
            let digits = measured.starts_with(|first: char| first.is_ascii_digit());
            assert!(digits || measured.starts_with("not measured: not on a disk"), "{line}");
            let compares = *server != "again" && !what.starts_with("p99");
            assert_eq!(line.contains("× | ≤") || line.ends_with("× |  |  |"), compares, "{line}");
        }
    }
}

#[test]
fn a_missed_limit_is_an_error_after_the_table() {
    // Counting must be 20 times as fast as in the other server, which is the same. Only noise can reach that target.
    let (table, result) = beside(&["--only=lists"]);
    assert!(table.contains("| counting 1000 keys | memory | "), "{table}");
    let missed = table.matches("| **no** |").count();
    let expected = if missed == 0 { Ok(()) } else { Err(format!("limits missed: {missed}")) };
    assert_eq!(result, expected, "{table}");
}

#[test]
fn the_work_of_many_clients_is_measured() {
    // A member fills four segments with zeros when it starts.
    let server = format!("--server=memory={} --log-segment-bytes=1048576", metastore().display());
    let line = ["bench", "clients", &server, "--shrink=400", "--rounds=1", "--report-only"];
    let mut table = Vec::new();
    bench::run(line.map(OsString::from), &mut table).expect("all keys and events arrive");
    let table = String::from_utf8(table).expect("a table is text");
    let slow = match Command::new("strace").arg("true").output() {
        Ok(traced) if traced.status.success() => {
            Some("later renewals one after the other at the leader, with slow syncs")
        }
        _ => skipped("strace is missing, or may not trace"),
    };
    let rows = [
        "1 clients resume a watch from 400 events ago: time",
        "3 gets, each on a new connection: CPU time",
        "3 of `/health`, each on a new connection: CPU time",
        "a list of all 800 keys: CPU time",
        "2 lists of one prefix: CPU time",
        "a snapshot: CPU time",
        "a compaction of the whole history: CPU time",
        "creating 100 watches: CPU time",
        "25 ranges of 10 keys: CPU time",
        "25 transactions of 5 operations: CPU time",
        "25 gets by a user with 100 permissions: CPU time",
        "a deletion of all keys: CPU time",
        "the compaction afterwards: CPU time",
        "first renewals one after the other at a follower",
        "5 clients renew a lease each: CPU time per renewal",
        "time until all 5 watchers are current",
        "leases lost",
        "taking a free lock: median time",
        "handing a lock over: median time",
    ];
    for what in rows.into_iter().chain(slow) {
        let (_, measured) = table.split_once(&format!("\n| {what} | memory | ")).expect(what);
        assert!(measured.starts_with(|first: char| first.is_ascii_digit()), "{what}\n{table}");
    }
}

#[test]
fn pods_are_measured_and_survive_a_kill_an_emptied_member_and_a_restore() {
    let engine = if cfg!(feature = "rocksdb") { "rocksdb" } else { "memory" };
    let binary = metastore().display();
    let server = format!("--server=ours={binary} --engine={engine} --log-segment-bytes=1048576");
    let line = ["bench", "kubernetes-large", &server, "--gigabytes=0.002", "--seconds=0.1"];
    let line = line.into_iter().chain(["--members=3", "--recovery", "--report-only"]);
    let mut table = Vec::new();
    bench::run(line.map(OsString::from), &mut table).expect("all pods and events arrive");
    let table = String::from_utf8(table).expect("a table is text");
    for what in [
        "compaction: p99 of events",
        "quiet: p99 of `apply`, at most",
        "updates of 500 B: bound of the leader's busiest thread",
        "catch-up: time",
        "third compaction: all pods verified in",
    ] {
        assert!(table.contains(&format!("\n| 3 members, {what} | ")), "no line {what}\n{table}");
    }
}

#[test]
fn the_interfaces_of_a_server_are_compared() {
    let server = format!("--server={}", metastore().display());
    let line = ["bench", "interfaces", &server, "--seconds=0.05", "--rounds=1", "--clients=2"];
    let line = line.into_iter().chain(["--report-only"]);
    let mut table = Vec::new();
    bench::run(line.map(OsString::from), &mut table).expect("everything can be measured");
    let table = String::from_utf8(table).expect("a table is text");
    for what in ["gets over gRPC", "gets in JSON over HTTP/1.1", "puts in atomic batches of 100"] {
        assert!(table.contains(&format!("\n| {what} | ")), "no line {what}\n{table}");
    }
}

#[test]
fn the_cost_of_authentication_and_encryption_is_measured() {
    let server = format!("--server={}", metastore().display());
    let line = ["bench", "security", &server, "--seconds=1", "--rounds=1", "--report-only"];
    let mut table = Vec::new();
    bench::run(line.map(OsString::from), &mut table).expect("everything can be measured");
    let table = String::from_utf8(table).expect("a table is text");
    for what in ["time of a Put with encryption", "time of a Get with authentication"] {
        assert!(table.contains(&format!("\n| {what}")), "no line {what}\n{table}");
    }
}

/// The only test here whose numbers count: they do not depend on the speed of the machine.
#[test]
fn a_member_with_little_memory_stays_below_its_limit_and_alive_during_floods() {
    flood("memory");
    if cfg!(feature = "rocksdb") {
        flood("rocksdb");
    }
}

fn flood(engine: &str) {
    let server = format!("--server={} --engine={engine}", metastore().display());
    let floods = "--attacks=idle-connections,half-sent-requests,unread-lists";
    let line =
        ["bench", "limits", &server, "--only=bounded", floods, "--keys=10000", "--seconds=2"];
    let mut table = Vec::new();
    let result = bench::run(line.map(OsString::from), &mut table);
    let table = String::from_utf8(table).expect("a table is text");
    result.unwrap_or_else(|error| panic!("{error:#}\n{table}"));
    assert_eq!(table.matches("| peak memory with ").count(), 3, "{table}");
}

/// The printed table, and the result of the command.
fn beside(flags: &[&str]) -> (String, Result<(), String>) {
    let mut line = vec!["bench".to_owned(), "beside".to_owned()];
    line.push(format!("--beside=again={}", metastore().display()));
    line.push(format!("--server=memory={}", metastore().display()));
    if cfg!(feature = "rocksdb") {
        line.push(format!("--server=rocksdb={} --engine=rocksdb", metastore().display()));
    }
    let small = ["--shrink=1000", "--rate=500", "--seconds=0.3", "--rounds=1", "--settle=0"];
    line.extend(small.iter().chain(flags).map(|flag| (*flag).to_owned()));
    let mut table = Vec::new();
    let run = bench::run(line.into_iter().map(OsString::from), &mut table);
    (String::from_utf8(table).expect("a table is text"), run.map_err(|error| format!("{error:#}")))
}
