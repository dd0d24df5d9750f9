//! Swaps a killed etcd of each version, and goes back to that version with a snapshot. The real etcd decides what is right.
//!
//! `METASTORE_OTHER_ETCD=DIRECTORY` replaces 3.5 with another `etcd` and `etcdutl`.

use std::path::Path;

use e2e::binaries::{self, Binaries};
use e2e::shell;
use serde_json::{Value, json};
use testkit::programs::{built, metastorectl};
use testkit::{Member, http1};

use crate::migration::Tools;
use crate::migration::killed::LATE_COMMITS;
use crate::migration::takeover::{etcd, swap};

/// `app/` and `key` in base64. Every other key here is base64 as it stands.
const OWN: &str = "YXBwL2tleQ==";

#[test]
fn etcd_3_5_is_swapped_exactly_and_takes_the_data_back() {
    let other = std::env::var_os("METASTORE_OTHER_ETCD").map(Into::into);
    let Some(folder) = other.or_else(|| built("compat/older/build", &["3.5"])) else { return };
    swap_and_go_back(&folder);
}

#[test]
fn etcd_3_6_is_swapped_exactly_and_takes_the_data_back() {
    let Some(folder) = built("compat/older/build", &["3.6"]) else { return };
    let log = swap_and_go_back(&folder);
    assert!(log.contains("some patch releases of etcd 3.6 reject"), "{log}");
}

#[test]
fn what_etcd_3_7_has_rejected_stays_rejected() {
    let Some(binaries) = binaries::find() else { return };
    let log = swap_and_go_back(&binaries.folder);
    assert!(!log.contains("some patch releases"), "{log}");
}

/// Returns the log of the takeover.
fn swap_and_go_back(programs: &Path) -> String {
    let newest = binaries::find().expect("Go is installed");
    let binaries =
        &Binaries { folder: programs.into(), etcd: programs.join("etcd"), ..newest.clone() };
    let mut member = etcd(binaries).flags(LATE_COMMITS).flags(["--bcrypt-cost=4"]).start();
    member.wait_for_versions().expect("they are decided");
    let folder = member.folder().to_owned();
    let tools = Tools { binaries, folder: &folder };
    let succeeds = |output: String| assert!(!output.starts_with("failed"), "{output}");
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add app:pw",
        "role add app",
        "user grant-role app app",
        "role grant-permission app write app/ --prefix",
        "auth enable",
    ] {
        succeeds(tools.etcdctl_at(member.client, line, ""));
    }
    write_tail(&member, binaries.folder != newest.folder);
    let expected = contents(&member);
    member.kill();

    swap(&mut member, &binaries.subject);
    member.serve();
    assert_eq!(contents(&member), expected);
    let log = member.log();

    for line in ["alarm disarm", "put after swap", "snapshot save first.db"] {
        succeeds(tools.etcdctl_at(member.client, &format!("--user=root:pw {line}"), ""));
    }
    let expected = contents(&member);
    let (entry, url) = (member.cluster_entry(), member.peer_url());
    let flags =
        format!("--data-dir data --initial-cluster {entry} --initial-advertise-peer-urls {url}");
    // The version also survives the restores of a cluster and of a tenant.
    member.stop();
    shell(&folder, "rm -r data");
    succeeds(tools.metastore(&format!("snapshot restore first.db {flags}")));
    member.serve();
    let ctl = format!(
        "{} --endpoints={} --user=root:pw --dial-timeout=30s --command-timeout=30s",
        metastorectl().display(),
        member.client
    );
    for line in [
        "snapshot save second.db",
        "keyspace restore tenant second.db",
        "--keyspace tenant snapshot save back.db",
    ] {
        shell(&folder, &format!("{ctl} {line}"));
    }

    member.stop();
    shell(&folder, "rm -r data");
    succeeds(tools.etcdutl(&format!("snapshot restore back.db {flags}")));
    for startup in ["first", "second"] {
        swap(&mut member, &binaries.etcd);
        member.serve();
        assert_eq!(contents(&member), expected, "{startup}");
    }
    log
}

/// Sends requests that only some versions accept. None removes a row, which would make etcd write its database.
fn write_tail(member: &Member, is_older: bool) {
    let (root, app) = (login(member, "root"), login(member, "app"));
    let (root, app, nobody) = (root.as_str(), app.as_str(), "");
    let put = |put: Value| json!({"success": [{"request_put": put}]});
    let nested = |txn: Value| json!({"success": [{"request_txn": txn}]});
    let sorted = json!({"request_range": {"key": "root", "sort_order": 9}});
    let no_range = json!({"permType": "WRITE", "range_end": "AA=="});
    let mut requests = vec![
        (root, "lease/grant", json!({"ID": 1, "TTL": 600})),
        (root, "kv/put", json!({"key": "root", "lease": 1})),
        (nobody, "lease/grant", json!({"ID": 2, "TTL": 600})),
        (root, "kv/put", json!({"key": "anon", "lease": 2})),
        (app, "kv/put", json!({"key": OWN, "lease": 1})),
        (app, "kv/txn", put(json!({"key": OWN, "lease": 1}))),
        (app, "kv/txn", put(json!({"key": OWN, "prev_kv": true}))),
        (app, "kv/txn", put(json!({"key": "deny"}))),
        (app, "kv/txn", nested(put(json!({"key": "nest"})))),
        (app, "lease/revoke", json!({"ID": 1})),
        (root, "kv/txn", json!({"success": [sorted, {"request_put": {"key": "sort"}}]})),
        (root, "auth/role/grant", json!({"name": "app", "perm": no_range})),
        (app, "kv/put", json!({"key": "wide"})),
        (app, "kv/put", json!({"key": OWN})),
        (
            root,
            "maintenance/alarm",
            json!({"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"}),
        ),
        (root, "kv/put", json!({"key": "full"})),
        (app, "kv/deleterange", json!({"key": "root"})),
        (root, "auth/user/changepw", json!({"name": "app"})),
    ];
    if is_older {
        requests.push((root, "kv/txn", nested(put(json!({"key": "over"})))));
    }
    for (token, path, request) in requests {
        call(member, token, path, &request);
    }
}

fn contents(member: &Member) -> Value {
    let root = login(member, "root");
    let all = call(member, &root, "kv/range", &json!({"key": "AA==", "range_end": "AA=="}));
    assert!(all["kvs"].is_array(), "{all}");
    let without_password = call(member, "", "auth/authenticate", &json!({"name": "app"}));
    json!([all["header"]["revision"], all["kvs"], without_password["token"].is_string()])
}

/// Returns the header with the token.
fn login(member: &Member, name: &str) -> String {
    let response = call(member, "", "auth/authenticate", &json!({"name": name, "password": "pw"}));
    let token = response["token"].as_str().unwrap_or_else(|| panic!("{response}"));
    format!("Authorization: {token}\r\n")
}

fn call(member: &Member, headers: &str, path: &str, request: &Value) -> Value {
    let line = format!("POST /v3/{path}");
    let (_, body) = http1::send(member.client.port(), &line, headers, &request.to_string());
    // Older versions send their errors in chunks.
    serde_json::from_str(&body).unwrap_or(Value::String(body))
}
