//! The gateway over a real connection, as a program without a client library uses it.

mod conversions;

use api::ClusterApi;
use api::caller::RemoteAddress;
use api::limits::memory_budget::MemoryBudget;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

use super::*;
use crate::test_server::TestServer;

async fn post(
    member: &TestServer,
    path: &str,
    body: &'static str,
) -> http::Response<hyper::body::Incoming> {
    let uri = format!("http://127.0.0.1:{}/v3/{path}", member.port);
    let request = http::Request::post(uri).body(Full::new(Bytes::from(body))).expect("a request");
    Client::builder(TokioExecutor::new()).build_http().request(request).await.expect("an answer")
}

pub(super) async fn answer(
    member: &TestServer,
    path: &str,
    body: &'static str,
) -> (u16, serde_json::Value) {
    let response = post(member, path, body).await;
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.expect("the whole body").to_bytes();
    let mut answer: serde_json::Value = serde_json::from_slice(&body).expect("JSON");
    if let Some(answer) = answer.as_object_mut() {
        answer.remove("header");
    }
    (status, answer)
}

#[tokio::test]
async fn line_breaks_are_ignored_in_base64_and_kept_in_texts() {
    let member = TestServer::start().await;
    let txn = r#"{"success":[{"requestPut":{"key":"Zm\r\n9v\n","value":"YQ==\n"}}]}"#;
    assert_eq!(answer(&member, "kv/txn", txn).await.0, 200);
    assert_eq!(answer(&member, "kv/range", r#"{"key":"Zm9v"}"#).await.1["kvs"][0]["value"], "YQ==");

    assert_eq!(answer(&member, "auth/role/add", r#"{"name":"a\nb"}"#).await.0, 200);
    let grant = r#"{"name":"a\nb","perm":{"key":"YQ==\n","range_end":"Yg==\n"}}"#;
    assert_eq!(answer(&member, "auth/role/grant", grant).await.0, 200);
}

#[tokio::test]
async fn doubled_slashes_are_redirected() {
    let response = post(&TestServer::start().await, "/kv//put?a=1", "{}").await;

    assert_eq!(response.status(), StatusCode::TEMPORARY_REDIRECT);
    assert_eq!(response.headers()[header::LOCATION], "/v3/kv/put?a=1");
}

#[tokio::test]
async fn keys_are_written_and_read_as_json() {
    let member = TestServer::start().await;
    let put = answer(&member, "kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#).await;
    assert_eq!(put, (200, serde_json::json!({})));
    let key_value = serde_json::json!({
        "key": "Zm9v", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "YmFy",
    });
    let found = serde_json::json!({ "kvs": [key_value], "count": "1" });
    for body in [r#"{"key":"Zm9v"}"#, r#"{"key":"Zm9v","rangeEnd":"","unknown":1}"#] {
        assert_eq!(answer(&member, "kv/range", body).await, (200, found.clone()), "{body}");
    }
    let error = |code, message| serde_json::json!({ "code": code, "message": message });
    let refused = answer(&member, "kv/put", "").await;
    assert_eq!(refused, (400, error(3, "etcdserver: key is not provided")));
    assert_eq!(answer(&member, "kv/nothing", "{}").await, (404, error(5, "Not Found")));
    assert_eq!(answer(&member, "kv/range", "{").await.0, 400);
    let unknown = answer(&member, "lease/revoke", r#"{"ID":"7"}"#).await;
    assert_eq!(unknown, (404, error(5, "etcdserver: requested lease not found")));
}

#[tokio::test]
async fn a_watch_is_a_line_for_each_message_and_takes_several_requests() {
    let member = TestServer::start().await;
    for _ in 0..2 {
        answer(&member, "kv/put", r#"{"key":"YQ=="}"#).await;
    }
    let requests =
        r#"{"create_request":{"key":"YQ==","start_revision":2}} {"progress_request":{}}"#;
    let mut body = post(&member, "watch", requests).await.into_body();
    let mut text = String::new();
    while text.lines().count() < 2 || !text.ends_with('\n') {
        let frame = body.frame().await.expect("not the end").expect("no error");
        text += std::str::from_utf8(&frame.into_data().expect("a line")).expect("text");
    }
    let mut lines = text.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    let mut next = || -> serde_json::Value { lines.next().expect("two lines") };
    assert_eq!(next()["result"]["created"], true);
    assert_eq!(next()["result"]["events"].as_array().map(Vec::len), Some(2));
}

#[tokio::test]
async fn a_refused_stream_has_the_status_of_its_error() {
    let member = TestServer::start().await;
    member.become_learner();
    let error = serde_json::json!({
        "code": 9, "message": "etcdserver: rpc not supported for learner",
    });
    assert_eq!(answer(&member, "kv/put", "{}").await, (400, error.clone()));
    let watch = answer(&member, "watch", r#"{"create_request":{"key":"YQ=="}}"#).await;
    assert_eq!(watch, (400, serde_json::json!({ "error": error })));
}

#[tokio::test]
async fn an_answer_counts_as_memory_until_it_was_read() {
    let member = TestServer::start().await;
    let memory = MemoryBudget::default();
    let connection = Connection::new(RemoteAddress::Local, None, memory.clone());
    let caller = Caller::new(Arc::new(connection), &HeaderMap::new());
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    let services = Services::new(api, member.shutdown.clone());
    let call = async |path: &str, body: String| {
        let mut request = http::Request::post(path).body(Body::from(body)).expect("a request");
        request.extensions_mut().insert(caller.clone());
        super::answer(services.clone(), request).await
    };
    let put = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(1 << 20));
    assert_eq!(call("/v3/kv/put", put).await.status(), 200);
    let found = call("/v3/kv/range", r#"{"key":"YQ=="}"#.to_owned()).await;
    assert_eq!(found.status(), 200);
    assert!(
        memory.admission().streams.taken() >= 1 << 20,
        "{} bytes",
        memory.admission().streams.taken()
    );
    drop(found);
    assert_eq!(memory.admission().streams.taken(), 0);

    memory.admission().set_memory(0, state::memory_planner::MemoryStatus::Enough);
    memory.admission().streams.set_max(0);
    let put = call("/v3/kv/put", r#"{"key":"Yg==","value":"MQ=="}"#.to_owned()).await;
    assert_eq!(put.status(), 200, "a small answer needs no space");
    let delete = r#"{"key":"YQ==","prev_kv":true}"#.to_owned();
    let deleted = call("/v3/kv/deleterange", delete).await;
    assert_eq!(deleted.status(), 503, "the key is deleted, so that this is no refusal");

    let replay = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#.to_owned();
    let lines = axum::body::to_bytes(call("/v3/watch", replay).await.into_body(), 1000).await;
    let lines = String::from_utf8_lossy(&lines.expect("the stream ends at its error")).into_owned();
    assert!(lines.contains("more memory than is free") && !lines.contains("DELETE"), "{lines}");
}
