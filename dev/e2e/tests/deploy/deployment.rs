//! The files in `deploy`: alert rules, the dashboard, and the manifest for Kubernetes.
//!
//! ```text
//! deploy/prometheus, deploy/grafana ─▶ names of metrics ─▶ /metrics of a running member has each of them
//! deploy/kubernetes/etcd.yaml ───────▶ its flags and probes ─▶ the member starts and each probe succeeds
//! deploy/config ─────────────────────▶ the members start
//! ```
//!
//! `promtool` decides whether the alerts fire. Debian's package `prometheus` contains it.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::until;
use testkit::finished::run;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::programs::{checkout, skipped};
use testkit::{PATIENCE, Running, Setup, http1};

/// The beginnings of all names of metrics. Labels have others.
const METRIC_PREFIXES: [&str; 5] = ["etcd_", "grpc_server_", "metastore_", "os_fd_", "process_"];

/// What the alert rules and the dashboard of etcd read (`contrib/mixin`).
const METRICS_OF_ETCDS_RULES: &str = "
    etcd_disk_backend_commit_duration_seconds_bucket  etcd_disk_wal_fsync_duration_seconds_bucket
    etcd_mvcc_db_total_size_in_bytes                  etcd_mvcc_db_total_size_in_use_in_bytes
    etcd_network_client_grpc_received_bytes_total     etcd_network_client_grpc_sent_bytes_total
    etcd_network_peer_received_bytes_total            etcd_network_peer_sent_bytes_total
    etcd_network_peer_sent_failures_total             etcd_server_is_leader
    etcd_network_peer_round_trip_time_seconds_bucket  etcd_server_heartbeat_send_failures_total
    etcd_server_has_leader                            etcd_server_leader_changes_seen_total
    etcd_server_proposals_applied_total               etcd_server_proposals_committed_total
    etcd_server_proposals_failed_total                etcd_server_proposals_pending
    etcd_server_quota_backend_bytes                   grpc_server_handled_total
    grpc_server_handling_seconds_bucket               grpc_server_started_total
    process_resident_memory_bytes";

#[test]
fn each_alert_fires_on_its_fault_and_is_quiet_before() {
    let promtool = |arguments: &[&str]| {
        let mut command = Command::new("promtool");
        command.args(arguments).current_dir(checkout().join("deploy/prometheus"));
        run(&mut command, b"")
    };
    if promtool(&["--version"]).is_err() {
        return skipped("there is no promtool (Debian: prometheus)").unwrap_or_default();
    }
    let tested = promtool(&["test", "rules", "alerts_test.yaml"]).expect("it has run before");
    let output = [tested.stdout, tested.stderr].concat();
    assert_eq!(tested.code, Some(0), "{}", String::from_utf8_lossy(&output));
}

#[test]
fn each_alert_has_a_test_and_a_page() {
    let alerts = read("deploy/prometheus/alerts.yaml");
    let tests = read("deploy/prometheus/alerts_test.yaml");
    let names: Vec<&str> = values(&alerts, "      - alert: ").collect();
    let pages: Vec<&str> = values(&alerts, "          runbook_url: ").collect();
    assert!(!names.is_empty() && names.len() == pages.len(), "{names:?} {pages:?}");
    for name in names {
        assert!(
            values(&tests, "      - alertname: ").any(|tested| tested == name),
            "no test of {name}"
        );
    }
    for page in pages {
        let (path, section) = page.split_once('#').unwrap_or((page, ""));
        let text = read(path);
        let has = |heading: &str| heading.to_lowercase().replace(' ', "-") == section;
        let mut headings = text.lines().filter_map(|line| line.strip_prefix('#'));
        let exists = headings.any(|heading| has(heading.trim_start_matches('#').trim()));
        assert!(section.is_empty() || exists, "{page} does not exist");
    }
}

#[test]
fn rules_dashboard_diagnosis_commands_and_console_use_metrics_that_members_have() {
    // Some metrics appear when there is something to count: other members, a refusal, a tenant with an alarm, backups and certificates.
    let folder = tempfile::tempdir().expect("make a folder");
    let store = format!("--backup-store={}", folder.path().display());
    let cluster = Setup::new().flags(["--max-leases=1", "--auto-tls", &store]).start_cluster(3);
    let port = cluster[0].client_port;
    let grant = |()| http1::send(port, "POST /v3/lease/grant", "", r#"{"TTL":"60"}"#).0;
    assert_eq!([(), ()].map(grant), [200, 429]);
    let create = || http1::send(port, "POST /keyspaces/shop", "", r#"{"quota_bytes": 4097}"#).0;
    until("the cluster has the format level", async || (create() == 201).then_some(()));
    http1::send(port, "PUT /kv/key", "x-metastore-keyspace: shop\r\n", "value");
    let metrics = until("the leader knows the age of the backups", async || {
        let all = cluster.iter().map(|member| http1::get(member.client_port, "/metrics").1);
        Some(all.collect::<String>()).filter(|all| all.contains("metastore_keyspace_backup_"))
    });
    let metrics = metrics + &metrics_with_tls_files(&folder.path().join("pki"));
    let has = |name: &str| {
        let name = name.strip_suffix("_bucket").unwrap_or(name);
        metrics.contains(&format!("# TYPE {name} "))
    };
    assert!(!has("etcd_no_such_metric"));
    let files = ["deploy/prometheus/alerts.yaml", "deploy/grafana/metastore.json"];
    for text in files.map(read).into_iter().chain([METRICS_OF_ETCDS_RULES.to_owned()]) {
        let names = metric_names(&text);
        assert!(names.len() > 5, "{names:?}");
        let missing: Vec<&str> = names.into_iter().filter(|name| !has(name)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    let readers = ["crates/shared/key-tools/src", "crates/cli", "crates/server/console/src"];
    let texts: String = readers.iter().map(|it| texts_in_code(&checkout().join(it))).collect();
    let names = metric_names(&texts);
    assert!(names.len() > 40, "{names:?}");

    let missing: Vec<&str> = names.into_iter().filter(|name| !has(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

fn metrics_with_tls_files(folder: &Path) -> String {
    write_certificates(folder);

    let flags = [("cert", "crt"), ("key", "key")]
        .map(|(flag, ending)| format!("--peer-{flag}-file={}/peer.{ending}", folder.display()));
    let cluster = Setup::new().peer_tls().flags(flags).start_cluster(1);
    http1::get(cluster[0].client_port, "/metrics").1
}

/// What stands between quotes in the Rust files below this path, without their tests.
fn texts_in_code(path: &Path) -> String {
    if path.file_stem().is_some_and(|name| name == "tests") {
        return String::new();
    }
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.map(|entry| texts_in_code(&entry.expect("a file").path())).collect();
    }
    if path.extension().is_none_or(|ending| ending != "rs") {
        return String::new();
    }

    let source = std::fs::read_to_string(path).expect("read a source");
    let lines = source.lines().take_while(|line| !["#[test]", "mod tests {"].contains(line));
    let texts = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
    texts.flat_map(|text| [text, "\n"]).collect()
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| METRIC_PREFIXES.iter().any(|prefix| word.starts_with(prefix))).collect()
}

/// The manifest is for a machine with the address 10.0.0.1, which is 127.0.0.2 in the test.
#[test]
fn the_manifest_of_kubeadm_starts_a_member_and_its_probes_succeed() {
    let manifest = read("deploy/kubernetes/etcd.yaml");
    let folder = tempfile::tempdir().expect("make a folder");
    write_certificates(&folder.path().join("pki"));
    let etcd = folder.path().join("etcd");
    symlink(metastore(), &etcd).expect("link the subject");
    let flags: Vec<&str> = values(&manifest, "    - --").collect();
    assert!(flags.len() > 10, "{flags:?}");

    let started = on_free_ports(|[client, peer, metrics]| {
        let places = [
            ("/etc/kubernetes/pki/etcd", folder.path().join("pki").display().to_string()),
            ("/var/lib/etcd", folder.path().join("data").display().to_string()),
            ("10.0.0.1", "127.0.0.2".to_owned()),
            (":2379", format!(":{client}")),
            (":2380", format!(":{peer}")),
            (":2381", format!(":{metrics}")),
        ];
        let here = |flag: &&str| {
            let flag = format!("--{flag}");
            places.iter().fold(flag, |flag, (there, here)| flag.replace(there, here))
        };
        let mut command = Command::new(&etcd);
        command.current_dir(folder.path()).env_clear().args(flags.iter().map(here));
        Running::serve(&mut command, PATIENCE).map(|(running, _)| (running, metrics))
    });
    let (_member, port) = started.unwrap_or_else(|error| panic!("{error}"));
    let probes: Vec<&str> = values(&manifest, "        path: ").collect();
    assert_eq!(probes, ["/livez", "/readyz", "/readyz"]);
    for path in probes {
        assert_eq!(http1::get(port, path), (200, "ok\n".to_owned()));
    }
}

#[test]
fn the_image_is_built_from_a_complete_workspace() {
    let folder = tempfile::tempdir().expect("make a folder");
    let recipe = read("deploy/container/Containerfile");
    let copies = recipe.lines().filter_map(|line| line.strip_prefix("COPY "));
    for copy in copies.filter(|copy| !copy.starts_with("--from")) {
        let (sources, _) = copy.rsplit_once(' ').expect("sources and a target");
        for source in sources.split(' ') {
            let link = symlink(checkout().join(source), folder.path().join(source));
            link.expect("make a link");
        }
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--format-version=1"]).current_dir(folder.path());
    let output = cargo.output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The examples are for machines with the addresses 10.0.0.1 to 10.0.0.3, which are 127.0.0.1 to 127.0.0.3 in the test.
#[test]
fn members_start_with_the_example_configurations() {
    for names in
        [&["development"][..], &["production"], &["cluster/m1", "cluster/m2", "cluster/m3"]]
    {
        let started = on_free_ports(|[client, peer, metrics]| {
            let folder = tempfile::tempdir().expect("make a folder");
            write_certificates(&folder.path().join("pki"));
            let start = |name: &&str| {
                let home = folder.path().join(name);
                std::fs::create_dir_all(&home).expect("make a folder");
                let places = [
                    ("/etc/metastore", folder.path().display().to_string()),
                    ("/var/lib/metastore", home.display().to_string()),
                    ("//10.0.0.", "//127.0.0.".to_owned()),
                    (":2379", format!(":{client}")),
                    (":2380", format!(":{peer}")),
                    (":2381", format!(":{metrics}")),
                ];
                let text = read(&format!("deploy/config/{name}.yaml"));
                let text =
                    places.iter().fold(text, |text, (there, here)| text.replace(there, here));
                std::fs::write(home.join("metastore.yaml"), text).expect("write the settings");
                let mut command = Command::new(metastore());
                command.current_dir(&home).env_clear().args(["--config-file", "metastore.yaml"]);
                Running::serve(&mut command, PATIENCE).map(|(running, _)| running)
            };
            // Members of a cluster wait for each other.
            let members: Result<Vec<Running>, _> = std::thread::scope(|scope| {
                let starts: Vec<_> =
                    names.iter().map(|name| scope.spawn(move || start(name))).collect();
                starts.into_iter().map(|start| start.join().expect("no panic")).collect()
            });
            members.map(|members| (members, folder))
        });
        let (members, _folder) = started.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(members.len(), names.len());
    }
}

/// One certificate, which is its own authority, under all names of the manifest and the examples.
fn write_certificates(folder: &Path) {
    std::fs::create_dir(folder).expect("make a folder");
    let files = ["ca.crt", "clients-ca.crt", "members-ca.crt", "server.crt", "peer.crt"];
    testkit::authority::write_self_signed(folder, &files);
}

/// The rest of each line that begins with `key`. The indentation is part of it.
pub(crate) fn values<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.strip_prefix(key))
}

fn read(path: &str) -> String {
    let path: PathBuf = checkout().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
