//! `user …`: users, their passwords and their roles.

use clap::{ArgAction, Subcommand};
use metastore_client::Rpc;
use metastore_proto::authpb::UserAddOptions;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;

use super::auth::{change, one};
use super::maintenance::print_answer;
use super::role;
use crate::cluster::{Cluster, Context, send};
use crate::complete;
use crate::failure::Failure;
use crate::input::{new_password, read_word};
use crate::output::{Format, Output, Text};

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Adds a user.
    Add {
        /// The name, or name:password.
        #[arg(value_name = "NAME")]
        arguments: Vec<String>,
        /// Ask for the password; with `=false`, it is read from standard input.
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
        /// Ask for the password; with `=false`, it is read from standard input.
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
                let new = match no_password {
                    true => {
                        let [name] =
                            one(arguments, "user add command requires user name as its argument")?;
                        NewUser { name, password: None }
                    }
                    false => NewUser::read(arguments, interactive, new_user_password)?,
                };
                let line = format!("User {} created", new.name);
                let request = new.request();
                change(context, "UserAdd", request, send!(AuthClient.user_add), line).await
            }
            User::Delete { arguments } => {
                let [name] =
                    one(arguments, "user delete command requires user name as its argument")?;
                context.confirm(&format!("This deletes the user {name} and its password"))?;
                let line = format!("User {name} deleted");
                let request = pb::AuthUserDeleteRequest { name };
                change(context, "UserDelete", request, send!(AuthClient.user_delete), line).await
            }
            User::Get { arguments, detail } => {
                let [name] = one(arguments, "user get command requires user name as its argument")?;
                let (output, cluster) = (context.output()?, context.connect().await?);
                print(&cluster, output, name, detail).await
            }
            User::List { arguments } => {
                let [] = one(arguments, "user list command requires no arguments")?;
                list(context).await
            }
            User::Passwd { arguments, interactive } => {
                let [name] =
                    one(arguments, "user passwd command requires user name as its argument")?;
                let password = if interactive { new_password(&name)? } else { read_word()? };
                let line = "Password updated".to_owned();
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
                let send = send!(AuthClient.user_change_password);
                change(context, "UserChangePassword", request, send, line).await
            }
            User::GrantRole { arguments } => {
                let usage = "user grant command requires user name and role name as its argument";
                let [user, role] = one(arguments, usage)?;
                let line = format!("Role {role} is granted to user {user}");
                let request = pb::AuthUserGrantRoleRequest { user, role };
                let send = send!(AuthClient.user_grant_role);
                change(context, "UserGrantRole", request, send, line).await
            }
            User::RevokeRole { arguments } => {
                let usage = "user revoke-role requires user name and role name as its argument";
                let [name, role] = one(arguments, usage)?;
                let line = format!("Role {role} is revoked from user {name}");
                let request = pb::AuthUserRevokeRoleRequest { name, role };
                let send = send!(AuthClient.user_revoke_role);
                change(context, "UserRevokeRole", request, send, line).await
            }
        }
    }
}

struct NewUser {
    name: String,
    /// `None` if the user logs in with a certificate.
    password: Option<String>,
}

impl NewUser {
    fn read(
        arguments: Vec<String>,
        interactive: bool,
        password: String,
    ) -> Result<NewUser, Failure> {
        let [name] = one(arguments, "user add command requires user name as its argument")?;
        let (name, password) = match name.split_once(':') {
            _ if !password.is_empty() => (name, password),
            Some(("", _)) => return Err(Failure::arguments("empty user name is not allowed")),
            Some((name, password)) => (name.to_owned(), password.to_owned()),
            None if interactive => {
                let password = new_password(&name)?;
                (name, password)
            }
            None => (name, read_word()?),
        };
        Ok(NewUser { name, password: Some(password) })
    }

    fn request(self) -> pb::AuthUserAddRequest {
        pb::AuthUserAddRequest {
            name: self.name,
            options: Some(UserAddOptions { no_password: self.password.is_none() }),
            password: self.password.unwrap_or_default(),
            ..Default::default()
        }
    }
}

/// The roles of a user.
pub(crate) async fn get(
    cluster: &Cluster,
    name: String,
) -> Result<pb::AuthUserGetResponse, Failure> {
    let (rpc, send) = (Rpc::repeatable("UserGet"), send!(AuthClient.user_get));
    cluster.call(rpc, pb::AuthUserGetRequest { name }, send).await
}

async fn print(
    cluster: &Cluster,
    output: Output,
    name: String,
    detail: bool,
) -> Result<(), Failure> {
    let answer = get(cluster, name.clone()).await?;
    if !detail {
        let roles: String = answer.roles.iter().map(|role| format!(" {role}")).collect();
        let lines = format!("User: {name}\nRoles:{roles}");
        return print_answer(output, "etcdserverpb.AuthUserGetResponse", &answer, lines);
    }
    let mut text = Text::default();
    text.line(format_args!("User: {name}"));
    text.print()?;
    for role in answer.roles {
        let mut text = Text::default();
        text.line("");
        text.print()?;
        role::print(output, &role, &role::get(cluster, role.clone()).await?)?;
    }
    Ok(())
}

/// The names of all users.
pub(crate) async fn users(cluster: &Cluster) -> Result<pb::AuthUserListResponse, Failure> {
    let (rpc, send) = (Rpc::repeatable("UserList"), send!(AuthClient.user_list));
    cluster.call(rpc, pb::AuthUserListRequest {}, send).await
}

async fn list(context: &Context) -> Result<(), Failure> {
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = users(&cluster).await?;
    if output.format != Format::Simple {
        return output.message("etcdserverpb.AuthUserListResponse", &answer);
    }
    let mut text = Text::default();
    answer.users.iter().for_each(|user| text.line(user));
    text.print()
}
