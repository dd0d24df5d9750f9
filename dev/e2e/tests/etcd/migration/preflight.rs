//! `metastore preflight` alongside a real etcd: no objection to a healthy one, and one with its remedy for each fault.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use e2e::binaries;
use e2e::shell;
use serde_json::{Value, json};
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::programs::built;
use testkit::{Member, Setup, http1, serve_all};

use crate::migration::takeover::swap;

/// etcd then writes each request to its database at once.
const EARLY_COMMITS: &str = "--backend-batch-limit=1";

#[test]
fn the_hashes_of_etcd_3_5_are_compared() {
    let Some(folder) = built("compat/older/build", &["3.5"]) else { return };
    compare_hashes(&folder.join("etcd"));
}

#[test]
fn the_hashes_of_etcd_3_7_are_compared() {
    let Some(binaries) = binaries::find() else { return };
    compare_hashes(&binaries.etcd);
}

fn compare_hashes(etcd: &Path) {
    let mut members = Setup::of(etcd).flags([EARLY_COMMITS]).start_cluster(3);
    let assert_same = |members: &[Member]| {
        // After a linearizable read, a member has applied everything.
        members
            .iter()
            .for_each(|it| drop(call(it.client_port, "kv/range", json!({"key": "kept"}))));
        let output = preflight(&members[0], &[]);
        assert!(
            output.ends_with("the same as on m1, m2\nverdict: this member can be swapped\n"),
            "{output}"
        );
    };
    let port = members[0].client_port;
    assert_same(&members);
    // The value is "balance=1000".
    call(port, "kv/put", json!({"key": "kept", "value": "YmFsYW5jZT0xMDAw"}));
    call(port, "kv/put", json!({"key": "gone"}));
    call(port, "kv/deleterange", json!({"key": "gone"}));
    call(port, "kv/compaction", json!({"revision": 4, "physical": true}));
    assert_same(&members);

    std::thread::scope(|scope| {
        let members = &mut members;
        let checks = scope.spawn(move || (0..3).for_each(|_| assert_same(members)));
        while !checks.is_finished() {
            call(port, "kv/put", json!({"key": "busy", "value": "more".repeat(500)}));
        }
    });

    members.iter_mut().for_each(Member::kill);
    shell(&members[0].data_dir(), "LC_ALL=C sed -i s/balance=1000/balance=9000/g member/snap/db");
    serve_all(&mut members).expect("etcd does not notice it");
    assert_objects(&members[0], &[], "this member is damaged, so remove it");
    assert_objects(&members[1], &[], "m0 is damaged, so remove it");
}

#[test]
fn a_member_that_has_the_log_but_does_not_apply_it_is_an_objection() {
    let Some(binaries) = binaries::find() else { return };
    let mut members = Setup::of(&binaries.etcd).flags([EARLY_COMMITS]).start_cluster(2);
    let (port, lease) = (members[0].client_port, i64::from_be_bytes(*b"my-lease").to_string());
    call(members[1].client_port, "lease/grant", json!({"ID": lease, "TTL": 9000}));
    swap(&mut members[1], &binaries.etcd);
    // etcd reads the id from a varint. Without the lease, it rejects the put.
    let file = members[1].data_dir().join("member/snap/db");
    let (mut bytes, mut id) = (std::fs::read(&file).expect("read"), Vec::new());
    prost::encoding::encode_varint(u64::from_be_bytes(*b"my-lease"), &mut id);
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(&id) {
            bytes[at] += 1;
        } else if bytes[at..].starts_with(b"my-lease") {
            bytes[at + 7] += 1;
        }
    }
    std::fs::write(file, bytes).expect("write");
    members[1].serve();
    call(port, "kv/put", json!({"key": "kept", "lease": lease}));
    std::thread::scope(|scope| {
        for (member, name) in members.iter_mut().zip(["m1", "this member"]) {
            scope.spawn(move || {
                assert_objects(member, &[], &format!("{name} stays at revision 1,"))
            });
        }
    });

    members.iter_mut().for_each(Member::kill);
    for member in &mut members {
        swap(member, &binaries.subject);
        member.spawn();
    }
    members[0].wait_for_line("m1 objects to the takeover: it lacks revisions");
}

#[test]
fn memory_alarms_and_settings_are_checked_without_a_change() {
    let Some(binaries) = binaries::find() else { return };
    let mut member = Setup::of(&binaries.etcd).flags([EARLY_COMMITS, "--wal-dir=log"]).start();
    let port = member.client_port;
    for _ in 0..30 {
        call(port, "kv/put", json!({"key": "long", "value": "more".repeat(333_333)}));
    }
    assert_objects(&member, &["--max-memory-bytes=40000000", "--engine=memory"], "raise the limit");
    assert_objects(&member, &["--wal-dir=other"], "set --wal-dir as for etcd");
    assert_objects(&member, &["--data-dir=other"], "there is no database of etcd");
    assert_objects(&member, &["--heartbeat-interval=5000"], "correct this setting");
    assert_objects(&member, &["--v2-deprecation=not-yet"], "correct this setting");
    assert!(!member.folder().join("other").exists());

    let raise = |alarm: &str| {
        call(
            port,
            "maintenance/alarm",
            json!({"action": "ACTIVATE", "memberID": 1, "alarm": alarm}),
        )
    };
    raise("NOSPACE");
    let output = preflight(&member, &[]);
    assert!(
        output.contains("warning: etcd has the alarm NOSPACE") && !output.contains("objection"),
        "{output}"
    );
    raise("CORRUPT");
    assert_objects(&member, &[], "etcd has the alarm CORRUPT");

    member.kill();
    const LIST: &str = "find data log -printf '%p %s %C@\\n'";
    shell(member.folder(), &format!("{LIST} > before"));
    assert_objects(&member, &[], "etcd has the alarm CORRUPT");
    shell(member.folder(), &format!("{LIST} | diff - before"));

    swap(&mut member, &binaries.subject);
    member.add_flag("--max-memory-bytes=40000000").add_flag("--engine=memory");
    let error = member.try_serve().expect_err("the swapped member objects too");
    assert!(error.log.contains("raise the limit") && error.log.contains("CORRUPT"), "{error}");
    shell(member.folder(), &format!("{LIST} | diff - before"));
}

#[test]
fn keys_of_api_v2_stop_the_swap_until_they_are_deleted_or_dropped() {
    let (Some(binaries), Some(folder)) = (binaries::find(), built("compat/older/build", &["3.5"]))
    else {
        return;
    };
    let mut member =
        Setup::of(folder.join("etcd")).flags(["--enable-v2", "--snapshot-count=5"]).start();
    let port = member.client_port;
    let send = |line: &str| assert!(http1::send(port, line, "", "").0 < 300, "{line}");
    (10..22).for_each(|number| send(&format!("PUT /v2/keys/service/{number}?value=1")));
    assert_objects(&member, &[], "keys of API v2 (12 in all, such as \"/service/10\")");
    send("DELETE /v2/keys/service?recursive=true");
    assert!(!preflight(&member, &[]).contains("objection"));

    send("PUT /v2/keys/last?value=1");
    swap(&mut member, &binaries.subject);
    let error = member.try_serve().expect_err("it objects");
    assert!(error.log.contains("--v2-deprecation=write-only-drop-data"), "{error}");
    member.add_flag("--v2-deprecation=write-only-drop-data").serve();
    assert_objects(&member, &[], "belongs to MetaStore already");
}

#[test]
fn a_peer_url_that_is_outdated_or_leads_through_an_http_1_proxy_is_an_objection() {
    let Some(binaries) = binaries::find() else { return };
    let mut members = Setup::of(&binaries.etcd).flags([EARLY_COMMITS]).start_cluster(2);
    let (port, ports) = (members[0].client_port, PortBlock::of(1));
    let id = call(port, "maintenance/status", json!({}))["header"]["member_id"].clone();
    let url = format!("http://{}", ports.address(0));
    call(port, "cluster/member/update", json!({"ID": id, "peerURLs": [url]}));
    assert_objects(&members[0], &[], "is not reached at its listed peer URL");

    let listener = TcpListener::bind(ports.address(0)).expect("a reserved port");
    let target = members[0].peer_url().replace("http://", "");
    let mut etcd = TcpStream::connect(target).expect("it listens");
    etcd.write_all(b"GET /members HTTP/1.0\r\n\r\n").expect("it reads");
    let list = std::io::read_to_string(etcd).expect("a response");
    let list = list.replacen("\r\n", "\r\nServer: nginx\r\n", 1);
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let length = socket.read(&mut request).unwrap_or(0);
            let is_list = request[..length].starts_with(b"GET /members ");
            let response = if is_list { &list } else { "HTTP/1.0 400 Bad Request\r\n\r\n" };
            let _ = socket.write_all(response.as_bytes());
        }
    });
    assert_objects(&members[0], &[], "leads through the HTTP proxy \"nginx\"");
    swap(&mut members[0], &binaries.subject);
    members[0].spawn();
    members[0].wait_for_line("objects to the takeover: it does not reach itself over HTTP/2");
}

#[test]
fn a_forced_new_cluster_needs_no_majority_and_allows_no_other_member() {
    let Some(binaries) = binaries::find() else { return };
    let mut members = Setup::of(&binaries.etcd).flags([EARLY_COMMITS]).start_cluster(2);
    assert_objects(&members[0], &["--force-new-cluster"], "other members still run");

    members[1].kill();
    assert_objects(&members[0], &[], "reaches no majority");
    let output = preflight(&members[0], &["--force-new-cluster"]);
    assert!(!output.contains("objection"), "{output}");
}

/// Writes the files that RKE2 and k3s keep in etcd's data directory.
const RKE2_FILES: &str = "printf node-0a1b2c3d > name; touch config";

#[test]
fn the_etcd_of_a_distribution_is_imported_but_not_swapped() {
    const LIST: &str = "find data -printf '%p %s %C@\\n'";
    let Some(binaries) = binaries::find() else { return };
    let mut member = Setup::of(&binaries.etcd).flags([EARLY_COMMITS]).start();
    call(member.client_port, "kv/put", json!({"key": "kept"}));
    shell(&member.data_dir(), RKE2_FILES);
    assert_objects(&member, &[], "built into RKE2 or k3s");

    swap(&mut member, &binaries.subject);
    shell(member.folder(), &format!("{LIST} > before"));
    let error = member.try_serve().expect_err("it objects");
    assert!(error.log.contains("external datastore"), "{error}");
    let mut adopter =
        member.setup.clone().data_dir("copy").flags(["--adopt-etcd-data=data"]).build();
    let error = adopter.try_serve().expect_err("it objects");
    assert!(error.log.contains("external datastore"), "{error}");
    let import = format!("'{}' import --data-dir", binaries.subject.display());
    shell(member.folder(), &format!("{import} first --from-data-dir data"));
    shell(
        member.folder(),
        &format!("{import} second --from-snapshot data/member/snap/db --skip-hash-check"),
    );
    shell(member.folder(), &format!("{LIST} | diff - before"));

    // A directory that is already swapped opens with these files.
    shell(&member.data_dir(), "rm name config");
    member.serve();
    member.stop();
    shell(&member.data_dir(), RKE2_FILES);
    member.serve();
    assert_eq!(call(member.client_port, "kv/range", json!({"key": "kept"}))["count"], "1");
}

#[test]
fn the_etcd_of_a_distribution_holds_its_cluster_back() {
    let Some(binaries) = binaries::find() else { return };
    let mut members = Setup::of(&binaries.etcd).flags([EARLY_COMMITS]).start_cluster(2);
    shell(&members[1].data_dir(), RKE2_FILES);
    members.iter_mut().for_each(Member::kill);
    for member in &mut members {
        swap(member, &binaries.subject);
        member.spawn();
    }
    assert!(members[0].wait_for_line("built into RKE2 or k3s").contains("m1 objects"));
    for member in &mut members {
        member.kill();
        swap(member, &binaries.etcd);
    }
    serve_all(&mut members).expect("nobody is fenced");
}

/// Keys and values are base64 as they stand.
fn call(port: u16, path: &str, request: Value) -> Value {
    let (status, body) = http1::send(port, &format!("POST /v3/{path}"), "", &request.to_string());
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

/// Runs the command with the flags of this member and further ones, and returns its output.
fn preflight(member: &Member, flags: &[&str]) -> String {
    let mut command = Command::new(&binaries::find().expect("the test has found them").subject);
    command.arg("preflight").args(member.command().get_args()).args(flags);
    let finished = run(command.current_dir(member.folder()), b"").expect("it can be run");
    let output = String::from_utf8_lossy(&finished.stdout).into_owned();
    assert_eq!(finished.code, Some(i32::from(output.contains("objection: "))), "{output}");
    output
}

fn assert_objects(member: &Member, flags: &[&str], text: &str) {
    let output = preflight(member, flags);
    let objections: Vec<_> =
        output.lines().filter(|line| line.starts_with("objection: ")).collect();
    assert!(matches!(objections[..], [line] if line.contains(text)), "{output}");
}
