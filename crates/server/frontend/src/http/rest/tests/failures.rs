//! Overload, races, and clients that leave or do not read.

use std::sync::Arc;

use api::caller::{Connection, RemoteAddress};
use api::limits::memory_budget::MemoryBudget;
use api::{Caller, ClusterApi};
use futures_util::future::join_all;
use state::command::{Compact, Operation};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::super::calls::Calls;
use super::super::keys;
use super::*;
use crate::grpc::Services;

#[tokio::test]
async fn an_answer_counts_as_memory_until_it_was_sent() {
    let member = TestServer::start().await;
    let value: &'static str = "v".repeat(1 << 20).leak();
    assert_eq!(send(&member, "PUT /kv/a", &[], value).await.status, 204);
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    let memory = MemoryBudget::default();
    let connection = Arc::new(Connection::new(RemoteAddress::Local, None, memory.clone()));
    let caller = Caller::new(connection, &HeaderMap::new());
    let services = Services::new(api, member.shutdown.clone());
    for path in ["/kv/a", "/kv/a?prefix"] {
        let request = http::Request::get(path).body(axum::body::Body::empty()).expect("a request");
        let calls = Calls::new(services.clone(), caller.clone());
        let answer = keys::answer(calls, request).await.expect("the key exists");
        // The HTTP library takes all frames, and keeps them while the client does not read.
        let unsent = answer.into_body().collect().await.expect("the whole body");
        assert!(memory.admission().requests.taken() >= value.len() as u64, "{path}");
        drop(unsent);
        assert_eq!(memory.admission().requests.taken(), 0, "{path}");
    }
}

#[tokio::test]
async fn overload_and_wrong_methods_are_problems_with_their_own_status() {
    let member = TestServer::start().await;
    member.refuse_next_command();
    assert_eq!(ask(&member, "PUT /kv/a").await.json()["status"], 429);
    let wrong = ask(&member, "GET /locks/a").await;
    assert_eq!((&wrong.json()["status"], wrong.header("allow")), (&json!(405), "POST,DELETE"));
}

#[tokio::test]
async fn a_batch_answers_key_by_key() {
    let member = TestServer::start().await;
    member.refuse_next_command();
    let put = send(&member, "POST /batch/put", &[], r#"{"a":"1","b":"2"}"#).await.json();
    let refused = json!({ "key": "a", "error": "etcdserver: too many requests", "status": 429 });
    assert_eq!(put["results"], json!([refused, { "key": "b", "revision": 2 }]));
    assert_eq!(put["changed"], 1);
}

#[tokio::test]
async fn keys_that_are_posted_at_the_same_time_appear_in_the_order_of_their_names() {
    let member = TestServer::start().await;
    let repeat = async |request| {
        for _ in 0..25 {
            assert!(ask(&member, request).await.status < 300);
        }
    };
    // The puts make the revisions differ that the others read.
    join_all(["POST /kv/jobs", "PUT /kv/other"].repeat(4).into_iter().map(repeat)).await;
    let list = ask(&member, "GET /kv/jobs/?prefix").await.json();
    let items = list["items"].as_array().expect("a list");
    assert_eq!(items.len(), 100);
    assert!(items.is_sorted_by_key(|item| item["create_revision"].as_i64()), "{list}");
}

#[tokio::test]
async fn a_lock_with_a_name_of_any_bytes_is_released() {
    let member = TestServer::start().await;
    let held = ask(&member, "POST /locks/%FF%20%3F").await;
    assert_eq!(ask(&member, &format!("DELETE {}", held.header("location"))).await.status, 204);
}

#[tokio::test]
async fn a_client_that_stops_waiting_for_a_lock_leaves_no_lease() {
    let member = TestServer::start().await;
    ask(&member, "POST /locks/one?ttl=1000").await;
    tokio::select! {
        reply = ask(&member, "POST /locks/one?ttl=1000") => panic!("{}", reply.body),
        () = wait_for(&member, &[], "GET /kv/one/?prefix", "items", 2) => {}
    }
    wait_for(&member, &[], "GET /leases", "leases", 1).await;
}

#[tokio::test]
async fn a_member_that_stops_answers_those_that_wait_for_a_lock() {
    let member = TestServer::start().await;
    ask(&member, "POST /locks/one").await;
    let stop = async {
        wait_for(&member, &[], "GET /kv/one/?prefix", "items", 2).await;
        member.shutdown.closed.cancel();
    };
    assert_eq!(tokio::join!(ask(&member, "POST /locks/one?wait=30"), stop).0.status, 503);
}

#[tokio::test]
async fn a_watch_ends_on_a_member_without_a_leader() {
    let member = TestServer::start().await;
    let events = begin(&member, "GET /kv/a?watch", &[], "").await.into_body();
    member.lose_leader();
    let events = tokio::time::timeout(PATIENCE, events.collect()).await.expect("it ends");
    let end = b"event: error\ndata: {\"detail\":\"etcdserver: no leader\"}\n\n";
    assert!(events.expect("the whole body").to_bytes().ends_with(end));
}

#[tokio::test]
async fn a_parameter_with_a_wrong_value_is_refused() {
    let member = TestServer::start().await;
    send(&member, "PUT /kv/apple", &[], "1").await;
    for request in [
        "DELETE /kv/app?prefix=0",
        "DELETE /kv/app?prefix=False",
        "GET /kv/app?prefix&rev=-1",
        "GET /kv/apple?history&limit=0",
        "POST /leases?ttl=-5",
        "POST /locks/a?ttl=0",
    ] {
        assert_eq!(ask(&member, request).await.status, 400, "{request}");
    }
    assert_eq!(ask(&member, "DELETE /kv/app?prefix=false").await.status, 404);
    assert_eq!(ask(&member, "PATCH /kv/apple").await.header("allow"), "GET,HEAD,PUT,POST,DELETE");
    assert_eq!(ask(&member, "HEAD /kv/apple").await.header("etag"), "\"2\"");
    assert_eq!(send(&member, "GET /kv/apple", &[("if-none-match", "*")], "").await.status, 304);
    let outside = ask(&member, "GET /kv/b?prefix&continue=2-YQ").await;
    assert_eq!(outside.json()["items"], json!([]));
}

#[tokio::test]
async fn a_history_above_the_limit_has_a_continuation() {
    let member = TestServer::start().await;
    for value in ["1", "2", "3"] {
        send(&member, "PUT /kv/a", &[], value).await;
    }
    assert_eq!(ask(&member, "GET /kv/a?history&limit=2").await.json()["continue"], "2");
    let oldest = json!({ "key": "a", "create_revision": 2, "mod_revision": 2, "version": 1 });
    let rest = ask(&member, "GET /kv/a?history&keys&limit=2&continue=2").await.json();
    assert_eq!(rest, json!({ "items": [oldest], "is_compacted": false }));
    member.propose(Operation::Compact(Compact { revision: 3 })).await;
    let rest = ask(&member, "GET /kv/a?history&continue=2").await.json();
    assert_eq!(rest, json!({ "items": [], "is_compacted": true }));
}

#[tokio::test]
async fn a_history_continues_before_each_deletion_until_that_is_compacted() {
    let member = TestServer::start().await;
    // These are the revisions 2 to 9.
    for line in ["PUT a", "PUT a", "DELETE a", "PUT b", "PUT a", "DELETE a", "PUT a", "DELETE a"] {
        assert!(ask(&member, &line.replace(' ', " /kv/")).await.status < 300);
    }
    let page = async |query: &str| {
        let page = ask(&member, &format!("GET /kv/a?history{query}")).await.json();
        let items = page["items"].as_array().expect("a list").iter();
        let revisions: Value = items.map(|item| item["mod_revision"].clone()).collect();
        format!("{revisions} {} {}", page["continue"], page["is_compacted"])
    };

    assert_eq!(page("").await, "[8,6,3,2] null false");
    assert_eq!(page("&rev=5").await, "[3,2] null false");
    assert_eq!(page("&limit=2").await, r#"[8,6] "3" false"#);
    assert_eq!(page("&limit=2&continue=3").await, "[3,2] null false");
    assert_eq!(ask(&member, "GET /kv/never?history").await.status, 404);

    member.propose(Operation::Compact(Compact { revision: 3 })).await;
    assert_eq!(page("").await, "[8,6,3] null true");
    assert_eq!(ask(&member, "GET /kv/a?history&rev=2").await.status, 400);

    member.propose(Operation::Compact(Compact { revision: 9 })).await;
    assert_eq!(ask(&member, "GET /kv/a?history").await.status, 404);
}

#[tokio::test]
async fn a_connection_outlasts_a_request_that_is_refused_before_its_body_is_read() {
    let member = TestServer::start().await;
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", member.port)).await;
    let mut socket = socket.expect("it listens");

    let head = "PUT /kv/a?unknown HTTP/1.1\r\nHost: a\r\nContent-Length: 200000\r\n\r\n";
    let next = testkit::http1::request("PUT /kv/a", "", "1");
    let requests = [head, &"v".repeat(200_000), &next].concat();
    socket.write_all(requests.as_bytes()).await.expect("the connection is open");

    let mut responses = String::new();
    socket.read_to_string(&mut responses).await.expect("the connection ends without an error");
    assert!(responses.starts_with("HTTP/1.1 400"), "{responses}");
    assert!(responses.contains("HTTP/1.1 204"), "{responses}");
}
