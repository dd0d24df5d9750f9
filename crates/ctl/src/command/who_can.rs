//! `who-can`: the users whose roles allow something.

use std::ffi::OsString;

use clap::{Args, ValueEnum};
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::{Text, shown};
use ctl_core::permission::grants;
use metastore_proto::authpb::{Permission, permission::Type};
use metastore_proto::etcdserverpb as pb;

use crate::key_range::{KeyRange, OPEN_END};

/// Prints the users who may read or write a key, and the roles that allow it.
#[derive(Args, Debug)]
pub(crate) struct WhoCan {
    access: Access,
    #[arg(add = crate::complete::keys())]
    key: OsString,
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Access {
    Read,
    Write,
}

impl WhoCan {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let cluster = context.connect().await?;
        let mut text = Text::default();
        if !cluster.call(pb::AuthStatusRequest {}).await?.enabled {
            text.line("Everybody: authentication is off. With it on, it would be:");
        }
        let key = bytes(self.key);
        let range = match self.prefix {
            true => KeyRange::prefix(key),
            false => KeyRange { key, end: Vec::new() },
        };
        let mut allowing = Vec::new();
        for name in cluster.call(pb::AuthRoleListRequest {}).await?.roles {
            let permissions =
                cluster.call(pb::AuthRoleGetRequest { role: name.clone() }).await?.perm;
            if name == "root" || allows(&permissions, self.access, &range) {
                allowing.push(name);
            }
        }
        for name in cluster.call(pb::AuthUserListRequest {}).await?.users {
            let mut roles =
                cluster.call(pb::AuthUserGetRequest { name: name.clone() }).await?.roles;
            roles.retain(|role| allowing.contains(role));
            if !roles.is_empty() {
                text.line(shown(format!("{name} (role {})", roles.join(", ")).as_bytes()));
            }
        }
        text.print()
    }
}

/// Whether the permissions of a role cover all keys of the range. Several may do so together.
fn allows(permissions: &[Permission], access: Access, wanted: &KeyRange) -> bool {
    let kind = match access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
    };
    let end = last(&wanted.key, &wanted.end);
    let allowed = permissions.iter().filter(|permission| grants(permission, kind));
    let mut ranges: Vec<(Vec<u8>, Option<Vec<u8>>)> = allowed
        .map(|permission| (permission.key.to_vec(), last(&permission.key, &permission.range_end)))
        .collect();
    ranges.sort();
    // The keys before this one are covered.
    let mut covered = wanted.key.clone();
    for (from, until) in ranges {
        if from > covered {
            break;
        }
        match (until, &end) {
            (None, _) => return true,
            (Some(until), Some(end)) if until >= *end => return true,
            (Some(until), _) => covered = covered.max(until),
        }
    }
    false
}

/// The first key behind a range; `None` if it has no end.
fn last(key: &[u8], end: &[u8]) -> Option<Vec<u8>> {
    match end {
        [] => Some([key, &[0]].concat()),
        OPEN_END => None,
        end => Some(end.to_vec()),
    }
}

#[test]
fn permissions_cover_a_range_together() {
    let permission = |kind: Type, key: &str, end: &str| Permission {
        perm_type: kind.into(),
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
    };
    let permissions = [
        permission(Type::Read, "m", "z"),
        permission(Type::Readwrite, "a", "m"),
        permission(Type::Write, "x", ""),
    ];
    let between = |key: &str, end: &str| KeyRange { key: key.into(), end: end.into() };
    for (access, range, is_allowed) in [
        (Access::Read, between("b", ""), true),
        (Access::Read, between("b", "y"), true),
        (Access::Read, between("b", "zz"), false),
        (Access::Read, between("b", "\0"), false),
        (Access::Write, between("b", "y"), false),
        (Access::Write, between("x", ""), true),
        (Access::Write, between("x", "x1"), false),
        (Access::Read, between("0", ""), false),
    ] {
        assert_eq!(allows(&permissions, access, &range), is_allowed, "{range:?}");
    }
    let all = [permission(Type::Read, "\0", "\0")];
    assert!(allows(&all, Access::Read, &between("\0", "\0")));
}
