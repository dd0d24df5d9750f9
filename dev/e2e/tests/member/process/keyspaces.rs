//! What tenants share, and what they do not: limits, leases, large deletions, restarts, logs and metrics.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use e2e::until;
use testkit::finished::run;
use testkit::http1;
use testkit::metrics::value;
use testkit::ports::PortBlock;
use testkit::programs::{bare, metastorectl};
use testkit::{Follow, Member, Running, Setup};

use super::releases::tar;

const COMMITTED: &str = "etcd_server_proposals_committed_total";

fn command(member: &Member, keyspace: &str, line: &str) -> std::process::Command {
    let mut command = bare(metastorectl(), member.folder());
    command.args([
        "--command-timeout=60s",
        "--endpoints",
        &member.client.to_string(),
        "--keyspace",
        keyspace,
    ]);
    command.args(line.split(' '));
    command
}

pub(super) fn ctl(member: &Member, keyspace: &str, line: &str) -> Result<String, String> {
    output(&mut command(member, keyspace, line))
}

/// The output of `metastorectl`, or else its error.
pub(super) fn output(command: &mut std::process::Command) -> Result<String, String> {
    let finished = run(command, b"").expect("it starts");
    let text = String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned();
    if finished.code == Some(0) { Ok(text) } else { Err(text) }
}

#[track_caller]
pub(super) fn ok(member: &Member, keyspace: &str, line: &str) -> String {
    ctl(member, keyspace, line).unwrap_or_else(|error| panic!("{line} in {keyspace}: {error}"))
}

#[track_caller]
fn fails(member: &Member, keyspace: &str, line: &str, part: &str) {
    let error = ctl(member, keyspace, line).expect_err(line);
    assert!(error.contains(part), "{line} in {keyspace}: {error}");
}

fn http(member: &Member, keyspace: &str, line: &str, body: &str) -> (u16, String) {
    http1::send(member.client_port, line, &format!("x-metastore-keyspace: {keyspace}\r\n"), body)
}

fn setup() -> Setup {
    Setup::new().flags(["--unsafe-no-fsync", "--log-segment-bytes=1048576"])
}

#[test]
fn a_full_keyspace_has_the_alarm_alone_and_recovers_as_etcd_does() {
    let member = setup().start();
    ok(&member, "default", "keyspace create small --quota 50000");
    ok(&member, "default", "keyspace create other");
    let put = format!("put k {}", "x".repeat(10_000));
    assert_eq!((0..10).take_while(|_| ctl(&member, "small", &put).is_ok()).count(), 4);
    fails(&member, "small", "put tiny 1", "database space exceeded");
    assert!(
        ok(&member, "small", "get k -w json").contains("\"version\":4"),
        "the rejected put was not applied"
    );
    assert!(ok(&member, "small", "alarm list").contains("NOSPACE"));
    assert_eq!(http(&member, "small", "GET /health", "").0, 503);
    let alarm = || {
        let series = r#"metastore_keyspace_alarms{keyspace="small",alarm_type="NOSPACE"}"#;
        value(&http1::get(member.client_port, "/metrics").1, series)
    };
    assert_eq!(alarm(), Some(1.0));
    for keyspace in ["default", "other"] {
        ok(&member, keyspace, &put);
        assert_eq!(
            (
                ok(&member, keyspace, "alarm list").as_str(),
                http(&member, keyspace, "GET /health", "").0
            ),
            ("", 200)
        );
    }
    for line in ["compaction 5", "defrag", "alarm disarm", &put] {
        ok(&member, "small", line);
    }
    assert!(
        ok(&member, "other", "get k --rev 2").starts_with("k\n"),
        "the compaction was that of the other"
    );
    assert!((0..10).any(|_| ctl(&member, "small", &put).is_err()));
    ok(&member, "default", "keyspace update small --quota 100000");
    ok(&member, "small", &put);
    assert_eq!(alarm(), None);
    member.process().wait_for_lines("alarm cleared", 2);
    let log = member.log();
    let names_it = |line: &&str| line.contains("alarm raised") && line.contains("small");
    assert_eq!(log.lines().filter(names_it).count(), 2, "{log}");
}

#[test]
fn connections_are_charged_to_the_keyspace_of_their_port_or_header() {
    let ports = PortBlock::of(3);
    let member =
        setup().ports(ports.port(0), ports.port(1)).flags(["--max-connections=40"]).start();
    ok(&member, "default", "keyspace create leaky --port-offset 2");
    ok(&member, "default", "keyspace create limited --max-connections 2");
    let count = |keyspace: &str| {
        let series = format!("metastore_keyspace_connections{{keyspace=\"{keyspace}\"}}");
        value(&http1::get(member.client_port, "/metrics").1, &series)
    };
    // Returns the connection if its request is served.
    let connect = |port, header: &str| {
        let mut socket = TcpStream::connect(ports.address(port)).ok()?;
        write!(socket, "GET /health HTTP/1.1\r\nHost: a\r\n{header}\r\n").ok()?;
        let mut status = [0; 12];
        socket.read_exact(&mut status).ok()?;
        status.ends_with(b"200").then_some(socket)
    };
    let header = "x-metastore-keyspace: limited\r\n";
    let mut held: Vec<_> = (0..40).filter_map(|_| connect(0, header)).collect();
    assert_eq!((held.len(), count("limited")), (2, Some(2.0)));
    fails(&member, "limited", "get k", "too many connections");
    // A connection that counts for another tenant is no way around the limit.
    let mut socket = connect(0, "x-metastore-keyspace: leaky\r\n").expect("it is served");
    write!(socket, "GET /health HTTP/1.1\r\nHost: a\r\n{header}Connection: close\r\n\r\n")
        .expect("it is sent");
    let mut rest = String::new();
    socket.read_to_string(&mut rest).expect("it is closed");
    assert!(!rest.contains("HTTP/1.1 200"), "{rest}");
    held.clear();
    until("they are free again", async || (count("limited") == Some(0.0)).then_some(()));

    held.push(until("the port is open", async || connect(2, "")));
    held.extend((0..40).filter_map(|_| connect(2, "")));
    assert!(held.len() <= 20, "{} connections", held.len());
    for keyspace in ["default", "limited"] {
        ok(&member, keyspace, "put k 1");
    }

    // With authentication, a stranger cannot use them up.
    ok(&member, "default", "keyspace update limited --max-connections 5");
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        ok(&member, "limited", line);
    }
    let strangers: Vec<_> = (0..6).filter_map(|_| connect(0, header)).collect();
    assert_eq!(strangers.len(), 6);
    ok(&member, "limited", "--user=root:secret put k 2");
}

#[test]
fn a_tenant_cannot_fill_the_cluster_with_alarms() {
    let member = setup().start();
    ok(&member, "default", "keyspace create loud");
    let raise = |id: &u32| {
        let body = format!(r#"{{"action":"ACTIVATE","memberID":"{id}","alarm":"NOSPACE"}}"#);
        http(&member, "loud", "POST /v3/maintenance/alarm", &body).0 == 200
    };
    assert_eq!((1..100).take_while(raise).count(), 64);
    assert_eq!(ok(&member, "default", "keyspace get loud").matches("NOSPACE").count(), 1);
    ok(&member, "loud", "alarm disarm");
    ok(&member, "loud", "put k 1");
    ok(&member, "default", "put k 1");
}

#[test]
fn rates_leases_and_watchers_are_charged_to_the_keyspace() {
    let member = setup().start();
    ok(&member, "default", "keyspace create limited --max-leases 1 --max-watches 1");
    ok(&member, "limited", "lease grant 600");
    fails(&member, "limited", "lease grant 600", "too many leases");
    let watch = |keyspace| {
        Running::start(&mut command(&member, keyspace, "watch k"), Follow::Stderr)
            .expect("it starts")
    };
    let first = watch("limited");
    let watchers = || {
        value(
            &http(&member, "limited", "GET /metrics", "").1,
            "metastore_keyspace_watchers{keyspace=\"limited\"}",
        )
    };
    until("the first watcher exists", async || (watchers() == Some(1.0)).then_some(()));
    watch("limited").wait_for_line("too many watches");
    ok(&member, "default", "keyspace update limited --max-requests-per-second 1");
    let is_limited = |keyspace| (0..50).any(|_| http(&member, keyspace, "GET /kv/k", "").0 == 429);
    assert!(is_limited("limited") && !is_limited("default"));
    ok(&member, "default", "lease grant 600");
    ok(&member, "default", "keyspace delete limited --yes");
    first.wait_for_line("keyspace not found");
}

#[test]
fn logs_and_metrics_name_the_keyspace_and_a_tenant_sees_only_its_own() {
    let flags = [
        "--audit-log=audit.log",
        "--audit-log-level=write",
        "--warning-unary-request-duration=1ns",
        "--warning-apply-duration=1ns",
        "--log-format=json",
    ];
    let mut member = setup().flags(flags).start();
    for number in 0..120 {
        assert_eq!(http(&member, "default", &format!("POST /keyspaces/k{number}"), "").0, 201);
    }
    ok(&member, "k119", "put secret 1");
    let all = http1::get(member.client_port, "/metrics").1;
    assert_eq!(value(&all, "metastore_keyspaces"), Some(120.0));
    assert_eq!(all.matches("metastore_keyspace_keys{").count(), 100);
    assert_eq!(value(&all, "metastore_keyspace_keys{keyspace=\"k119\"}"), Some(1.0));
    let own = http(&member, "k119", "GET /metrics", "").1;
    assert!(
        own.lines().all(|line| line.contains("metastore_keyspace")) && !own.contains("k118"),
        "{own}"
    );
    for path in ["/config", "/debug/vars", "/debug/flight-recorder", "/keyspaces"] {
        assert_eq!(http(&member, "k119", &format!("GET {path}"), "").0, 403, "{path}");
    }
    assert_eq!(
        http(&member, "k119", "POST /v3/kv/range", r#"{"key":"c2VjcmV0"}"#)
            .1
            .matches("\"kvs\"")
            .count(),
        1
    );
    assert_eq!(http(&member, "unknown", "GET /kv/secret", "").0, 404);
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        ok(&member, "default", line);
    }
    assert!(!http1::get(member.client_port, "/metrics").1.contains("k119"));
    assert!(
        ok(&member, "default", "top --count 1 --interval 100ms --user root:pw")
            .contains("KEYSPACE")
    );
    member.stop();
    let names_it = |line: &str, call| line.contains(call) && line.contains("\"keyspace\":\"k119\"");
    let audit =
        std::fs::read_to_string(Path::new(member.folder()).join("audit.log")).expect("a file");
    assert!(audit.lines().any(|line| names_it(line, "\"Put\"")), "{audit}");
    for message in ["request stats", "read-only range", "put:<"] {
        assert!(member.whole_log().lines().any(|line| names_it(line, message)), "{message}");
    }
}

#[test]
fn a_deletion_in_steps_ends_with_its_keyspace() {
    let member = setup().start();
    ok(&member, "default", "keyspace create doomed");
    for batch in 0..300 {
        let keys: serde_json::Map<_, _> =
            (0..100).map(|key| (format!("{batch}/{key}"), "".into())).collect();
        let keys = serde_json::json!(keys).to_string();
        assert_eq!(http(&member, "doomed", "POST /batch/put?atomic", &keys).0, 200);
    }
    let index = || value(&http1::get(member.client_port, "/metrics").1, COMMITTED);
    let before = index();
    std::thread::scope(|scope| {
        let mut delete = command(&member, "doomed", "del --from-key 0");
        let deleting = scope.spawn(move || output(&mut delete));
        until("it has begun", async || (index() > before).then_some(()));
        assert_eq!(http(&member, "default", "DELETE /keyspaces/doomed", "").0, 204);
        // Either may win.
        let (Ok(reply) | Err(reply)) = deleting.join().expect("no panic");
        assert!(reply == "30000\n" || reply.contains("keyspace"), "{reply}");
        assert!(!reply.contains("deadline"), "{reply}");
    });
}

#[test]
fn a_watch_ends_when_a_snapshot_lacks_its_keyspace() {
    let flags = ["--follower-log-bytes=0", "--snapshot-log-bytes=1048576"];
    let mut members = setup().flags(flags).start_cluster(3);
    until("the cluster has the format level", async || {
        ctl(&members[0], "default", "keyspace create gone").ok()
    });
    ok(&members[2], "gone", "put k 1");
    let mut watch = command(&members[2], "gone", "watch k");
    let watch = Running::start(&mut watch, Follow::Stderr).expect("it starts");
    until("the watcher exists", async || {
        let metrics = http(&members[2], "gone", "GET /metrics", "").1;
        (value(&metrics, "metastore_keyspace_watchers{keyspace=\"gone\"}") == Some(1.0))
            .then_some(())
    });
    members[2].pause();
    // It fails, so it adds a megabyte to the log and nothing to the snapshots.
    let large = serde_json::json!({
        "compare": [{"key": "aw==", "target": "VERSION", "version": 9}],
        "success": [{"request_put": {"key": "aw==", "value": "AAAA".repeat(350_000)}}],
    })
    .to_string();
    let fill_log = |megabytes| {
        for _ in 0..megabytes {
            until("the others have a leader", async || {
                (http(&members[0], "default", "POST /v3/kv/txn", &large).0 == 200).then_some(())
            });
        }
    };
    // More than the queue and the sockets to a member hold.
    fill_log(90);
    ok(&members[0], "default", "keyspace delete gone --yes");
    fill_log(10);
    members[2].resume();
    members[2].wait_for_line("installed the snapshot of another member");
    watch.wait_for_line("keyspace");
}

/// A member is down while the others cut their logs, so it gets the tenants in a snapshot.
fn tenants_outlive_restarts_and_snapshots(engine: &str) {
    let flags = [engine, "--follower-log-bytes=0", "--snapshot-log-bytes=1048576"];
    let mut members = setup().flags(flags).start_cluster(3);
    until("the cluster has the format level", async || {
        ctl(&members[0], "default", "keyspace create gone").ok()
    });
    ok(&members[2], "gone", "put k 1");
    members[2].stop();
    for line in ["keyspace delete gone --yes", "keyspace create a", "keyspace create b"] {
        until("the others have a leader", async || ctl(&members[0], "default", "put k 1").ok());
        ok(&members[0], "default", line);
    }
    let value = "x".repeat(1000);
    for batch in 0..100 {
        let keys: serde_json::Map<_, _> =
            (0..100).map(|key| (format!("many/{batch}/{key}"), value.clone().into())).collect();
        assert_eq!(
            http(&members[0], "a", "POST /batch/put?atomic", &serde_json::json!(keys).to_string())
                .0,
            200
        );
    }
    ok(&members[1], "b", "put many/b 1");
    members[2].serve();
    members[2].wait_for_line("installed the snapshot of another member");
    fails(&members[2], "gone", "get k", "keyspace not found");

    let watch = Running::start(
        &mut command(&members[2], "a", "watch --prefix many/ --rev 102"),
        Follow::Stdout,
    )
    .expect("it starts");
    assert_eq!(ok(&members[1], "a", "del --prefix many/"), "10000\n");
    watch.wait_for_lines("DELETE", 10_000);
    assert!(
        ok(&members[2], "a", "put after 1 -w json").contains("\"revision\":103"),
        "all steps have one revision"
    );

    let granted = ok(&members[0], "b", "lease grant 20");
    let lease = granted.split(' ').nth(1).expect("lease 1234 granted");
    for member in &members {
        assert!(ok(member, "b", &format!("lease keep-alive --once {lease}")).contains("TTL(20)"));
        assert!(ok(member, "a", &format!("lease timetolive {lease}")).contains("already expired"));
    }
    members.iter_mut().for_each(Member::kill);
    testkit::serve_all(&mut members).expect("they start");
    let granted = until("a leader", async || ctl(&members[0], "a", "lease grant 1").ok());
    let _ = ctl(
        &members[0],
        "a",
        &format!("put short 1 --lease={}", granted.split(' ').nth(1).expect("an id")),
    );
    until("the lease expires", async || {
        (ok(&members[1], "a", "lease list") == "found 0 leases\n").then_some(())
    });
    for member in &members {
        assert_eq!(ok(member, "a", "get --from-key a"), "after\n1\n");
        assert_eq!(ok(member, "b", "get --from-key a"), "many/b\n1\n");
    }
    let hashes = ok(&members[0], "a", "endpoint hashkv --cluster");
    let mut hashes: Vec<_> =
        hashes.lines().map(|line| line.split_once(", ").expect("an endpoint").1).collect();
    assert_eq!(hashes.len(), 3);
    hashes.dedup();
    assert_eq!(hashes.len(), 1, "{hashes:?}");
}

#[test]
fn tenants_in_memory_outlive_restarts_and_snapshots() {
    tenants_outlive_restarts_and_snapshots("--engine=memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn tenants_in_rocksdb_outlive_restarts_and_snapshots() {
    tenants_outlive_restarts_and_snapshots("--engine=rocksdb");
}

/// The archive has a tenant in its saved state, and the commands of all kinds in its log.
fn tenants_of_format_level_3_open(engine: &str) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(format!("testdata/tenants-level3-{engine}.tar.gz"));
    let setup =
        setup().flags([format!("--engine={engine}").as_str(), "--snapshot-log-bytes=1048576"]);
    if !archive.exists() && std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        let mut member = setup.clone().start();
        ok(&member, "default", "keyspace create a --quota 1000000 --client-cn of-a");
        for line in ["put k 1", "put k 2", "compaction 3", "role add reader", "snapshot save a.db"]
        {
            ok(&member, "a", line);
        }
        // The memory engine saves its state after this much log, and RocksDB for `defrag`.
        for _ in 0..3 {
            assert_eq!(http(&member, "default", "PUT /kv/large", &"x".repeat(500_000)).0, 204);
        }
        for line in ["put k 0", "defrag"] {
            ok(&member, "default", line);
        }
        for line in [
            "keyspace restore b a.db",
            "keyspace create c",
            "keyspace delete c --yes",
            "keyspace update b --max-leases 7",
        ] {
            ok(&member, "default", line);
        }
        ok(&member, "b", "put k 3");
        member.kill();
        tar(&["--create", "--gzip", "--file"], &archive, member.folder());
    }
    let mut member = setup.build();
    tar(&["--extract", "--gzip", "--file"], &archive, member.folder());
    member.serve();
    assert_eq!(
        ["default", "a", "b"].map(|keyspace| ok(&member, keyspace, "get k")),
        ["k\n0\n", "k\n2\n", "k\n3\n"]
    );
    fails(&member, "b", "get k --rev 2", "compacted");
    assert_eq!(ok(&member, "b", "role list"), "reader\n");
    assert!(
        http(&member, "default", "GET /keyspaces/a", "").1.contains(r#""client_cns":["of-a"]"#)
    );
    assert!(
        http(&member, "default", "POST /keyspaces/c", "").1.contains(r#""id":4"#),
        "ids are not reused"
    );
}

#[test]
fn tenants_of_format_level_3_open_in_memory() {
    tenants_of_format_level_3_open("memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn tenants_of_format_level_3_open_in_rocksdb() {
    tenants_of_format_level_3_open("rocksdb");
}
