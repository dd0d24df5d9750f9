//! The verdicts. `sites.spec.js` of the console checks them with the requests of a real browser.

use axum::body::Body;

use super::Verdict::{Pass, PassWithoutEmbedding, PassWithoutKeys, RejectHost, RejectOrigin};
use super::*;

const SOCKET: &str = "GET /v3/watch connection=upgrade upgrade=websocket";

fn config(flags: &[&str]) -> Config {
    Config::from_flags(flags).expect("valid flags").config
}

/// `text` is a method, a path, and headers as `NAME=VALUE`.
fn request(text: &str) -> Request {
    let mut words = text.split(' ');
    let mut request = http::Request::builder()
        .method(words.next().expect("a method"))
        .uri(words.next().expect("a path"));

    for (name, value) in words.filter_map(|word| word.split_once('=')) {
        request = request.header(name, value);
    }

    request.body(Body::empty()).expect("a valid request")
}

fn assert_verdicts(guard: &PageGuard, has_tls: bool, rows: &[(&str, Verdict)]) {
    for (text, expected) in rows {
        assert_eq!(guard.judge(&request(text), has_tls), *expected, "{text}");
    }
}

#[test]
fn a_page_needs_the_origin_of_the_member_and_a_known_host() {
    let guard = PageGuard::for_clients(&config(&["--host-whitelist=*,own.test"]));

    #[rustfmt::skip]
    assert_verdicts(&guard, false, &[
        ("POST /v3/kv/put host=127.0.0.1:1 origin=http://127.0.0.1:1", Pass),
        ("POST /v3/kv/put host=own.test:1 origin=http://own.test:1", Pass),
        ("POST /v3/kv/put host=127.0.0.1:1 origin=http://127.0.0.1:2", RejectOrigin),
        ("POST /v3/kv/put host=127.0.0.1:1 origin=null", RejectOrigin),
        ("POST /v3/kv/put host=own.test:443 origin=https://own.test", Pass),
        ("POST /v3/kv/put host=own.test:443 origin=http://own.test", RejectOrigin),
        ("POST /v3/kv/put host=127.0.0.1:80 origin=http://127.0.0.1:8", RejectOrigin),
        ("GET /health host=127.0.0.1:1 origin=example.com", Pass),
        ("POST /v3/kv/put host=127.0.0.1:1 origin=", Pass),
        ("OPTIONS /kv/a host=127.0.0.1:1 origin=http://other.test", RejectOrigin),
        ("GET /metrics host=127.0.0.1:1 origin=http://other.test", RejectOrigin),
        ("POST /v3/kv/put host=other.test:1 origin=http://other.test:1", RejectHost),
        ("PUT /kv/a host=other.test origin=http://other.test x-forwarded-proto=https", RejectHost),
    ]);
}

#[test]
fn only_reads_of_routes_that_etcd_lacks_need_a_known_host() {
    let guard = PageGuard::for_clients(&config(&["--advertise-client-urls=http://own.test:1"]));

    #[rustfmt::skip]
    assert_verdicts(&guard, false, &[
        ("GET /kv/a host=own.test:2", PassWithoutEmbedding),
        ("GET http://localhost:1/kv/a", PassWithoutEmbedding),
        ("GET /kv/a host=other.test:1", RejectHost),
        ("HEAD /kv/a host=other.test:1", RejectHost),
        ("GET /debug/repairs host=other.test:1", RejectHost),
        ("GET /versions host=other.test:1", RejectHost),
        ("GET /kv/a host=other.test x-forwarded-proto=https", RejectHost),
        ("GET /kv/a host=a.test x-forwarded-proto=https sec-fetch-site=none", PassWithoutEmbedding),
        ("GET /config host=other.test:1 sec-metastore-program=1", PassWithoutEmbedding),
        ("GET /metrics host=own.test:1", Pass),
        ("GET /metrics host=other.test:1", PassWithoutKeys),
        ("GET /readyz/non_learner host=other.test:1", PassWithoutKeys),
        ("POST /v3/kv/range host=other.test:1", PassWithoutKeys),
    ]);
}

#[test]
fn tls_proves_the_host_but_not_the_origin() {
    let guard = PageGuard::for_clients(&config(&[]));

    #[rustfmt::skip]
    assert_verdicts(&guard, true, &[
        ("GET /kv/a host=any.test:1", PassWithoutEmbedding),
        ("PUT https://any.test:1/kv/a origin=https://any.test:1", Pass),
        ("PUT https://any.test:1/kv/a origin=https://other.test", RejectOrigin),
    ]);
}

#[test]
fn only_the_websocket_of_a_browser_is_that_of_a_page() {
    let guard = PageGuard::for_clients(&config(&[]));

    for (headers, expected) in [
        ("host=localhost origin=http://other.test user-agent=Mozilla/5.0", RejectOrigin),
        ("host=other.test origin=http://other.test user-agent=Mozilla/5.0", RejectHost),
        ("host=localhost origin=http://localhost user-agent=Mozilla/5.0", Pass),
        ("host=localhost origin=http://other.test user-agent=Python/3", Pass),
        ("host=other.test origin=http://localhost", PassWithoutKeys),
    ] {
        assert_verdicts(&guard, false, &[(&format!("{SOCKET} {headers}"), expected)]);
    }
}

#[test]
fn cors_admits_its_origins_except_to_the_peer_port() {
    let listed = "POST /v3/kv/put host=localhost origin=http://listed.test";
    let other = "POST /v3/kv/put host=localhost origin=http://other.test";
    let rebound = "GET /kv/a host=other.test:1";

    let one = PageGuard::for_clients(&config(&["--cors=http://listed.test"]));
    assert_verdicts(&one, false, &[(listed, Pass), (other, RejectOrigin), (rebound, RejectHost)]);

    let all = config(&["--cors=*"]);
    assert_verdicts(&PageGuard::for_clients(&all), false, &[(other, Pass), (rebound, Pass)]);
    assert_verdicts(&PageGuard::for_peers(&all), false, &[(other, RejectOrigin)]);
}

#[test]
fn members_and_etcd_reach_the_peer_port_by_any_name() {
    let guard = PageGuard::for_peers(&config(&[]));

    #[rustfmt::skip]
    assert_verdicts(&guard, false, &[
        ("GET /metastore/peer/v1/progress host=any.test", PassWithoutEmbedding),
        ("GET /members host=any.test:1 user-agent=Go-http-client/1.1", PassWithoutKeys),
        ("GET /metastore/peer/v1/progress host=any.test:1 user-agent=Mozilla/5.0", RejectHost),
        ("POST /metastore/peer/v1/rejoin host=any.test:1 origin=http://any.test:1", RejectHost),
    ]);
}
