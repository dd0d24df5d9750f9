//! Two API servers of Kubernetes store their objects in two keyspaces of one cluster, under the same keys.
//!
//! ```text
//! curl ─▶ kube-apiserver ─▶ client ports + 1 ─▶ keyspace red  ─┬─ three members
//! curl ─▶ kube-apiserver ─▶ client ports + 2 ─▶ keyspace blue ─┘
//! ```
//!
//! The tests are skipped with a message without curl, or if `scripts/install-kube-apiserver` cannot install the program.

mod chart;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use e2e::until;
use serde_json::{Value, json};
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::programs::{bare, built, metastorectl, skipped};
use testkit::{Authority, Follow, Member, PATIENCE, Running, Setup, serve_all};

const MEMBERS: u16 = 3;
/// For `default`, the two keyspaces and the peers.
const PORTS_PER_MEMBER: u16 = 4;
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// The object that both have.
const SHARED: &str = "/api/v1/namespaces/default/configmaps/shared";

#[test]
fn two_api_servers_share_a_cluster_with_the_memory_engine() {
    share_a_cluster("memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn two_api_servers_share_a_cluster_with_rocksdb() {
    share_a_cluster("rocksdb");
}

fn share_a_cluster(engine: &str) {
    let Some(program) = kube_apiserver() else { return };
    let cluster = Cluster::start(engine);
    // Without its cache, the lists and watches of `red` go to the keyspace.
    let flags = ["--etcd-compaction-interval=1s", "--watch-cache=false"];
    let red = ApiServer::start(&program, &cluster, "red", 1, &flags);
    let blue = ApiServer::start(&program, &cluster, "blue", 2, &["--etcd-compaction-interval=0"]);
    red.wait_until_ready();
    blue.wait_until_ready();

    let (red_watch, blue_watch) = (red.watch(), blue.watch());
    // A watch that begins late reports the object as it is then, so each first event is read before the next write.
    let red_version = red.write("POST", CONFIG_MAPS, "red 1");
    assert_eq!(next_event(&red_watch), "ADDED red 1");
    assert_eq!(blue.get(SHARED)["reason"], "NotFound");
    let blue_version = blue.write("POST", CONFIG_MAPS, "blue 1");
    assert_eq!(next_event(&blue_watch), "ADDED blue 1");
    red.write("PUT", SHARED, "red 2");
    assert_eq!(blue.get(SHARED)["data"]["value"], "blue 1");
    blue.write("PUT", SHARED, "blue 2");
    assert_eq!(red.get(SHARED)["data"]["value"], "red 2");
    assert_eq!(cluster.ctl("get --prefix / --keys-only"), Ok(String::new()));

    // `red` compacts beyond the revision that `blue` reads.
    until("red has compacted", async || {
        let version = red_version.max(blue_version);
        (red.list_at(version)["reason"] == "Expired").then_some(())
    });
    assert_eq!(blue.list_at(blue_version)["items"][0]["data"]["value"], "blue 1");
    // Its cache could have served that list.
    cluster.ctl("--keyspace=blue get a --rev=1").expect("blue has all its history");

    assert_eq!(red.send("DELETE", SHARED, "")["status"], "Success");
    assert_eq!(red.get(SHARED)["reason"], "NotFound");
    assert_eq!(blue.get(SHARED)["data"]["value"], "blue 2");
    for expected in ["MODIFIED red 2", "DELETED red 2"] {
        assert_eq!(next_event(&red_watch), expected);
    }

    cluster.ctl("keyspace delete red --yes").expect("it is deleted");
    blue.write("PUT", SHARED, "blue 3");
    for expected in ["MODIFIED blue 2", "MODIFIED blue 3"] {
        assert_eq!(next_event(&blue_watch), expected);
    }
}

fn kube_apiserver() -> Option<PathBuf> {
    if Command::new("curl").arg("--version").output().is_err() {
        return skipped("curl is not installed");
    }
    built("scripts/install-kube-apiserver", &[])
}

/// The type of the next event, and the value of its object.
fn next_event(watch: &Running) -> String {
    let line = watch.next_line(Instant::now() + PATIENCE).expect("an event");
    let event: Value = serde_json::from_str(&line).expect("JSON");
    let texts = event["type"].as_str().zip(event["object"]["data"]["value"].as_str());
    texts.map_or_else(|| line.clone(), |(kind, value)| format!("{kind} {value}"))
}

struct Cluster {
    members: Vec<Member>,
    _ports: PortBlock,
}

impl Cluster {
    fn start(engine: &str) -> Cluster {
        let ports = PortBlock::of(MEMBERS * PORTS_PER_MEMBER);
        let build = |index: u16| {
            let client = ports.port(index * PORTS_PER_MEMBER);
            let setup = Setup::new().member_of(&format!("m{index}"), "");
            let setup = setup.flags([&format!("--engine={engine}"), "--unsafe-no-fsync"]);
            setup.ports(client, client + PORTS_PER_MEMBER - 1).build()
        };
        let mut members: Vec<Member> = (0..MEMBERS).map(build).collect();
        let entries: Vec<String> = members.iter().map(Member::cluster_entry).collect();
        members.iter_mut().for_each(|member| member.setup.initial_cluster = entries.join(","));
        serve_all(&mut members).expect("they start");
        Cluster { members, _ports: ports }
    }

    /// The output of `metastorectl`, or else its error.
    fn ctl(&self, line: &str) -> Result<String, String> {
        let mut command = bare(metastorectl(), self.members[0].folder());
        command.env("ETCDCTL_ENDPOINTS", self.members[0].client_url());
        command.env("ETCDCTL_COMMAND_TIMEOUT", "30s").args(line.split(' '));
        let finished = run(&mut command, b"").expect("it starts");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        if finished.code == Some(0) {
            Ok(text(finished.stdout))
        } else {
            Err(text(finished.stderr))
        }
    }
}

struct ApiServer {
    process: Running,
    directory: tempfile::TempDir,
    port: PortBlock,
}

impl ApiServer {
    /// Creates a keyspace, and starts an API server on it.
    fn start(
        program: &Path,
        cluster: &Cluster,
        keyspace: &str,
        port_offset: u16,
        flags: &[&str],
    ) -> ApiServer {
        let create = format!("keyspace create {keyspace} --port-offset={port_offset}");
        cluster.ctl(&create).expect("it is created");
        let url =
            |member: &Member| format!("http://127.0.0.1:{}", member.client_port + port_offset);
        let urls: Vec<String> = cluster.members.iter().map(url).collect();
        let (directory, port) = (tempfile::tempdir().expect("a directory"), PortBlock::of(1));
        Authority::new(directory.path(), "ca").sign("server");
        let tokens = "secret,admin,1,system:masters\n";
        std::fs::write(directory.path().join("tokens"), tokens).expect("written");
        let mut command = bare(program, directory.path());
        command.arg(format!("--etcd-servers={}", urls.join(",")));
        command.arg(format!("--secure-port={}", port.port(0))).args(flags).args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            // The reconciler rejects a loopback address.
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=127.1.0.0/24",
            "--tls-cert-file=server.pem",
            "--tls-private-key-file=server.key",
            "--token-auth-file=tokens",
            "--service-account-issuer=https://127.0.0.1",
            "--service-account-key-file=server.pem",
            "--service-account-signing-key-file=server.key",
        ]);
        let process = Running::start(&mut command, Follow::Stderr).expect("it starts");
        ApiServer { process, directory, port }
    }

    fn wait_until_ready(&self) {
        self.process.wait_for_line("Serving securely");
        // It creates the namespace in the background.
        for path in ["/readyz", "/api/v1/namespaces/default"] {
            until(path, async || {
                let finished = run(self.curl(path).arg("--fail"), b"").expect("curl starts");
                (finished.code == Some(0)).then_some(())
            });
        }
    }

    /// Writes the shared object, and returns its resource version.
    fn write(&self, method: &str, path: &str, value: &str) -> u64 {
        let object = json!({"metadata": {"name": "shared"}, "data": {"value": value}});
        let written = self.send(method, path, &object.to_string());
        let version = written["metadata"]["resourceVersion"].as_str();
        version.and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{written}"))
    }

    fn list_at(&self, version: u64) -> Value {
        self.get(&format!("{CONFIG_MAPS}?resourceVersion={version}&resourceVersionMatch=Exact"))
    }

    fn get(&self, path: &str) -> Value {
        self.send("GET", path, "")
    }

    fn send(&self, method: &str, path: &str, body: &str) -> Value {
        let mut curl = self.curl(path);
        curl.args(["--request", method, "--header", "Content-Type: application/json"]);
        let finished = run(curl.args(["--data", body]), b"").expect("curl starts");
        serde_json::from_slice(&finished.stdout).unwrap_or_else(|_| panic!("{path}: {finished:?}"))
    }

    /// Prints a line for each existing object, and then for each change.
    fn watch(&self) -> Running {
        let mut curl = self.curl(&format!("{CONFIG_MAPS}?watch=true"));
        Running::start(curl.arg("--no-buffer"), Follow::Stdout).expect("curl starts")
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = bare(Path::new("curl"), self.directory.path());
        curl.args(["--disable", "--silent", "--show-error", "--cacert", "ca.pem"]);
        curl.args(["--header", "Authorization: Bearer secret"]);
        curl.arg(format!("https://{}{path}", self.port.address(0)));
        curl
    }
}
