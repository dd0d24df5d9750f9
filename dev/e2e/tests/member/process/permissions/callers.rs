//! The callers, what they were granted, and the reference that says what is refused.

use bytes::Bytes;
use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{Permission, UserAddOptions};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use state::KeyRange;
use testkit::Member;
use testkit::client::put;

/// The password of every user.
const PASSWORD: &str = "secret";

/// Leases and the key that is attached to each.
pub(super) const LEASES: [(i64, &str); 2] = [(1, "b5"), (2, "c5")];

/// Keys, one between any two bounds of permissions and requests.
const KEYS: [&str; 14] =
    ["\0", "a", "a1", "a5", "b", "b1", "b5", "c", "c1", "c5", "d", "d\0", "d1", "z"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// A permission that a request needs.
#[derive(Clone, Debug)]
pub(super) enum Need {
    Keys(Access, KeyRange),
    /// Any user, or root.
    User,
    Root,
    /// The user of this name, or root.
    UserNamed(&'static str),
    /// A user with the role of this name, or root.
    RoleNamed(&'static str),
    /// Only that a token, if there is one, is valid.
    ValidToken,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    InvalidToken,
    NoUser,
    Denied,
}

impl Refusal {
    pub(super) fn text(self) -> &'static str {
        match self {
            Refusal::InvalidToken => "etcdserver: invalid auth token",
            Refusal::NoUser => "etcdserver: user name is empty",
            Refusal::Denied => "etcdserver: permission denied",
        }
    }
}

/// A user with a role of the same name.
pub(super) struct Caller {
    pub(super) name: &'static str,
    kind: Kind,
}

enum Kind {
    Anonymous,
    WrongToken,
    Root,
    /// With the permissions of its role: access, key, end.
    User(&'static [(Type, &'static str, &'static str)]),
}

pub(super) const CALLERS: &[Caller] = &[
    Caller { name: "anonymous", kind: Kind::Anonymous },
    Caller { name: "wrong token", kind: Kind::WrongToken },
    Caller { name: "root", kind: Kind::Root },
    Caller { name: "nobody", kind: Kind::User(&[]) },
    Caller { name: "reader", kind: Kind::User(&[(Type::Read, "a", "b")]) },
    Caller { name: "writer", kind: Kind::User(&[(Type::Write, "b", "c")]) },
    Caller {
        name: "owner",
        kind: Kind::User(&[(Type::Readwrite, "b", "c"), (Type::Readwrite, "c", "d")]),
    },
    Caller { name: "reader of all", kind: Kind::User(&[(Type::Read, "\0", "\0")]) },
    Caller { name: "one key", kind: Kind::User(&[(Type::Readwrite, "d", "")]) },
];

impl Caller {
    /// Why a request is refused that needs all this; `None` if it is not.
    pub(super) fn refusal(&self, needs: &[Need]) -> Option<Refusal> {
        needs.iter().find_map(|need| self.refusal_of(need))
    }

    fn refusal_of(&self, need: &Need) -> Option<Refusal> {
        let is_met = match (&self.kind, need) {
            (Kind::WrongToken, _) => return Some(Refusal::InvalidToken),
            (_, Need::ValidToken) | (Kind::Root, _) => true,
            (Kind::Anonymous, _) => return Some(Refusal::NoUser),
            (Kind::User(_), Need::User) => true,
            (Kind::User(_), Need::Root) => false,
            (Kind::User(_), Need::UserNamed(name) | Need::RoleNamed(name)) => self.name == *name,
            (Kind::User(granted), Need::Keys(access, range)) => {
                let may = |key: &str| {
                    granted.iter().any(|(kind, from, end)| {
                        let is_right_kind = match access {
                            Access::Read => *kind != Type::Write,
                            Access::Write => *kind != Type::Read,
                        };
                        let range = KeyRange::from_request(*from, *end);
                        is_right_kind && range.contains(key.as_bytes())
                    })
                };
                KEYS.iter().filter(|key| range.contains(key.as_bytes())).all(|key| may(key))
            }
        };
        (!is_met).then_some(Refusal::Denied)
    }
}

/// Creates keys, leases, users and roles, and enables authentication. Returns the token of each caller.
pub(super) async fn set_up(member: &Member) -> Vec<Option<Bytes>> {
    let channel = member.channel().await;
    let mut kv = member.kv().await;
    for key in KEYS {
        kv.put(put(key, "value")).await.expect("put");
    }
    let mut leases = LeaseClient::new(channel.clone());
    for (id, key) in LEASES {
        leases.lease_grant(pb::LeaseGrantRequest { id, ttl: 10_000 }).await.expect("grant");
        kv.put(pb::PutRequest { lease: id, ..put(key, "value") }).await.expect("attach");
    }
    let mut auth = AuthClient::new(channel);
    for caller in CALLERS {
        let granted = match caller.kind {
            Kind::Anonymous | Kind::WrongToken => continue,
            Kind::Root => &[][..],
            Kind::User(granted) => granted,
        };
        let name = caller.name.to_owned();
        let role = name.clone();
        auth.role_add(pb::AuthRoleAddRequest { name: role.clone() }).await.expect("add a role");
        for (kind, key, end) in granted {
            let (key, range_end) = ((*key).into(), (*end).into());
            let perm = Some(Permission { perm_type: (*kind).into(), key, range_end });
            let grant = pb::AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            auth.role_grant_permission(grant).await.expect("grant a permission");
        }
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            options: Some(UserAddOptions::default()),
            ..pb::AuthUserAddRequest::default()
        };
        auth.user_add(user).await.expect("add a user");
        let grant = pb::AuthUserGrantRoleRequest { user: name, role };
        auth.user_grant_role(grant).await.expect("grant a role");
    }
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("enable authentication");
    let mut tokens = Vec::new();
    for caller in CALLERS {
        tokens.push(match caller.kind {
            Kind::Anonymous => None,
            Kind::WrongToken => Some(Bytes::from_static(b"no such token")),
            Kind::Root | Kind::User(_) => {
                let (name, password) = (caller.name.to_owned(), PASSWORD.to_owned());
                let login = pb::AuthenticateRequest { name, password };
                let reply = auth.authenticate(login).await.expect("log in").into_inner();
                Some(reply.token.into())
            }
        });
    }
    tokens
}
