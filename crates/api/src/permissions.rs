//! The kinds of requests, and the permission that each one needs.

use node::messages::Query;
use state::KeyRange;
use state::auth::{Access, Rights, needs};
use state::command::{Operation, Range, Txn};
use state::lease::Leases;
use state::members::MemberChange;
use state::outcome::Refusal;

/// A request that needs a permission. [`AuthorizedStore`](super::store::AuthorizedStore) accepts only types that implement it.
pub(super) trait RequiresPermission {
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

/// A request whose permission gives access to keys.
pub(super) trait ReadsKeys {}
impl ReadsKeys for Range {}
impl ReadsKeys for Txn {}
impl ReadsKeys for Maintenance {}

/// A request whose permission gives access to users and roles.
pub(super) trait ReadsUsers {}
impl ReadsUsers for RootOnly {}
impl ReadsUsers for UserDetails {}
impl ReadsUsers for RoleDetails {}

/// A command of the log. It is checked before it is proposed, and when it is applied.
impl RequiresPermission for Operation {
    const IS_AUDITED_LATER: bool = true;

    fn shows_data(&self) -> bool {
        match self {
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Txn(_)
            | Operation::Replay(_) => true,
            // A range in the log has no answer.
            Operation::Range(_)
            | Operation::LeaseGrant(_)
            | Operation::Compact(_)
            | Operation::LeaseRevoke(_)
            | Operation::LeaseExpire(_)
            | Operation::LeaseRenew(_)
            | Operation::Alarm(_)
            | Operation::Publish(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::RaiseLevel(_)
            | Operation::Auth(_) => false,
        }
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match self {
            // etcd refuses this one before it writes the log, so that alarms do not matter.
            Operation::LeaseGrant(_) => rights.any_user(),
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Txn(_)
            | Operation::Replay(_)
            | Operation::Range(_)
            | Operation::Compact(_)
            | Operation::LeaseRevoke(_)
            | Operation::LeaseExpire(_)
            | Operation::LeaseRenew(_)
            | Operation::Alarm(_)
            | Operation::Publish(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberUpdate(_)
            | Operation::Downgrade(_)
            | Operation::RaiseLevel(_)
            | Operation::Auth(_) => Ok(()),
        }
    }
}

/// A write for which the quota has no room; `None` if it is invalid.
pub(super) struct OverQuota(pub(super) Option<Operation>);

impl RequiresPermission for OverQuota {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match &self.0 {
            Some(operation) => needs::permit(rights, &Leases::default(), operation),
            None => rights.root(),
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
    UpgradeFinalize,
    ShowSettings,
    ShowStacks,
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
            | Maintenance::UpgradeFinalize
            | Maintenance::ShowSettings
            | Maintenance::ShowStacks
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
