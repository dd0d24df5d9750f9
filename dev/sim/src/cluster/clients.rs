//! Clients that read and write through any member, one request at a time, and write down what they learn.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use replication::messages::{ConsensusInput, QueryReply, ReadRound};
use state::apply::CommandReply;
use state::command::keyspace::DeleteInSteps;
use state::command::{
    Command, Compact, Compare, DeleteRange, Operation, Put, Range, Replay, Txn, TxnOp, TxnOperation,
};
use state::mvcc::range::range;
use state::outcome::{DeleteOutcome, Outcome as Reply, Refusal};
use state::{KeyspaceId, LogIndex, MemberId, RequestId};

use super::report::Rare;
use super::{Cluster, Event, Run, Waiting};
use crate::checks::history::{Action, Operation as Recorded, Outcome};
use crate::checks::model::KeyValue;
use crate::checks::{Violation, isolation};

/// How long a client waits for an answer, in milliseconds.
const PATIENCE_MS: u64 = 3_000;
/// Revisions that a compaction leaves.
const KEPT_REVISIONS: i64 = 20;

/// The last revision in an answer, and the run of the member that has sent it.
#[derive(Clone, Copy, Debug)]
struct SeenRevision {
    run: Run,
    revision: i64,
}

#[derive(Debug, Default)]
pub(super) struct Client {
    /// The member that it talks to.
    member: Option<MemberId>,
    /// The keyspace that it uses. `seen` and `newest` are about that one.
    keyspace: KeyspaceId,
    pending: Option<Pending>,
    /// The revision of the last change of each key, as it was last seen.
    seen: BTreeMap<Bytes, i64>,
    newest: Option<SeenRevision>,
}

#[derive(Debug)]
struct Pending {
    called_ms: u64,
    action: Action,
    read: Option<ReadState>,
}

/// Where a read is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadState {
    Asked(MemberId, ReadRound),
    /// It may read once this entry is applied.
    Confirmed(MemberId, LogIndex),
}

impl Client {
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_none()
    }
}

impl Cluster {
    /// A client begins its next request, or gives up the last one.
    pub(super) fn client(&mut self, at: usize) -> Result<(), Violation> {
        let think_ms = self.delay(self.settings.think_ms).max(1);
        if let Some(pending) = &self.clients[at].pending {
            if self.now_ms < pending.called_ms + PATIENCE_MS {
                self.after(think_ms, Event::Client(at));
                return Ok(());
            }
            self.finish(at, Outcome::Unknown);
        }
        if self.now_ms > self.clients_end_ms {
            return Ok(());
        }
        self.after(think_ms, Event::Client(at));
        let running = self.serving();
        if running.is_empty() {
            return Ok(());
        }
        let home = self.clients[at].member.filter(|member| running.contains(member));
        let stays = self.rng.u8(..10) > 0;
        let any = running[self.rng.usize(..running.len())];
        let member = home.filter(|_| stays).unwrap_or(any);
        self.clients[at].member = Some(member);
        if self.rng.u8(..5) == 0 {
            self.change_keyspace(at, member);
        }
        let keyspace = self.clients[at].keyspace;
        if self.settings.compacts && self.rng.u8(..30) == 0 {
            let kept = if self.rng.bool() { KEPT_REVISIONS } else { self.rng.i64(..3) };
            let revision = self.committed.keyspaces().model(keyspace).revision() - kept;
            let compact = Operation::Compact(Compact { revision });
            return self.propose(member, compact.in_keyspace(keyspace), None);
        }
        let action = self.choose_action(at);
        let called_ms = self.now_ms;
        self.clients[at].pending = Some(Pending { called_ms, action: action.clone(), read: None });
        match action {
            Action::Read { is_serializable: true } => {
                self.read(at, member);
                Ok(())
            }
            Action::Read { .. } => self.begin_read(at, member),
            write => {
                let operation = self.choose_operation(keyspace, &write).in_keyspace(keyspace);
                self.propose(member, operation, Some(Waiting::Client(at)))
            }
        }
    }

    fn change_keyspace(&mut self, at: usize, member: MemberId) {
        let keyspace = self.choose_keyspace(member);
        if keyspace != self.clients[at].keyspace {
            self.clients[at] = Client { member: Some(member), keyspace, ..Client::default() };
        }
    }

    /// One of the ways to do a write.
    fn choose_operation(&mut self, keyspace: KeyspaceId, write: &Action) -> Operation {
        let model = self.committed.keyspaces().model(keyspace);
        let in_steps = self.settings.deletes_in_steps && !keyspace.is_default();
        match write {
            Action::Put { key, value } if self.settings.compacts && self.rng.u8(..4) == 0 => {
                // The put has an effect only if that revision can still be read.
                read_and_put(self.rng.i64(model.compacted().max(1)..=model.revision()), key, value)
            }
            Action::Put { key, value } if self.rng.u8(..20) == 0 => {
                // The put has an effect only if it gets this revision.
                let txn = Some(only_put(key, value));
                Operation::Replay(Replay { revision: model.revision() + 1, txn })
            }
            Action::Delete { key } if in_steps && self.rng.bool() => {
                // All later keys as well, with those of leases.
                let (key, range_end) = (key.clone(), vec![0].into());
                let keys_per_step = self.rng.u32(1..=2);
                Operation::DeleteInSteps(DeleteInSteps {
                    key,
                    range_end,
                    keys_per_step,
                    prev_kv: false,
                })
            }
            Action::Delete { key } if self.settings.deletes_ranges && self.rng.bool() => {
                // The same in one entry.
                let prev_kv = self.rng.bool();
                let range_end = vec![0].into();
                Operation::DeleteRange(DeleteRange { key: key.clone(), range_end, prev_kv })
            }
            write => operation(write),
        }
    }

    fn choose_action(&mut self, at: usize) -> Action {
        let number = self.next_number();
        let key = Bytes::from(format!("key-{}", self.rng.u64(..self.settings.keys)));
        let value = isolation::value(self.clients[at].keyspace, number);
        match self.rng.u8(..20) {
            0..=7 => Action::Put { key, value },
            8 | 9 => Action::Delete { key },
            10..=13 => {
                let mod_revision = self.clients[at].seen.get(&key).copied().unwrap_or(0);
                Action::CompareAndPut { key, mod_revision, value }
            }
            14 | 15 => Action::Read { is_serializable: true },
            _ => Action::Read { is_serializable: false },
        }
    }

    /// Sends a command to a member.
    pub(super) fn propose(
        &mut self,
        id: MemberId,
        operation: Operation,
        waiting: Option<Waiting>,
    ) -> Result<(), Violation> {
        let running = self.member(id).running.as_mut().expect("the client has chosen it");
        let request = running.next_request();
        let keyspace = match &operation {
            Operation::InKeyspace(wrapped) => KeyspaceId(wrapped.keyspace),
            _ => KeyspaceId::DEFAULT,
        };
        running.outputs.requests.insert(request, keyspace);
        let command = Bytes::from(Command::new(request, operation).encode_to_vec());
        if let Some(waiting) = waiting {
            self.requests.insert((id, request), waiting);
        }
        self.consensus(id, ConsensusInput::Propose { request, command })
    }

    fn begin_read(&mut self, at: usize, member: MemberId) -> Result<(), Violation> {
        let running = self.members[&member].running.as_ref().expect("the client has chosen it");
        if running.status.sole_member {
            self.read(at, member);
            return Ok(());
        }
        let round = ReadRound(self.next_number());
        if let Some(pending) = &mut self.clients[at].pending {
            pending.read = Some(ReadState::Asked(member, round));
        }
        self.consensus(member, ConsensusInput::ReadIndex(round))
    }

    pub(super) fn read_confirmed(&mut self, member: MemberId, round: ReadRound, index: LogIndex) {
        let asked = Some(ReadState::Asked(member, round));
        let pending = self.clients.iter_mut().filter_map(|client| client.pending.as_mut());
        for pending in pending.filter(|pending| pending.read == asked) {
            pending.read = Some(ReadState::Confirmed(member, index));
        }
        self.release_reads(member);
    }

    /// The round was lost: the read begins another one, as long as its client waits.
    pub(super) fn read_lost(&mut self, member: MemberId, round: ReadRound) {
        let asked = Some(ReadState::Asked(member, round));
        let next = ReadRound(self.next_number());
        let mut is_asked = false;
        for pending in self.clients.iter_mut().filter_map(|client| client.pending.as_mut()) {
            if pending.read == asked {
                pending.read = Some(ReadState::Asked(member, next));
                is_asked = true;
            }
        }
        let running = self.members.get_mut(&member).and_then(|member| member.running.as_mut());
        if let Some(running) = running.filter(|_| is_asked) {
            self.report.rare.add(Rare::ReadRepeated);
            running.consensus_inbox.push_back(ConsensusInput::ReadIndex(next));
        }
    }

    /// Serves the reads of a member that have waited for what it has applied now.
    pub(super) fn release_reads(&mut self, member: MemberId) {
        let Some(running) = &self.members[&member].running else { return };
        let applied = running.applier.state().applied();
        for at in 0..self.clients.len() {
            let read = self.clients[at].pending.as_ref().and_then(|pending| pending.read);
            let may_read = |read| matches!(read, ReadState::Confirmed(of, index) if of == member && index <= applied);
            if read.is_some_and(may_read) {
                self.read(at, member);
            }
        }
    }

    fn read(&mut self, at: usize, member: MemberId) {
        if self.is_paused(member) {
            return self.finish(at, Outcome::Unknown);
        }
        let keyspace = self.clients[at].keyspace;
        let running = self.member(member).running.as_mut().expect("it runs");
        let is_serving = running.applier.state().keyspace(keyspace).is_some();
        let Some(reader) = running.outputs.reader(keyspace).filter(|_| is_serving) else {
            return self.finish(at, Outcome::Refused);
        };
        let all = Range { key: vec![0].into(), range_end: vec![0].into(), ..Range::default() };
        let found = match range(&reader, &all) {
            Err(_) if reader.is_unloaded() => return self.finish(at, Outcome::Unknown),
            found => found.expect("the newest state"),
        };
        let keys: Vec<_> = found.kvs.iter().map(read_key).collect();
        if let Err(what) = isolation::check(keyspace, keys.iter().map(|(_, value, _)| value)) {
            self.broken.get_or_insert(what);
        }
        let seen = keys.iter().map(|(key, _, revision)| (key.clone(), *revision)).collect();
        self.clients[at].seen = seen;
        self.finish(at, Outcome::Read { revision: found.revision.0, keys });
    }

    /// A command was applied at the member that a client has asked.
    pub(super) fn replied(&mut self, member: MemberId, mut reply: CommandReply) {
        let Some(waiting) = self.requests.remove(&(member, reply.request)) else { return };
        match reply.read_values() {
            // No client looks at the ranges, which a snapshot has made unreadable.
            Ok(()) | Err(state::engine::EngineError::Unloaded) => {}
            Err(error) => panic!("the view of a reply lacks its values: {error}"),
        }
        match waiting {
            Waiting::Client(at) => {
                let outcome = match reply.result {
                    Ok(Reply::Put(put)) => {
                        Outcome::Written { revision: put.revision.0, has_changed: true }
                    }
                    Ok(Reply::DeleteRange(deleted)) => self.deleted(at, &deleted),
                    Ok(Reply::Txn(txn)) => {
                        Outcome::Written { revision: txn.revision.0, has_changed: txn.succeeded }
                    }
                    Err(Refusal::Deleting) => {
                        self.report.rare.add(Rare::RefusedWhileDeleting);
                        Outcome::Refused
                    }
                    _ => Outcome::Refused,
                };
                self.finish(at, outcome);
            }
            Waiting::Probe => drop(self.unprobed.remove(&member)),
            Waiting::Lease(request) if reply.result.is_ok() => self.lease_confirmed(request),
            Waiting::Lease(_) | Waiting::Admin => {}
        }
    }

    /// Compares a deletion with the model. The history knows single keys, so it gets the first one that was deleted.
    fn deleted(&mut self, at: usize, outcome: &DeleteOutcome) -> Outcome {
        let (revision, has_changed) = (outcome.revision.0, outcome.deleted > 0);
        let client = &mut self.clients[at];
        if let Some(Pending { action: Action::Delete { key }, .. }) = &mut client.pending
            && has_changed
        {
            let changes = self.committed.keyspaces().model(client.keyspace).changes().iter();
            let changes: Vec<_> = changes.filter(|change| change.revision == revision).collect();
            let is_meant =
                changes.iter().all(|change| change.value.is_none() && change.key >= *key);
            if is_meant && i64::try_from(changes.len()) == Ok(outcome.deleted) {
                *key = changes[0].key.clone();
            } else {
                self.broken.get_or_insert(format!("{outcome:?} from {key:?} is not {changes:?}"));
            }
        }
        if outcome.deleted > 2 {
            self.report.rare.add(Rare::DeletedInSteps);
        }
        Outcome::Written { revision, has_changed }
    }

    pub(super) fn answered(&mut self, member: MemberId, request: RequestId, reply: QueryReply) {
        let waiting = self.requests.remove(&(member, request));
        if let (Some(Waiting::Lease(request)), QueryReply::KeepAlive(Some(_))) = (waiting, reply) {
            self.lease_confirmed(request);
        }
    }

    /// The command has not entered the log, and never will.
    pub(super) fn refused(&mut self, member: MemberId, request: RequestId) {
        match self.requests.remove(&(member, request)) {
            Some(Waiting::Client(at)) => self.finish(at, Outcome::Refused),
            Some(Waiting::Lease(_) | Waiting::Admin | Waiting::Probe) | None => {}
        }
    }

    /// The member has stopped: its clients do not know what became of their requests.
    pub(super) fn forget_requests(&mut self, member: MemberId) {
        let lost = self.requests.extract_if(.., |(of, _), _| *of == member);
        for (_, waiting) in lost.collect::<Vec<_>>() {
            match waiting {
                Waiting::Client(at) => self.finish(at, Outcome::Unknown),
                Waiting::Lease(_) | Waiting::Admin | Waiting::Probe => {}
            }
        }
        for at in 0..self.clients.len() {
            let read = self.clients[at].pending.as_ref().and_then(|pending| pending.read);
            let of = |read| match read {
                ReadState::Asked(of, _) | ReadState::Confirmed(of, _) => of,
            };
            if read.map(of) == Some(member) {
                self.finish(at, Outcome::Unknown);
            }
        }
    }

    fn finish(&mut self, at: usize, outcome: Outcome) {
        // A late answer after the client has given up belongs to nobody.
        let Some(pending) = self.clients[at].pending.take() else { return };
        self.requests.retain(|_, waiting| *waiting != Waiting::Client(at));
        let Pending { called_ms, action, .. } = pending;
        self.check_order(at, &outcome);
        if let (
            Action::Put { key, .. } | Action::CompareAndPut { key, .. },
            Outcome::Written { revision, has_changed: true },
        ) = (&action, &outcome)
        {
            self.clients[at].seen.insert(key.clone(), *revision);
        }
        let recorded = Recorded { called: called_ms, returned: self.now_ms, action, outcome };
        self.observed(self.clients[at].keyspace).operations.push(recorded);
    }

    /// A client that stays at a member never sees the revision fall, also with serializable reads.
    fn check_order(&mut self, at: usize, outcome: &Outcome) {
        let client = &self.clients[at];
        let (Some(member), Some(revision)) = (client.member, outcome.revision()) else { return };
        let run = self.run_of(member);
        let before = client.newest.filter(|newest| newest.run == run).map(|newest| newest.revision);
        if let Some(before) = before.filter(|before| *before > revision) {
            let what = format!("{member} answers with revision {revision} after {before}");
            self.broken.get_or_insert(what);
        }
        self.clients[at].newest = Some(SeenRevision { run, revision });
    }

    pub(super) fn run_of(&self, member: MemberId) -> Run {
        Run { member, run: self.members[&member].run }
    }
}

fn put(key: &Bytes, value: &Bytes) -> Put {
    Put { key: key.clone(), value: value.clone(), ..Put::default() }
}

fn only_put(key: &Bytes, value: &Bytes) -> Txn {
    let put = TxnOp { operation: Some(TxnOperation::Put(put(key, value))) };
    Txn { success: vec![put], ..Txn::default() }
}

fn read_and_put(revision: i64, key: &Bytes, value: &Bytes) -> Operation {
    let range = Range { key: key.clone(), revision, ..Range::default() };
    let steps = [TxnOperation::Range(range), TxnOperation::Put(put(key, value))];
    let success = steps.map(|step| TxnOp { operation: Some(step) }).to_vec();
    Operation::Txn(Txn { compare: Vec::new(), success, failure: Vec::new() })
}

fn operation(action: &Action) -> Operation {
    match action {
        Action::Put { key, value } => Operation::Put(put(key, value)),
        Action::Delete { key } => {
            Operation::DeleteRange(DeleteRange { key: key.clone(), ..DeleteRange::default() })
        }
        Action::CompareAndPut { key, mod_revision, value } => {
            let compare = Compare {
                key: key.clone(),
                // The mod revision.
                target: 2,
                number: *mod_revision,
                ..Compare::default()
            };
            let operation = Some(TxnOperation::Put(put(key, value)));
            let success = vec![TxnOp { operation }];
            Operation::Txn(Txn { compare: vec![compare], success, failure: Vec::new() })
        }
        Action::Read { .. } => unreachable!("reads do not go through the log"),
    }
}

/// The key, the value and the mod revision.
pub(super) fn read_key(bytes: &Bytes) -> (Bytes, Bytes, i64) {
    let row = KeyValue::decode(bytes.clone()).expect("the store has encoded it");
    (row.key, row.value, row.mod_revision)
}
