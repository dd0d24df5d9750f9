//! Authorization: decides whether a caller may do what it requests.
//!
//! ```text
//! request ─▶ KeyspaceApi::authorize(caller, request) ─▶ Authorized<request> ─▶ AuthorizedStore
//! ```
//!
//! [`AuthorizedStore`](super::store::AuthorizedStore) accepts the reads and writes of clients only as [`Authorized`] requests.
//! Only this module can create one, so the request that was checked is the request that is executed.
//!
//! Reads are checked here. Commands and queries about leases are checked where they are executed, because their order
//! with changes of permissions matters, and because only the state machine knows the keys of a lease
//! ([`state::auth::needs`]). Commands are checked here as well, so that a forbidden one does not take space in the log.

use std::num::NonZeroU32;

use state::auth::{Auth, Rights, needs};
use state::command::{Operation, Principal};
use state::lease::Leases;
use state::view::Tables;
use state::{KeyRange, KeyspaceId};
use telemetry::metrics::METRICS;

use super::permissions::{AnyUser, AuthRead, RequiresPermission};
use crate::{Caller, EtcdError, KeyspaceApi, Result};

/// A request whose caller may do what it asks for. For a command it proves only who the caller is: [`KeyspaceApi::check_command`] and the
/// state machine check the permission.
#[derive(Clone)]
pub(crate) struct Authorized<T> {
    request: T,
    /// The keyspace whose user the principal is.
    keyspace: KeyspaceId,
    principal: Principal,
    /// Equal states give everybody the same permissions.
    checked_with: AuthState,
}

/// Whether authentication is on, and how often users and roles have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthState {
    pub is_enabled: bool,
    pub revision: u64,
}

impl AuthState {
    pub(crate) fn of(auth: &Auth) -> AuthState {
        AuthState { is_enabled: auth.is_enabled, revision: auth.revision }
    }
}

impl KeyspaceApi {
    /// Identifies the user of `caller`, and checks the rate of requests and the permission.
    pub(crate) async fn authorize<T: RequiresPermission>(
        &self,
        caller: &Caller,
        request: T,
    ) -> Result<Authorized<T>> {
        self.check_route(caller)?;
        self.check_audit(|| request.action())?;
        let principal = match self.identify(caller).await.inspect(|it| self.attribute(caller, it)) {
            // A caller that is already identified was counted for the rate limit before its wait.
            Ok(principal) if request.is_rate_limit_exempt() || caller.identified.is_some() => {
                principal
            }
            Ok(principal) => {
                self.check_rate(&principal)?;
                principal
            }
            Err(error) => {
                self.check_rate(&Principal::Client(None))?;
                // Unauthenticated clients must not fill the audit log with keys.
                self.audit_request(caller, None, || request.action().without_keys(), Err(error));
                return Err(error);
            }
        };
        if principal.is_host() {
            self.check_audit(|| request.action().of_host())?;
        }
        let checked = self.check_permission(&request, &principal, None);
        if self.shared.audit.is_some() && (!T::IS_AUDITED_LATER || checked.is_err()) {
            let result = checked.map(|_| self.header().revision);
            self.audit_request(caller, Some(&principal), || request.action(), result);
        }
        let checked_with = checked?;
        Ok(Authorized { request, keyspace: self.keyspace(), principal, checked_with })
    }

    /// Charges a request to its user, its tenant, and to all clients together.
    pub(crate) fn check_rate(&self, principal: &Principal) -> Result<()> {
        let user = match principal {
            Principal::Client(Some(user)) => Some(user.name.as_str()),
            _ => None,
        };
        let (clients, limits) = (&self.shared.admission.clients, &self.config().limits);
        let is_admitted = match &self.tenancy {
            // The clients of a tenant must not keep its host out.
            Some(_) if principal.is_host() => clients.admit_request(principal.user_name(), limits),
            None => clients.admit_request(user, limits),
            Some(tenancy) => {
                // The copy of a migration must be able to catch up with a source that has the same limit.
                let rate = self.setting(|it| it.requests_per_second_max).and_then(NonZeroU32::new);
                let rate = rate.filter(|_| !self.store.is_following());
                clients.admit_request_in(&tenancy.account, rate, user, limits)
            }
        };
        if is_admitted {
            return Ok(());
        }
        METRICS.refused("requests");
        Err(EtcdError::RateExceeded)
    }

    /// Checks a command as the state machine will, except for the keys of leases.
    pub(crate) fn check_command(&self, command: &Authorized<Operation>) -> Result<()> {
        self.store.inspect(|published| {
            let tables = &published.tables;
            if !tables.auth.is_enabled {
                return self.check_admitted(published, &command.principal);
            }
            let rights = self.rights(tables, &command.principal);
            needs::permit(&rights, &Leases::default(), &command.request).or_else(|refusal| {
                // The error of an alarm has precedence.
                tables.check_alarms(&command.request).and(Err(refusal)).map_err(EtcdError::from)
            })
        })
    }

    /// Checks a refused command again: another member may have granted the permission a moment ago.
    pub(crate) async fn confirm_refusal(
        &self,
        caller: &Caller,
        command: &Authorized<Operation>,
    ) -> Result<()> {
        self.store.read_barrier().await?;
        self.check_command(command).inspect_err(|error| {
            let action = || match command.principal {
                Principal::Client(None) => command.request.action().without_keys(),
                _ => command.request.action(),
            };
            self.audit_request(caller, Some(&command.principal), action, Err(*error));
        })
    }

    /// Checks only the permission of `principal`, without the rate limit and the audit log.
    pub(crate) fn authorize_principal<T: RequiresPermission>(
        &self,
        principal: Principal,
        request: T,
    ) -> Result<Authorized<T>> {
        let checked_with = self.check_permission(&request, &principal, None)?;
        Ok(Authorized { request, keyspace: self.keyspace(), principal, checked_with })
    }

    /// Whether the caller may read all keys of this keyspace.
    pub fn may_read_all(&self, caller: &Caller) -> bool {
        // No key is empty, so the widest permission begins at the key `\0`.
        self.would_permit(caller, KeyRange { start: "\0".into(), ..KeyRange::all() })
    }

    /// Whether the caller has the rights of root in this keyspace.
    pub fn has_root_rights(&self, caller: &Caller) -> bool {
        self.would_permit(caller, AuthRead::UserList)
    }

    /// Whether the caller is a user of this keyspace, or needs to be none.
    pub fn has_user_rights(&self, caller: &Caller) -> bool {
        self.would_permit(caller, AnyUser("Status"))
    }

    fn would_permit(&self, caller: &Caller, request: impl RequiresPermission) -> bool {
        let principal = self.identify_now(caller);
        principal.and_then(|principal| self.authorize_principal(principal, request)).is_ok()
    }

    /// Checks the permission again, with the newest users and roles. A read calls it after it has read the data:
    /// meanwhile the permission may have been revoked, and new data written that the caller must not see.
    pub(crate) fn recheck_permission<T: RequiresPermission>(
        &self,
        authorized: &Authorized<T>,
    ) -> Result<()> {
        let Authorized { request, principal, checked_with, .. } = authorized;
        self.check_permission(request, principal, Some(*checked_with)).map(drop)
    }

    /// Whether this member has lost its data. Without users it would permit everything.
    fn may_lack_users(&self) -> bool {
        let cause = self.store.own_repair().borrow().cause;
        cause.is_some_and(|it| it.begins_empty() || self.store.status().applied == 0)
    }

    /// Returns the state that permits the request. If that is `checked_with`, the permissions are not searched again.
    fn check_permission<T: RequiresPermission>(
        &self,
        request: &T,
        principal: &Principal,
        checked_with: Option<AuthState>,
    ) -> Result<AuthState> {
        let is_unfit =
            if T::NEEDS_NO_QUORUM { self.may_lack_users() } else { self.store.is_fenced() };
        if is_unfit {
            return Err(EtcdError::NoLeader);
        }
        if self.has_wrong_data() && request.shows_data() {
            return Err(EtcdError::Corrupt);
        }
        if self.tenancy.is_some() && request.is_for_cluster() {
            return Err(EtcdError::PermissionDenied);
        }
        self.store.inspect(|published| {
            if published.is_deleted {
                return Err(EtcdError::KeyspaceChanged);
            }
            self.check_admitted(published, principal)?;
            let state = AuthState::of(&published.tables.auth);
            // The permissions of a host depend on the users of `default`.
            if checked_with != Some(state) || principal.is_host() {
                request.check(&self.rights(&published.tables, principal))?;
            }
            Ok(state)
        })
    }

    fn rights<'a>(&self, tables: &'a Tables, principal: &'a Principal) -> Rights<'a> {
        match principal.is_host() {
            true => self.store.inspect_cluster(|cluster| tables.rights(&cluster.tables, principal)),
            false => tables.auth.rights(principal),
        }
    }
}

impl<T> Authorized<T> {
    pub(crate) fn request(&self) -> &T {
        &self.request
    }

    pub(crate) fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The request and its principal.
    pub(crate) fn into_parts(self) -> (T, Principal) {
        (self.request, self.principal)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use member::testing::TestMember;
    use state::auth::ROOT;
    use state::command::Range;
    use state::command::auth::{self, AddUser, AuthOperation, UserRole};

    use super::*;
    use crate::caller::{Connection, RemoteAddress};
    use crate::limits::memory_budget::MemoryBudget;

    #[tokio::test]
    async fn a_change_of_users_during_a_read_is_noticed() {
        let member = TestMember::start().await;
        let cluster = crate::ClusterApi::new(member.handle.clone(), None).expect("threads");
        let api = cluster.default_keyspace();
        let change = async |operation| {
            member.propose(Operation::Auth(auth::Auth { operation: Some(operation) })).await;
        };
        let begin_read = async |certificate: Option<&str>| {
            let (name, memory) = (certificate.map(str::to_owned), MemoryBudget::default());
            let connection = Arc::new(Connection::new(RemoteAddress::Local, name, memory));
            let caller = Caller::new(connection, &http::HeaderMap::new());
            api.authorize(&caller, Range::default()).await.expect("it is permitted")
        };
        let grant = |user: &str| UserRole { user: user.to_owned(), role: ROOT.to_owned() };
        for name in [ROOT, "ada"] {
            let user = AddUser { name: name.to_owned(), ..AddUser::default() };
            change(AuthOperation::AddUser(user)).await;
            change(AuthOperation::GrantRole(grant(name))).await;
        }
        let anonymous = begin_read(None).await;
        change(AuthOperation::Enable(true)).await;
        assert_eq!(api.recheck_permission(&anonymous), Err(EtcdError::UserEmpty));
        let of_ada = begin_read(Some("ada")).await;
        assert_eq!(api.recheck_permission(&of_ada), Ok(()));
        change(AuthOperation::RevokeRole(grant("ada"))).await;
        assert_eq!(api.recheck_permission(&of_ada), Err(EtcdError::AuthOldRevision));
    }
}
