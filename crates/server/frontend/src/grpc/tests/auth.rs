//! Users and tokens, as clients see them.

use std::num::NonZeroU32;
use std::time::Duration;

use config::Config;
use metastore_proto::authpb::{Permission, permission::Type};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::grpc::health::v1::HealthCheckRequest;
use metastore_proto::grpc::health::v1::health_client::HealthClient;
use metastore_proto::metastore::v1::BatchPutRequest;
use metastore_proto::metastore::v1::batch_client::BatchClient;
use tonic::metadata::MetadataValue;

use super::*;

mod advisories;

type Auth = AuthClient<Channel>;

/// A request with a token.
fn with<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", MetadataValue::try_from(token).expect("text"));
    request
}

async fn log_in(auth: &mut Auth, name: &str) -> Result<String, Status> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: "pw".to_owned() };
    Ok(auth.authenticate(request).await?.into_inner().token)
}

/// A member with the users root and ada. Ada may read the keys from "a" to before "c".
async fn member_with_users() -> (TestServer, Auth) {
    member_with_users_and(|_| {}).await
}

/// The same with other settings.
async fn member_with_users_and(change: impl FnOnce(&mut Config)) -> (TestServer, Auth) {
    let member = TestServer::with(|config| {
        config.auth.bcrypt_cost = 4;
        change(config);
    })
    .await;
    let mut auth = AuthClient::new(member.channel().await);
    for name in ["root", "ada"] {
        let user = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: "pw".to_owned(),
            ..Default::default()
        };
        auth.user_add(user).await.expect("a new user");
        let role = pb::AuthRoleAddRequest { name: name.to_owned() };
        auth.role_add(role).await.expect("a new role");
        let grant = pb::AuthUserGrantRoleRequest { user: name.to_owned(), role: name.to_owned() };
        auth.user_grant_role(grant).await.expect("both exist");
    }
    grant(&mut auth, None, "a", "c").await;
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("root has its role");
    (member, auth)
}

async fn grant(auth: &mut Auth, token: Option<&str>, key: &'static str, end: &'static str) {
    let perm_type = Type::Read.into();
    let perm = Some(Permission { perm_type, key: key.into(), range_end: end.into() });
    let grant = pb::AuthRoleGrantPermissionRequest { name: "ada".to_owned(), perm };
    let grant = token.map_or(Request::new(grant.clone()), |token| with(token, grant));
    auth.role_grant_permission(grant).await.expect("a permission");
}

fn get(key: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..Default::default() }
}

#[tokio::test]
async fn a_token_gives_the_rights_of_its_user() {
    let (member, mut auth) = member_with_users().await;
    let mut kv = KvClient::new(member.channel().await);
    assert_eq!(refused(kv.range(get("a")).await), is(EtcdError::UserEmpty));
    assert_eq!(refused(kv.range(with("wrong", get("a"))).await), is(EtcdError::InvalidAuthToken));
    let (root, ada) = (log_in(&mut auth, "root").await, log_in(&mut auth, "ada").await);
    let (root, ada) = (root.expect("right"), ada.expect("right"));
    assert_eq!(refused(log_in(&mut auth, "eve").await), is(EtcdError::AuthFailed));

    let put = pb::PutRequest { key: "a".into(), ..Default::default() };
    assert_eq!(refused(kv.put(with(&ada, put.clone())).await), is(EtcdError::PermissionDenied));
    kv.put(with(&root, put)).await.expect("root may do everything");
    let bearer = kv.range(with(&format!("Bearer {ada}"), get("a"))).await.expect("she may read");
    assert_eq!(bearer.into_inner().count, 1);
    assert_eq!(refused(kv.range(with(&ada, get("c"))).await), is(EtcdError::PermissionDenied));

    let password = pb::AuthUserChangePasswordRequest {
        name: "ada".to_owned(),
        password: "new".to_owned(),
        ..Default::default()
    };
    auth.user_change_password(with(&root, password)).await.expect("changed");
    assert_eq!(refused(kv.range(with(&ada, get("a"))).await), is(EtcdError::InvalidAuthToken));
}

#[tokio::test]
async fn a_json_web_token_of_root_ends_with_its_password() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, [b'k'; 32]).expect("written");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.path().display());
    let jwt = Config::from_flags(&[&flag]).expect("good flags").config.auth.jwt;
    let (_member, mut auth) = member_with_users_and(|config| config.auth.jwt = jwt).await;
    let root = log_in(&mut auth, "root").await.expect("right");
    grant(&mut auth, Some(&root), "x", "").await;
    let (name, password) = ("root".to_owned(), "new".to_owned());
    let change = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    auth.user_change_password(with(&root, change)).await.expect("other changes do not end it");
    let disabled = auth.auth_disable(with(&root, pb::AuthDisableRequest {})).await;
    assert_eq!(refused(disabled), is(EtcdError::AuthOldRevision));
}

#[tokio::test]
async fn only_a_member_that_knows_the_latest_roles_refuses_a_new_user() {
    let (member, mut auth) = member_with_users().await;
    let ada = log_in(&mut auth, "ada").await.expect("right");
    let eve = pb::AuthUserAddRequest { name: "eve".to_owned(), ..Default::default() };
    let denied = refused(auth.user_add(with(&ada, eve.clone())).await);
    assert_eq!(denied, is(EtcdError::PermissionDenied));
    // Ada may have got the role root meanwhile.
    member.lose_leader();
    assert_eq!(refused(auth.user_add(with(&ada, eve)).await), is(EtcdError::Timeout));
}

#[tokio::test]
async fn watchers_end_with_the_permission() {
    let (member, mut auth) = member_with_users().await;
    let root = log_in(&mut auth, "root").await.expect("right");
    let ada = log_in(&mut auth, "ada").await.expect("right");
    let watch = |key: &'static str, range_end: &'static str, watch_id| pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            watch_id,
            ..Default::default()
        })),
    };
    let requests = tokio_stream::iter([watch("a", "", 1), watch("b", "c", 2), watch("a", "\0", 3)]);
    let requests = requests.chain(tokio_stream::pending());
    let mut client = WatchClient::new(member.channel().await);
    let mut events = client.watch(with(&ada, requests)).await.expect("opened").into_inner();
    let mut next = async || events.message().await.expect("no error").expect("not the end");
    assert_eq!((next().await.watch_id, next().await.watch_id), (1, 2));
    let denied = next().await;
    assert!(denied.canceled && denied.cancel_reason.contains("permission denied"), "{denied:?}");

    // The role keeps only the permission for "a".
    grant(&mut auth, Some(&root), "a", "").await;
    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "ada".to_owned(),
        key: "a".into(),
        range_end: "c".into(),
    };
    auth.role_revoke_permission(with(&root, revoke)).await.expect("revoked");
    let canceled = tokio::time::timeout(testkit::PATIENCE, next()).await.expect("without an event");
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.events.len()), (2, true, 0));
    let mut kv = KvClient::new(member.channel().await);
    for key in ["b", "a"] {
        let put = pb::PutRequest { key: key.into(), ..Default::default() };
        kv.put(with(&root, put)).await.expect("root may do everything");
    }
    let event = next().await;
    assert_eq!((event.watch_id, event.events.len()), (1, 1), "the other one goes on");
}

#[tokio::test]
async fn a_token_lives_while_it_is_used_and_ends_although_nobody_writes() {
    let (member, mut auth) = member_with_users_and(|config| {
        config.auth.token_ttl = Duration::from_secs(4);
    })
    .await;
    let token = log_in(&mut auth, "ada").await.expect("right");
    let mut kv = KvClient::new(member.channel().await);
    // Longer than a token lives after its last use.
    for _ in 0..30 {
        tokio::time::sleep(Duration::from_millis(200)).await;
        kv.range(with(&token, get("a"))).await.expect("it is renewed");
    }
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(refused(kv.range(with(&token, get("a"))).await), is(EtcdError::InvalidAuthToken));
}

#[tokio::test]
async fn only_a_permitted_write_raises_the_alarm_of_the_quota() {
    let (member, mut auth) =
        member_with_users_and(|config| config.limits.quota_bytes = Some(1 << 20)).await;
    let root = log_in(&mut auth, "root").await.expect("right");
    let ada = log_in(&mut auth, "ada").await.expect("right");
    let mut kv = KvClient::new(member.channel().await);
    let large = || pb::PutRequest { value: vec![0; 1 << 20].into(), ..put("a", "") };
    assert_eq!(refused(kv.put(large()).await), is(EtcdError::UserEmpty));
    assert_eq!(refused(kv.put(with(&ada, large())).await), is(EtcdError::PermissionDenied));
    assert_eq!(member.handle.alarms(), []);
    assert_eq!(refused(kv.put(with(&root, large())).await), is(EtcdError::NoSpace));
    assert_eq!(member.handle.alarms().len(), 1);
}

#[tokio::test]
async fn the_rate_limit_applies_to_new_watchers_and_not_to_health_checks() {
    let member =
        TestServer::with(|config| config.limits.request_rate = Some(NonZeroU32::MIN)).await;
    let create = RequestUnion::CreateRequest(pb::WatchCreateRequest::default());
    let requests = tokio_stream::iter(vec![pb::WatchRequest { request_union: Some(create) }; 100]);
    let responses = WatchClient::new(member.channel().await).watch(requests).await.expect("opened");
    let reasons = responses.into_inner().map(|response| response.expect("no error").cancel_reason);
    assert!(reasons.take(100).any(|reason| reason.ends_with(EtcdError::RateExceeded.text())).await);
    let mut health = HealthClient::new(member.channel().await);
    for _ in 0..100 {
        health.check(HealthCheckRequest::default()).await.expect("it is answered");
    }
}

#[tokio::test]
async fn a_forbidden_write_does_not_enter_the_log() {
    let (member, _) = member_with_users().await;
    let mut kv = KvClient::new(member.channel().await);
    let applied = member.handle.status().applied;
    let put = pb::PutRequest { key: "a".into(), ..Default::default() };
    assert_eq!(refused(kv.put(put).await), is(EtcdError::UserEmpty));
    assert_eq!(member.handle.status().applied, applied);
}

#[tokio::test]
async fn a_batch_with_an_old_token_fails_as_a_whole() {
    let (member, _) = member_with_users().await;
    let mut batches = BatchClient::new(member.channel().await);
    let batch = BatchPutRequest { puts: vec![put("a", "1"), put("", "2")], atomic: false };
    let answer = batches.batch_put(with("old", batch.clone())).await;
    assert_eq!(refused(answer), is(EtcdError::InvalidAuthToken));
    assert_eq!(refused(batches.batch_put(batch).await), is(EtcdError::UserEmpty));
}

#[tokio::test]
async fn a_list_above_the_rate_of_its_user_pauses_after_a_request_of_another_user_and_is_complete()
{
    let (member, mut auth) = member_with_users_and(|config| {
        let flags = Config::from_flags(&["--max-user-list-bytes-per-second=1000000"]);
        config.limits = flags.expect("valid").config.limits;
    })
    .await;
    let root = log_in(&mut auth, "root").await.expect("a token");
    let ada = log_in(&mut auth, "ada").await.expect("a token");
    let mut kv = pb::kv_client::KvClient::new(member.channel().await);
    for number in 0..100 {
        let (key, value) = (format!("a{number}").into(), vec![number; 2000].into());
        kv.put(with(&root, pb::PutRequest { key, value, ..Default::default() }))
            .await
            .expect("put");
    }
    let list = pb::RangeRequest { range_end: "b".into(), ..get("a") };
    let of_root = kv.range(with(&root, list.clone())).await.expect("read").into_inner();
    let begun = std::time::Instant::now();
    let of_ada = kv.range(with(&ada, list)).await.expect("read").into_inner();
    assert!(begun.elapsed().as_millis() >= 150, "200 KB at 1 MB/s, after a burst of 50 ms");
    assert_eq!((of_ada.kvs.len(), of_ada.kvs), (100, of_root.kvs));
}

#[tokio::test]
async fn flags_limit_the_requests_of_each_user_and_all_operations_of_a_transaction() {
    let (member, mut auth) = member_with_users_and(|config| {
        let flags = ["--max-user-requests-per-second=2", "--max-txn-total-ops=3"];
        config.limits = Config::from_flags(&flags).expect("valid").config.limits;
    })
    .await;
    let ada = log_in(&mut auth, "ada").await.expect("a token");
    let root = log_in(&mut auth, "root").await.expect("a token");
    let mut kv = KvClient::new(member.channel().await);
    let mut refusal = None;
    for _ in 0..100 {
        refusal = refusal.or(kv.range(with(&ada, get("a"))).await.err());
    }
    assert_eq!(refusal.expect("too many").message(), is(EtcdError::RateExceeded).1);
    let read = pb::RequestOp { request: Some(request_op::Request::RequestRange(get("a"))) };
    let txn = |count| pb::TxnRequest { success: vec![read.clone(); count], ..Default::default() };
    kv.txn(with(&root, txn(3))).await.expect("another user has a rate of its own");
    let refusal = kv.txn(with(&root, txn(4))).await.expect_err("too many operations");
    assert_eq!(refusal.message(), is(EtcdError::TooManyOps).1);
}
