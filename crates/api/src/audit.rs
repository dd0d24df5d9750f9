//! Describes each request for the audit log.

use config::AuditLevel;
use metastore_proto::etcdserverpb as pb;
use node::messages::Query;
use state::KeyRange;
use state::command::auth::AuthOperation;
use state::command::{Operation, Principal, Range, Txn, TxnOperation};
use state::members::MemberChange;
use state::types::RangeEnd;

use super::permissions::{
    AuthStatus, LongWait, Maintenance, MemberList, OverQuota, PasswordHash, RoleDetails, RootOnly,
    UserDetails,
};
use super::{Api, Caller, EtcdError};
use crate::audit_log::{Access, Action};

/// A request that can be recorded.
pub(super) trait Audited {
    fn action(&self) -> Action;
}

impl Api {
    /// Refuses a request that cannot be recorded, if `--audit-log-on-failure` is `refuse`.
    pub(super) fn check_audit(&self, request: &impl Audited) -> Result<(), EtcdError> {
        match &self.audit {
            Some(audit) if audit.is_failing() && audit.must_refuse(request.action().level) => {
                Err(EtcdError::NotAudited)
            }
            _ => Ok(()),
        }
    }

    /// Begins the record of a change. It is written even if the client leaves before the answer.
    pub(super) fn begin_audit<'a>(
        &'a self,
        caller: &'a Caller,
        principal: Option<Principal>,
        action: Action,
    ) -> PendingRecord<'a> {
        PendingRecord { api: self, caller, principal, action: Some(action) }
    }

    /// Records a request and its result: the revision of the store, or an error.
    pub(super) fn audit_request(
        &self,
        caller: &Caller,
        principal: Option<&Principal>,
        action: impl FnOnce() -> Action,
        result: Result<i64, EtcdError>,
    ) {
        let Some(audit) = &self.audit else { return };
        audit.record(
            action(),
            user_of(principal),
            caller.connection.remote_address.tcp(),
            result.map_err(EtcdError::text),
        );
    }
}

fn user_of(principal: Option<&Principal>) -> Option<&str> {
    match principal {
        Some(Principal::Client(Some(user))) => Some(&user.name),
        _ => None,
    }
}

/// The record of a change whose result is not known yet.
pub(super) struct PendingRecord<'a> {
    api: &'a Api,
    caller: &'a Caller,
    principal: Option<Principal>,
    /// `None` once it has been recorded.
    action: Option<Action>,
}

impl PendingRecord<'_> {
    /// Notes which branch of a transaction was executed. The record names the keys of both.
    pub(super) fn set_succeeded(&mut self, succeeded: bool) {
        if let Some(action) = &mut self.action {
            action.succeeded = Some(succeeded);
        }
    }

    pub(super) fn end(mut self, result: Result<i64, EtcdError>) {
        if let Some(action) = self.action.take() {
            self.api.audit_request(self.caller, self.principal.as_ref(), || action, result);
        }
    }
}

impl Drop for PendingRecord<'_> {
    fn drop(&mut self) {
        let (Some(action), Some(audit)) = (self.action.take(), &self.api.audit) else { return };
        if audit.wants(action.level) {
            let result =
                Err("the client has left before the answer; the change may have been made");
            audit.record(
                action,
                user_of(self.principal.as_ref()),
                self.caller.connection.remote_address.tcp(),
                result,
            );
        }
    }
}

impl Audited for Operation {
    fn action(&self) -> Action {
        let write = |name| Action::new(AuditLevel::Write, name);
        let admin = |name| Action::new(AuditLevel::Admin, name);
        let lease =
            |name, id: i64| write(name).with(Access::On, format!("{id:016x}").as_bytes(), b"");
        match self {
            Operation::Put(put) => write("Put").with(Access::Write, &put.key, b""),
            Operation::DeleteRange(delete) => {
                write("DeleteRange").with(Access::Delete, &delete.key, &delete.range_end)
            }
            Operation::Txn(txn) => txn_action(txn, AuditLevel::Write),
            Operation::Replay(replay) => match &replay.txn {
                Some(txn) => txn_action(txn, AuditLevel::Write),
                None => write("Txn"),
            },
            Operation::LeaseGrant(grant) => lease("LeaseGrant", grant.id),
            Operation::LeaseRevoke(revoke) => lease("LeaseRevoke", revoke.id),
            Operation::Compact(compact) => admin("Compact").on([compact.revision.to_string()]),
            Operation::Alarm(alarm) if alarm.action == 0 => Action::new(AuditLevel::All, "Alarm"),
            Operation::Alarm(_) => admin("Alarm"),
            Operation::MemberUpdate(update) => {
                admin("MemberUpdate").on([format!("{:x}", update.member)]).on(&update.peer_urls)
            }
            Operation::Downgrade(_) => admin("Downgrade"),
            Operation::RaiseLevel(raise) => admin("RaiseLevel").on([raise.level.to_string()]),
            Operation::Auth(change) => change.operation.as_ref().map_or(admin("Auth"), auth_action),
            Operation::Range(range) => range.action(),
            Operation::LeaseExpire(_)
            | Operation::LeaseRenew(_)
            | Operation::Publish(_)
            | Operation::ClusterVersion(_) => admin("member"),
        }
    }
}

fn auth_action(operation: &AuthOperation) -> Action {
    let on = |name, subject: &str| {
        Action::new(AuditLevel::Admin, name).with(Access::On, subject.as_bytes(), b"")
    };
    match operation {
        AuthOperation::Enable(true) => Action::new(AuditLevel::Admin, "AuthEnable"),
        AuthOperation::Enable(false) => Action::new(AuditLevel::Admin, "AuthDisable"),
        AuthOperation::AddUser(user) => on("UserAdd", &user.name),
        AuthOperation::DeleteUser(name) => on("UserDelete", name),
        AuthOperation::ChangePassword(change) => on("UserChangePassword", &change.user),
        AuthOperation::GrantRole(held) => {
            on("UserGrantRole", &held.user).with(Access::On, held.role.as_bytes(), b"")
        }
        AuthOperation::RevokeRole(held) => {
            on("UserRevokeRole", &held.user).with(Access::On, held.role.as_bytes(), b"")
        }
        AuthOperation::AddRole(name) => on("RoleAdd", name),
        AuthOperation::DeleteRole(name) => on("RoleDelete", name),
        AuthOperation::GrantPermission(grant) => {
            let mut action = on("RoleGrantPermission", &grant.role);
            if let Some(given) = &grant.permission {
                // The kinds are read, write, and both.
                for (access, other_kind) in [(Access::Read, 1), (Access::Write, 0)] {
                    if given.kind != other_kind {
                        action.add(access, &given.key, &given.range_end);
                    }
                }
            }
            action
        }
        AuthOperation::RevokePermission(revoke) => on("RoleRevokePermission", &revoke.role).with(
            Access::On,
            &revoke.key,
            &revoke.range_end,
        ),
        AuthOperation::IssueToken(issue) => on("Authenticate", &issue.user),
        AuthOperation::RenewTokens(_) => Action::new(AuditLevel::All, "member"),
    }
}

fn txn_action(txn: &Txn, level: AuditLevel) -> Action {
    fn add(action: &mut Action, txn: &Txn) {
        for compare in &txn.compare {
            action.add(Access::Read, &compare.key, &compare.range_end);
        }
        for step in txn.success.iter().chain(&txn.failure) {
            match &step.operation {
                Some(TxnOperation::Range(range)) => {
                    action.add(Access::Read, &range.key, &range.range_end);
                }
                Some(TxnOperation::Put(put)) => action.add(Access::Write, &put.key, b""),
                Some(TxnOperation::DeleteRange(delete)) => {
                    action.add(Access::Delete, &delete.key, &delete.range_end);
                }
                Some(TxnOperation::Txn(inner)) => add(action, inner),
                None => {}
            }
        }
    }
    let mut action = Action::new(level, "Txn");
    add(&mut action, txn);
    action
}

impl Audited for OverQuota {
    fn action(&self) -> Action {
        Action::new(AuditLevel::Write, "QuotaExceeded")
    }
}

impl Audited for LongWait {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "Lock or Election")
    }
}

impl Audited for Txn {
    fn action(&self) -> Action {
        txn_action(self, AuditLevel::All)
    }
}

impl Audited for Range {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "Range").with(Access::Read, &self.key, &self.range_end)
    }
}

impl Audited for KeyRange {
    fn action(&self) -> Action {
        let end = match &self.end {
            RangeEnd::Single => &b""[..],
            RangeEnd::Before(end) => end,
            RangeEnd::Unbounded => b"\0",
        };
        Action::new(AuditLevel::All, "Watch").with(Access::Read, &self.start, end)
    }
}

impl Audited for Query {
    fn action(&self) -> Action {
        let on = |name, id: &state::LeaseId| {
            Action::new(AuditLevel::All, name).with(
                Access::On,
                format!("{:016x}", id.0).as_bytes(),
                b"",
            )
        };
        match self {
            Query::KeepAlive(id) => on("LeaseKeepAlive", id),
            Query::TimeToLive { lease, .. } => on("LeaseTimeToLive", lease),
            Query::Leases => Action::new(AuditLevel::All, "LeaseLeases"),
            Query::AwaitSweep => Action::new(AuditLevel::All, "Compact"),
            Query::ChangeMember(change) => change.action(),
        }
    }
}

impl Audited for MemberChange {
    fn action(&self) -> Action {
        let on = |name| Action::new(AuditLevel::Admin, name).on([format!("{:x}", self.member().0)]);
        match self {
            MemberChange::Add(member) => on("MemberAdd").on(&member.peer_urls),
            MemberChange::Remove(_) => on("MemberRemove"),
            MemberChange::Promote(_) => on("MemberPromote"),
        }
    }
}

impl Audited for Maintenance {
    fn action(&self) -> Action {
        let (level, name) = match self {
            Maintenance::Status => (AuditLevel::All, "Status"),
            Maintenance::Defragment => (AuditLevel::Admin, "Defragment"),
            Maintenance::Hash => (AuditLevel::All, "Hash"),
            Maintenance::Snapshot => (AuditLevel::Admin, "Snapshot"),
            Maintenance::MoveLeader => (AuditLevel::Admin, "MoveLeader"),
            Maintenance::Downgrade => (AuditLevel::Admin, "Downgrade"),
            Maintenance::UpgradeFinalize => (AuditLevel::Admin, "UpgradeFinalize"),
            Maintenance::ShowSettings => (AuditLevel::All, "ShowSettings"),
            Maintenance::ShowStacks => (AuditLevel::All, "ShowStacks"),
            Maintenance::Reload => (AuditLevel::Admin, "Reload"),
            Maintenance::SetLogLevels => (AuditLevel::Admin, "SetLogLevels"),
        };
        Action::new(level, name)
    }
}

impl Audited for MemberList {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "MemberList")
    }
}

impl Audited for AuthStatus {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "AuthStatus")
    }
}

impl Audited for RootOnly {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, self.0)
    }
}

impl Audited for PasswordHash {
    fn action(&self) -> Action {
        Action::new(AuditLevel::Admin, self.0)
    }
}

impl Audited for UserDetails {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "UserGet").with(Access::On, self.0.as_bytes(), b"")
    }
}

impl Audited for RoleDetails {
    fn action(&self) -> Action {
        Action::new(AuditLevel::All, "RoleGet").with(Access::On, self.0.as_bytes(), b"")
    }
}

/// A login. Its password is not recorded.
impl Audited for pb::AuthenticateRequest {
    fn action(&self) -> Action {
        Action::new(AuditLevel::Admin, "Authenticate").with(Access::On, self.name.as_bytes(), b"")
    }
}
