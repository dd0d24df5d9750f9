//! One member: its disk, its saved states, and while it runs the two machines with their queues.
//!
//! ```text
//! start: saved state ─▶ install a received snapshot if the log names one ─▶ replay the log ─▶ Running
//! ```

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use fastrand::Rng;
use node::applier::Applier;
use node::consensus::{Config, Consensus, EngineState, Restart};
use node::messages::{ApplierInput, ConsensusInput, EntryId, LogWrite, RaftStatus};
use node::replay::ReplayedState;
use node::request_ids::RequestIds;
use node::wal::CheckedLog;
use state::alarms::Quota;
use state::checkpoint::{CheckpointWriter, restore};
use state::engine::forgetful::{ForgetfulEngine, Values};
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView};
use state::schema::{Table, meta};
use state::{LogIndex, MemberId, RequestId, State};

use super::clocks::MachineClock;
use super::faults::Pauses;
use super::outputs::Outputs;
use super::report::{Counts, Rare};
use super::settings::{self, CLUSTER};
use crate::checks::Violation;
use crate::checks::committed::CommittedLog;
use crate::checks::queues::Limits;
use crate::disk::{Disk, FlippedBit};

pub(super) struct Member {
    pub(super) id: MemberId,
    /// Counts the starts: events of an earlier run are void.
    pub(super) run: u64,
    pub(super) disk: Disk,
    pub(super) clock: MachineClock,
    pub(super) pauses: Pauses,
    /// A bit that has changed since it stopped.
    pub(super) flipped: Option<FlippedBit>,
    values: Values,
    saved: SavedState,
    /// The state before it, which is used if the newest cannot be read.
    older: Option<SavedState>,
    keeps_older: bool,
    /// Snapshots of other members that have arrived as a whole.
    received: BTreeMap<LogIndex, ForgetfulEngine>,
    /// The beginnings of those that have not. Each sender may have removed other old revisions, so its bytes differ.
    pub(super) partial: BTreeMap<Transfer, PartialSnapshot>,
    pub(super) running: Option<Running>,
    /// It was removed and has stopped, or its log is damaged: it does not start again.
    pub(super) is_retired: bool,
}

/// A state that survives a crash.
#[derive(Clone)]
struct SavedState {
    engine: ForgetfulEngine,
    entry: EntryId,
}

/// A snapshot on its way from one run of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transfer {
    pub(super) from: MemberId,
    pub(super) run: u64,
    pub(super) index: LogIndex,
}

/// The part of a snapshot that has arrived.
#[derive(Clone, Debug, Default)]
pub(super) struct PartialSnapshot {
    pub(super) entry: EntryId,
    pub(super) bytes: Vec<u8>,
    /// A bit has changed on the way.
    pub(super) is_damaged: bool,
}

/// A member that runs.
pub(super) struct Running {
    pub(super) consensus: Consensus,
    pub(super) applier: Applier,
    engine: SharedEngine,
    pub(super) consensus_inbox: VecDeque<ConsensusInput>,
    pub(super) applier_inbox: VecDeque<ApplierInput>,
    pub(super) outputs: Outputs,
    /// The state that is sent to other members.
    pub(super) outgoing_snapshot: Option<OutgoingSnapshot>,
    pub(super) status: RaftStatus,
    request_ids: RequestIds,
    pub(super) limits: Limits,
    /// The last revision that was hashed.
    pub(super) hashed: i64,
    /// Members that are told to go when they connect.
    pub(super) expelled: BTreeSet<MemberId>,
    /// Requests of clients since the start.
    request_count: u64,
    /// The last entry of the newest saved state.
    saved_index: LogIndex,
}

/// A state that other members can have.
pub(super) struct OutgoingSnapshot {
    pub(super) entry: EntryId,
    view: Arc<dyn EngineView>,
    encoded: OnceCell<Bytes>,
}

/// Why a member does not start.
pub(super) enum StartError {
    /// It has found something wrong, and says so.
    Refused(Violation),
    /// It has not.
    Wrong(Violation),
}

/// Whether a snapshot of another member was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Received {
    Whole,
    Damaged,
}

/// An engine whose state can be saved while the state machine uses it.
#[derive(Clone)]
struct SharedEngine(Arc<Mutex<ForgetfulEngine>>);

impl SharedEngine {
    fn with<T>(&self, work: impl FnOnce(&mut ForgetfulEngine) -> T) -> T {
        work(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Engine for SharedEngine {
    fn commit(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|engine| engine.commit(batch))
    }

    fn view(&self) -> Arc<dyn EngineView> {
        self.with(|engine| engine.view())
    }

    fn durable_index(&self) -> LogIndex {
        self.with(|engine| engine.durable_index())
    }

    fn keeps_values_resident(&self) -> bool {
        self.with(|engine| engine.keeps_values_resident())
    }

    fn size(&self) -> EngineSize {
        self.with(|engine| engine.size())
    }
}

impl Member {
    /// A member whose log begins with this write.
    pub(super) fn new(id: MemberId, first: LogWrite, clock_drift: u64, rng: &mut Rng) -> Member {
        let mut disk = Disk::default();
        disk.submit(first);
        while disk.is_busy() {
            disk.step(rng);
        }
        let values = settings::values(rng);
        let saved = SavedState { engine: ForgetfulEngine::new(values), entry: EntryId::default() };
        Member {
            id,
            run: 0,
            disk,
            clock: MachineClock::new(clock_drift, rng),
            pauses: Pauses::default(),
            flipped: None,
            values,
            saved,
            older: None,
            keeps_older: rng.bool(),
            received: BTreeMap::new(),
            partial: BTreeMap::new(),
            running: None,
            is_retired: false,
        }
    }

    /// Starts like a real member. Entries that it replays are checked against what is committed.
    pub(super) fn start(
        &mut self,
        config: Config,
        started_ms: u64,
        committed: &mut CommittedLog,
        rare: &mut Counts<Rare>,
        rng: &mut Rng,
    ) -> Result<(), StartError> {
        if let Some(older) = self.older.take_if(|_| rng.u8(..8) == 0) {
            // The newest saved state cannot be read.
            self.saved = older;
            rare.add(Rare::OlderStateUsed);
        }
        let log = CheckedLog::open(&self.disk, CLUSTER, self.id).map_err(|e| self.refused(&e))?;
        let log = log.ok_or_else(|| self.refused(&"there is no log"))?;
        let mark = log.snapshot().map_err(|error| self.refused(&error))?;
        if let Some(mark) = mark.as_ref().filter(|mark| mark.index > self.saved.entry.index.0) {
            // It stopped while it was installing this snapshot.
            rare.add(Rare::InstallContinued);
            let received = self.received.get(&LogIndex(mark.index));
            let received = received.ok_or_else(|| self.refused(&"a received snapshot is lost"))?;
            let entry = EntryId { index: LogIndex(mark.index), term: state::Term(mark.term) };
            self.saved = SavedState { engine: received.clone(), entry };
            self.older = None;
        }
        tracing::debug!(member = self.id.0, saved = ?self.saved.entry, older = ?self.older.as_ref().map(|older| older.entry), ?mark, "start");
        committed.goes_on_after(self.id, self.saved.entry.index.0);
        let engine = SharedEngine(Arc::new(Mutex::new(self.saved.engine.clone())));
        let state = State::open(Box::new(engine.clone()), Quota(None));
        let state = state.map_err(|error| self.refused(&error))?;
        let older = self.older.as_ref().map(|older| older.entry);
        let (member, limits) = (config.member, Limits::of(&config));
        let mut restart = Restart::new(config, log, engine_state(&state), older);
        let mut replayed = ReplayedState::new(state);
        while let Some(entry) = restart.next_committed().map_err(|error| self.refused(&error))? {
            let entries = std::slice::from_ref(&entry);
            committed.sent_to_applier(self.id, entries).map_err(StartError::Wrong)?;
            replayed.apply(entry).map_err(|error| self.refused(&error))?;
        }
        let state = replayed.finish().map_err(|error| self.refused(&error))?;
        let request_ids = RequestIds::new(member, started_ms);
        self.run += 1;
        self.running = Some(Running {
            consensus: restart.finish().map_err(|error| self.refused(&error))?,
            outputs: Outputs::new(state.reader().clone()),
            applier: Applier::new(state, member, request_ids, 2),
            engine,
            consensus_inbox: VecDeque::new(),
            applier_inbox: VecDeque::new(),
            outgoing_snapshot: None,
            status: RaftStatus::default(),
            request_ids,
            limits,
            hashed: 0,
            expelled: BTreeSet::new(),
            request_count: 0,
            saved_index: self.saved.entry.index,
        });
        Ok(())
    }

    fn refused(&self, error: &dyn std::fmt::Display) -> StartError {
        StartError::Refused(format!("{} does not start: {error}", self.id))
    }

    /// Everything that stands still goes on.
    pub(super) fn resume(&mut self, now_ms: u64) {
        self.pauses = Pauses::default();
        self.clock.wake(now_ms);
    }

    /// Saves the applied state if enough has been applied since the last time.
    pub(super) fn save(&mut self, every: u64, rng: &mut Rng) {
        let Some(running) = &mut self.running else { return };
        if running.applier.state().applied().0 < running.saved_index.0 + every {
            return;
        }
        let values = self.values;
        let engine = running.engine.with(|engine| {
            // An engine with files writes them at any time, not only between two entries.
            let is_whole = values == Values::Resident;
            let count = engine.unflushed();
            engine.flush_oldest(if is_whole { count } else { rng.usize(..=count) });
            engine.clone().crash()
        });
        let row = engine.view().get(Table::Meta, meta::APPLIED);
        let row = row.expect("the memory engine does not fail").unwrap_or_default();
        let Some(EntryId { index, term }) = meta::decode_applied(&row) else { return };
        if index <= running.saved_index {
            return;
        }
        let saved = SavedState { engine, entry: EntryId { index, term } };
        let older = std::mem::replace(&mut self.saved, saved);
        self.older = self.keeps_older.then_some(older);
        let log_kept_after = self.older.as_ref().map_or(index, |older| older.entry.index);
        running.saved_index = index;
        running.consensus_inbox.push_back(ConsensusInput::StateSaved { index, log_kept_after });
        // One at this entry may be about to replace the data.
        self.received.retain(|received, _| *received >= index);
    }

    /// A snapshot has arrived as a whole: its file is durable, unless it is damaged.
    pub(super) fn receive(&mut self, snapshot: PartialSnapshot) -> Result<Received, Violation> {
        let mut engine = ForgetfulEngine::new(self.values);
        let PartialSnapshot { entry, bytes, is_damaged } = snapshot;
        let mut bytes = Some(Bytes::from(bytes));
        let next = &mut || Ok::<_, std::convert::Infallible>(bytes.take());
        let header = match (restore(next, &mut engine), is_damaged) {
            (Err(_), true) => return Ok(Received::Damaged),
            (Ok(_), true) => return Err(format!("{} takes a damaged snapshot", self.id)),
            (Err(error), false) => {
                let id = self.id;
                return Err(format!("{id} received a snapshot that cannot be read: {error}"));
            }
            (Ok(header), false) => header,
        };
        if header.applied_index != entry.index {
            return Err(format!("a snapshot of {entry:?} holds {header:?}"));
        }
        engine.flush();
        self.received.insert(entry.index, engine);
        Ok(Received::Whole)
    }

    /// Replaces the data by a snapshot that was received.
    pub(super) fn install(&mut self, entry: EntryId) -> Result<(), Violation> {
        let Some(received) = self.received.get(&entry.index) else {
            return Err(format!("{} lacks the snapshot at {}", self.id, entry.index));
        };
        let engine = SharedEngine(Arc::new(Mutex::new(received.clone())));
        self.saved = SavedState { engine: received.clone(), entry };
        self.older = None;
        let running = self.running.as_mut().expect("it has asked for it");
        running.engine = engine.clone();
        running.saved_index = entry.index;
        running.applier_inbox.push_back(ApplierInput::Install(engine.into()));
        Ok(())
    }
}

impl From<SharedEngine> for node::messages::ReceivedSnapshot {
    fn from(engine: SharedEngine) -> node::messages::ReceivedSnapshot {
        node::messages::ReceivedSnapshot(Box::new(engine))
    }
}

impl OutgoingSnapshot {
    /// Everything, as it is sent.
    pub(super) fn encoded(&self) -> Bytes {
        let encode = || {
            let writer = CheckpointWriter::new(Arc::clone(&self.view), CLUSTER);
            let mut writer = writer.expect("the memory engine has nothing that can fail");
            let mut bytes = Vec::new();
            while let Some(chunk) = writer.next_chunk().expect("the memory engine does not fail") {
                bytes.extend_from_slice(&chunk);
            }
            Bytes::from(bytes)
        };
        self.encoded.get_or_init(encode).clone()
    }
}

impl Running {
    /// An id for the next request of a client.
    pub(super) fn next_request(&mut self) -> RequestId {
        self.request_count += 1;
        self.request_ids.of_client(self.request_count)
    }

    /// Keeps the applied state for other members.
    pub(super) fn prepare_snapshot(&mut self) -> ConsensusInput {
        let state = self.applier.state();
        let saved = engine_state(state);
        let entry = saved.last_entry();
        let view = state.reader().engine_view();
        self.outgoing_snapshot = Some(OutgoingSnapshot { entry, view, encoded: OnceCell::new() });
        ConsensusInput::SnapshotReady { entry, conf_state: saved.conf_state }
    }
}

fn engine_state(state: &State) -> EngineState {
    let (index, term) = (state.applied(), state.applied_term());
    let row = state.reader().engine_view().get(Table::Meta, meta::CONF_STATE);
    let conf_state = row.expect("the memory engine does not fail").unwrap_or_default();
    EngineState { index, term, time: state.time(), conf_state }
}
