//! `role …`: roles, and the keys that they may read and write.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use conventions::prefix_end;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::{bytes, exactly, text};
use ctl_core::output::{Output, Text, quoted, shown_bytes};
use key_tools::who_can::grants;
use metastore_proto::authpb::{Permission, permission::Type};
use metastore_proto::etcdserverpb as pb;

use super::auth::change;
use crate::complete;
use crate::key_range::{KeyRange, OPEN_END};

#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// Adds a role.
    Add {
        #[arg(value_name = "NAME")]
        arguments: Vec<String>,
    },
    /// Deletes a role.
    Delete {
        #[arg(value_name = "NAME", add = complete::roles())]
        arguments: Vec<String>,
    },
    /// Prints the permissions of a role.
    Get {
        #[arg(value_name = "NAME", add = complete::roles())]
        arguments: Vec<String>,
    },
    /// Prints the names of all roles.
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Lets a role read or write keys.
    GrantPermission {
        /// Name, `read`, `write` or `readwrite`, key, and the end of the range, which is not part of it.
        #[arg(value_name = "ROLE TYPE KEY [RANGE_END]", add = complete::roles())]
        arguments: Vec<OsString>,
        #[command(flatten)]
        range: RangeFlags,
    },
    /// Takes a permission from a role.
    RevokePermission {
        /// Name, key, and the end of the range, as they were granted.
        #[arg(value_name = "ROLE KEY [RANGE_END]", add = complete::roles())]
        arguments: Vec<OsString>,
        #[command(flatten)]
        range: RangeFlags,
    },
}

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct RangeFlags {
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
    /// All keys from this one on.
    #[arg(long)]
    from_key: bool,
}

impl Role {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Role::Add { arguments } => {
                let [name] =
                    exactly(arguments, "role add command requires role name as its argument")?;
                let line = format!("Role {name} created");
                change(context, line, pb::AuthRoleAddRequest { name }).await
            }
            Role::Delete { arguments } => {
                let [role] =
                    exactly(arguments, "role delete command requires role name as its argument")?;
                context.confirm(&format!("This deletes the role {role} and its permissions"))?;
                let line = format!("Role {role} deleted");
                change(context, line, pb::AuthRoleDeleteRequest { role }).await
            }
            Role::Get { arguments } => {
                let [name] =
                    exactly(arguments, "role get command requires role name as its argument")?;
                let request = pb::AuthRoleGetRequest { role: name.clone() };
                print(context.output()?, &name, &context.call(request).await?)
            }
            Role::List { arguments } => {
                let [] = exactly(arguments, "role list command requires no arguments")?;
                list(context).await
            }
            Role::GrantPermission { arguments, range } => grant(context, arguments, range).await,
            Role::RevokePermission { arguments, range } => revoke(context, arguments, range).await,
        }
    }
}

async fn list(context: &Context) -> Result<(), Failure> {
    let output = context.output()?;
    let answer = context.call(pb::AuthRoleListRequest {}).await?;
    let names = answer.roles.iter().map(|role| format!(" {}", quoted(role.as_bytes())));
    output.answer(
        &answer,
        |text| answer.roles.iter().for_each(|role| text.key(role.as_bytes())),
        |text| text.line(format_args!("\"Roles\" :{}", names.collect::<String>())),
    )
}

/// Prints the permissions of a role.
pub(super) fn print(
    output: Output,
    role: &str,
    answer: &pb::AuthRoleGetResponse,
) -> Result<(), Failure> {
    let fields = |text: &mut Text| {
        for permission in &answer.perm {
            // With two spaces, as etcdctl.
            text.field("PermType", format_args!(" {}", permission.perm_type().as_str_name()));
            text.field("Key", quoted(&permission.key));
            text.field("RangeEnd", quoted(&permission.range_end));
        }
    };
    output.answer(answer, |text| add_simple(text, role, &answer.perm), fields)
}

fn add_simple(text: &mut Text, role: &str, permissions: &[Permission]) {
    text.line(format_args!("Role {role}"));
    for (title, kind) in [("KV Read:", Type::Read), ("KV Write:", Type::Write)] {
        text.line(title);
        if role == "root" && permissions.is_empty() {
            // Everything is allowed, although no permission is stored.
            text.bytes(&[b"\t", &bounds(b"", OPEN_END)[..]].concat());
        }
        for permission in permissions.iter().filter(|permission| grants(permission, kind)) {
            text.bytes(&[b"\t", &range_text(permission)[..]].concat());
        }
    }
}

fn range_text(permission: &Permission) -> Vec<u8> {
    let (key, end) = (&permission.key, &permission.range_end);
    let key_text = shown_bytes(key);
    if end.is_empty() {
        return key_text.into_owned();
    }

    let is_prefix = !key.is_empty() && prefix_end(key) == *end;
    let prefix = if is_prefix { [b" (prefix ", &*key_text, b")"].concat() } else { Vec::new() };
    [bounds(key, end), prefix].concat()
}

fn bounds(key: &[u8], end: &[u8]) -> Vec<u8> {
    match end == OPEN_END {
        true => [b"[", &*shown_bytes(key), b", <open ended>"].concat(),
        false => [b"[", &*shown_bytes(key), b", ", &shown_bytes(end), b")"].concat(),
    }
}

impl RangeFlags {
    /// The range of a permission.
    fn range(self, key: Vec<u8>, end: Option<Vec<u8>>) -> Result<KeyRange, Failure> {
        let refused = |why: &str| Err(Failure::arguments(why));
        match (end, self.prefix, self.from_key) {
            (_, true, true) => refused("--from-key and --prefix flags are mutually exclusive"),
            (Some(_), true, _) if !key.is_empty() => {
                refused("unexpected endkey argument with --prefix flag")
            }
            (Some(_), _, true) if !key.is_empty() => {
                refused("unexpected endkey argument with --from-key flag")
            }
            (_, true, false) => Ok(KeyRange::prefix(key)),
            (_, false, true) => Ok(KeyRange::from_key(key)),
            (_, false, false) if key.is_empty() => {
                Ok(KeyRange { key: OPEN_END.to_vec(), end: Vec::new() })
            }
            (end, false, false) => Ok(KeyRange { key, end: end.unwrap_or_default() }),
        }
    }
}

async fn grant(
    context: &Context,
    arguments: Vec<OsString>,
    flags: RangeFlags,
) -> Result<(), Failure> {
    let mut arguments = arguments.into_iter();
    let (Some(name), Some(kind), Some(key)) =
        (arguments.next(), arguments.next(), arguments.next())
    else {
        return Err(Failure::arguments(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
        ));
    };
    let (name, kind) = (text(name)?, text(kind)?);
    let perm_type = match kind.to_uppercase().as_str() {
        "READ" => Type::Read,
        "WRITE" => Type::Write,
        "READWRITE" => Type::Readwrite,
        _ => {
            let failure = Failure::arguments(format!("invalid permission type: {kind}"));
            return Err(failure.advise("Use read, write or readwrite."));
        }
    };
    let range = flags.range(bytes(key), arguments.next().map(bytes))?;
    let line = format!("Role {name} updated");
    let perm = Permission {
        perm_type: perm_type.into(),
        key: range.key.into(),
        range_end: range.end.into(),
    };
    let request = pb::AuthRoleGrantPermissionRequest { name, perm: Some(perm) };
    change(context, line, request).await
}

async fn revoke(
    context: &Context,
    arguments: Vec<OsString>,
    flags: RangeFlags,
) -> Result<(), Failure> {
    let mut arguments = arguments.into_iter();
    let (Some(role), Some(key)) = (arguments.next(), arguments.next()) else {
        return Err(Failure::arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let (role, key) = (text(role)?, bytes(key));
    let range = flags.range(key.clone(), arguments.next().map(bytes))?;
    let revoked = match range.end.is_empty() {
        true => [b"key ", &*shown_bytes(&key)].concat(),
        false => [b"range ", &bounds(&key, &range.end)[..]].concat(),
    };
    let line =
        [b"Permission of ", &revoked[..], b" is revoked from role ", role.as_bytes()].concat();
    let request = pb::AuthRoleRevokePermissionRequest {
        role,
        key: range.key.into(),
        range_end: range.end.into(),
    };
    change(context, line, request).await
}
