//! `who-can`: the users whose roles allow something.

use std::ffi::OsString;

use clap::{Args, ValueEnum};
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::{Text, shown};
use key_tools::store::Selection;
use key_tools::who_can::{Roles, allowing};
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;
use serde_json::json;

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
        let (mut text, mut users) = (Text::default(), Vec::new());
        let is_enabled = cluster.call(pb::AuthStatusRequest {}).await?.enabled;
        if !is_enabled {
            text.line("Everybody who may use this keyspace: authentication is off. With it on, it would be:");
        }
        let key = bytes(self.key).into();
        let keys = if self.prefix { Selection::Prefix(key) } else { Selection::Key(key) };
        let access = match self.access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
        };
        let mut roles = Roles::new();
        for role in cluster.call(pb::AuthRoleListRequest {}).await?.roles {
            roles.insert(role.clone(), cluster.call(pb::AuthRoleGetRequest { role }).await?.perm);
        }
        for name in cluster.call(pb::AuthUserListRequest {}).await?.users {
            let granted = cluster.call(pb::AuthUserGetRequest { name: name.clone() }).await?.roles;
            let through = allowing(&roles, &granted, access, &keys);
            if !through.is_empty() {
                text.line(shown(format!("{name} (role {})", through.join(", ")).as_bytes()));
                users.push(json!({"name": name, "roles": through}));
            }
        }
        context.report(&text, &json!({"is_auth_enabled": is_enabled, "users": users}))
    }
}
