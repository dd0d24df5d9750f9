//! MetaStore answers the requests of etcd's clients in the background, and `metastore shadow` compares.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Instant;

use child::ports::free_ports;
use child::{Follow, PATIENCE, Running};
use compat::process::End;

use crate::binaries;
use crate::migration::{Tools, with_content};

/// What clients do through the relay: 6 writes and 5 reads, and a deletion of nothing, which is not compared.
const REQUESTS: &[&str] = &[
    "put a 4 --prev-kv",
    "put new 1",
    "get a",
    "get / --prefix --sort-by=MODIFY",
    "del a --prev-kv",
    "del nothing",
    "get a",
    "get new --rev 15",
    "put new 2 --ignore-lease",
    "put last 1",
    "get last",
    "del new",
];

#[test]
fn metastore_answers_as_etcd_in_its_shadow() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = with_content(&tools, &binaries.etcd, &[]);
    tools.etcdctl(&etcd, "--user=root:pw snapshot save etcd.db");
    let mut subject = tools.follower("etcd.db");

    let [port] = free_ports::<1>();
    let listen: SocketAddr = ([127, 0, 0, 1], port).into();
    let mut command = Command::new(&binaries.subject);
    command.args(["shadow", "--user=root:pw"]);
    command.args(["--listen", &listen.to_string(), "--primary", &etcd.address.to_string()]);
    command.args(["--secondary", &subject.address.to_string()]);
    let shadow = Running::start(&mut command, Follow::Stdout).expect("it starts");
    let next = || shadow.next_line(Instant::now() + PATIENCE).expect("another line");
    next();
    let ask = |line: &str| {
        let output = tools.etcdctl_at(listen, &format!("--user=root:pw {line}"), "");
        assert!(!output.starts_with("failed"), "{line}: {output}");
    };
    REQUESTS.iter().for_each(|line| ask(line));
    let is_end = |line: &String| line.starts_with("11 ") || line.starts_with("different");
    let report = std::iter::repeat_with(next).take(100).find(is_end).expect("all are compared");
    assert!(report.contains("11 answers compared, 0 different, 1 left out"), "{report}");

    // Clients do not notice that the secondary is gone.
    subject.stop(End::Killed).expect("it is killed");
    ask("put alone 1");
    let is_end = |line: &String| line.starts_with("the comparison has ended");
    std::iter::repeat_with(next).take(100).find(is_end).expect("it says so");
    ask("put alone 2");

    // Nor do they after a new start.
    drop(shadow);
    let shadow = Running::start(&mut command, Follow::Stdout).expect("it starts");
    assert!(is_end(&shadow.next_line(Instant::now() + PATIENCE).expect("it says so")));
    ask("put alone 3");
}
