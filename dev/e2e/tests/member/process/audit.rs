//! What the audit log says about requests.

use testkit::Member;
use testkit::http1::send;

#[test]
fn records_show_what_was_granted_executed_compacted_and_added() {
    let folder = tempfile::tempdir().expect("make a folder");
    let path = folder.path().join("audit.log");
    let mut member = Member::start(&[&format!("--audit-log={}", path.display())]);
    let requests = [
        ("auth/role/add", r#"{"name":"r"}"#, r#"["on r"]"#),
        (
            "auth/role/grant",
            r#"{"name":"r","perm":{"permType":2,"key":"aw=="}}"#,
            r#"["on r","read k","write k"]"#,
        ),
        (
            "kv/txn",
            r#"{"compare":[{"key":"aw==","version":1}],"success":[{"request_put":{"key":"aw=="}}]}"#,
            r#""succeeded":false"#,
        ),
        ("kv/compaction", r#"{"revision":1}"#, r#"["on 1"]"#),
        (
            "cluster/member/add",
            r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#,
            r#""on http://127.0.0.1:1""#,
        ),
    ];
    for (call, body, _) in requests {
        let (status, answer) = send(member.client_port, &format!("POST /v3/{call}"), "", body);
        assert_eq!(status, 200, "{answer}");
    }
    member.stop();
    let log = std::fs::read_to_string(path).expect("the audit log");
    for (_, _, expected) in requests {
        assert!(log.contains(expected), "no {expected} in {log}");
    }
}
