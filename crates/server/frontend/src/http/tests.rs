//! Every answer as a client sees it.

use std::convert::Infallible;

use api::caller::{Connection, RemoteAddress};
use api::limits::memory_budget::MemoryBudget;
use axum::body::to_bytes;
use futures_util::{StreamExt as _, stream};
use http::HeaderMap;
use state::command::{Alarm, Operation};
use state::outcome::AlarmType;
use tower::ServiceExt;

use super::*;
use crate::test_server::TestServer;

async fn ask(member: &TestServer, method: &str, path: &str) -> (Response<()>, String) {
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    answer(router(api, Origins::all(), None), method, path).await
}

async fn answer(router: Router, method: &str, path: &str) -> (Response<()>, String) {
    let connection = Connection::new(RemoteAddress::Local, None, MemoryBudget::default());
    let caller = Caller::new(Arc::new(connection), &HeaderMap::new());
    let request = http::Request::builder().method(method).uri(path);
    let request = request.extension(caller).body(Body::empty());
    let response = router.oneshot(request.expect("a request")).await;
    let (parts, body) = response.expect("never fails").into_parts();
    let body = to_bytes(body, 1 << 20).await.expect("a body");
    (Response::from_parts(parts, ()), String::from_utf8(body.to_vec()).expect("text"))
}

async fn get(member: &TestServer, path: &str) -> (u16, String) {
    let (head, body) = ask(member, "GET", path).await;
    (head.status().as_u16(), body)
}

async fn set_alarm(member: &TestServer, action: i32, alarm: AlarmType) {
    let alarm = Alarm { action, member: 1, alarm: alarm.number(), is_member_full: false };
    member.propose(Operation::Alarm(alarm)).await;
}

async fn raise(member: &TestServer, alarm: AlarmType) {
    set_alarm(member, 1, alarm).await;
}

fn ill(reason: &str) -> (u16, String) {
    (503, format!("{{\"health\":\"false\",\"reason\":\"{reason}\"}}\n"))
}

#[tokio::test]
async fn version_names_program_cluster_and_storage() {
    let (head, body) = ask(&TestServer::start().await, "GET", "/version").await;
    assert_eq!(head.headers()["content-type"], "application/json");
    assert_eq!(body, r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#);
}

#[tokio::test]
async fn other_members_learn_who_is_in_the_cluster() {
    let member = TestServer::start().await;
    let peers = || peers(member.handle.clone());
    let (head, body) = answer(peers(), "GET", "/members").await;
    assert_eq!(head.headers()["content-type"], "application/json");
    assert_eq!(head.headers()["x-etcd-cluster-id"], "cdf818194e3a8c32");
    let expected = "[{\"id\":10276657743932975437,\"peerURLs\":[\"http://localhost:2380\"],\
                    \"name\":\"default\",\"clientURLs\":[\"http://localhost:2379\"]";
    // The random id of the data directory follows as soon as it is registered.
    let rest = body.strip_prefix(expected).expect(&body).replace(char::is_numeric, "");
    assert!(["}]\n", ",\"directory\":}]\n"].contains(&rest.as_str()), "{body}");
    assert_eq!(answer(peers(), "POST", "/members").await.0.status(), 405);
    assert_eq!(answer(peers(), "GET", "/health").await.0.status(), 404);
    let version = r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    assert_eq!(answer(peers(), "GET", "/version").await.1, version);
}

#[tokio::test]
async fn only_get_is_allowed_and_other_paths_do_not_exist() {
    let member = TestServer::start().await;
    for path in ["/version", "/health", "/livez", "/readyz", "/readyz/non_learner"] {
        for method in ["POST", "PUT", "HEAD", "DELETE"] {
            let (head, _) = ask(&member, method, path).await;
            assert_eq!(head.status(), 405, "{method} {path}");
            assert_eq!(head.headers()["allow"], "GET", "{method} {path}");
        }
        let (head, body) = ask(&member, "POST", path).await;
        assert_eq!(body, "Method Not Allowed\n");
        assert_eq!(head.headers()["content-type"], "text/plain; charset=utf-8");
    }
    for path in ["/", "/nope", "/version/", "/livez/", "/livez/linearizable_read", "/v3/kv/range"] {
        assert_eq!(get(&member, path).await, (404, "404 page not found\n".to_owned()), "{path}");
        assert_eq!(ask(&member, "POST", path).await.0.status(), 404, "{path}");
    }
}

#[tokio::test]
async fn cors_with_a_star_sends_the_headers_of_etcd() {
    let member = TestServer::start().await;
    for (method, path) in [("OPTIONS", "/nope"), ("GET", "/nope"), ("GET", "/version")] {
        let (head, body) = ask(&member, method, path).await;
        assert_eq!(head.headers()["access-control-allow-origin"], "*");
        assert_eq!(
            head.headers()["access-control-allow-methods"],
            "POST, GET, OPTIONS, PUT, DELETE"
        );
        assert_eq!(
            head.headers()["access-control-allow-headers"],
            "accept, content-type, authorization"
        );
        assert_eq!(method == "OPTIONS", head.status() == 200 && body.is_empty(), "{path}");
    }
}

#[tokio::test]
async fn health_names_the_first_thing_that_is_wrong() {
    let member = TestServer::start().await;
    let well = (200, r#"{"health":"true","reason":""}"#.to_owned());
    assert_eq!(get(&member, "/health").await, well);

    raise(&member, AlarmType::NO_SPACE).await;
    member.lose_leader();
    assert_eq!(get(&member, "/health").await, ill("ALARM NOSPACE"));
    assert_eq!(get(&member, "/health?exclude=CORRUPT").await, ill("ALARM NOSPACE"));
    assert_eq!(
        get(&member, "/health?exclude=CORRUPT&exclude=NOSPACE").await,
        ill("RAFT NO LEADER")
    );
    assert_eq!(get(&member, "/health?exclude=NOSPACE&serializable=true").await, well);
    set_alarm(&member, 2, AlarmType::NO_SPACE).await;
    raise(&member, AlarmType::CORRUPT).await;
    assert_eq!(get(&member, "/health?exclude=NOSPACE").await, ill("ALARM CORRUPT"));
    set_alarm(&member, 2, AlarmType::CORRUPT).await;
    raise(&member, AlarmType::from_number(7).expect("not 0")).await;
    assert_eq!(get(&member, "/health").await, ill("ALARM UNKNOWN"));
}

#[tokio::test]
async fn a_full_member_is_ready_and_a_corrupt_one_alive() {
    let member = TestServer::start().await;
    let ok = (200, "ok\n".to_owned());
    raise(&member, AlarmType::NO_SPACE).await;
    assert_eq!(get(&member, "/livez").await, ok);
    assert_eq!(get(&member, "/readyz").await, ok);
    raise(&member, AlarmType::CORRUPT).await;
    assert_eq!(get(&member, "/livez").await, ok);
    let failed = "[-]data_corruption failed: alarm activated: CORRUPT\n";
    assert_eq!(get(&member, "/readyz/data_corruption").await, (503, failed.to_owned()));
    let all = "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n\
               [+]linearizable_read ok\n[+]non_learner ok\n";
    assert_eq!(get(&member, "/readyz").await, (503, all.to_owned()));
    assert_eq!(get(&member, "/readyz?exclude=data_corruption").await, ok);
}

#[tokio::test]
async fn a_member_without_leader_is_alive_and_not_ready() {
    let member = TestServer::start().await;
    member.lose_leader();
    let alive = "[+]serializable_read ok\nok\n";
    assert_eq!(get(&member, "/livez?verbose").await, (200, alive.to_owned()));
    let failed = "[-]linearizable_read failed: etcdserver: request timed out\n";
    assert_eq!(get(&member, "/readyz/linearizable_read").await, (503, failed.to_owned()));
}

#[tokio::test]
async fn checks_are_listed_on_demand_and_unknown_names_do_not_matter() {
    let member = TestServer::start().await;
    let path = "/readyz?verbose&exclude=linearizable_read&exclude=nonsense";
    let listed = "[+]data_corruption ok\n[+]serializable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(get(&member, path).await, (200, listed.to_owned()));
    let one = "[+]non_learner ok\nok\n";
    assert_eq!(get(&member, "/readyz/non_learner?verbose").await, (200, one.to_owned()));
    // What is left out of the whole is not left out of the one.
    let path = "/livez/serializable_read?exclude=serializable_read&verbose";
    assert_eq!(get(&member, path).await, (200, "[+]serializable_read ok\nok\n".to_owned()));
}

#[tokio::test]
async fn a_request_that_does_not_end_is_given_up() {
    let member = TestServer::start().await;
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    let services = Services::new(Arc::clone(&api), member.shutdown.clone());
    let router = router(api, Origins::all(), Some(services));
    let (peer, memory) = (RemoteAddress::Local, MemoryBudget::default());
    let connection = Arc::new(Connection::new(peer, None, memory.clone()));
    // From now on, the clock of this test jumps to the next timer.
    tokio::time::pause();
    for (method, path) in [("POST", "/v3/kv/put"), ("PUT", "/kv/a")] {
        let begin = stream::iter([Ok::<_, Infallible>("{")]);
        let body = Body::from_stream(begin.chain(stream::pending()));
        let request = http::Request::builder().method(method).uri(path);
        let caller = Caller::new(Arc::clone(&connection), &HeaderMap::new());
        let request = request.extension(caller).body(body).expect("a request");
        let answer = router.clone().oneshot(request);
        let answer =
            tokio::time::timeout(2 * member.handle.config().limits.request_receive, answer).await;
        let answer = answer.expect("nobody waits for longer").expect("never fails");
        assert_eq!(answer.status(), StatusCode::GATEWAY_TIMEOUT, "{path}");
        assert_eq!(memory.admission().requests.taken(), 0, "{path}");
    }
}

#[test]
fn an_ipv6_address_is_listed_with_or_without_brackets() {
    for listed in ["::1", "[::1]"] {
        let names = super::HostNames([listed.to_owned()].into());
        assert!(names.allow(Some("[::1]:2379")) && !names.allow(Some("[::2]:2379")), "{listed}");
    }
}
