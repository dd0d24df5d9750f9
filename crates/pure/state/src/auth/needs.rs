//! Checks the permissions that an operation needs. `command/properties.rs` says which those are.
//!
//! Conditions and both branches of a transaction are checked as a whole, whether or not they will be evaluated: a caller
//! must not learn from the answer what it may not read.

use bytes::Bytes;

use super::{Access, Rights};
use crate::command::{Needs, Operation, Put, Range, Txn, TxnOperation};
use crate::lease::Leases;
use crate::outcome::Refusal;
use crate::types::{KeyRange, LeaseId};

/// Checks a command when it is applied. `leases` are those before it.
///
/// # Errors
/// The command must not be applied.
pub fn permit(rights: &Rights, leases: &Leases, operation: &Operation) -> Result<(), Refusal> {
    rights.command(operation)?;
    match operation.properties().needs {
        Needs::Nothing => Ok(()),
        Needs::AnyUser => rights.any_user(),
        Needs::Root => rights.root(),
        Needs::Denied => Err(Refusal::PermissionDenied),
        Needs::Range(range) => permit_range(rights, range),
        Needs::Put(put) => permit_put(rights, leases, put),
        Needs::Delete(delete) => permit_delete(rights, &delete.keys(), delete.prev_kv),
        Needs::DeleteInSteps(delete) => permit_delete(rights, &delete.keys(), delete.prev_kv),
        Needs::Txn(txn) => permit_txn(rights, leases, txn),
        Needs::Lease(revoke) => {
            rights.any_user()?;
            permit_lease(rights, leases, LeaseId(revoke.id), Access::Write)
        }
    }
}

/// Checks a read of keys.
///
/// # Errors
/// The caller may not read all of them.
pub fn permit_range(rights: &Rights, range: &Range) -> Result<(), Refusal> {
    rights.keys(&range.keys(), Access::Read)
}

/// Checks a transaction with all its conditions, branches and nested transactions.
///
/// # Errors
/// The caller may not do one of these things.
pub fn permit_txn(rights: &Rights, leases: &Leases, txn: &Txn) -> Result<(), Refusal> {
    for compare in &txn.compare {
        rights.keys(&compare.keys(), Access::Read)?;
    }
    for step in txn.success.iter().chain(&txn.failure) {
        match &step.operation {
            Some(TxnOperation::Range(range)) => permit_range(rights, range)?,
            Some(TxnOperation::Put(put)) => permit_put(rights, leases, put)?,
            Some(TxnOperation::DeleteRange(delete)) => {
                permit_delete(rights, &delete.keys(), delete.prev_kv)?
            }
            Some(TxnOperation::Txn(inner)) => permit_txn(rights, leases, inner)?,
            None => {}
        }
    }
    Ok(())
}

fn permit_delete(rights: &Rights, range: &KeyRange, prev_kv: bool) -> Result<(), Refusal> {
    if prev_kv {
        rights.keys(range, Access::Read)?;
    }
    rights.keys(range, Access::Write)
}

fn permit_put(rights: &Rights, leases: &Leases, put: &Put) -> Result<(), Refusal> {
    let key = KeyRange::single(put.key.clone());
    rights.keys(&key, Access::Write)?;
    // A client that can attach a key to a lease can also renew it, and so decides how long its other keys live.
    permit_lease(rights, leases, put.lease_id(), Access::Write)?;
    if put.prev_kv { rights.keys(&key, Access::Read) } else { Ok(()) }
}

/// Checks the access to all keys of a lease. One that does not exist has none.
///
/// # Errors
/// The caller has no access to one of them.
pub fn permit_lease(
    rights: &Rights,
    leases: &Leases,
    lease: LeaseId,
    access: Access,
) -> Result<(), Refusal> {
    let lease = leases.get(lease).filter(|_| !rights.are_unlimited());
    let mut keys = lease.iter().flat_map(|lease| &lease.keys);
    keys.try_for_each(|key: &Bytes| rights.keys(&KeyRange::single(key.clone()), access))
}
