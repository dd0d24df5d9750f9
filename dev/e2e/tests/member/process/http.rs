//! HTTP on the client port. The module `clients` compares the same with etcd.

use serde_json::Value;
use testkit::Member;
use testkit::http1::{get, send};

#[test]
fn versions_and_health_have_the_format_of_etcd() {
    let mut member = Member::start(&[]);
    let version = r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    let healthy = r#"{"health":"true","reason":""}"#;
    for (path, body) in [
        ("/version", version),
        ("/health", healthy),
        ("/health?serializable=true", healthy),
        ("/livez", "ok\n"),
        ("/readyz", "ok\n"),
        ("/readyz/linearizable_read", "ok\n"),
    ] {
        assert_eq!(get(member.client_port, path), (200, body.to_owned()), "{path}");
    }
    assert_eq!(get(member.client_port, "/nope").0, 404);
    member.stop();
}

#[test]
fn the_variables_show_the_command_line_only_without_users() {
    let member = Member::start(&["--bcrypt-cost=4"]);
    let port = member.client_port;
    let variables =
        || -> Value { serde_json::from_str(&get(port, "/debug/vars").1).expect("JSON") };
    let shown = variables();
    assert!(
        shown["cmdline"].as_array().expect("a list").contains(&"--bcrypt-cost=4".into()),
        "{shown}"
    );
    assert!(shown["file_descriptor_limit"].as_u64() > Some(0), "{shown}");
    let raft = &shown["raft.status"];
    assert_eq!((&raft["raftState"], &raft["lead"]), (&"StateLeader".into(), &raft["id"]));
    for (path, body) in [
        ("user/add", r#"{"name":"root","password":"p"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", "{}"),
    ] {
        assert_eq!(send(port, &format!("POST /v3/auth/{path}"), "", body).0, 200, "{path}");
    }
    let later = variables();
    assert_eq!(later["cmdline"].as_array().map(Vec::len), Some(1), "{later}");
    assert!(later["raft.status"]["applied"].as_u64() > raft["applied"].as_u64());
}
