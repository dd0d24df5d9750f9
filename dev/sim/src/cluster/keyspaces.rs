//! The operator of the keyspaces. It finalizes the upgrade that they need, creates them, makes space in a full one, and deletes and
//! restores one again and again.
//!
//! It decides by the committed state, and does not wait for replies. So its commands may be lost, repeated or late.

use state::command::keyspace::{
    BeginRestore, Configure, FinishRestore, KeyspaceOperation, RestorePart, RestoredChange,
};
use state::command::{Alarm, Compact, LeaseGrant, Operation};
use state::mvcc::record::{PutFields, Record};
use state::outcome::AlarmType;
use state::{FormatLevel, KeyspaceId, LeaseId, MemberId, Revision};

use super::report::Rare;
use super::{Cluster, Event};
use crate::checks::hashes::Hashes;
use crate::checks::keyspaces::Restore;
use crate::checks::leases::LeasePromises;
use crate::checks::{Violation, history, isolation};

pub(super) const NAMES: [&str; 4] = ["default", PLAIN, LIMITED, TEMPORARY];
const PLAIN: &str = "plain";
/// It has a quota.
const LIMITED: &str = "limited";
/// It is deleted, and created or restored again.
const TEMPORARY: &str = "temporary";

/// The longest pause of the operator, in milliseconds.
const PAUSE_MS_MAX: u64 = 200;
/// The operator removes the temporary keyspace once in so many turns.
const TURNS_PER_REMOVAL: u8 = 25;
const RESTORE_PARTS: u64 = 3;
/// The lease of a restored keyspace. Clients use positive ids.
const RESTORED_LEASE: LeaseId = LeaseId(-1);

impl Cluster {
    pub(super) fn operate_keyspaces(&mut self) -> Result<(), Violation> {
        let delay = self.delay(PAUSE_MS_MAX).max(1);
        self.after(delay, Event::Keyspaces);
        let Some(member) = self.rng.choice(self.serving()) else { return Ok(()) };
        let running = self.members[&member].running.as_ref().expect("it serves");
        if running.applier.state().tables().format_level < FormatLevel::KEYSPACES {
            return self.continue_upgrade(member);
        }
        let missing = [PLAIN, LIMITED].into_iter();
        let missing = missing.filter(|name| self.committed.keyspaces().id_of(name).is_none());
        let mut operations: Vec<Operation> =
            missing.map(|name| KeyspaceOperation::Create(self.configure(name)).into()).collect();
        operations.extend(self.make_space());
        operations.extend(self.change_temporary().map(Operation::from));
        self.propose_all(member, operations)
    }

    fn propose_all(&mut self, id: MemberId, operations: Vec<Operation>) -> Result<(), Violation> {
        for operation in operations {
            if self.members[&id].running.is_some() {
                self.propose(id, operation, None)?;
            }
        }
        Ok(())
    }

    /// Whether all keyspaces exist, and no restore is under way.
    pub(super) fn has_all_keyspaces(&self) -> bool {
        let keyspaces = self.committed.keyspaces();
        NAMES.iter().all(|name| keyspaces.id_of(name).is_some())
            && keyspaces.restore_of(TEMPORARY).is_none()
    }

    fn configure(&self, name: &str) -> Configure {
        let quota_bytes = (name == LIMITED).then_some(self.settings.quota_bytes);
        Configure { name: name.to_owned(), quota_bytes, ..Configure::default() }
    }

    /// Clears the alarm of a full keyspace, after a compaction or with a higher quota.
    fn make_space(&mut self) -> Vec<Operation> {
        let keyspaces = self.committed.keyspaces();
        let Some(id) = keyspaces.id_of(LIMITED) else { return Vec::new() };
        let model = keyspaces.model(id);
        let Some(member) = model.alarm().filter(|_| self.rng.bool()) else { return Vec::new() };
        self.report.rare.add(Rare::KeyspaceFull);
        let remedy = if self.settings.compacts && self.rng.u8(..4) > 0 {
            Operation::Compact(Compact { revision: model.revision() }).in_keyspace(id)
        } else {
            let quota_bytes = Some(model.size_bytes() + self.rng.u64(300..1_500));
            KeyspaceOperation::Update(Configure { quota_bytes, ..self.configure(LIMITED) }).into()
        };
        let alarm = AlarmType::NO_SPACE.number();
        let clear = Alarm { action: 2, member: member.0, alarm, is_member_full: false };
        vec![remedy, Operation::Alarm(clear).in_keyspace(id)]
    }

    fn change_temporary(&mut self) -> Option<KeyspaceOperation> {
        let keyspaces = self.committed.keyspaces();
        let removes = !self.is_healed && self.rng.u8(..TURNS_PER_REMOVAL) == 0;
        let (name, configure) = (TEMPORARY.to_owned(), self.configure(TEMPORARY));
        Some(match (keyspaces.restore_of(TEMPORARY), keyspaces.id_of(TEMPORARY)) {
            (Some(_), _) if removes => KeyspaceOperation::CancelRestore(name),
            (Some(Restore { id, parts: RESTORE_PARTS }), _) => {
                self.report.rare.add(Rare::KeyspaceRestored);
                let finish = FinishRestore {
                    keyspace: id.0,
                    parts: RESTORE_PARTS,
                    ..FinishRestore::default()
                };
                KeyspaceOperation::FinishRestore(finish)
            }
            (Some(restore), _) => KeyspaceOperation::RestorePart(next_part(restore)),
            (None, Some(_)) if !removes => return None,
            (None, _) if self.rng.u8(..3) == 0 => {
                KeyspaceOperation::BeginRestore(BeginRestore { configure, replaces: true })
            }
            (None, Some(_)) => KeyspaceOperation::Delete(name),
            (None, None) => KeyspaceOperation::Create(configure),
        })
    }
}

/// Each part has one key. The first one also has a lease and a compaction.
fn next_part(Restore { id, parts: number }: Restore) -> RestorePart {
    let (is_first, revision) = (number == 0, Revision(2 + 2 * number.cast_signed()));
    let lease = if is_first { RESTORED_LEASE } else { LeaseId::NONE };
    let fields = PutFields { create_revision: revision, mod_revision: revision, version: 1, lease };
    let (key, value) = (format!("key-{number}"), isolation::value(id, format!("part {number}")));
    let record = Record::put(0, key.as_bytes(), fields, &value).into_bytes();
    let grant = LeaseGrant { id: lease.0, ttl_s: 2, ttl_min_s: 0 };
    RestorePart {
        keyspace: id.0,
        number,
        compacted: is_first.then_some(3),
        leases: is_first.then_some(grant).into_iter().collect(),
        changes: vec![RestoredChange { main: revision.0, sub: 0, is_deletion: false, record }],
        ..RestorePart::default()
    }
}

/// What clients have done in one keyspace, for its checkers.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) operations: Vec<history::Operation>,
    pub(super) hashes: Hashes,
    pub(super) leases: LeasePromises,
    pub(super) last_lease: i64,
}

impl Cluster {
    pub(super) fn observed(&mut self, id: KeyspaceId) -> &mut Observed {
        self.observed.entry(id).or_default()
    }

    /// The keyspace that a running member knows by this name.
    pub(super) fn resolve(&self, member: MemberId, name: &str) -> Option<KeyspaceId> {
        self.members[&member].running.as_ref()?.applier.state().tables().catalog.id_of(name)
    }

    /// One of the keyspaces that a running member knows.
    pub(super) fn choose_keyspace(&mut self, member: MemberId) -> KeyspaceId {
        let name = NAMES[self.rng.usize(..NAMES.len())];
        self.resolve(member, name).unwrap_or(KeyspaceId::DEFAULT)
    }
}
