//! MetaStore answers the requests of etcd's clients in the background, and `metastore shadow` compares.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Instant;

use compat::process::{End, Server};
use e2e::binaries;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::ports::free_ports;
use testkit::{Follow, PATIENCE, Running};

use crate::migration::{Tools, with_content};

/// What clients do through the relay. Each line has one answer.
const REQUESTS: &[&str] = &[
    "put a 4 --prev-kv",
    "put new 1",
    "get / --prefix --sort-by=MODIFY",
    "get / --prefix --stream",
    "del a --prev-kv",
    "del nothing",
    "get new --rev 15",
    "put new 2 --ignore-lease",
    "compaction 10",
    "role add writer",
    "role get reader",
    "user list",
];

const REFUSED: &[&str] =
    &["get a --rev 9", "get a --rev 999", "compaction 10", "put  empty-key", "role add writer"];

/// The comparison fails, so that nothing is written.
const UNCHANGING_TXN: &str = "value(\"new\") = \"1\"\n\nput new 3\n\nget new\n\n";

/// A transaction whose answer says whether the value is `real`.
const COMPARING_TXN: &str = "value(\"a\") = \"real\"\n\n\n\n";

struct Shadow {
    running: Running,
    address: SocketAddr,
}

impl Shadow {
    fn start(tools: &Tools<'_>, primary: &str, secondary: &Server, flags: &str) -> Shadow {
        let [port] = free_ports::<1>();
        let address: SocketAddr = ([127, 0, 0, 1], port).into();
        let mut command = tools.subject();
        command.args(["shadow", "--listen", &address.to_string(), "--primary", primary]);
        command.arg(format!("--secondary=http://{}", secondary.address));
        command.args(flags.split(' ')).current_dir(tools.folder);
        let running = Running::start(&mut command, Follow::Stdout).expect("it starts");
        Shadow { running, address }
    }

    /// The next line that begins like this, and those before it.
    fn lines_until(&self, begin: &str) -> Vec<String> {
        let (deadline, mut lines) = (Instant::now() + PATIENCE, Vec::<String>::new());
        while !lines.last().is_some_and(|line| line.starts_with(begin)) {
            let line = self.running.next_line(deadline).filter(|_| Instant::now() < deadline);
            lines.push(line.unwrap_or_else(|| panic!("no line begins with {begin:?}: {lines:#?}")));
        }
        lines
    }

    fn watch(&self, tools: &Tools<'_>, line: &str) -> [String; 3] {
        let mut command = Command::new(&tools.binaries.etcdctl);
        command.arg(format!("--endpoints={}", self.address)).args(line.split(' '));
        let watch = Running::start(&mut command, Follow::Stdout).expect("it starts");
        [(); 3].map(|()| watch.next_line(Instant::now() + PATIENCE).expect("an event"))
    }
}

fn lease_of(granted: &str) -> &str {
    granted.split(' ').nth(1).expect("lease 1234 granted")
}

#[test]
fn metastore_answers_as_etcd_in_its_shadow() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = with_content(&tools, &binaries.etcd, &[]);
    tools.etcdctl(&etcd, "--user=root:pw snapshot save etcd.db");
    let mut subject = tools.follower("etcd.db");
    let primary = etcd.address.to_string();
    let flags = "--user=root:pw --command-timeout=30s";
    let shadow = Shadow::start(&tools, &primary, &subject, flags);
    shadow.lines_until("0 answers");

    let ask_with = |line: &str, input: &str| {
        let line = format!("--user=root:pw --command-timeout=30s {line}");
        tools.etcdctl_at(shadow.address, &line, input)
    };
    let ask = |line: &str| {
        let output = ask_with(line, "");
        assert!(!output.starts_with("failed"), "{line}: {output}");
        output
    };
    REQUESTS.iter().for_each(|line| drop(ask(line)));
    REFUSED.iter().for_each(|line| assert!(ask_with(line, "").starts_with("failed"), "{line}"));
    assert!(ask_with("txn", UNCHANGING_TXN).starts_with("FAILURE"));
    let granted = ask("lease grant 3600");
    let lease = lease_of(&granted);
    ask(&format!("put last 1 --lease={lease}"));
    assert_eq!(shadow.watch(&tools, "--user=root:pw watch last --rev 15"), ["PUT", "last", "1"]);
    for command in ["timetolive", "keep-alive --once", "revoke"] {
        ask(&format!("lease {command} {lease}"));
    }
    // The revision at which the key was missing is unknown.
    assert!(ask_with("put missing --ignore-value", "").starts_with("failed"));
    ask("del new");
    let count = REQUESTS.len() + REFUSED.len() + 8;
    shadow.lines_until(&format!("{count} answers compared, 0 different, 1 left out"));

    // Nothing is written to the primary a second time.
    drop(shadow);
    let shadow = Shadow::start(&tools, &primary, &etcd, flags);
    shadow.lines_until("the comparison has ended: --secondary was not imported with --follow");

    // Clients do not notice that the secondary is down at the start.
    subject.stop(End::Killed).expect("it is killed");
    drop(shadow);
    let shadow = Shadow::start(&tools, &primary, &subject, "--user=root:pw");
    shadow.lines_until("the comparison has ended");
    assert_eq!(tools.etcdctl_at(shadow.address, "--user=root:pw put alone 1", ""), "OK\n");
}

#[test]
fn a_planted_value_is_reported() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    tools.etcdctl(&etcd, "put a 1");
    tools.etcdctl(&etcd, "snapshot save etcd.db");
    let subject = tools.follower("etcd.db");
    let flags = "--check-interval=300ms --command-timeout=30s";
    let shadow = Shadow::start(&tools, &etcd.address.to_string(), &subject, flags);
    shadow.lines_until("equal hashes at revision 2");

    replay_put(&subject, "planted", 3);
    tools.etcdctl(&etcd, "put a real");
    shadow.lines_until("different hashes at revision 3");
    assert_eq!(tools.etcdctl_at(shadow.address, "get a", ""), "a\nreal\n");
    shadow.lines_until("different answers to Range of \"a\" at revision 3");
    assert_eq!(shadow.watch(&tools, "watch a --rev 3"), ["PUT", "a", "real"]);
    shadow.lines_until("different answers to Watch of \"a\" at revision 3");
    assert_eq!(tools.etcdctl_at(shadow.address, "txn", COMPARING_TXN), "SUCCESS\n");
    shadow.lines_until("different answers to Txn at revision 3");
    tools.etcdctl_at(shadow.address, "put a 2 --prev-kv", "");
    shadow.lines_until("different answers to the change of \"a\" at revision 4");

    tools.etcdctl(&subject, "role add planted");
    assert_eq!(tools.etcdctl_at(shadow.address, "role add planted", ""), "Role planted created\n");
    let refusal = "secondary: etcdserver: role name already exists";
    let lines = shadow.lines_until("different answers to RoleAdd");
    assert!(lines.last().is_some_and(|line| line.ends_with(refusal)), "{lines:#?}");
}

/// Writes `a` in a member that follows, as if its source had done so at this revision.
fn replay_put(server: &Server, value: &'static str, revision: i64) {
    let put = pb::PutRequest { key: "a".into(), value: value.into(), ..Default::default() };
    let success = vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }];
    let mut request = tonic::Request::new(pb::TxnRequest { success, ..Default::default() });
    request.metadata_mut().insert("metastore-revision", revision.into());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let endpoint = tonic::transport::Endpoint::new(format!("http://{}", server.address));
        let channel = endpoint.expect("an address").connect().await.expect("a connection");
        KvClient::new(channel).txn(request).await.expect("it is the next change");
    });
}

#[test]
fn the_copy_loses_history_and_leases_with_the_primary() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    let granted = tools.etcdctl(&etcd, "lease grant 3600");
    let lease = lease_of(&granted);
    tools.etcdctl(&etcd, &format!("put a 1 --lease={lease}"));
    tools.etcdctl(&etcd, "snapshot save etcd.db");
    let mut subject = tools.follower("etcd.db");
    let shadow =
        Shadow::start(&tools, &etcd.address.to_string(), &subject, "--check-interval=300ms");
    shadow.lines_until("equal hashes at revision 2");

    // None of these passes the relay.
    for line in [&format!("lease revoke {lease}"), "compaction 3", "put b 1"] {
        tools.etcdctl(&etcd, line);
    }
    let lines = shadow.lines_until("equal hashes at revision 4");
    assert!(!lines.iter().any(|line| line.starts_with("different")), "{lines:#?}");
    assert_eq!(tools.etcdctl(&subject, "lease list"), "found 0 leases\n");
    assert!(tools.etcdctl(&subject, "get a --rev 2").ends_with("has been compacted"));

    // Clients do not notice that the secondary goes.
    subject.stop(End::Killed).expect("it is killed");
    assert_eq!(tools.etcdctl_at(shadow.address, "put alone 1", ""), "OK\n");
    let lines = shadow.lines_until("the comparison has ended");
    assert!(!lines.iter().any(|line| line.ends_with("secondary: no member can be reached")));
    assert_eq!(tools.etcdctl_at(shadow.address, "put alone 2", ""), "OK\n");
}

#[test]
fn clients_with_certificates_pass_the_relay() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let path = |name: &str| folder.path().join(name).display().to_string();
    // Each certificate is its own authority.
    for file in ["etcd.crt", "relay.crt", "client.crt"] {
        testkit::authority::write_self_signed(folder.path(), &[file]);
    }
    let [port] = free_ports::<1>();
    let primary = format!("https://127.0.0.1:{port}");
    let flags = [
        format!("--listen-client-urls={primary}"),
        format!("--cert-file={}", path("etcd.crt")),
        format!("--key-file={}", path("etcd.key")),
        format!("--trusted-ca-file={}", path("etcd.crt")),
        "--client-cert-auth".to_owned(),
    ];
    let _etcd = Server::start(&binaries.etcd, &flags).expect("it starts");
    let empty = Server::start(&binaries.etcd, &[]).expect("it starts");
    tools.etcdctl(&empty, "snapshot save etcd.db");
    let subject = tools.follower("etcd.db");
    let flags = "--command-timeout=30s --cacert=etcd.crt --cert=etcd.crt --key=etcd.key \
        --listen-cert=relay.crt --listen-key=relay.key --listen-cacert=client.crt \
        --relay-cert=etcd.crt --relay-key=etcd.key";
    let shadow = Shadow::start(&tools, &primary, &subject, flags);
    shadow.lines_until("0 answers");

    let ask = |name: &str, line: &str| {
        let line = format!("--cacert=relay.crt --cert={name}.crt --key={name}.key {line}");
        tools.etcdctl_at(shadow.address, &line, "")
    };
    assert!(ask("relay", "--command-timeout=500ms put a unknown").starts_with("failed"));
    assert_eq!(ask("client", "--command-timeout=30s put a 1 --prev-kv"), "OK\n");
    assert_eq!(ask("client", "--command-timeout=30s get a"), "a\n1\n");
    shadow.lines_until("2 answers compared, 0 different, 0 left out");
}
