//! Who the command is in each cluster.
//!
//! | connection | login | certificate |
//! |---|---|---|
//! | the source | `--user` | `--cert` |
//! | the target | `--to-user`, or else `--user` | `--to-cert`, or else `--cert` |
//! | `default` of the target, and `--to-keyspace` if it rejects the row above | `--to-admin` | `--to-admin-cert`, or else the row above |

use std::time::Duration;

use clap::Args;
use ctl_core::calls::Call;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input;
use ctl_core::keyspaces::DEFAULT;
use metastore_client::{Client, Config, Reason};
use metastore_proto::etcdserverpb as pb;

/// How long a request waits for a limit on the rate of requests, which the command shares with the clients of a keyspace.
const RATE_LIMIT_WAIT: Duration = Duration::from_secs(120);

// No documentation: it would replace that of the command.
#[derive(Args, Debug)]
pub(super) struct Logins {
    /// The login for the new cluster, if it is not that of --user.
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    to_user: Option<String>,
    /// The file with the authorities of the new cluster, instead of --cacert.
    #[arg(long, value_name = "FILE")]
    to_cacert: Option<String>,
    /// The client certificate for the new cluster, instead of --cert.
    #[arg(long, value_name = "FILE", requires = "to_key")]
    to_cert: Option<String>,
    /// The private key of --to-cert.
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<String>,
    /// The login as root of the new cluster's keyspace `default`, to fill and write --to-keyspace.
    #[arg(long, value_name = "NAME[:PASSWORD]", requires = "to_keyspace")]
    to_admin: Option<String>,
    /// The client certificate for that keyspace `default`, if the other one belongs to a tenant.
    #[arg(long, value_name = "FILE", requires_all = ["to_keyspace", "to_admin_key"])]
    to_admin_cert: Option<String>,
    /// The private key of --to-admin-cert.
    #[arg(long, value_name = "FILE", requires = "to_admin_cert")]
    to_admin_key: Option<String>,
}

/// The ways into the target.
pub(super) struct TargetLogins {
    /// With `--user`.
    pub(super) context: Context,
    /// For the keyspace `default`. The login of the source must not reach it.
    pub(super) admin: Context,
    pub(super) has_own_user: bool,
    first: Config,
    /// The root of `default` in the keyspace of the target, if the options name it.
    host: Option<Config>,
}

impl Logins {
    /// Asks for the passwords that are missing.
    pub(super) fn of_target(
        &self,
        source: &Context,
        keyspace: Option<&String>,
        to: &[String],
    ) -> Result<TargetLogins, Failure> {
        let mut context = with_certificate(source, self.to_cert.as_ref(), self.to_key.as_ref());
        context.options.keyspace = keyspace.cloned();
        context.options.cacert = self.to_cacert.clone().or(context.options.cacert);
        let own_user = self.to_user.as_deref().map(|user| context.with_login(user));
        let first = config(own_user.as_ref().unwrap_or(&context), to)?;

        let (cert, key) = (self.to_admin_cert.as_ref(), self.to_admin_key.as_ref());
        let login = self.to_admin.as_deref().unwrap_or_default();
        let mut admin = with_certificate(&context, cert, key).with_login(login);
        if !login.is_empty() && !login.contains(':') {
            admin.options.password = input::password("Password of --to-admin: ")?;
        }
        let host = (!login.is_empty() || cert.is_some()).then(|| config(&admin, to)).transpose()?;
        admin.options.keyspace = Some(DEFAULT.to_owned());
        Ok(TargetLogins { context, admin, has_own_user: own_user.is_some(), first, host })
    }
}

impl TargetLogins {
    /// The settings that the target accepts now: it gets its users with its first data.
    pub(super) async fn choose(&self) -> Config {
        let Some(host) = &self.host else { return self.first.clone() };
        // Only a root may list the users.
        let probe = async {
            pb::AuthUserListRequest {}.send_to(&Client::connect(self.first.clone()).await?).await
        };
        match probe.await.map_err(Failure::from) {
            Err(failure) if is_of_login(&failure) => host.clone(),
            _ => self.first.clone(),
        }
    }
}

pub(super) async fn connect(context: &Context, endpoints: &[String]) -> Result<Cluster, Failure> {
    context.open(config(context, endpoints)?).await
}

fn config(context: &Context, endpoints: &[String]) -> Result<Config, Failure> {
    Ok(context.config(endpoints)?.rate_limit_wait(RATE_LIMIT_WAIT))
}

fn with_certificate(context: &Context, cert: Option<&String>, key: Option<&String>) -> Context {
    let mut context = context.clone();
    if cert.is_some() {
        (context.options.cert, context.options.private_key) = (cert.cloned(), key.cloned());
    }
    context
}

/// Whether another login or certificate could succeed.
pub(super) fn is_of_login(failure: &Failure) -> bool {
    use Reason::{AuthFailed, InvalidAuthToken, KeyspaceConflict, PermissionDenied, UserEmpty};

    let reasons = [AuthFailed, InvalidAuthToken, KeyspaceConflict, PermissionDenied, UserEmpty];
    let closed = [Reason::TenantClosed, Reason::DefaultClosed];
    reasons.into_iter().chain(closed).any(|reason| failure.is(reason))
}
