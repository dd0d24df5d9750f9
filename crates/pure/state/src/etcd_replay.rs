//! Applies the requests in etcd's log by the rules of the etcd that wrote it.
//!
//! The log also has the requests that etcd rejected, and does not mark them. MetaStore's own checks would reject more: those that
//! etcd makes before it logs a request, and those that it has added since.
//!
//! etcd's files name its minor version, but patch releases have added checks too. So a request is checked as by the first release of
//! that version, and as by the newest etcd. If only one accepts it, a client may have been told that it succeeded, so it is applied
//! and [reported](EtcdReplay::uncertain). `docs/design/migration.md` lists the differences.

use std::fmt;

use crate::alarms;
use crate::auth::{Access, Rights, needs};
use crate::command::auth::{Auth, AuthOperation, GrantPermission};
use crate::command::{Operation, Principal, Txn, TxnOperation, User};
use crate::engine::EngineError;
use crate::outcome::AlarmType;
use crate::state::State;
use crate::types::{EntryId, KeyRange, LeaseId, LogIndex, Term};

#[cfg(test)]
mod tests;

/// A minor version of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EtcdVersion {
    V3_4 = 4,
    V3_5,
    V3_6,
    V3_7,
}

impl EtcdVersion {
    /// Reads the version of a cluster, such as `3.5.0`, as the nearest known one. A cluster has 3.0.0 until all members have started.
    pub fn parse(text: &[u8]) -> Option<EtcdVersion> {
        let minor = str::from_utf8(text).ok()?.strip_prefix("3.")?.split('.').next()?;
        Some(match minor.parse::<u32>().ok()? {
            0..=4 => EtcdVersion::V3_4,
            5 => EtcdVersion::V3_5,
            6 => EtcdVersion::V3_6,
            _ => EtcdVersion::V3_7,
        })
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "3.{}", *self as u8)
    }
}

/// A request in etcd's log that may change data.
#[derive(Clone, Debug, PartialEq)]
pub struct EtcdRequest {
    pub entry: EntryId,
    pub user: Option<User>,
    pub operation: Operation,
}

/// What etcd remembers between the requests of its log.
pub struct EtcdReplay {
    version: EtcdVersion,
    /// Before 3.6, the last alarm that was raised or cleared replaces all others until etcd restarts.
    last_alarm: Option<AlarmChange>,
    /// The entries that were applied, although some patch releases reject them.
    pub uncertain: Vec<LogIndex>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AlarmChange {
    Raised(AlarmType),
    Cleared,
}

const BLOCKING_ALARMS: [AlarmType; 2] = [AlarmType::NO_SPACE, AlarmType::CORRUPT];

impl EtcdReplay {
    pub fn new(version: EtcdVersion) -> EtcdReplay {
        EtcdReplay { version, last_alarm: None, uncertain: Vec::new() }
    }

    /// Applies a request, unless etcd has rejected it. `later` is the rest of the log.
    ///
    /// # Errors
    /// The engine failed.
    pub fn apply(
        &mut self,
        state: &mut State,
        request: &EtcdRequest,
        later: &[EtcdRequest],
    ) -> Result<(), EngineError> {
        let (principal, operation) = (Principal::Client(request.user.clone()), &request.operation);
        let rights = state.tables().auth.rights(&principal);
        let first = self.first_accepts(state, &rights, operation);
        let newest = self.passes_alarms(state, operation, alarms::cost(operation) > 0)
            && newest_permits(state, &rights, operation);
        let is_uncertain = first != newest;
        let is_accepted = if is_uncertain { !is_refuted(state, operation, later) } else { first };
        if !is_accepted {
            return Ok(());
        }
        let active = |state: &State| BLOCKING_ALARMS.map(|it| state.tables().alarms.is_active(it));
        let before = active(state);
        if execute(state, request.entry.term, operation)? && is_uncertain {
            self.uncertain.push(request.entry.index);
        }
        for ((alarm, was), is) in BLOCKING_ALARMS.into_iter().zip(before).zip(active(state)) {
            if was != is && self.version < EtcdVersion::V3_6 {
                self.last_alarm =
                    Some(if is { AlarmChange::Raised(alarm) } else { AlarmChange::Cleared });
            }
        }
        Ok(())
    }

    /// Whether the first release of the version accepts the request.
    fn first_accepts(&self, state: &State, rights: &Rights, operation: &Operation) -> bool {
        let adds_data = match operation {
            Operation::Txn(txn) => steps(txn).any(|step| matches!(step, TxnOperation::Put(_))),
            other => alarms::cost(other) > 0,
        };
        let is_permitted = match operation {
            // The alarm has replaced the permission checks as well.
            _ if matches!(self.last_alarm, Some(AlarmChange::Raised(_))) => true,
            Operation::Txn(txn) if self.version < EtcdVersion::V3_7 => {
                permits_outer_keys(rights, txn)
            }
            Operation::LeaseRevoke(revoke) if self.version < EtcdVersion::V3_6 => {
                permits_lease(state, rights, revoke.id)
            }
            Operation::Auth(_) if self.version < EtcdVersion::V3_6 => rights.root().is_ok(),
            other => newest_permits(state, rights, other),
        };
        is_permitted && self.passes_alarms(state, operation, adds_data)
    }

    fn passes_alarms(&self, state: &State, operation: &Operation, adds_data: bool) -> bool {
        let is_enforced = |alarm| match self.last_alarm {
            Some(change) => change == AlarmChange::Raised(alarm),
            None => state.tables().alarms.is_active(alarm),
        };
        let is_corrupt = alarms::changes_data(operation) && is_enforced(AlarmType::CORRUPT);
        let is_full = adds_data && is_enforced(AlarmType::NO_SPACE);
        !is_corrupt && !is_full
    }
}

fn newest_permits(state: &State, rights: &Rights, operation: &Operation) -> bool {
    let permission = grant_of(operation).and_then(|grant| grant.permission.as_ref());
    match operation {
        // If etcd checks these at all, it does so before it logs them.
        Operation::Compact(_) | Operation::Alarm(_) | Operation::LeaseGrant(_) => true,
        Operation::LeaseRevoke(revoke) => {
            rights.root().is_ok() || permits_lease(state, rights, revoke.id)
        }
        _ if permission.is_some_and(|permission| !permission.has_valid_range()) => false,
        other => needs::permit(rights, state.leases(), other).is_ok(),
    }
}

fn permits_lease(state: &State, rights: &Rights, id: i64) -> bool {
    needs::permit_lease(rights, state.leases(), LeaseId(id), Access::Write).is_ok()
}

/// Checks neither nested transactions, nor the lease and the previous value of a put.
fn permits_outer_keys(rights: &Rights, txn: &Txn) -> bool {
    let may = |access, keys: KeyRange| rights.keys(&keys, access).is_ok();
    txn.compare.iter().all(|compare| may(Access::Read, compare.keys()))
        && steps(txn).all(|step| match step {
            TxnOperation::Range(range) => may(Access::Read, range.keys()),
            TxnOperation::Put(put) => may(Access::Write, KeyRange::single(put.key.clone())),
            TxnOperation::DeleteRange(delete) => {
                may(Access::Write, delete.keys())
                    && (!delete.prev_kv || may(Access::Read, delete.keys()))
            }
            TxnOperation::Txn(_) => true,
        })
}

fn steps(txn: &Txn) -> impl Iterator<Item = &TxnOperation> {
    txn.success.iter().chain(&txn.failure).filter_map(|step| step.operation.as_ref())
}

/// Whether this is a change of users or roles after which clients went on at the old revision of the auth store. Applying it would
/// reject all their writes.
fn is_refuted(state: &State, operation: &Operation, later: &[EtcdRequest]) -> bool {
    let is_auth = |operation: &Operation| matches!(operation, Operation::Auth(_));
    if !is_auth(operation) {
        return false;
    }
    let until_next = later.split_inclusive(|request| is_auth(&request.operation)).next();
    let users = until_next.into_iter().flatten().filter_map(|request| request.user.as_ref());
    let seen = users.map(|user| user.auth_revision).max();
    seen.is_some_and(|seen| seen <= state.tables().auth.revision)
}

/// Returns whether it has succeeded. It can still fail in ways that all versions share, such as for a missing lease.
fn execute(state: &mut State, term: Term, operation: &Operation) -> Result<bool, EngineError> {
    let (default, _, mut steps) = state.parts();
    default.entry = EntryId { index: LogIndex(default.entry.index.0 + 1), term };
    let result = match grant_of(operation) {
        Some(grant) => default.apply_unchecked_grant(grant.clone()),
        None => default.apply_operation(term, operation.clone(), &mut steps)?,
    };
    // Nobody gets the reply.
    default.take_unread();
    state.commit_entry()?;
    Ok(result.is_ok())
}

fn grant_of(operation: &Operation) -> Option<&GrantPermission> {
    match operation {
        Operation::Auth(Auth { operation: Some(AuthOperation::GrantPermission(grant)) }) => {
            Some(grant)
        }
        _ => None,
    }
}
