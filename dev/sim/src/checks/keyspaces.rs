//! A naive catalog with a [`Model`] for each keyspace. After any entry, every member must have its keyspaces, with their
//! revisions and sizes.

use std::collections::{BTreeMap, BTreeSet};

use state::apply::Payload;
use state::command::keyspace::{Configure, KeyspaceOperation, RestorePart};
use state::command::{Operation, decode_batch};
use state::members::MembershipEntry;
use state::view::Reader;
use state::{ClusterTime, EntryId, FormatLevel, KeyspaceId, LeaseId, LogIndex, MemberId, Term};

use super::Violation;
use super::model::{Context, Model};

/// The state after all committed entries.
#[derive(Debug)]
pub struct Keyspaces {
    /// By id, with the deleted ones.
    all: Vec<Keyspace>,
    members: BTreeSet<MemberId>,
    time: ClusterTime,
    level: FormatLevel,
    /// What members must publish, by log index.
    expected: Vec<Summaries>,
}

#[derive(Debug)]
struct Keyspace {
    name: String,
    phase: Phase,
    created_by: EntryId,
    /// The entry with the last part of its restore, which cannot also finish it.
    last_part: LogIndex,
    model: Model,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Restoring { parts: u64 },
    Serving,
    Deleted,
}

/// An unfinished restore.
#[derive(Clone, Copy, Debug)]
pub struct Restore {
    pub id: KeyspaceId,
    pub parts: u64,
}

/// Of the keyspaces that serve clients.
type Summaries = BTreeMap<KeyspaceId, Summary>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Summary {
    revision: i64,
    /// `None` for `default`, whose size is that of the member's engine.
    size_bytes: Option<u64>,
    /// Whether a tenant has the alarm NOSPACE.
    is_full: bool,
}

impl Default for Keyspaces {
    fn default() -> Keyspaces {
        let (members, time, level) = Default::default();
        let mut keyspaces =
            Keyspaces { all: Vec::new(), members, time, level, expected: Vec::new() };
        keyspaces.add(
            &Configure { name: "default".into(), ..Configure::default() },
            Phase::Serving,
            EntryId::default(),
        );
        keyspaces.expect();
        keyspaces
    }
}

impl Keyspaces {
    /// The keyspaces that have ever existed.
    pub fn models(&self) -> impl Iterator<Item = (KeyspaceId, &Model)> {
        (0..).map(KeyspaceId).zip(self.all.iter().map(|keyspace| &keyspace.model))
    }

    /// # Panics
    /// If no such keyspace has ever existed.
    pub fn model(&self, id: KeyspaceId) -> &Model {
        &self.all[id.0 as usize].model
    }

    pub fn created_by(&self, id: KeyspaceId) -> Option<EntryId> {
        self.all.get(id.0 as usize).map(|keyspace| keyspace.created_by)
    }

    pub fn serving(&self) -> impl Iterator<Item = (KeyspaceId, &Model)> {
        self.models().filter(|(id, _)| self.all[id.0 as usize].phase == Phase::Serving)
    }

    /// The keyspace that serves clients by this name.
    pub fn id_of(&self, name: &str) -> Option<KeyspaceId> {
        self.serving().map(|(id, _)| id).find(|id| self.all[id.0 as usize].name == name)
    }

    pub fn restore_of(&self, name: &str) -> Option<Restore> {
        (0..).map(KeyspaceId).zip(&self.all).find_map(|(id, keyspace)| match keyspace.phase {
            Phase::Restoring { parts } if keyspace.name == name => Some(Restore { id, parts }),
            _ => None,
        })
    }

    /// The leases that have expired since the last call.
    pub fn take_expired(&mut self) -> Vec<(KeyspaceId, LeaseId)> {
        let all = (0..).map(KeyspaceId).zip(&mut self.all);
        all.flat_map(|(id, it)| it.model.take_expired().into_iter().map(move |lease| (id, lease)))
            .collect()
    }

    /// Checks what a member has published, through the reader of its `default`.
    ///
    /// # Errors
    /// It differs from the model at the same entry.
    pub fn check(&self, reader: &Reader) -> Result<(), Violation> {
        let published = reader.published();
        let tenants = published.tables.catalog.tenants().filter(|tenant| !tenant.is_restoring);
        let summary = |id: KeyspaceId| {
            let reader = reader.keyspace(id)?;
            let size_bytes = (!id.is_default()).then(|| reader.published().size.total_bytes);
            let is_full = !id.is_default() && reader.published().tables.is_out_of_space();
            Some((id, Summary { revision: reader.revision().0, size_bytes, is_full }))
        };
        let ids = tenants.map(|tenant| tenant.keyspace_id()).chain([KeyspaceId::DEFAULT]);
        let found: Summaries = ids.filter_map(summary).collect();
        let at = usize::try_from(published.applied.0).expect("simulated logs are short");
        match self.expected.get(at) {
            Some(expected) if *expected == found => Ok(()),
            expected => Err(format!("entry {at} has led to {found:?} instead of {expected:?}")),
        }
    }

    /// Applies the next committed entry, which is of this term.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn apply(&mut self, term: u64, payload: &Payload) -> Result<(), Violation> {
        match payload {
            Payload::Empty | Payload::Note(_) => {}
            Payload::Membership { context, .. } => {
                let entry = MembershipEntry::read(context.clone()).map_err(|e| e.to_string())?;
                match entry.is_removed {
                    true => self.members.remove(&MemberId(entry.id)),
                    false => self.members.insert(MemberId(entry.id)),
                };
                if let Some(recovery) = entry.recovery {
                    if recovery.has_repair_level() {
                        self.level = self.level.max(FormatLevel::REPAIR);
                    }
                    self.members.retain(|id| recovery.survivors.contains_key(&id.0));
                    let serving = self.all.iter_mut().filter(|it| it.phase == Phase::Serving);
                    serving.for_each(|it| it.model.recover(&recovery, self.time));
                }
            }
            Payload::Batch(batch) => {
                let (time, commands) = decode_batch(batch.clone()).map_err(|e| e.to_string())?;
                if time < self.time {
                    return Err(format!("{time} follows {}", self.time));
                }
                self.time = time;
                let index = LogIndex(self.expected.len() as u64);
                for command in commands {
                    let sender = self.members.iter().find(|id| command.request_id().is_of(**id));
                    let sender = sender.copied().unwrap_or(MemberId(0));
                    let operation = command.operation.expect("decoding has checked it");
                    self.operation(Context { index, term, time, sender }, operation);
                }
            }
        }
        self.expect();
        Ok(())
    }

    fn expect(&mut self) {
        let summary = |(id, model): (KeyspaceId, &Model)| {
            let size_bytes = (!id.is_default()).then(|| model.size_bytes());
            (
                id,
                Summary {
                    revision: model.revision(),
                    size_bytes,
                    is_full: model.alarm().is_some(),
                },
            )
        };
        let summaries = self.serving().map(summary).collect();
        self.expected.push(summaries);
    }

    fn operation(&mut self, context: Context, operation: Operation) {
        let (id, operation) = match operation {
            Operation::Keyspace(change) => {
                return self.manage(context, &change.operation.expect("decoding has checked it"));
            }
            Operation::InKeyspace(wrapped) => {
                (wrapped.keyspace, wrapped.operation.expect("decoding has checked it"))
            }
            Operation::RaiseLevel(raise) => {
                self.level = self.level.max(FormatLevel(raise.level));
                return;
            }
            operation => (0, operation),
        };
        if let Some(keyspace) = self.in_phase(id, Phase::Serving) {
            keyspace.model.apply(context, &operation);
        }
    }

    /// The operator of the simulator always allows a restore to replace a keyspace.
    fn manage(&mut self, context: Context, operation: &KeyspaceOperation) {
        let entry = EntryId { index: context.index, term: Term(context.term) };
        match operation {
            KeyspaceOperation::Create(configure) => {
                let name = &configure.name;
                if self.id_of(name).is_none() && self.restore_of(name).is_none() {
                    self.add(configure, Phase::Serving, entry);
                }
            }
            KeyspaceOperation::Update(configure) => {
                if let Some(id) = self.id_of(&configure.name) {
                    let model = &mut self.all[id.0 as usize].model;
                    if self.level >= FormatLevel::REPAIR {
                        model.clear_alarm_for(configure.quota_bytes);
                    }
                    model.set_quota(configure.quota_bytes);
                }
            }
            KeyspaceOperation::Delete(name) => self.delete(name, |_| true),
            KeyspaceOperation::CancelRestore(name) => self.delete(name, |it| it != Phase::Serving),
            KeyspaceOperation::BeginRestore(begin) => {
                self.delete(&begin.configure.name, |phase| phase != Phase::Serving);
                self.add(&begin.configure, Phase::Restoring { parts: 0 }, entry);
            }
            KeyspaceOperation::RestorePart(part) => {
                let RestorePart { keyspace, number: parts, .. } = *part;
                if let Some(keyspace) = self.in_phase(keyspace, Phase::Restoring { parts }) {
                    keyspace.model.restore(context, part);
                    keyspace.phase = Phase::Restoring { parts: parts + 1 };
                    keyspace.last_part = context.index;
                }
            }
            KeyspaceOperation::FinishRestore(finish) => {
                let complete = Phase::Restoring { parts: finish.parts };
                let restored = self.in_phase(finish.keyspace, complete);
                let Some(restored) = restored.filter(|it| it.last_part < context.index) else {
                    return;
                };
                restored.model.renew_all(context.time);
                let name = restored.name.clone();
                self.delete(&name, |phase| phase == Phase::Serving);
                self.all[finish.keyspace as usize].phase = Phase::Serving;
            }
        }
    }

    fn in_phase(&mut self, id: u32, phase: Phase) -> Option<&mut Keyspace> {
        self.all.get_mut(id as usize).filter(|keyspace| keyspace.phase == phase)
    }

    fn add(&mut self, configure: &Configure, phase: Phase, created_by: EntryId) {
        let mut model = Model::default();
        model.set_quota(configure.quota_bytes);
        self.all.push(Keyspace {
            name: configure.name.clone(),
            phase,
            created_by,
            last_part: LogIndex(0),
            model,
        });
    }

    fn delete(&mut self, name: &str, is_meant: impl Fn(Phase) -> bool) {
        for keyspace in self.all.iter_mut().filter(|it| it.name == name && is_meant(it.phase)) {
            keyspace.phase = Phase::Deleted;
        }
    }
}

#[test]
fn a_write_to_the_wrong_keyspace_and_a_wrong_size_are_found() {
    use prost::Message as _;
    use state::apply::CommittedEntry;
    use state::command::{Command, Put, begin_batch, push_command};
    use state::engine::memory::MemoryEngine;
    use state::{RequestId, State};

    let payload = |id, value: &'static str| {
        let create =
            KeyspaceOperation::Create(Configure { name: "a".into(), ..Default::default() });
        let put = Operation::Put(Put { key: "k".into(), value: value.into(), ..Put::default() });
        let mut batch = begin_batch(ClusterTime(1));
        for operation in [create.into(), put.in_keyspace(KeyspaceId(id))] {
            push_command(&mut batch, &Command::new(RequestId(1), operation).encode_to_vec());
        }
        Payload::Batch(batch.freeze())
    };
    let mut keyspaces = Keyspaces::default();
    assert_eq!(keyspaces.apply(1, &payload(1, "v")), Ok(()));
    let check = |payload| {
        let quota = state::alarms::Quota(None);
        let mut state = State::open(Box::new(MemoryEngine::new()), quota).expect("it is empty");
        let entry = CommittedEntry { index: LogIndex(1), term: Term(1), payload };
        state.apply_entry(entry).expect("the memory engine does not fail");
        state.publish();
        keyspaces.check(state.reader())
    };
    assert_eq!(check(payload(1, "v")), Ok(()));
    check(payload(0, "v")).expect_err("the wrong keyspace");
    check(payload(1, "longer")).expect_err("another size");
}
