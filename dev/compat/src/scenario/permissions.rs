//! Several users with random requests, while roles and permissions change.
//!
//! The tokens of the two servers differ. Each server gets the token that it has issued to the same user.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use prost::Message as _;
use prost_reflect::Value;
use testkit::grpc::Call;

use super::listener::watcher;
use super::{Servers, path, put};
use crate::answer::Answer;
use crate::generate::{Generator, Profile};
use crate::schema;
use crate::step::{Step, call};

const SEED: u64 = 1;
const REQUESTS: usize = 3000;
/// Users whose tokens have ended log in again after so many requests.
const LOGIN_EVERY: usize = 40;

const PASSWORD: &str = "secret";
const USERS: [&str; 4] = ["root", "alice", "bob", "carol"];
const ROLES: [&str; 4] = ["reader", "writer", "owner", "root"];

type Headers = Vec<(String, Bytes)>;

/// The headers with the token of each user, for etcd and for the subject.
type Tokens = BTreeMap<&'static str, [Headers; 2]>;

pub(super) async fn run(servers: &mut Servers) -> Result<()> {
    for key in ["a", "b", "c", "ab", "k01"] {
        servers.call("KV.Put", &put(key, "1")).await?;
    }
    set_up(servers).await?;
    // An answer must not tell whether the user exists.
    for name in ["alice", "nobody", ""] {
        let login = login("wrong", name);
        servers.call("Auth.Authenticate", &login).await?;
    }
    let mut random = Random {
        rng: fastrand::Rng::with_seed(SEED),
        state: Generator::new(SEED, Profile::of(SEED)),
    };
    let mut tokens = Tokens::new();
    for number in 0..REQUESTS {
        if number % LOGIN_EVERY == 0 {
            log_in(servers, &mut tokens).await?;
        }
        let [etcd, subject] = random.caller(&tokens);
        for call in random.calls(servers) {
            servers.driver.call_as(&call, &etcd, &subject).await;
        }
        if !servers.driver.found.is_empty() {
            return Ok(());
        }
    }
    log_in(servers, &mut tokens).await?;
    let disable = call(&path("Auth.AuthDisable"), &pb::AuthDisableRequest {});
    for [etcd, subject] in tokens.values() {
        servers.driver.call_as(&disable, etcd, subject).await;
    }
    Ok(())
}

async fn set_up(servers: &mut Servers) -> Result<()> {
    for role in ROLES {
        let name = role.to_owned();
        servers.call("Auth.RoleAdd", &pb::AuthRoleAddRequest { name }).await?;
    }
    for (role, kind, key, end) in
        [("reader", 0, "a", "d"), ("writer", 1, "c", "f"), ("owner", 2, "k", "l")]
    {
        let perm = Permission { perm_type: kind, key: key.into(), range_end: end.into() };
        let name = role.to_owned();
        let grant = pb::AuthRoleGrantPermissionRequest { name, perm: Some(perm) };
        servers.call("Auth.RoleGrantPermission", &grant).await?;
    }
    for (user, role) in USERS.into_iter().zip(["root", "reader", "writer", "owner"]) {
        servers.call("Auth.UserAdd", &user_add(user)).await?;
        let grant = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        servers.call("Auth.UserGrantRole", &grant).await?;
    }
    servers.call("Auth.AuthEnable", &pb::AuthEnableRequest {}).await
}

fn user_add(name: &str) -> pb::AuthUserAddRequest {
    let (name, password) = (name.to_owned(), PASSWORD.to_owned());
    pb::AuthUserAddRequest { name, password, ..pb::AuthUserAddRequest::default() }
}

fn login(password: &str, name: &str) -> pb::AuthenticateRequest {
    pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() }
}

async fn log_in(servers: &mut Servers, tokens: &mut Tokens) -> Result<()> {
    for user in USERS {
        let login = login(PASSWORD, user);
        let (etcd, subject) = servers.call_each("Auth.Authenticate", (&login, &login)).await;
        // A user may have been deleted.
        if etcd.is_ok() && subject.is_ok() {
            tokens.insert(user, [headers(&etcd)?, headers(&subject)?]);
        }
    }
    Ok(())
}

fn headers(answer: &Answer) -> Result<Headers> {
    let message = answer.messages.first().context("an answer without a message")?;
    let response = pb::AuthenticateResponse::decode(&message.encode_to_vec()[..])?;
    Ok(vec![("token".to_owned(), response.token.into())])
}

/// Whether a range of the request ends before it begins. What etcd needs for it depends on the order in which permissions were
/// granted.
fn has_backward_range(call: &Call) -> bool {
    let input = schema::method(&call.path).map(|method| method.input());
    let messages =
        call.requests.iter().filter_map(|request| schema::decode(input.clone()?, request));
    messages.into_iter().any(|message| is_backward(&Value::Message(message)))
}

fn is_backward(value: &Value) -> bool {
    match value {
        Value::List(values) => values.iter().any(is_backward),
        Value::Message(message) => {
            let bytes = |name| message.get_field_by_name(name)?.as_bytes().cloned();
            let is_itself = bytes("key")
                .zip(bytes("range_end"))
                .is_some_and(|(key, end)| !end.is_empty() && end[..] != *b"\0" && end <= key);
            is_itself || message.fields().any(|(_, value)| is_backward(value))
        }
        _ => false,
    }
}

struct Random {
    rng: fastrand::Rng,
    /// Requests for keys, leases and the member.
    state: Generator,
}

impl Random {
    /// A user, mostly not root, or rarely a client without a valid token.
    fn caller(&mut self, tokens: &Tokens) -> [Headers; 2] {
        let user = match self.rng.u32(..20) {
            0 => return Default::default(),
            1 => {
                let wrong = vec![("token".to_owned(), Bytes::from_static(b"wrong.1"))];
                return [wrong.clone(), wrong];
            }
            2..=6 => USERS[0],
            _ => USERS[self.rng.usize(1..USERS.len())],
        };
        tokens.get(user).cloned().unwrap_or_default()
    }

    fn calls(&mut self, servers: &Servers) -> Vec<Call> {
        if self.rng.u32(..10) == 0 {
            return self.administration();
        }
        if self.rng.u32(..10) == 0 {
            return vec![self.watch()];
        }
        let calls = match self.state.step(&servers.driver.state) {
            Step::Call(call) => vec![call],
            Step::Together(calls) => calls,
            // The watch streams of the generator have no user, and a restart makes etcd forget its tokens.
            _ => Vec::new(),
        };
        // The order of checks of malformed requests is compared without users.
        let is_regular = |call: &Call| call.body.is_none() && call.headers.is_empty();
        calls.into_iter().filter(|call| is_regular(call) && !has_backward_range(call)).collect()
    }

    /// Creates two watchers on one stream: the refusal of one must not end it.
    fn watch(&mut self) -> Call {
        let ranges = [("a", ""), ("a", "d"), ("b", "\0"), ("c", "f"), ("k", "l"), ("", "\0")];
        let requests = [false, true].map(|prev_kv| {
            let (key, range_end) = ranges[self.rng.usize(..ranges.len())];
            let create = pb::WatchCreateRequest { prev_kv, ..watcher(key, range_end) };
            let request_union = Some(RequestUnion::CreateRequest(create));
            Bytes::from(pb::WatchRequest { request_union }.encode_to_vec())
        });
        let (path, responses_max) = (path("Watch.Watch"), requests.len());
        Call { path, requests: requests.into(), responses_max, ..Call::default() }
    }

    fn administration(&mut self) -> Vec<Call> {
        let name = USERS[self.rng.usize(..USERS.len())].to_owned();
        let role = ROLES[self.rng.usize(..ROLES.len())].to_owned();
        // One range for each key: etcd lists several in the order in which they were granted, or another one.
        let ranges = [("a", ""), ("b", "\0"), ("c", "f"), ("d", "e"), ("e", "")];
        let (key, range_end) = ranges[self.rng.usize(..ranges.len())];
        let (key, range_end) = (Bytes::from(key), Bytes::from(range_end));
        let auth = |method: &str| path(&format!("Auth.{method}"));
        let request = match self.rng.u32(..17) {
            0 => call(&auth("AuthStatus"), &pb::AuthStatusRequest {}),
            1 => call(&auth("AuthEnable"), &pb::AuthEnableRequest {}),
            2 => call(&auth("UserAdd"), &user_add(&name)),
            3 => call(&auth("UserGet"), &pb::AuthUserGetRequest { name }),
            4 => call(&auth("UserList"), &pb::AuthUserListRequest {}),
            // A login of an absent user would have to wait longer each time.
            5 => {
                let delete = pb::AuthUserDeleteRequest { name: name.clone() };
                let grant = pb::AuthUserGrantRoleRequest { user: name.clone(), role };
                return vec![
                    call(&auth("UserDelete"), &delete),
                    call(&auth("UserAdd"), &user_add(&name)),
                    call(&auth("UserGrantRole"), &grant),
                ];
            }
            6 => {
                let password = PASSWORD.to_owned();
                let change = pb::AuthUserChangePasswordRequest {
                    name,
                    password,
                    ..pb::AuthUserChangePasswordRequest::default()
                };
                call(&auth("UserChangePassword"), &change)
            }
            7 | 8 => {
                call(&auth("UserGrantRole"), &pb::AuthUserGrantRoleRequest { user: name, role })
            }
            9 => call(&auth("UserRevokeRole"), &pb::AuthUserRevokeRoleRequest { name, role }),
            10 => call(&auth("RoleAdd"), &pb::AuthRoleAddRequest { name: role }),
            11 => call(&auth("RoleGet"), &pb::AuthRoleGetRequest { role }),
            12 => call(&auth("RoleList"), &pb::AuthRoleListRequest {}),
            13 => call(&auth("RoleDelete"), &pb::AuthRoleDeleteRequest { role }),
            14 | 15 => {
                let perm_type = self.rng.i32(0..4);
                let perm = Some(Permission { perm_type, key, range_end });
                let grant = pb::AuthRoleGrantPermissionRequest { name: role, perm };
                call(&auth("RoleGrantPermission"), &grant)
            }
            _ => {
                let revoke = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
                call(&auth("RoleRevokePermission"), &revoke)
            }
        };
        vec![request]
    }
}
