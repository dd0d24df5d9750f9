//! Finds the user who sends a request.
//!
//! ```text
//! simple token ─▶ SHA-256 ─▶ table of tokens ─▶ user
//! JSON web token ─▶ signature ─▶ user
//! no token, --client-cert-auth ─▶ common name of the certificate ─▶ user
//! ```
//!
//! Each of them proves a user only in its own keyspace. A certificate belongs to the tenant that has its common name, or else to
//! `default`. The only exception is the [host](super::host).
//!
//! Another member may have issued a token a moment ago. So an unknown token or password is looked up again after a read barrier.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use state::auth::Auth;
use state::command::auth::{self, AuthOperation, RenewTokens};
use state::command::{Operation, Principal, User};
use state::view::Published;

use super::permissions::LongWait;
use crate::caller::credential::{Credential, Identity};
use crate::{Caller, EtcdError, KeyspaceApi, Result, Token};

/// A token in use is renewed after this part of its lifetime, so that the log gets few commands.
pub(crate) const TOKEN_RENEWALS_PER_LIFETIME: u64 = 8;

/// Tokens whose renewal is on its way to the log.
pub(crate) type TokenRenewals = Arc<Mutex<BTreeSet<Bytes>>>;

impl KeyspaceApi {
    /// Returns the user of a request, or none if the request names none or the keyspace is open.
    pub(crate) async fn identify(&self, caller: &Caller) -> Result<Principal> {
        match self.identify_now(caller) {
            Err(EtcdError::InvalidAuthToken) if self.may_have_new_token(caller) => {
                self.confirm_copy(caller).await?;
                self.identify_now(caller)
            }
            // Another member may have enabled authentication a moment ago.
            Err(EtcdError::TenantClosed | EtcdError::DefaultClosed) => {
                self.confirm_copy(caller).await?;
                self.identify_now(caller)
            }
            identified => identified,
        }
    }

    /// The same without waiting. A token that another member has just issued may be unknown.
    pub(crate) fn identify_now(&self, caller: &Caller) -> Result<Principal> {
        self.store.inspect(|published| self.identify_by(published, caller))
    }

    /// The same for a stream, which keeps the result and checks it again when users change.
    pub(crate) fn identify_for_stream(&self, caller: &Caller) -> Result<Principal> {
        self.store.inspect(|published| {
            let principal = self.identify_by(published, caller);
            principal.map(|it| limit_revision(it, &published.tables.auth))
        })
    }

    /// Adds the credential by which `caller` has just been identified as `principal`.
    pub(crate) fn identity(&self, caller: &Caller, principal: Principal) -> Identity {
        let password =
            |published: &Published, user| Credential::password(&published.tables.auth, user);
        let credential = match (&caller.identified, &principal) {
            (Some(earlier), _) => earlier.credential,
            (None, Principal::Member | Principal::Client(None)) => None,
            (None, _) if caller.token.is_none() => Some(Credential::Certificate),
            (None, Principal::Client(Some(user))) => self.store.inspect(|it| password(it, user)),
            (None, Principal::Host(user)) => self.store.inspect_cluster(|it| password(it, user)),
        };

        Identity { principal, credential }
    }

    /// Identifies a client again after the users or roles in `auth` have changed.
    ///
    /// # Errors
    /// Its user is gone, or the password with which it has logged in.
    pub(crate) fn identify_again(&self, auth: &Auth, identity: &Identity) -> Result<Principal> {
        let renew = |auth: &Auth, user: &mut User| {
            if identity.credential.is_some_and(|it| it.proves(auth, &user.name)) {
                user.auth_revision = auth.revision;
            }
        };

        let mut principal = identity.principal.clone();
        match &mut principal {
            Principal::Client(Some(user)) => renew(auth, user),
            Principal::Host(user) => self.store.inspect_cluster(|it| renew(&it.tables.auth, user)),
            Principal::Member | Principal::Client(None) => {}
        }

        Ok(auth.identify_again(&principal)?)
    }

    /// Whether the token may depend on an entry that this member has not applied yet.
    fn may_have_new_token(&self, caller: &Caller) -> bool {
        let (Some(token), Some(jwt)) = (&caller.token, &self.shared.jwt) else { return true };
        let is_for = |keyspace| jwt.verify(keyspace, token.text()).is_some();
        token.is_session()
            || is_for(self.tenant_cluster_id())
            || self.tenancy.is_some() && is_for(None)
    }

    fn identify_by(&self, published: &Published, caller: &Caller) -> Result<Principal> {
        let auth = &published.tables.auth;
        if self.is_closed_at(published) {
            return self.identify_in_closed(caller);
        }
        if !auth.is_enabled {
            return Ok(Principal::Client(None));
        }
        if let Some(identity) = &caller.identified {
            return self.identify_again(auth, identity);
        }
        match self.user_in(published, caller) {
            own @ (Ok(None) | Err(EtcdError::InvalidAuthToken)) => {
                self.identify_host(caller).map_or(own.map(Principal::Client), Ok)
            }
            own => own.map(Principal::Client),
        }
    }

    /// The user that the token or the certificate proves in this keyspace, or in `default`.
    pub(super) fn user_in(&self, published: &Published, caller: &Caller) -> Result<Option<User>> {
        let (auth, tenant) = (&published.tables.auth, published.definition.as_ref());
        let name = match (&caller.token, &self.shared.jwt) {
            (Some(token), Some(jwt)) if !token.is_session() => {
                let login = jwt
                    .verify(tenant.and(self.tenant_cluster_id()), token.text())
                    .ok_or(EtcdError::InvalidAuthToken)?;
                if login.user.auth_revision < auth.revision {
                    // Nobody can take a signature back. But it must not outlive its user or its password.
                    auth.identify_again(&Principal::Client(Some(login.user.clone())))?;
                }
                if login.has_other_password(auth) {
                    return Err(EtcdError::InvalidAuthToken);
                }
                return Ok(Some(login.user));
            }
            (Some(token), _) => Some(self.user_of_token(published, token)?),
            (None, _) if caller.ignores_certificate => None,
            (None, _) => {
                let is_own =
                    |name: &String| tenant.is_none_or(|it| it.settings.common_names.contains(name));
                caller.connection.certificate.clone().filter(is_own)
            }
        };
        Ok(name.map(|name| User { name, auth_revision: auth.revision }))
    }

    fn user_of_token(&self, published: &Published, token: &Token) -> Result<String> {
        let (digest, now) = (token.digest(), self.store.cluster_time().max(published.time));
        let stored = published.tables.auth.tokens.get(digest).ok_or(EtcdError::InvalidAuthToken)?;
        let left_ms = stored.deadline_ms.saturating_sub(now.0);
        if left_ms == 0 {
            // The state machine removes it with the next command.
            return Err(EtcdError::InvalidAuthToken);
        }
        // A tenant cannot renew the token of the host, who logs in again.
        let is_own = published.definition.is_some() == self.tenancy.is_some();
        if is_own
            && token.is_renewed
            && stored.ttl_ms - left_ms.min(stored.ttl_ms)
                >= stored.ttl_ms / TOKEN_RENEWALS_PER_LIFETIME
        {
            self.renew_token(Bytes::copy_from_slice(digest));
        }
        Ok(stored.user.clone())
    }

    /// Stores the user in the caller before a long wait, during which the token may expire.
    pub async fn with_principal(&self, caller: Caller) -> Result<Caller> {
        let (_, principal) = self.authorize(&caller, LongWait).await?.into_parts();
        let principal = limit_revision(principal, &self.store.published().tables.auth);
        let identity = self.identity(&caller, principal);
        Ok(Caller { identified: Some(Box::new(identity)), ..caller })
    }

    /// Fails if the caller has neither a valid token nor a certificate, although it needs one.
    pub async fn check_identity(&self, caller: &Caller) -> Result<()> {
        match self.identify(caller).await? {
            Principal::Client(None) if self.is_auth_enabled() => Err(EtcdError::UserEmpty),
            _ => Ok(()),
        }
    }

    /// Puts the renewal of a token into the log, unless one is on its way. No client waits for it: the next use of the token
    /// tries again.
    fn renew_token(&self, digest: Bytes) {
        let renewals = Arc::clone(&self.renewals);
        if !renewals.lock().insert(digest.clone()) {
            return;
        }
        let renew = AuthOperation::RenewTokens(RenewTokens { digests: vec![digest.clone()] });
        let renew = Operation::Auth(auth::Auth { operation: Some(renew) });
        let proposed = self.store.propose_as_member(renew);
        tokio::spawn(async move {
            let _ = proposed.await;
            renewals.lock().remove(&digest);
        });
    }
}

/// A JSON web token from lost entries has a revision that is still to come, and would pass for newer than the next password.
///
/// A single request keeps its revision: this member may only be behind, and a write with a lower one would be rejected.
fn limit_revision(mut principal: Principal, auth: &Auth) -> Principal {
    if let Principal::Client(Some(user)) = &mut principal {
        user.auth_revision = user.auth_revision.min(auth.revision);
    }
    principal
}
