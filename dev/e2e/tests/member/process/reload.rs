//! Settings that change while the member runs: SIGHUP, and HTTP requests of root.

use std::path::Path;
use std::time::Instant;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use testkit::Member;
use testkit::client::put;
use testkit::http1;
use testkit::ports::on_free_ports;
use testkit::programs::bare;
use testkit::programs::metastore;
use testkit::{PATIENCE, Running, ServeError};
use tonic::transport::Channel;

use crate::process::member::await_ready;

/// A member with a configuration file, which the test changes.
struct Configured {
    running: Running,
    folder: tempfile::TempDir,
    /// The settings that stay.
    addresses: String,
    port: u16,
}

impl Configured {
    fn start(settings: &str) -> Configured {
        let started = on_free_ports(|[client, peer]| {
            let folder = tempfile::tempdir().expect("make a folder");
            let (client_url, peer_url) =
                (format!("http://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
            let addresses = format!(
                "data-dir: data\nlog-format: json\nunsafe-no-fsync: true\nbcrypt-cost: 4\n\
                 listen-client-urls: {client_url}\nadvertise-client-urls: {client_url}\n\
                 listen-peer-urls: {peer_url}\n"
            );
            write(folder.path(), &format!("{addresses}{settings}"));
            let mut command = bare(metastore(), folder.path());
            let (running, _) = await_ready(command.args(["--config-file", "metastore.yaml"]))?;
            Ok(Configured { running, folder, addresses, port: client })
        });
        started.unwrap_or_else(|error: ServeError| panic!("{error}"))
    }

    /// Writes other settings into the file.
    fn configure(&self, settings: &str) {
        write(self.folder.path(), &format!("{}{settings}", self.addresses));
    }

    fn hang_up(&self) {
        let id = i32::try_from(self.running.id()).expect("a process id");
        kill_process(Pid::from_raw(id).expect("not 0"), Signal::HUP).expect("it runs");
    }

    /// The next lines of the log up to the one with this message.
    fn log_until(&self, message: &str) -> Vec<Value> {
        let deadline = Instant::now() + PATIENCE;
        let mut lines = Vec::new();
        while let Some(line) = self.running.next_line(deadline) {
            let line: Value = serde_json::from_str(&line).expect("JSON");
            let is_last = line["msg"] == message;
            lines.push(line);
            if is_last {
                return lines;
            }
        }
        panic!("no line {message:?} among {lines:?}");
    }

    async fn channel(&self) -> Channel {
        testkit::client::channel(self.port).await
    }
}

fn write(folder: &Path, text: &str) {
    std::fs::write(folder.join("metastore.yaml"), text).expect("write the configuration");
}

fn txn(operations: usize) -> pb::TxnRequest {
    let get = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
    let operation = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(get)) };
    pb::TxnRequest { success: vec![operation; operations], ..pb::TxnRequest::default() }
}

#[tokio::test]
async fn a_changed_file_is_used_after_a_signal_and_an_invalid_one_is_not() {
    let member = Configured::start("max-leases: 100\n");
    let mut kv = KvClient::new(member.channel().await);
    let mut leases = LeaseClient::new(member.channel().await);
    kv.txn(txn(2)).await.expect("two operations are allowed");

    member.configure("max-txn-ops: 1\nmax-leases: 0\nname: other\nquota-backend-bytes: 1\n");
    member.hang_up();
    let log = member.log_until("reloaded the configuration");
    let settings = |message: &str| -> Vec<&str> {
        let lines = log.iter().filter(|line| line["msg"] == message);
        lines.map(|line| line["setting"].as_str().expect("a name")).collect()
    };
    let mut changed = settings("a setting has changed");
    changed.sort_unstable();
    assert_eq!(changed, ["max-leases", "max-txn-ops", "quota-backend-bytes"]);
    assert_eq!(settings("a setting cannot change until the member restarts"), ["name"]);
    let refused = kv.txn(txn(2)).await.expect_err("too many operations");
    assert_eq!(refused.message(), "etcdserver: too many operations in txn request");
    let grant = pb::LeaseGrantRequest { ttl: 100, id: 0 };
    assert_eq!(
        leases.lease_grant(grant).await.expect_err("too much data").message(),
        "etcdserver: mvcc: database space exceeded"
    );

    member.configure("max-txn-ops: many\n");
    member.hang_up();
    let log = member.log_until("cannot reload; the former settings stay in use");
    let error = log.last().expect("a line")["error"].as_str().expect("a text");
    assert!(error.starts_with("key max-txn-ops of the configuration file takes"), "{error}");
    kv.txn(txn(2)).await.expect_err("the limit has not changed");
}

#[tokio::test]
async fn root_reloads_the_configuration_by_request() {
    let mut member = Configured::start("");
    let post = |headers: &str| http1::send(member.port, "POST /config/reload", headers, "");
    assert_eq!(post(""), (200, "{\"changed\":[],\"refused\":{}}\n".to_owned()));

    member.configure("auto-compaction-retention: 1s\nmax-connections-per-source: 2\nname: b\n");
    let (status, answer) = post("");
    let answer: Value = serde_json::from_str(&answer).expect("JSON");
    let expected = json!({
        "changed": ["max-connections-per-source", "auto-compaction-retention"],
        "refused": {"name": "it is read at the start"},
    });
    assert_eq!((status, answer), (200, expected));
    let mut kv = KvClient::new(member.channel().await);
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.expect("there is space");
    }
    member.log_until("completed auto periodic compaction");
    let mut second = KvClient::new(member.channel().await);
    second.put(put("a", "1")).await.expect("a second connection");
    let mut third = KvClient::new(member.channel().await);
    third.put(put("a", "1")).await.expect_err("its connection is closed");
    drop(second);

    member.configure("max-txn-ops: many\n");
    // The place of the second connection becomes free soon: its end is a task of this thread.
    let dropped = Instant::now();
    let (status, answer) = loop {
        tokio::task::yield_now().await;
        if let Ok(response) = http1::try_send(member.port, "POST /config/reload", "", "") {
            break (response.status, response.body);
        }
        assert!(dropped.elapsed() < PATIENCE, "no connection becomes free");
    };
    assert_eq!(status, 400);
    assert!(answer.starts_with("key max-txn-ops of the configuration file takes"), "{answer}");
    drop(kv);
    assert_eq!(member.running.terminate().expect("it ends in time").code(), Some(0));
}

#[tokio::test]
async fn only_root_changes_the_levels_of_the_log() {
    let member = Configured::start("");
    let set = |headers: &str, levels: &str| {
        http1::send(member.port, "PUT /config/log-level", headers, levels)
    };
    assert_eq!(set("", "loud").0, 400);
    assert_eq!(set("", "error"), (200, "ok\n".to_owned()));
    assert_eq!(set("", "info,server::peer=debug"), (200, "ok\n".to_owned()));
    let log = member.log_until("the levels of the log have changed");
    // The change to `error` is an event of the level info.
    let last = log.last().expect("a line");
    assert_eq!(last["levels"], "info,server::peer=debug", "{log:?}");

    let mut auth = AuthClient::new(member.channel().await);
    let (name, password) = ("root".to_owned(), "secret".to_owned());
    let user = pb::AuthUserAddRequest {
        name: name.clone(),
        password: password.clone(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("add a user");
    let (user, role) = (name.clone(), name.clone());
    auth.user_grant_role(pb::AuthUserGrantRoleRequest { user, role }).await.expect("grant");
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("enable authentication");
    for path in ["GET /config", "PUT /config/log-level", "POST /config/reload"] {
        let refused = (400, "etcdserver: user name is empty\n".to_owned());
        assert_eq!(http1::send(member.port, path, "", "info"), refused, "{path}");
    }
    let login = auth.authenticate(pb::AuthenticateRequest { name, password }).await;
    let token = login.expect("log in").into_inner().token;
    let authorization = format!("Authorization: {token}\r\n");
    assert_eq!(set(&authorization, "info"), (200, "ok\n".to_owned()));
    let (status, settings) = http1::send(member.port, "GET /config", &authorization, "");
    assert!(status == 200 && settings.starts_with("# Member\n"), "{settings}");
}

#[test]
fn a_member_without_a_file_continues_after_a_signal() {
    let mut member = Member::start(&[]);
    let process = Pid::from_raw(member.process().id().cast_signed()).expect("not 0");
    kill_process(process, Signal::HUP).expect("it runs");
    let deadline = Instant::now() + PATIENCE;
    let mut lines = std::iter::from_fn(|| member.process().next_line(deadline));
    assert!(lines.any(|line| line.contains("nothing to reload")), "the member has ended");
    assert_eq!(http1::get(member.client_port, "/livez").0, 200);
    member.stop();
}
