//! The properties of each operation, in one table. It has no default row, so that a new operation cannot be forgotten.
//!
//! The table only classifies. Alarms, quotas, permissions and a store that follows another one each read their column, and
//! decide with their own state.

use crate::format_level::FormatLevel;

use super::auth::{Auth, AuthOperation};
use super::keyspace::{
    BeginRestore, DeleteInSteps, InKeyspace, KeyspaceChange, KeyspaceOperation, RestorePart,
};
use super::{
    Alarm, DeleteRange, LeaseRenew, LeaseRevoke, Operation, Put, RaiseLevel, Range, Replay, Txn,
};

/// The action of an [`Alarm`] that only lists the alarms.
const LIST_ALARMS: i32 = 0;

/// One row of the table. It borrows the parts of the operation that an answer depends on, so that it is cheap to make.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Properties<'a> {
    pub(crate) scope: Scope,
    /// The format level that a member must read to apply the operation.
    pub(crate) level: FormatLevel,
    pub(crate) changes: Changes<'a>,
    pub(crate) adds: Adds<'a>,
    pub(crate) needs: Needs<'a>,
}

/// What an operation concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The keyspace that executes it.
    Keyspace,
    /// The whole cluster, so that only `default` may execute it.
    Cluster,
}

/// Which data an operation may change. Alarms, members, users and the deadlines of leases do not count as data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Changes<'a> {
    Nothing,
    /// Keys, at a revision that this store chooses.
    Keys,
    /// A lease, and like [`Changes::Keys`] the keys that it has.
    Lease(&'a LeaseRevoke),
    /// The history, leases, other keyspaces, or keys at a revision that another store has chosen.
    OtherData,
}

/// What an operation may add to the data; [`cost`](crate::alarms::cost) counts its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Adds<'a> {
    Nothing,
    Key(&'a Put),
    KeysOf(&'a Txn),
    Lease,
    Part(&'a RestorePart),
}

/// The permission that an operation needs; `auth::needs` checks it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Needs<'a> {
    Nothing,
    AnyUser,
    Root,
    /// No caller has it.
    Denied,
    Range(&'a Range),
    Put(&'a Put),
    Delete(&'a DeleteRange),
    DeleteInSteps(&'a DeleteInSteps),
    Txn(&'a Txn),
    /// Any user who may write all keys of the lease.
    Lease(&'a LeaseRevoke),
}

impl Operation {
    #[rustfmt::skip] // One operation, one row: the table is read down its columns.
    pub(crate) fn properties(&self) -> Properties<'_> {
        use Scope::{Cluster, Keyspace};
        const FIRST: FormatLevel = FormatLevel::FIRST;
        const KEYSPACES: FormatLevel = FormatLevel::KEYSPACES;
        const REGIONS: FormatLevel = FormatLevel::REGIONS;
        const REPAIR: FormatLevel = FormatLevel::REPAIR;
        let (scope, level, changes, adds, needs) = match self {
            Self::Range(range)       => (Keyspace, FIRST,     Changes::Nothing,   Adds::Nothing,     Needs::Range(range)),
            Self::Put(put)           => (Keyspace, FIRST,     Changes::Keys,      Adds::Key(put),    Needs::Put(put)),
            Self::DeleteRange(it)    => (Keyspace, FIRST,     Changes::Keys,      Adds::Nothing,     Needs::Delete(it)),
            Self::DeleteInSteps(it)  => (Keyspace, KEYSPACES, Changes::Keys,      Adds::Nothing,     Needs::DeleteInSteps(it)),
            Self::Txn(txn)           => (Keyspace, FIRST,     Changes::Keys,      Adds::KeysOf(txn), Needs::Txn(txn)),
            Self::Replay(it)         => (Keyspace, FIRST,     Changes::OtherData, replay_adds(it),   replay_needs(it)),
            Self::Compact(_)         => (Keyspace, FIRST,     Changes::OtherData, Adds::Nothing,     Needs::Root),
            Self::LeaseGrant(_)      => (Keyspace, FIRST,     Changes::OtherData, Adds::Lease,       Needs::AnyUser),
            Self::LeaseRevoke(it)    => (Keyspace, FIRST,     Changes::Lease(it), Adds::Nothing,     Needs::Lease(it)),
            Self::Alarm(alarm)       => (Keyspace, FIRST,     Changes::Nothing,   Adds::Nothing,     alarm_needs(alarm)),
            Self::Auth(it)           => (Keyspace, known(it), Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::MemberUpdate(_)    => (Cluster,  FIRST,     Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::Downgrade(_)       => (Cluster,  FIRST,     Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::Placement(_)       => (Cluster,  REGIONS,   Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::AllowRepair(_)     => (Cluster,  REPAIR,    Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::RaiseLevel(it)     => (Cluster,  level(it), Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::Keyspace(it)       => (Cluster,  since(it), Changes::OtherData, keyspace_adds(it), Needs::Root),
            // Only members propose these.
            Self::DeleteStep(_)      => (Keyspace, KEYSPACES, Changes::Keys,      Adds::Nothing,     Needs::Root),
            Self::LeaseExpire(_)     => (Keyspace, FIRST,     Changes::Keys,      Adds::Nothing,     Needs::Root),
            Self::LeaseRenew(it)     => (Keyspace, form(it),  Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::Publish(_)         => (Cluster,  FIRST,     Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::ClusterVersion(_)  => (Cluster,  FIRST,     Changes::Nothing,   Adds::Nothing,     Needs::Root),
            Self::InKeyspace(it)     => return wrapper_properties(it),
        };
        Properties { scope, level, changes, adds, needs }
    }
}

fn replay_adds(replay: &Replay) -> Adds<'_> {
    replay.txn.as_ref().map_or(Adds::Nothing, Adds::KeysOf)
}

fn replay_needs(replay: &Replay) -> Needs<'_> {
    replay.txn.as_ref().map_or(Needs::Nothing, Needs::Txn)
}

fn alarm_needs(alarm: &Alarm) -> Needs<'_> {
    if alarm.action == LIST_ALARMS { Needs::AnyUser } else { Needs::Root }
}

/// Members of the first level do not know the operation that raises it.
fn level(raise: &RaiseLevel) -> FormatLevel {
    FormatLevel(raise.level.max(2))
}

fn form(renew: &LeaseRenew) -> FormatLevel {
    if renew.opens_windows { FormatLevel::REPAIR } else { FormatLevel::FIRST }
}

fn known(change: &Auth) -> FormatLevel {
    match change.operation {
        Some(AuthOperation::RevokeToken(_)) => FormatLevel::REPAIR,
        _ => FormatLevel::FIRST,
    }
}

fn since(change: &KeyspaceChange) -> FormatLevel {
    match &change.operation {
        Some(KeyspaceOperation::RestorePart(part)) if part.source_version.is_some() => {
            FormatLevel::REPAIR
        }
        Some(
            KeyspaceOperation::Create(configure)
            | KeyspaceOperation::Update(configure)
            | KeyspaceOperation::BeginRestore(BeginRestore { configure, .. }),
        ) if configure.connections_max.is_some() => FormatLevel::REPAIR,
        _ => FormatLevel::KEYSPACES,
    }
}

fn keyspace_adds(change: &KeyspaceChange) -> Adds<'_> {
    match &change.operation {
        Some(KeyspaceOperation::RestorePart(part)) => Adds::Part(part),
        _ => Adds::Nothing,
    }
}

/// A wrapper changes and adds what its operation does, but never the keys of `default`.
fn wrapper_properties(wrapper: &InKeyspace) -> Properties<'_> {
    let (changes, adds) = match wrapper.operation.as_ref().map(Operation::properties) {
        None => (Changes::Nothing, Adds::Nothing),
        Some(Properties { changes: Changes::Nothing, adds, .. }) => (Changes::Nothing, adds),
        Some(Properties { adds, .. }) => (Changes::OtherData, adds),
    };
    // It is unwrapped before it is applied, and checked with the users of its keyspace.
    let needs = Needs::Denied;
    let level = wrapper.operation.as_ref().map_or(FormatLevel::FIRST, Operation::level);
    let level = level.max(FormatLevel::KEYSPACES);
    Properties { scope: Scope::Cluster, level, changes, adds, needs }
}
