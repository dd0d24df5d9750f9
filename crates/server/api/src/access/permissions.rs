//! The kinds of requests: the permission that each one needs, and how the audit log shows it.

use config::AuditLevel::{self, Admin, All, Write};
use replication::messages::Query;
use state::auth::{self, Rights, needs};
use state::command::{Operation, Range, Txn};
use state::lease::Leases;
use state::members::MemberChange;
use state::outcome::Refusal;
use state::types::RangeEnd;
use state::{KeyRange, LeaseId};

use crate::audit::log::{Access, Action};
use crate::audit::{operation_action, range_action, txn_action};

/// A request that needs a permission. [`AuthorizedStore`](super::store::AuthorizedStore) accepts only types that implement it.
pub(crate) trait RequiresPermission {
    /// Whether a request that is not refused here is written to the audit log later, with its result.
    const IS_AUDITED_LATER: bool = false;

    /// Whether a member that is not ready serves it, with the users that it has.
    const NEEDS_NO_QUORUM: bool = false;

    /// Whether the limits on request rates do not apply to it.
    fn is_rate_limit_exempt(&self) -> bool {
        false
    }

    /// Whether the answer shows data of this member.
    fn shows_data(&self) -> bool {
        false
    }

    /// Whether it concerns the whole cluster, so that no user of a tenant may make it.
    fn is_for_cluster(&self) -> bool {
        false
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal>;

    /// Its description for the audit log.
    fn action(&self) -> Action;
}

/// A request whose permission gives access to keys.
pub(crate) trait ReadsKeys {}
impl ReadsKeys for Range {}
impl ReadsKeys for Txn {}
impl ReadsKeys for Maintenance {}

/// A command of the log. It is checked before it is proposed, and when it is applied.
impl RequiresPermission for Operation {
    const IS_AUDITED_LATER: bool = true;

    fn is_for_cluster(&self) -> bool {
        Operation::is_for_cluster(self)
    }

    fn shows_data(&self) -> bool {
        // A range in the log has no answer.
        matches!(self, Self::Put(_) | Self::DeleteRange(_) | Self::Txn(_) | Self::Replay(_))
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        // etcd refuses this one before it writes the log, so that alarms do not matter.
        if let Operation::LeaseGrant(_) = self { rights.any_user() } else { Ok(()) }
    }

    fn action(&self) -> Action {
        operation_action(self)
    }
}

/// A write for which the quota has no space; `None` if it is invalid.
pub(crate) struct OverQuota(pub(crate) Option<Operation>);

impl RequiresPermission for OverQuota {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match &self.0 {
            Some(operation) => needs::permit(rights, &Leases::default(), operation),
            None => rights.root(),
        }
    }

    fn action(&self) -> Action {
        Action::new(Write, "QuotaExceeded")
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

    fn action(&self) -> Action {
        let on = |name, id: &LeaseId| Action::new(All, name).on([format!("{:016x}", id.0)]);
        match self {
            Query::KeepAlive(id) => on("LeaseKeepAlive", id),
            Query::TimeToLive { lease, .. } => on("LeaseTimeToLive", lease),
            Query::Leases => Action::new(All, "LeaseLeases"),
            Query::AwaitSweep => Action::new(All, "Compact"),
            Query::ChangeMember(change) => change.action(),
            Query::InKeyspace(_, query) => query.action(),
        }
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

    fn action(&self) -> Action {
        range_action(self)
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

    fn action(&self) -> Action {
        txn_action(self, All)
    }
}

/// To watch the keys of a range.
impl RequiresPermission for KeyRange {
    fn shows_data(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.keys(self, auth::Access::Read)
    }

    fn action(&self) -> Action {
        let end = match &self.end {
            RangeEnd::Single => &b""[..],
            RangeEnd::Before(end) => end,
            RangeEnd::Unbounded => b"\0",
        };
        Action::new(All, "Watch").with(Access::Read, &self.start, end)
    }
}

/// A call for operators, with its level and its name in the audit log.
#[derive(PartialEq, Eq)]
pub(crate) struct Maintenance(AuditLevel, &'static str);

impl Maintenance {
    pub(crate) const DEFRAGMENT: Self = Maintenance(Admin, "Defragment");
    pub(crate) const HASH: Self = Maintenance(All, "Hash");
    pub(crate) const SNAPSHOT: Self = Maintenance(Admin, "Snapshot");
    pub(crate) const MOVE_LEADER: Self = Maintenance(Admin, "MoveLeader");
    pub(crate) const DOWNGRADE: Self = Maintenance(Admin, "Downgrade");
    pub(crate) const UPGRADE_FINALIZE: Self = Maintenance(Admin, "UpgradeFinalize");
    pub(crate) const SHOW_SETTINGS: Self = Maintenance(All, "ShowSettings");
    pub(crate) const SHOW_STACKS: Self = Maintenance(All, "ShowStacks");
    pub(crate) const RELOAD: Self = Maintenance(Admin, "Reload");
    pub(crate) const SET_LOG_LEVELS: Self = Maintenance(Admin, "SetLogLevels");
    pub(crate) const REGIONS: Self = Maintenance(All, "Regions");
    pub(crate) const REPAIRS: Self = Maintenance(All, "RepairAllow");
    pub(crate) const KEYSPACES: Self = Maintenance(All, "Keyspaces");
}

impl RequiresPermission for Maintenance {
    fn is_for_cluster(&self) -> bool {
        ![Maintenance::DEFRAGMENT, Maintenance::HASH, Maintenance::SNAPSHOT].contains(self)
    }

    fn shows_data(&self) -> bool {
        *self == Maintenance::SNAPSHOT
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }

    fn action(&self) -> Action {
        Action::new(self.0, self.1)
    }
}

/// A call about the cluster that every user may make. The field is its name in the audit log.
pub(crate) struct AnyUser(pub(crate) &'static str);

impl RequiresPermission for AnyUser {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.any_user()
    }

    fn action(&self) -> Action {
        Action::new(All, self.0)
    }
}

/// To ask all members for their progress.
pub(crate) enum Survey {
    RegionStatus,
    /// Without users, the caller must be trusted: it is on this machine, or has a peer certificate.
    Recover {
        is_trusted: bool,
        is_confirmed: bool,
    },
}

impl RequiresPermission for Survey {
    const NEEDS_NO_QUORUM: bool = true;

    fn is_for_cluster(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match self {
            Survey::RegionStatus => rights.any_user(),
            Survey::Recover { is_trusted: false, .. } => Err(Refusal::PermissionDenied),
            Survey::Recover { .. } => rights.root(),
        }
    }

    fn action(&self) -> Action {
        match self {
            Survey::RegionStatus => Action::new(All, "RegionStatus"),
            Survey::Recover { is_confirmed: false, .. } => Action::new(Admin, "RecoverPlan"),
            Survey::Recover { .. } => Action::new(Admin, "Recover"),
        }
    }
}

/// To add, remove, promote or demote a member.
impl RequiresPermission for MemberChange {
    fn is_for_cluster(&self) -> bool {
        true
    }

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }

    fn action(&self) -> Action {
        let on = |name| Action::new(Admin, name).on([format!("{:x}", self.member().0)]);
        match self {
            MemberChange::Add(member) if member.is_standby => {
                on("StandbyAdd").on(&member.peer_urls)
            }
            MemberChange::Add(member) if member.is_place => on("PlaceAdd").on(&member.peer_urls),
            MemberChange::Add(member) => on("MemberAdd").on(&member.peer_urls),
            MemberChange::Remove(_) => on("MemberRemove"),
            MemberChange::Promote(_) => on("MemberPromote"),
            MemberChange::Demote(_) => on("MemberDemote"),
        }
    }
}

/// Whether authentication is on. Only a token that is invalid is refused.
pub(crate) struct AuthStatus;

impl RequiresPermission for AuthStatus {
    fn check(&self, _rights: &Rights) -> Result<(), Refusal> {
        Ok(())
    }

    fn action(&self) -> Action {
        Action::new(All, "AuthStatus")
    }
}

/// To wait for a lock or a leader. Each of its reads and writes is checked by itself.
pub(crate) struct LongWait;

impl RequiresPermission for LongWait {
    const IS_AUDITED_LATER: bool = true;

    fn check(&self, _rights: &Rights) -> Result<(), Refusal> {
        Ok(())
    }

    fn action(&self) -> Action {
        Action::new(All, "Lock or Election")
    }
}

/// To make the member hash a password for a change of users, which follows.
pub(crate) struct PasswordHash(pub(crate) &'static str);

impl RequiresPermission for PasswordHash {
    const IS_AUDITED_LATER: bool = true;

    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        rights.root()
    }

    fn action(&self) -> Action {
        Action::new(Admin, self.0)
    }
}

/// To list the clients, which needs the same as the list of users.
pub(crate) struct ClientList;

impl RequiresPermission for ClientList {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        AuthRead::UserList.check(rights)
    }

    fn action(&self) -> Action {
        Action::new(All, "ClientList")
    }
}

/// To read users or roles. A user may see its own roles, and their permissions.
pub(crate) enum AuthRead<'a> {
    UserList,
    RoleList,
    User(&'a str),
    Role(&'a str),
}

impl RequiresPermission for AuthRead<'_> {
    fn check(&self, rights: &Rights) -> Result<(), Refusal> {
        match self {
            AuthRead::User(name) if rights.are_of(name) => Ok(()),
            AuthRead::Role(name) if rights.include_role(name) => Ok(()),
            _ => rights.root(),
        }
    }

    fn action(&self) -> Action {
        match self {
            AuthRead::UserList => Action::new(All, "UserList"),
            AuthRead::RoleList => Action::new(All, "RoleList"),
            AuthRead::User(name) => Action::new(All, "UserGet").on([name]),
            AuthRead::Role(name) => Action::new(All, "RoleGet").on([name]),
        }
    }
}
