//! Records requests in the audit log, and describes commands for it.
//!
//! [`log`] has the file: its lines, its writer, and the check of its chain of hashes.

pub mod log;

use std::sync::Arc;

use config::AuditLevel;
use state::command::auth::AuthOperation;
use state::command::keyspace::KeyspaceOperation;
use state::command::{Operation, Principal, Range, Txn, TxnOperation};

use super::{Caller, EtcdError, KeyspaceApi, Result};
use log::{Access, Action, AuditLog};

impl KeyspaceApi {
    /// Refuses a request that cannot be recorded, if `--audit-log-on-failure` is `refuse`.
    pub(super) fn check_audit(&self, action: impl FnOnce() -> Action) -> Result<()> {
        match &self.shared.audit {
            Some(audit) if audit.is_failing() && audit.must_refuse(action().level) => {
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

    fn tenant_name(&self) -> Option<Arc<str>> {
        self.tenancy.as_ref().map(|tenancy| Arc::clone(&tenancy.name))
    }

    /// Records a request and its result: the revision of the store, or an error.
    pub(super) fn audit_request(
        &self,
        caller: &Caller,
        principal: Option<&Principal>,
        action: impl FnOnce() -> Action,
        result: Result<i64>,
    ) {
        if let Some(audit) = &self.shared.audit {
            record(
                audit,
                action().in_keyspace(self.tenant_name()),
                caller,
                principal,
                result.map_err(EtcdError::text),
            );
        }
    }
}

fn record(
    audit: &AuditLog,
    action: Action,
    caller: &Caller,
    principal: Option<&Principal>,
    result: Result<i64, &'static str>,
) {
    let action = if principal.is_some_and(Principal::is_host) { action.of_host() } else { action };
    let user = principal.and_then(Principal::user_name);
    audit.record(action, user, caller.connection.remote_address.tcp(), result);
}

/// The record of a change whose result is not known yet.
pub(super) struct PendingRecord<'a> {
    api: &'a KeyspaceApi,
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

    pub(super) fn set_principal(&mut self, principal: Principal) {
        self.principal = Some(principal);
    }

    pub(super) fn end(mut self, result: Result<i64>) {
        if let Some(action) = self.action.take() {
            self.api.audit_request(self.caller, self.principal.as_ref(), || action, result);
        }
    }
}

impl Drop for PendingRecord<'_> {
    fn drop(&mut self) {
        let (Some(action), Some(audit)) = (self.action.take(), &self.api.shared.audit) else {
            return;
        };
        if audit.wants(action.level) {
            let left = "the client has left before the answer; the change may have been made";
            let action = action.in_keyspace(self.api.tenant_name());
            record(audit, action, self.caller, self.principal.as_ref(), Err(left));
        }
    }
}

pub(super) fn operation_action(operation: &Operation) -> Action {
    let write = |name| Action::new(AuditLevel::Write, name);
    let admin = |name| Action::new(AuditLevel::Admin, name);
    let lease = |name, id: i64| write(name).on([format!("{id:016x}")]);
    match operation {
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
        Operation::AllowRepair(allow) => admin("RepairAllow").on([&format!("{:x}", allow.member)]),
        Operation::Placement(placement) => admin("RegionPrefer").on([&placement.region]),
        Operation::RaiseLevel(raise) => admin("RaiseLevel").on([raise.level.to_string()]),
        Operation::Auth(change) => change.operation.as_ref().map_or(admin("Auth"), auth_action),
        Operation::Range(range) => range_action(range),
        Operation::DeleteInSteps(delete) => {
            write("DeleteRange").with(Access::Delete, &delete.key, &delete.range_end)
        }
        Operation::InKeyspace(wrapped) => {
            wrapped.operation.as_ref().map_or(admin("member"), operation_action)
        }
        Operation::Keyspace(change) => {
            change.operation.as_ref().map_or(admin("Keyspaces"), keyspace_action)
        }
        Operation::LeaseExpire(_)
        | Operation::DeleteStep(_)
        | Operation::LeaseRenew(_)
        | Operation::Publish(_)
        | Operation::ClusterVersion(_) => admin("member"),
    }
}

pub(super) fn range_action(range: &Range) -> Action {
    Action::new(AuditLevel::All, "Range").with(Access::Read, &range.key, &range.range_end)
}

fn keyspace_action(operation: &KeyspaceOperation) -> Action {
    let on = |name, subject: &str| Action::new(AuditLevel::Admin, name).on([subject]);
    match operation {
        KeyspaceOperation::Create(configure) => on("KeyspaceCreate", &configure.name),
        KeyspaceOperation::Update(configure) => on("KeyspaceUpdate", &configure.name),
        KeyspaceOperation::Delete(name) => on("KeyspaceDelete", name),
        KeyspaceOperation::CancelRestore(name) => on("KeyspaceRestoreCancel", name),
        KeyspaceOperation::BeginRestore(begin) => on("KeyspaceRestoreBegin", &begin.configure.name),
        KeyspaceOperation::RestorePart(part) => {
            Action::new(AuditLevel::Write, "KeyspaceRestorePart").on([part.keyspace.to_string()])
        }
        KeyspaceOperation::FinishRestore(finish) => {
            on("KeyspaceRestoreFinish", &finish.keyspace.to_string())
        }
    }
}

fn auth_action(operation: &AuthOperation) -> Action {
    let on = |name, subject: &str| Action::new(AuditLevel::Admin, name).on([subject]);
    match operation {
        AuthOperation::Enable(true) => Action::new(AuditLevel::Admin, "AuthEnable"),
        AuthOperation::Enable(false) => Action::new(AuditLevel::Admin, "AuthDisable"),
        AuthOperation::AddUser(user) => on("UserAdd", &user.name),
        AuthOperation::DeleteUser(name) => on("UserDelete", name),
        AuthOperation::ChangePassword(change) => on("UserChangePassword", &change.user),
        AuthOperation::GrantRole(held) => on("UserGrantRole", &held.user).on([&held.role]),
        AuthOperation::RevokeRole(held) => on("UserRevokeRole", &held.user).on([&held.role]),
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
        AuthOperation::RevokePermission(revoke) => {
            let action = on("RoleRevokePermission", &revoke.role);
            action.with(Access::On, &revoke.key, &revoke.range_end)
        }
        AuthOperation::IssueToken(issue) => on("Authenticate", &issue.user),
        AuthOperation::RevokeToken(_) => Action::new(AuditLevel::Admin, "Logout"),
        AuthOperation::RenewTokens(_) => Action::new(AuditLevel::All, "member"),
    }
}

pub(super) fn txn_action(txn: &Txn, level: AuditLevel) -> Action {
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
