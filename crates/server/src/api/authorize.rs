//! Authorization: decides whether a caller may do what it requests.
//!
//! ```text
//! request ─▶ Api::authorize(caller, request) ─▶ Authorized<request> ─▶ AuthorizedStore
//! ```
//!
//! [`AuthorizedStore`](super::store::AuthorizedStore) accepts the reads and writes of clients only as [`Authorized`] requests.
//! Only this module can create one, so the request that was checked is the request that is executed.
//!
//! Reads are checked here. Commands and queries about leases are checked where they are executed, because their order
//! with changes of permissions matters, and because only the state machine knows the keys of a lease
//! ([`state::auth::needs`]). Commands are checked here as well, so that a forbidden one does not take space in the log.

use state::auth::needs;
use state::command::{Operation, Principal};
use state::lease::Leases;
use state::outcome::Refusal;
use state::view::Published;

use super::audit::Audited;
use super::permissions::RequiresPermission;
use super::{Api, Caller, EtcdError};

/// A request whose caller may do what it asks for. For a command it proves only who the caller is: [`Api::check_command`] and the
/// state machine check the permission.
pub(super) struct Authorized<T> {
    request: T,
    principal: Principal,
}

impl Api {
    /// Identifies the user of `caller`, and checks the rate of requests and the permission.
    pub(super) async fn authorize<T: RequiresPermission + Audited>(
        &self,
        caller: &Caller,
        request: T,
    ) -> Result<Authorized<T>, EtcdError> {
        self.check_audit(&request)?;
        let principal = match self.identify(caller).await {
            // A caller that is already identified was counted for the rate limit before its wait.
            Ok(principal) if request.is_rate_limit_exempt() || caller.identified.is_some() => {
                principal
            }
            Ok(principal) => {
                self.rates.load().check(&principal)?;
                principal
            }
            Err(error) => {
                self.rates.load().check(&Principal::Client(None))?;
                // Unauthenticated clients must not fill the audit log with keys.
                self.audit_request(caller, None, || request.action().without_keys(), Err(error));
                return Err(error);
            }
        };
        let authorized = Authorized { request, principal };
        let confirmed = self.check_permission(&authorized);
        if self.audit.is_some() && (!T::IS_AUDITED_LATER || confirmed.is_err()) {
            let result = confirmed.map(|()| self.header().revision);
            self.audit_request(
                caller,
                Some(&authorized.principal),
                || authorized.request.action(),
                result,
            );
        }
        confirmed?;
        self.list_paces.note_request(&authorized.principal);
        Ok(authorized)
    }

    /// Checks a command as the state machine will, except for the keys of leases.
    pub(super) fn check_command(&self, command: &Authorized<Operation>) -> Result<(), Refusal> {
        self.store.inspect(|published| {
            let tables = &published.tables;
            if !tables.auth.is_enabled {
                return Ok(());
            }
            let rights = tables.auth.rights(&command.principal);
            needs::permit(&rights, &Leases::default(), &command.request).or_else(|refusal| {
                // The error of an alarm has precedence.
                tables.alarms.admit(&command.request, &tables.members).and(Err(refusal))
            })
        })
    }

    /// Checks a refused command again: another member may have granted the permission a moment ago.
    pub(super) async fn confirm_refusal(
        &self,
        caller: &Caller,
        command: &Authorized<Operation>,
    ) -> Result<(), EtcdError> {
        self.store.read_barrier().await?;
        self.check_command(command).map_err(EtcdError::from).inspect_err(|error| {
            let action = || match command.principal {
                Principal::Client(None) => command.request.action().without_keys(),
                _ => command.request.action(),
            };
            self.audit_request(caller, Some(&command.principal), action, Err(*error));
        })
    }

    /// Checks only the permission of `principal`, without the rate limit and the audit log.
    pub(super) fn authorize_principal<T: RequiresPermission>(
        &self,
        principal: Principal,
        request: T,
    ) -> Result<Authorized<T>, EtcdError> {
        let authorized = Authorized { request, principal };
        self.check_permission(&authorized)?;
        Ok(authorized)
    }

    /// Checks the permission against the newest users and roles. A read calls it a second time after it has read the data:
    /// meanwhile the permission may have been revoked, and new data written that the caller must not see.
    pub(super) fn check_permission<T: RequiresPermission>(
        &self,
        authorized: &Authorized<T>,
    ) -> Result<(), EtcdError> {
        let Authorized { request, principal } = authorized;
        if self.is_fenced() && request.shows_data() {
            return Err(EtcdError::Corrupt);
        }
        let check = |published: &Published| request.check(&published.tables.auth.rights(principal));
        Ok(self.store.inspect(check)?)
    }
}

impl<T> Authorized<T> {
    pub(super) fn request(&self) -> &T {
        &self.request
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The request and its principal.
    pub(super) fn into_parts(self) -> (T, Principal) {
        (self.request, self.principal)
    }
}
