//! The REST API over a real connection.

use std::time::{Duration, Instant};

use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use crate::test_server::TestServer;

mod access;
mod description;
mod failures;

/// How long a test waits for something that takes seconds.
const PATIENCE: Duration = Duration::from_secs(60);
/// A request with this header is sent over HTTP/2.
const OVER_HTTP2: (&str, &str) = ("x-protocol", "h2c");

struct Reply {
    status: u16,
    headers: HeaderMap,
    body: String,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

async fn begin(
    member: &TestServer,
    request: &str,
    headers: &[(&str, &str)],
    body: &'static str,
) -> http::Response<hyper::body::Incoming> {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let uri = format!("http://127.0.0.1:{}{path}", member.port);
    let mut request = http::Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(bytes::Bytes::from(body))).expect("a request");
    let mut client = Client::builder(TokioExecutor::new());
    client.http2_only(headers.contains(&OVER_HTTP2));
    client.build_http().request(request).await.expect("an answer")
}

async fn send(
    member: &TestServer,
    request: &str,
    headers: &[(&str, &str)],
    body: &'static str,
) -> Reply {
    let (head, incoming) = begin(member, request, headers, body).await.into_parts();
    let body = incoming.collect().await.expect("the whole body").to_bytes();
    let body = String::from_utf8(body.to_vec()).expect("text");
    Reply { status: head.status.as_u16(), headers: head.headers, body }
}

async fn ask(member: &TestServer, request: &str) -> Reply {
    send(member, request, &[], "").await
}

/// Waits until a list in the answer to `request` has this length.
async fn wait_for(
    member: &TestServer,
    headers: &[(&str, &str)],
    request: &str,
    list: &str,
    count: usize,
) {
    let begun = Instant::now();
    while send(member, request, headers, "").await.json()[list].as_array().map(Vec::len)
        != Some(count)
    {
        assert!(begun.elapsed() < PATIENCE, "not {count} {list}");
    }
}

#[tokio::test]
async fn a_key_is_written_read_and_deleted_under_conditions() {
    let member = TestServer::start().await;
    let put = async |headers: &[(&str, &str)], body| {
        let reply = send(&member, "PUT /kv//a%20b", headers, body).await;
        (reply.status, reply.header("etag").to_owned())
    };
    assert_eq!(put(&[("if-none-match", "*")], "1").await, (204, "\"2\"".to_owned()));
    assert_eq!(put(&[("if-none-match", "*")], "2").await.0, 412);
    assert_eq!(put(&[("if-match", "\"7\"")], "2").await.0, 412);
    assert_eq!(put(&[("if-match", "\"2\"")], "2").await, (204, "\"3\"".to_owned()));
    let read = ask(&member, "GET /kv//a%20b").await;
    assert_eq!((read.status, read.body.as_str(), read.header("etag")), (200, "2", "\"3\""));
    assert_eq!(ask(&member, "GET /kv//a%20b?rev=2").await.body, "1");
    let unchanged = send(&member, "GET /kv//a%20b", &[("if-none-match", "\"3\"")], "").await;
    assert_eq!(unchanged.status, 304);
    assert_eq!(send(&member, "GET /kv//a%20b", &[("if-match", "\"2\"")], "").await.status, 412);
    let history = ask(&member, "GET /kv//a%20b?history").await.json();
    let values: Vec<&Value> =
        history["items"].as_array().expect("a list").iter().map(|item| &item["value"]).collect();
    assert_eq!(values, ["2", "1"]);
    assert_eq!(ask(&member, "DELETE /kv//a%20b").await.json()["deleted"], 1);
    let absent = ask(&member, "GET /kv//a%20b").await;
    assert_eq!((absent.status, absent.header("content-type")), (404, "application/problem+json"));
    assert_eq!(ask(&member, "GET /kv/a?prefx").await.status, 400, "a misspelt parameter");
}

#[tokio::test]
async fn lists_have_pages_of_one_revision() {
    let member = TestServer::start().await;
    let mut created = Vec::new();
    for body in ["1", "2", "3"] {
        let reply = send(&member, "POST /kv/jobs", &[], body).await;
        assert_eq!(reply.status, StatusCode::CREATED);
        created.push(reply.header("location").to_owned());
    }
    assert!(created.is_sorted(), "{created:?}");
    let first = ask(&member, "GET /kv/jobs/?prefix&limit=2").await.json();
    ask(&member, &format!("DELETE {}", created[2])).await;
    let next = first["continue"].as_str().expect("there is more");
    let second =
        ask(&member, &format!("GET /kv/jobs/?prefix&limit=2&continue={next}")).await.json();
    let items = [&first, &second].map(|page| page["items"].as_array().expect("a list").clone());
    let values: Vec<Value> = items.concat().iter().map(|item| item["value"].clone()).collect();
    assert_eq!(values, ["1", "2", "3"]);
    assert_eq!(second.get("continue"), None);
    assert_eq!(ask(&member, "GET /kv/").await.status, 400);
}

#[tokio::test]
async fn lists_continue_after_keys_of_any_bytes() {
    let member = TestServer::start().await;
    for key in ["%2541", "%2B-", "%FF%00"] {
        assert_eq!(send(&member, &format!("PUT /kv/{key}"), &[], "1").await.status, 204);
    }
    let (mut keys, mut next) = (Vec::new(), String::new());
    loop {
        let page = ask(&member, &format!("GET /kv/?prefix&limit=1{next}")).await.json();
        let item = page["items"][0].as_object().expect("an item");
        let key = item.get("key").or_else(|| item.get("key_base64")).expect("a key");
        keys.push(key.as_str().expect("text").to_owned());
        let Some(text) = page["continue"].as_str() else { break };
        next = format!("&continue={text}");
    }
    assert_eq!(keys, ["%41", "+-", "/wA="]);
}

#[tokio::test]
async fn a_watch_resumes_after_the_last_event() {
    let member = TestServer::start().await;
    for body in ["1", "2", "3"] {
        send(&member, "PUT /kv/a", &[], body).await;
    }
    let headers = [("last-event-id", "2")];
    let mut events = begin(&member, "GET /kv/a?watch", &headers, "").await.into_body();
    let mut text = String::new();
    while !text.contains("id: 4\n") {
        let frame = events.frame().await.expect("it does not end").expect("no error");
        text += std::str::from_utf8(&frame.into_data().expect("text")).expect("text");
    }
    assert!(!text.contains("id: 2\n") && text.contains("event: put\ndata: {"), "{text}");
    assert!(text.find("id: 3\n") < text.find("id: 4\n"), "{text}");
}

#[tokio::test]
async fn leases_and_locks_end() {
    let member = TestServer::start().await;
    let lease = ask(&member, "POST /leases?ttl=100").await.json();
    let id = lease["id"].as_str().expect("an id").to_owned();
    send(&member, &format!("PUT /kv/a?lease={id}"), &[], "1").await;
    let shown = ask(&member, &format!("GET /leases/{id}")).await.json();
    assert_eq!((&shown["granted_ttl"], &shown["keys"]), (&json!(100), &json!(["a"])));
    assert_eq!(ask(&member, &format!("PUT /leases/{id}")).await.json()["ttl"], 100);
    assert_eq!(ask(&member, &format!("DELETE /leases/{id}")).await.status, 204);
    assert_eq!(ask(&member, &format!("PUT /leases/{id}")).await.status, 404);
    assert_eq!(ask(&member, "GET /kv/a").await.status, 404);

    let held = ask(&member, "POST /locks/one?wait=5").await.json();
    assert_eq!(ask(&member, "POST /locks/one?wait=0").await.status, 409);
    let key = held["key"].as_str().expect("a key");
    assert_eq!(send(&member, "PUT /kv/config", &[], "1").await.status, 204);
    for not_a_lock in ["one", "config"] {
        assert_eq!(ask(&member, &format!("DELETE /locks/{not_a_lock}")).await.status, 404);
    }
    assert_eq!(ask(&member, "GET /kv/config").await.status, 200, "it is no lock");
    assert_eq!(ask(&member, &format!("DELETE /locks/{key}")).await.status, 204);
    let again = ask(&member, "POST /locks/one?wait=0").await.json();
    assert!(
        again["revision"].as_i64() > held["revision"].as_i64(),
        "a free lock is not waited for"
    );

    let too_large: &'static str = "v".repeat(1_600_000).leak();
    assert_eq!(send(&member, "POST /kv/jobs?ttl=100", &[], too_large).await.status, 400);
    let leases = ask(&member, "GET /leases").await.json();
    let known = [&held, &again].map(|lock| &lock["lease"]);
    assert_eq!(leases["leases"], json!(known), "nobody knows that of the refused key");
}

#[tokio::test]
async fn a_client_keeps_its_place_while_it_waits_for_a_lock() {
    let member = TestServer::start().await;
    let held = ask(&member, "POST /locks/one").await.json();
    let release = async {
        let begun = Instant::now();
        let lease = loop {
            assert!(begun.elapsed() < PATIENCE, "nobody waits");
            let queue = ask(&member, "GET /kv/one/?prefix").await.json();
            let mut queue = queue["items"].as_array().expect("a list").iter();
            if let Some(waiting) = queue.find(|item| item["key"] != held["key"]) {
                break waiting["lease"].as_str().expect("text").to_owned();
            }
        };
        let left = async || {
            let shown = ask(&member, &format!("GET /leases/{lease}")).await.json();
            shown["ttl"].as_i64().expect("it lives")
        };
        let mut before = left().await;
        loop {
            assert!(begun.elapsed() < PATIENCE, "the lease is not renewed");
            let now = left().await;
            if now > before {
                break;
            }
            before = now;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let key = held["key"].as_str().expect("a key");
        assert_eq!(ask(&member, &format!("DELETE /locks/{key}")).await.status, 204);
    };
    let (waited, ()) = tokio::join!(ask(&member, "POST /locks/one?ttl=100"), release);
    assert_eq!(waited.status, 201, "{}", waited.body);
    // Clients that have come later get higher numbers, also through other interfaces.
    let (waited, queued) = (waited.json(), ask(&member, "GET /kv/one/?prefix").await.json());
    assert_eq!(waited["revision"], queued["items"][0]["create_revision"]);
}

#[tokio::test]
async fn a_watch_has_an_id_before_its_first_event() {
    let member = TestServer::start().await;
    assert_eq!(send(&member, "PUT /kv/a", &[], "1").await.status, 204);
    let mut events = begin(&member, "GET /kv/a?watch", &[], "").await.into_body();
    let first = events.frame().await.expect("it begins").expect("it is whole");
    assert_eq!(first.into_data().expect("text"), ": watching\nid: 2\n\n");
}

#[tokio::test]
async fn no_route_ignores_parameters_in_its_body() {
    let member = TestServer::start().await;
    let description: Value = serde_json::from_str(super::DESCRIPTION).expect("JSON");

    let mut count = 0;
    for (path, methods) in description["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            if operation.get("responses").is_none()
                || operation.get("requestBody").is_some()
                || path == "/openapi.json"
            {
                continue;
            }

            let request = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            for body in ["ttl=3600", r#"{"ttl":3600}"#] {
                let reply = send(&member, &request, &[], body).await;
                assert!(reply.status == 400 && reply.body.contains("no body"), "{request}");
            }
            count += 1;
        }
    }
    assert!(count >= 14, "{count} operations");

    for body in ["", "{}", "\u{feff}{ }\r\n", "null"] {
        assert_eq!(send(&member, "POST /leases?ttl=60", &[], body).await.status, 201, "{body}");
    }
}

#[tokio::test]
async fn streams_ask_a_proxy_not_to_buffer_them() {
    let member = TestServer::start().await;
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    for (request, body) in [("GET /kv/a?watch", ""), ("POST /v3/watch", create)] {
        let response = begin(&member, request, &[], body).await;
        assert_eq!(response.headers()["x-accel-buffering"], "no", "{request}");
    }
}

#[tokio::test]
async fn a_batch_writes_reads_and_deletes_many_keys() {
    let member = TestServer::start().await;
    let put = send(&member, "POST /batch/put?atomic", &[], r#"{"a":"1","b":"2","c":"3"}"#).await;
    assert_eq!(put.json(), json!({ "revision": 2, "changed": 3 }));
    let found = send(&member, "POST /batch/get", &[], r#"["c","x","a"]"#).await.json();
    let values: Vec<&Value> =
        found["items"].as_array().expect("a list").iter().map(|item| &item["value"]).collect();
    assert_eq!(values, ["3", "1"]);
    let deleted = send(&member, "POST /batch/delete", &[], r#"["a","x"]"#).await.json();
    assert_eq!(deleted["changed"], 1);
    assert_eq!(send(&member, "POST /batch/put", &[], "[1]").await.status, 400);
    assert_eq!(send(&member, "POST /batch/copy", &[], "[]").await.status, 404);
}

#[tokio::test]
async fn a_batch_in_base64_has_keys_and_values_of_any_bytes() {
    let member = TestServer::start().await;
    let put =
        send(&member, "POST /batch/put?base64", &[], r#"{"AP8=":"/w==","YQ==":"MQ=="}"#).await;
    assert_eq!(put.json()["changed"], 2);
    let found = send(&member, "POST /batch/get?base64", &[], r#"["AP8=","YQ=="]"#).await.json();
    let (bytes, text) = (&found["items"][0], &found["items"][1]);
    assert_eq!((&bytes["key_base64"], &bytes["value_base64"]), (&json!("AP8="), &json!("/w==")));
    assert_eq!((&text["key"], &text["value"]), (&json!("a"), &json!("1")));
    let deleted = send(&member, "POST /batch/delete?base64", &[], r#"["AP8="]"#).await.json();
    assert_eq!(deleted["changed"], 1);
    let refused = send(&member, "POST /batch/get?base64", &[], r#"["a"]"#).await;
    assert_eq!(refused.status, 400);
    assert!(refused.body.contains("a key or a value is not base64"), "{}", refused.body);
}

#[tokio::test]
async fn all_methods_work_over_http2_too() {
    let member = TestServer::start().await;
    let over_http2 = [OVER_HTTP2];
    for (request, body, status) in [
        ("PUT /kv/a", "1", 204),
        ("POST /kv/a.b", "2", 201),
        ("POST /batch/put", r#"{"b":"3"}"#, 200),
        ("POST /locks/c?wait=5", "", 201),
        ("GET /kv/a", "", 200),
        ("DELETE /kv/a", "", 200),
    ] {
        assert_eq!(send(&member, request, &over_http2, body).await.status, status, "{request}");
    }
}

#[tokio::test]
async fn a_client_that_resumes_in_a_compacted_revision_continues_with_the_first_one_that_is_left() {
    let member = TestServer::start().await;
    for body in ["1", "2", "3"] {
        send(&member, "PUT /kv/a", &[], body).await;
    }
    assert_eq!(send(&member, "POST /v3/kv/compaction", &[], r#"{"revision":4}"#).await.status, 200);
    let end = send(&member, "GET /kv/a?watch", &[("last-event-id", "1")], "").await.body;
    assert_eq!(end, ": watching\n\nevent: compacted\ndata: {\"compact_revision\":4}\nid: 3\n\n");
}

#[tokio::test]
async fn a_web_page_can_send_and_read_the_revisions_of_keys() {
    let member = TestServer::start().await;
    let preflight = send(&member, "OPTIONS /kv/a", &[("origin", "http://page")], "").await;
    let allowed = preflight.header("access-control-allow-headers");
    assert!(allowed.contains("if-match") && allowed.contains("last-event-id"), "{allowed}");
    let put = send(&member, "PUT /kv/a", &[("origin", "http://page")], "1").await;
    assert!(put.header("access-control-expose-headers").contains("etag"));
}

#[tokio::test]
async fn a_long_history_is_refused_instead_of_kept_in_memory() {
    let member = TestServer::start().await;
    member.handle.admission().requests.set_max(200 << 20);
    let value: &'static str = "v".repeat(1 << 20).leak();
    for _ in 0..140 {
        assert_eq!(send(&member, "PUT /kv/a", &[], value).await.status, 204);
    }
    assert_eq!(ask(&member, "GET /kv/a?history&limit=10").await.status, 200);
    let refused = ask(&member, "GET /kv/a?history&limit=140").await;
    assert!(refused.body.contains("too many requests"), "{}", refused.status);
}
