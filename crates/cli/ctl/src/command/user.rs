//! `user …`: users, their passwords and their roles.

use clap::{ArgAction, Subcommand};
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::{exactly, new_password, piped_password, read_word};
use ctl_core::output::{Format, Text, print_line, shown};
use metastore_proto::authpb::UserAddOptions;
use metastore_proto::etcdserverpb as pb;

use super::auth::change;
use super::role;
use crate::complete;

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Adds a user.
    Add {
        /// The name, or name:password.
        #[arg(value_name = "NAME")]
        arguments: Vec<String>,
        /// Ask for the password; with `=false`, it is the line on standard input.
        #[arg(long, action = ArgAction::Set, default_value = "true")]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        interactive: bool,
        /// The password.
        #[arg(long, default_value = "", hide_default_value = true)]
        new_user_password: String,
        /// The user logs in with a certificate.
        #[arg(long)]
        no_password: bool,
    },
    /// Deletes a user.
    Delete {
        #[arg(value_name = "NAME", add = complete::users())]
        arguments: Vec<String>,
    },
    /// Prints the roles of a user.
    Get {
        #[arg(value_name = "NAME", add = complete::users())]
        arguments: Vec<String>,
        /// Print the permissions of the roles.
        #[arg(long)]
        detail: bool,
    },
    /// Prints the names of all users.
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Changes the password of a user.
    Passwd {
        #[arg(value_name = "NAME", add = complete::users())]
        arguments: Vec<String>,
        /// Ask for the password; with `=false`, it is the line on standard input.
        #[arg(long, action = ArgAction::Set, default_value = "true")]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        interactive: bool,
    },
    /// Gives a role to a user.
    GrantRole {
        #[arg(value_name = "USER ROLE", add = complete::users())]
        arguments: Vec<String>,
    },
    /// Takes a role from a user.
    RevokeRole {
        #[arg(value_name = "USER ROLE", add = complete::users())]
        arguments: Vec<String>,
    },
}

impl User {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            User::Add { arguments, interactive, new_user_password, no_password } => {
                let [name] =
                    exactly(arguments, "user add command requires user name as its argument")?;
                let (name, password) = match name.split_once(':') {
                    _ if no_password => (name, String::new()),
                    _ if !new_user_password.is_empty() => (name, new_user_password),
                    Some(("", _)) => {
                        return Err(Failure::arguments("empty user name is not allowed"));
                    }
                    Some((name, password)) => {
                        (name.to_owned(), nonempty(context, password.into())?)
                    }
                    None => (name.clone(), read_password(context, &name, interactive)?),
                };
                let line = format!("User {name} created");
                let options = Some(UserAddOptions { no_password });
                let request =
                    pb::AuthUserAddRequest { name, password, options, ..Default::default() };
                change(context, line, request).await
            }
            User::Delete { arguments } => {
                let [name] =
                    exactly(arguments, "user delete command requires user name as its argument")?;
                context.confirm(&format!("This deletes the user {name} and its password"))?;
                let line = format!("User {name} deleted");
                change(context, line, pb::AuthUserDeleteRequest { name }).await
            }
            User::Get { arguments, detail } => {
                let [name] =
                    exactly(arguments, "user get command requires user name as its argument")?;
                get(context, name, detail).await
            }
            User::List { arguments } => {
                let [] = exactly(arguments, "user list command requires no arguments")?;
                list(context).await
            }
            User::Passwd { arguments, interactive } => {
                let [name] =
                    exactly(arguments, "user passwd command requires user name as its argument")?;
                let password = read_password(context, &name, interactive)?;
                let line = "Password updated".to_owned();
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
                change(context, line, request).await
            }
            User::GrantRole { arguments } => {
                let usage = "user grant command requires user name and role name as its argument";
                let [user, role] = exactly(arguments, usage)?;
                let line = format!("Role {role} is granted to user {user}");
                change(context, line, pb::AuthUserGrantRoleRequest { user, role }).await
            }
            User::RevokeRole { arguments } => {
                let usage = "user revoke-role requires user name and role name as its argument";
                let [name, role] = exactly(arguments, usage)?;
                let line = format!("Role {role} is revoked from user {name}");
                change(context, line, pb::AuthUserRevokeRoleRequest { name, role }).await
            }
        }
    }
}

fn read_password(context: &Context, name: &str, interactive: bool) -> Result<String, Failure> {
    match interactive {
        true => new_password(name),
        // etcdctl takes the first word, with a byte order mark if there is one.
        false if context.program == "etcdctl" => read_word(),
        false => nonempty(context, piped_password()?),
    }
}

/// An empty password usually comes from an unset variable or from a command that has failed.
/// Scripts for etcdctl may rely on it.
fn nonempty(context: &Context, password: String) -> Result<String, Failure> {
    if password.is_empty() && context.program != "etcdctl" {
        return Err(Failure::arguments("the new password is empty").advise(
            "Nothing was changed. A user who logs in only with a certificate needs `--no-password`.",
        ));
    }

    Ok(password)
}

async fn get(context: &Context, name: String, detail: bool) -> Result<(), Failure> {
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = cluster.call(pb::AuthUserGetRequest { name: name.clone() }).await?;
    if !detail {
        let roles: String =
            answer.roles.iter().map(|role| format!(" {}", shown(role.as_bytes()))).collect();
        return output.line(&answer, format_args!("User: {name}\nRoles:{roles}"));
    }
    // As JSON, the first line has the names of the roles, and the others have their permissions.
    match context.adds_json() {
        true => output.message(&answer)?,
        false => print_line(format_args!("User: {name}"))?,
    }
    for role in answer.roles {
        if !context.adds_json() {
            print_line("")?;
        }
        let permissions = cluster.call(pb::AuthRoleGetRequest { role: role.clone() }).await?;
        role::print(output, &role, &permissions)?;
    }
    Ok(())
}

async fn list(context: &Context) -> Result<(), Failure> {
    let output = context.output()?;
    let answer = context.call(pb::AuthUserListRequest {}).await?;
    if output.format != Format::Simple {
        return output.message(&answer);
    }
    let mut text = Text::default();
    answer.users.iter().for_each(|user| text.key(user.as_bytes()));
    text.print()
}
