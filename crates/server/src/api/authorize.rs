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
//! ([`state::auth::needs`]).

use node::messages::Query;
use state::KeyRange;
use state::auth::{Access, Rights, needs};
use state::command::{Operation, Principal, Range, Txn};
use state::lease::Leases;
use state::members::MemberChange;
use state::outcome::Refusal;
use state::view::Published;

use super::audit::Audited;
use super::{Api, Caller, EtcdError};

/// A request whose caller may do what it asks for.
pub(super) struct Authorized<T> {
    request: T,
    principal: Principal,
}

/// A request that needs a permission. [`AuthorizedStore`](super::store::AuthorizedStore) accepts only types that implement it.
pub(super) trait RequiresPermission: Audited {
    /// Whether a request that is not refused here is written to the audit log later, with its result.
    const IS_AUDITED_LATER: bool = false;

    /// Whether the limits on request rates do not apply to it.
    fn is_rate_limit_exempt(&self) -> bool {
        false
    }

    /// Whether the answer shows data of this member.
    fn shows_data(&self) -> bool {
        false
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal>;
}

/// A command of the log. It is checked when it is applied.
impl RequiresPermission for Operation {
    const IS_AUDITED_LATER: bool = true;

    fn shows_data(&self) -> bool {
        matches!(self, Operation::Put(_) | Operation::DeleteRange(_) | Operation::Txn(_))
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match self {
            // etcd refuses this one before it writes the log, so that alarms do not matter.
            Operation::LeaseGrant(_) => rights.any_user(),
            _ => Ok(()),
        }
    }
}

/// To renew a lease, to look at one or at all, or to wait for compacted data to be removed. The applier checks it.
impl RequiresPermission for Query {
    const IS_AUDITED_LATER: bool = true;

    fn is_rate_limit_exempt(&self) -> bool {
        // A client that cannot renew its lease loses its locks.
        matches!(self, Query::KeepAlive(_))
    }

    fn check(&self, _rights: &Rights) -> Result<(), Refusal> {
        Ok(())
    }
}

/// To read keys.
impl RequiresPermission for Range {
    fn shows_data(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        needs::permit_range(rights, self)
    }
}

/// To evaluate a transaction that only reads.
impl RequiresPermission for Txn {
    fn shows_data(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        // Only puts concern leases.
        needs::permit_txn(rights, &Leases::default(), self)
    }
}

/// To watch the keys of a range.
impl RequiresPermission for KeyRange {
    fn shows_data(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.keys(self, Access::Read)
    }
}

/// Requests about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Maintenance {
    Status,
    Defragment,
    Hash,
    Snapshot,
    MoveLeader,
    Downgrade,
    ShowSettings,
    Reload,
    SetLogLevels,
}

impl RequiresPermission for Maintenance {
    fn shows_data(&self) -> bool {
        *self == Maintenance::Snapshot
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match self {
            Maintenance::Status => rights.any_user(),
            Maintenance::Defragment
            | Maintenance::Hash
            | Maintenance::Snapshot
            | Maintenance::MoveLeader
            | Maintenance::Downgrade
            | Maintenance::ShowSettings
            | Maintenance::Reload
            | Maintenance::SetLogLevels => rights.root(),
        }
    }
}

/// The members of the cluster.
pub(super) struct MemberList;

impl RequiresPermission for MemberList {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.any_user()
    }
}

/// To add, remove or promote a member.
impl RequiresPermission for MemberChange {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }
}

/// Whether authentication is on. Only a token that is invalid is refused.
pub(super) struct AuthStatus;

impl RequiresPermission for AuthStatus {
    fn check(&self, _rights: &Rights) -> Result<(), Refusal> {
        Ok(())
    }
}

/// To wait for a lock or a leader. Each of its reads and writes is checked by itself.
pub(super) struct LongWait;

impl RequiresPermission for LongWait {
    const IS_AUDITED_LATER: bool = true;

    fn check(&self, _rights: &Rights) -> Result<(), Refusal> {
        Ok(())
    }
}

/// A call that only holders of the role root may make. The field is its name in the audit log.
pub(super) struct RootOnly(pub(super) &'static str);

impl RequiresPermission for RootOnly {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }
}

/// To make the member hash a password for a change of users, which follows.
pub(super) struct PasswordHash(pub(super) &'static str);

impl RequiresPermission for PasswordHash {
    const IS_AUDITED_LATER: bool = true;

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }
}

/// The roles of the user of this name. A user may see its own.
pub(super) struct UserDetails(pub(super) String);

impl RequiresPermission for UserDetails {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        if rights.are_of(&self.0) { Ok(()) } else { rights.root() }
    }
}

/// The permissions of the role of this name. Its holders may see them.
pub(super) struct RoleDetails(pub(super) String);

impl RequiresPermission for RoleDetails {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        if rights.include_role(&self.0) { Ok(()) } else { rights.root() }
    }
}

impl Api {
    /// Identifies the user of `caller`, and checks the rate of requests and the permission.
    pub(super) async fn authorize<T: RequiresPermission>(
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
        if !T::IS_AUDITED_LATER || confirmed.is_err() {
            let result = confirmed.map(|()| self.header().revision);
            self.audit_request(
                caller,
                Some(&authorized.principal),
                || authorized.request.action(),
                result,
            );
        }
        confirmed?;
        Ok(authorized)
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
