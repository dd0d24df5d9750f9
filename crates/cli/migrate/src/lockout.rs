//! Refuses a cut-over after which the clients of the source would be rejected.
//!
//! A copy has the users of its source. If that has no authentication and the new cluster requires
//! it, the copy serves only the roots of `default`, and the certificates that are registered with
//! it. Whoever has registered some has said who the clients are.

use ctl_core::failure::Failure;
use metastore_client::{Client, Error, Reason};

use super::users::{checks_passwords, nameless_login, status};

pub(super) async fn check_clients_are_served(
    source: &Client,
    target: &Client,
) -> Result<(), Failure> {
    if has_authentication(source).await?
        || !serves_only_roots(target).await?
        || serves_only_roots(source).await?
    {
        return Ok(());
    }

    Err(Failure::error(
        "the new cluster would reject the clients of the source: it requires authentication, and the source has none",
    )
    .advise(
        "Enable authentication in the source, or register the certificates of its clients with `keyspace update --client-cn`. \
         To serve everybody, list the tenant in --open-keyspaces of each new member, or for `default` remove --require-auth.",
    ))
}

async fn has_authentication(client: &Client) -> Result<bool, Error> {
    match status(client).await? {
        Some(status) => Ok(status.enabled),
        None => checks_passwords(client).await,
    }
}

/// The command itself may be a root, so its own requests would not show that.
async fn serves_only_roots(client: &Client) -> Result<bool, Error> {
    match nameless_login(client).await {
        Err(Error::Refused { reason: Reason::TenantClosed | Reason::DefaultClosed, .. }) => {
            Ok(true)
        }
        Err(Error::Refused { reason: Reason::AuthNotEnabled | Reason::AuthFailed, .. })
        | Ok(()) => Ok(false),
        Err(error) => Err(error),
    }
}
