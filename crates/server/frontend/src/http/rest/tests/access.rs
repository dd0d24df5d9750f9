//! Who may use the API on a member with users.

use std::sync::Arc;

use api::ClusterApi;
use api::caller::{Caller, Connection, RemoteAddress};
use api::limits::memory_budget::MemoryBudget;
use axum::body::Body;
use config::{Config, RestAccess};
use http::HeaderMap;
use tower::ServiceExt as _;

use super::{Reply, TestServer, ask, send, wait_for};
use crate::grpc::Services;
use crate::http::{Origins, router};

/// A member with the users root and ada. Ada may read and write the keys that begin with "a".
async fn member_with_users(rest: RestAccess) -> TestServer {
    member_with_users_and(|config| config.rest = rest).await
}

async fn member_with_users_and(change: impl FnOnce(&mut Config)) -> TestServer {
    let member = TestServer::with(|config| {
        config.auth.bcrypt_cost = 4;
        change(config);
    })
    .await;
    for (path, body) in [
        ("user/add", r#"{"name":"root","password":"r"}"#),
        ("user/add", r#"{"name":"ada","password":"a:b"}"#),
        ("role/add", r#"{"name":"a"}"#),
        ("role/grant", r#"{"name":"a","perm":{"permType":2,"key":"YQ==","range_end":"Yg=="}}"#),
        ("user/grant", r#"{"user":"ada","role":"a"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", ""),
    ] {
        let reply = send(&member, &format!("POST /v3/auth/{path}"), &[], body).await;
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    }
    member
}

#[tokio::test]
async fn a_secured_member_refuses_these_requests_unless_it_is_configured() {
    let with_users = member_with_users(RestAccess::Auto).await;
    let with_certificates =
        TestServer::with(|config| config.client_tls.client_cert_auth = true).await;
    for member in [with_users, with_certificates] {
        let refused = ask(&member, "GET /kv/a").await;
        assert_eq!(refused.status, 403);
        assert!(refused.body.contains("--enable-rest=on"), "{}", refused.body);
    }
    let member = TestServer::with(|config| config.rest = RestAccess::Off).await;
    assert_eq!(ask(&member, "GET /kv/a").await.body, "404 page not found\n");
}

#[tokio::test]
async fn a_user_has_the_permissions_of_its_roles() {
    let member = member_with_users(RestAccess::On).await;
    let as_user = async |request: &str, login: &str| -> Reply {
        let body = if request.starts_with("PUT") { "1" } else { "" };
        send(&member, request, &[("authorization", login)], body).await
    };
    // `ada:a:b`, `ada:wrong` and `root:r`.
    let (ada, wrong, root) = ("Basic YWRhOmE6Yg==", "Basic YWRhOndyb25n", "Basic cm9vdDpy");
    assert_eq!(as_user("PUT /kv/a1", ada).await.status, 204);
    for request in ["PUT /kv/b", "GET /kv/b", "GET /kv/?prefix", "GET /kv/b?watch", "DELETE /kv/b"]
    {
        assert_eq!(as_user(request, ada).await.status, 403, "{request}");
    }
    assert_eq!(as_user("PUT /kv/b", root).await.status, 204);
    assert_eq!(as_user("GET /kv/a1", wrong).await.status, 401);
    let of_page = [("authorization", root), ("origin", "http://elsewhere")];
    assert_eq!(send(&member, "POST /kv/jobs", &of_page, "1").await.status, 401);
    let anonymous = ask(&member, "GET /kv/a1").await;
    assert_eq!(
        (anonymous.status, anonymous.header("www-authenticate")),
        (401, "Basic realm=\"metastore\"")
    );

    let login = r#"{"name":"ada","password":"a:b"}"#;
    let login = send(&member, "POST /v3/auth/authenticate", &[], login).await.json();
    let token = format!("Bearer {}", login["token"].as_str().expect("a token"));
    assert_eq!(as_user("GET /kv/a1", &token).await.body, "1");
    assert_eq!(as_user("GET /kv/b", &token).await.status, 403);
}

#[tokio::test]
async fn a_page_of_another_origin_does_not_act_with_the_certificate_of_its_user() {
    let member = member_with_users(RestAccess::On).await;
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    let services = Services::new(Arc::clone(&api), member.shutdown.clone());
    let router = router(api, Origins::all(), Some(services));
    let (certificate, memory) = (Some("root".to_owned()), MemoryBudget::default());
    let connection = Arc::new(Connection::new(RemoteAddress::Local, certificate, memory));
    for (origin, status) in [("https://a", 201), ("https://elsewhere", 401)] {
        let caller = Caller::new(Arc::clone(&connection), &HeaderMap::new());
        let request = http::Request::post("https://a/kv/jobs").header("origin", origin);
        let request = request.extension(caller).body(Body::from("1")).expect("a request");
        let answer = router.clone().oneshot(request).await.expect("never fails");
        assert_eq!(answer.status(), status, "{origin}");
    }
}

#[tokio::test]
async fn a_client_gets_its_lock_although_its_token_has_ended_while_it_waited() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, [b'k'; 32]).expect("written");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    let jwt = Config::from_flags(&[&flag]).expect("good flags").config.auth.jwt;
    let member =
        member_with_users_and(|config| (config.rest, config.auth.jwt) = (RestAccess::On, jwt))
            .await;
    let root = [("authorization", "Basic cm9vdDpy")];
    let held = send(&member, "POST /locks/a", &root, "").await;
    let release = async {
        wait_for(&member, &root, "GET /kv/a/?prefix", "items", 2).await;
        let login = r#"{"name":"root","password":"r"}"#;
        let login = send(&member, "POST /v3/auth/authenticate", &[], login).await.json();
        let token = [("authorization", login["token"].as_str().expect("a token"))];
        send(&member, "POST /v3/auth/role/add", &token, r#"{"name":"b"}"#).await;
        assert_eq!(
            send(&member, "GET /kv/a", &token, "").await.status,
            401,
            "all tokens have ended"
        );
        send(&member, &format!("DELETE {}", held.header("location")), &root, "").await
    };
    let (waited, released) = tokio::join!(send(&member, "POST /locks/a", &root, ""), release);
    assert_eq!((waited.status, released.status), (201, 204), "{}", waited.body);
}
