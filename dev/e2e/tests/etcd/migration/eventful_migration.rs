//! `metastore migrate` follows whatever an ordinary source does, from etcd and back to it.

use std::net::SocketAddr;
use std::path::Path;

use compat::process::{End, Server};
use e2e::binaries;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use testkit::{Follow, Running, block_on};

use crate::migration::{Tools, replace_data};

/// Runs a test in both directions, with the source and a target that was restored after `prepare`.
pub(crate) fn in_both_directions(
    prepare: &[&str],
    test: impl Fn(&Tools<'_>, &mut Server, &mut Server, bool) + Sync,
) {
    let Some(binaries) = binaries::find() else { return };
    let run = |is_from_etcd: bool| {
        let folder = tempfile::tempdir().expect("a folder");
        let tools = Tools { binaries, folder: folder.path() };
        // Short elections allow short leases.
        let flags = ["--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=100"];
        let start = |binary| Server::start(binary, &flags.map(str::to_owned)).expect("it starts");
        let (etcd, subject) = (start(&binaries.etcd), start(&binaries.subject));
        let (mut source, mut target) = if is_from_etcd { (etcd, subject) } else { (subject, etcd) };
        run_all(&tools, &source, prepare);
        run_all(&tools, &source, &["--user=root:pw snapshot save source.db"]);
        replace_data(&mut target, |data_dir: &Path| {
            let restore = format!("snapshot restore source.db --data-dir {}", data_dir.display());
            if is_from_etcd {
                tools.metastore(&(restore + " --follow"))
            } else {
                tools.etcdutl(&restore)
            }
        });
        test(&tools, &mut source, &mut target, is_from_etcd);
    };
    std::thread::scope(|scope| {
        scope.spawn(|| run(true));
        run(false);
    });
}

pub(crate) fn run_all(tools: &Tools<'_>, server: &Server, lines: &[&str]) {
    for line in lines {
        let output = tools.etcdctl(server, line);
        assert!(!output.starts_with("failed"), "{line}: {output}");
    }
}

fn assert_equal_hashes(tools: &Tools<'_>, source: &Server, target: &Server) -> String {
    let output = tools.cut_over(source, target, &[]);
    assert!(output.contains("both have the hash"), "{output}");
    assert_eq!(tools.hash_at(target.address), tools.hash_at(source.address));
    assert_eq!(tools.etcdctl(target, "put after 1"), "OK\n");
    output
}

fn put(key: &str) -> Request {
    let (key, value) = (key.to_owned().into(), "1".into());
    Request::RequestPut(pb::PutRequest { key, value, ..Default::default() })
}

fn delete(key: &'static str, range_end: &'static str) -> Request {
    let (key, range_end) = (key.into(), range_end.into());
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: false })
}

fn txn(requests: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) });
    pb::TxnRequest { success: success.collect(), ..Default::default() }
}

/// Transactions whose events no plain transaction can repeat. Returns the last revision.
fn write_unusually(address: SocketAddr) -> i64 {
    let inner = |request| Request::RequestTxn(txn([request]));
    let mut txns = vec![
        txn([delete("a", "\0"), put("b"), put("d")]),
        txn([inner(put("e")), inner(delete("e", "")), put("f")]),
    ];
    // More operations than a transaction may have, and more bytes than a request.
    for (prefix, padding) in [("many", 0), ("wide", 8000)] {
        for half in 0..2 {
            let key = |index| format!("{prefix}/{half}{index:02}{}", "x".repeat(padding));
            txns.push(txn((0..100).map(|index| put(&key(index)))));
        }
    }
    txns.extend([txn([delete("many/", "many0"), put("b")]), txn([delete("wide/", "wide0")])]);
    block_on(async {
        let mut client = KvClient::connect(format!("http://{address}")).await.expect("it runs");
        let mut revision = 0;
        for txn in txns {
            let response = client.txn(txn).await.expect("it is valid").into_inner();
            revision = response.header.expect("a header").revision;
        }
        revision
    })
}

#[test]
fn a_source_that_is_compacted_at_its_newest_revision_is_copied() {
    in_both_directions(
        &["put a 1", "put a 2", "del a", "put b 1", "compaction 5"],
        |tools, source, target, _| {
            assert_equal_hashes(tools, source, target);
        },
    );
}

#[test]
fn keys_that_change_twice_and_mass_deletions_are_followed() {
    in_both_directions(&["put a 1", "put b 1", "put c 1"], |tools, source, target, _| {
        write_unusually(source.address);
        let output = assert_equal_hashes(tools, source, target);
        assert!(!output.contains("snapshot"), "{output}");
    });
}

#[test]
fn changes_that_the_source_has_compacted_are_replaced() {
    in_both_directions(
        &["put 0 1", "put 1 1", "put a 1", "put b 1"],
        |tools, source, target, _| {
            let revision = write_unusually(source.address);
            let compaction = format!("compaction {}", revision + 4);
            run_all(
                tools,
                source,
                &["put 0 2", "put 0 3", "put b 2", "del d", "put 0 4", &compaction],
            );
            let output = assert_equal_hashes(tools, source, target);
            assert!(output.contains("reading a snapshot"), "{output}");
        },
    );
}

#[test]
fn a_target_that_compacts_by_itself_is_compared_key_by_key() {
    in_both_directions(&["put a 1", "put a 2"], |tools, source, target, _| {
        run_all(tools, target, &["compaction 3"]);
        run_all(tools, source, &["put b 1"]);
        let output = tools.cut_over(source, target, &[]);
        assert!(output.contains("at revision 4: both have the same keys"), "{output}");
    });
}

#[test]
fn an_outage_of_the_target_does_not_end_the_command() {
    in_both_directions(&["put a 1"], |tools, source, target, _| {
        let mut command = tools.migrate_with_timeout(source.address, target.address, "3s");
        let running = Running::start(&mut command, Follow::Stdout).expect("it can be run");
        running.wait_for_line("revision 2 of 2");
        target.stop(End::Killed).expect("it is killed");
        run_all(tools, source, &["put a 2", "put a 3", "compaction 4"]);
        running.wait_for_line("trying again");
        target.restart(End::Killed).expect("it starts again");
        running.wait_for_line("revision 4 of 4");
        drop(running);
        assert_equal_hashes(tools, source, target);
    });
}

const USERS: &[&str] = &[
    "put a 1",
    "user add root:pw",
    "user add gone:x",
    "role add old",
    "role add reader",
    "role grant-permission reader readwrite a",
    "user grant-role root root",
    "user grant-role gone old",
];

#[test]
fn users_roles_and_passwords_are_followed_over_several_runs() {
    in_both_directions(USERS, |tools, source, target, is_from_etcd| {
        let passwd = |user: &str, password: &str| {
            let line = format!("--user=root:pw user passwd {user} --interactive=false");
            assert_eq!(tools.etcdctl_with(source, &line, password), "Password updated\n");
        };
        run_all(
            tools,
            source,
            &[
                "user add ada:first",
                "user add bob --no-password",
                "user grant-role ada reader",
                "role grant-permission reader read a",
                "user delete gone",
                "role delete old",
                "auth enable",
            ],
        );
        let mut command = tools.migrate(source.address, target.address);
        let running = Running::start(command.arg("--user=root:pw"), Follow::Stdout);
        let running = running.expect("it can be run");
        running.wait_for_line("copied the changes of users and roles");
        assert_eq!(tools.etcdctl(target, "--user=ada:first get a"), "a\n1\n");
        passwd("ada", "second\n");
        running.wait_for_lines("copied the changes of users and roles", 2);
        assert_eq!(tools.etcdctl(target, "--user=ada:second get a"), "a\n1\n");
        drop(running);

        // etcd as the target is two changes ahead now, so these make the numbers equal.
        passwd("ada", "third\n");
        passwd("root", "new\n");
        let output = tools.cut_over(source, target, &["--user=root:new"]);
        assert!(output.contains("the old one with --to-user"), "{output}");
        let output = tools.cut_over(source, target, &["--user=root:new", "--to-user=root:pw"]);
        assert!(output.contains("both have the hash"), "{output}");
        assert_eq!(tools.etcdctl(target, "--user=ada:third get a"), "a\n1\n");
        assert!(tools.etcdctl(target, "--user=ada:third put a 2").contains("permission denied"));
        let lists =
            ["user list", "role list"].into_iter().chain(is_from_etcd.then_some("auth status"));
        for list in lists {
            let line = format!("--user=root:new {list}");
            assert_eq!(tools.etcdctl(target, &line), tools.etcdctl(source, &line));
        }

        // A repeated cut-over must not undo what was done since.
        run_all(tools, target, &["--user=root:new role add newer"]);
        let output = tools.cut_over(source, target, &["--user=root:new"]);
        assert!(output.contains("may take writes already"), "{output}");
    });
}
