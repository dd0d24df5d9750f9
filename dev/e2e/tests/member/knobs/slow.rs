//! `--warning-apply-duration`, `--warning-unary-request-duration`.

use crate::knobs::member::{get, log_line, put, start};

#[tokio::test]
async fn slow_requests_are_logged_with_the_messages_and_keys_of_etcd() {
    let member = start(&["--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"]);
    let mut kv = member.kv().await;
    kv.put(put("a", "secret")).await.unwrap();
    let applied = log_line(&member, &["apply request took too long", "put:<key"]);
    let line: serde_json::Value = serde_json::from_str(&applied).unwrap();
    assert_eq!(line["level"], "warn");
    assert_eq!((&line["expected-duration"], &line["prefix"]), (&"1ns".into(), &"".into()));
    assert!(line["took"].as_str().unwrap().ends_with('s'), "{applied}");
    let request = line["request"].as_str().unwrap();
    assert!(request.starts_with("header:<ID:"), "{applied}");
    assert!(request.ends_with(" > put:<key:\"a\" value_size:6 >"), "{applied}");
    assert!(!applied.contains("secret"), "{applied}");

    let stats = log_line(&member, &["request stats"]);
    let line: serde_json::Value = serde_json::from_str(&stats).unwrap();
    assert_eq!(line["response type"], "/etcdserverpb.KV/Put");
    assert!(line["time spent"].as_str().unwrap().ends_with('s'), "{stats}");
    assert!(line["start time"].as_str().unwrap().ends_with('Z'), "{stats}");
    assert_eq!(line["request content"], "key:\"a\"");
    assert!(!stats.contains("secret"), "{stats}");
    for stage in ["receive", "queue", "log", "sync", "replicate", "apply", "send"] {
        assert!(line[stage].as_str().is_some_and(|time| time.ends_with('s')), "{stage}: {stats}");
    }

    kv.range(get("a", 0)).await.unwrap();
    let read = log_line(&member, &["apply request took too long", "read-only range "]);
    let line: serde_json::Value = serde_json::from_str(&read).unwrap();
    assert_eq!(line["request"], "key:\"a\"");
    let found = line["response"].as_str().unwrap();
    assert!(found.starts_with("range_response_count:1 size:"), "{read}");
}

#[tokio::test]
async fn fast_requests_are_not_logged() {
    let flags = ["--warning-apply-duration=1h", "--warning-unary-request-duration=1h"];
    let member = start(&[flags[0], flags[1], "--auto-compaction-retention=1s"]);
    let mut kv = member.kv().await;
    kv.put(put("a", "1")).await.unwrap();
    kv.range(get("a", 0)).await.unwrap();
    // This line comes after those of the requests.
    let log = member.process().lines_until("completed auto periodic compaction").join("\n");
    assert!(!log.contains("\"warn\""), "{log}");
}
