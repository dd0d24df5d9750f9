//! `auth …`: whether users must log in. With what `user …` and `role …` have in common.

use clap::Subcommand;
use ctl_core::calls::Call;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input;
use ctl_core::output::json::Named;
use ctl_core::output::{print_json, print_line};
use metastore_client::Reason;
use metastore_proto::etcdserverpb as pb;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum Auth {
    /// Every request needs a user from now on. The user `root` must exist, and gets all rights.
    Enable {
        #[arg(hide = true)]
        arguments: Vec<String>,
        /// First create the user `root` with the password in this file. The command can then be repeated.
        #[arg(long, value_name = "FILE")]
        root_password_file: Option<String>,
    },
    /// Everybody may do everything from now on.
    Disable {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Prints whether requests need a user.
    Status {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
}

impl Auth {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (name, arguments) = match &self {
            Auth::Enable { arguments, .. } => ("enable", arguments),
            Auth::Disable { arguments } => ("disable", arguments),
            Auth::Status { arguments } => ("status", arguments),
        };
        if !arguments.is_empty() {
            let message = format!("auth {name} command does not accept any arguments");
            return Err(Failure::arguments(message));
        }
        let output = context.output()?;
        if let Auth::Enable { root_password_file: Some(path), .. } = &self {
            enable_with_password(context, path).await?;
            return print_switched(context, true);
        }
        let cluster = context.connect().await?;
        match self {
            Auth::Enable { .. } => {
                enable(&cluster).await?;
                print_switched(context, true)
            }
            Auth::Disable { .. } => {
                cluster.call(pb::AuthDisableRequest {}).await?;
                print_switched(context, false)
            }
            Auth::Status { .. } => {
                let answer = cluster.call(pb::AuthStatusRequest {}).await?;
                let (enabled, revision) = (answer.enabled, answer.auth_revision);
                let lines = format!("Authentication Status: {enabled}\nAuthRevision: {revision}");
                output.line(&answer, lines)
            }
        }
    }
}

fn print_switched(context: &Context, is_enabled: bool) -> Result<(), Failure> {
    match (context.adds_json(), is_enabled) {
        (true, _) => print_json(&json!({"enabled": is_enabled})),
        (false, true) => print_line("Authentication Enabled"),
        (false, false) => print_line("Authentication Disabled"),
    }
}

/// Gives the role `root` to the user `root` if that is missing.
async fn enable(cluster: &Cluster) -> Result<(), Failure> {
    match cluster.call(pb::AuthEnableRequest {}).await {
        Err(failure) if failure.is(Reason::RootRoleNotExist) => {}
        Err(failure) if failure.is(Reason::RootUserNotExist) => {
            return Err(failure.advise("Add the user first: `user add root`."));
        }
        result => return result.map(drop),
    }
    let root = || "root".to_owned();
    cluster.call(pb::AuthRoleAddRequest { name: root() }).await?;
    cluster.call(pb::AuthUserGrantRoleRequest { user: root(), role: root() }).await?;
    cluster.call(pb::AuthEnableRequest {}).await.map(drop)
}

/// Continues wherever an earlier run has ended. Once authentication is on, it only checks the password.
async fn enable_with_password(context: &Context, path: &str) -> Result<(), Failure> {
    let password = input::password_file(path)?;
    let context = context.with_login(&format!("root:{password}"));
    let login = context.connect().await;
    let cluster = login.map_err(|failure| match failure.is(Reason::AuthFailed) {
        true => failure.advise(
            "Authentication is on, and root has another password. `user passwd root` changes it.",
        ),
        false => failure,
    })?;
    if cluster.call(pb::AuthStatusRequest {}).await?.enabled {
        return Ok(());
    }
    let root = || "root".to_owned();
    let user = pb::AuthUserAddRequest { name: root(), password, ..Default::default() };
    if !add_if_missing(&cluster, user.clone()).await? {
        // A user that was added with `--no-password` cannot get one, and would be locked out.
        cluster.call(pb::AuthUserDeleteRequest { name: root() }).await?;
        cluster.call(user).await?;
    }
    add_if_missing(&cluster, pb::AuthRoleAddRequest { name: root() }).await?;
    cluster.call(pb::AuthUserGrantRoleRequest { user: root(), role: root() }).await?;
    cluster.call(pb::AuthEnableRequest {}).await.map(drop)
}

/// Returns whether the user or the role is new.
async fn add_if_missing(cluster: &Cluster, request: impl Call) -> Result<bool, Failure> {
    match cluster.call(request).await {
        Err(failure) if failure.is(Reason::UserExists) || failure.is(Reason::RoleExists) => {
            Ok(false)
        }
        result => result.map(|_| true),
    }
}

/// Changes users or roles, and prints `line`. The answer has only a header.
pub(super) async fn change(
    context: &Context,
    line: impl AsRef<[u8]>,
    request: impl Call<Response: Named>,
) -> Result<(), Failure> {
    context.output()?.answer(
        &context.call(request).await?,
        |text| text.bytes(line.as_ref()),
        |_| (),
    )
}
