//! One member: its disk, its saved states, and while it runs the two machines with their queues.
//!
//! ```text
//! start: saved state ─▶ install a received snapshot if the log names one ─▶ replay the log ─▶ Running
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use fastrand::Rng;
use prost::Message as _;
use replication::applier::Applier;
use replication::applier_timer::ApplierTimer;
use replication::consensus::{self, Config, Consensus, EngineState, OpenError, Restart};
use replication::disk_space::{DiskPlanner, DiskUsage, Remedy};
use replication::known_peers::KnownPeers;
use replication::messages::{ApplierInput, ConsensusInput, EntryId, LogWrite, RaftStatus};
use replication::repair::Directory;
use replication::replay::ReplayedState;
use replication::request_ids::RequestIds;
use replication::roster::Roster;
use replication::snapshots::{Reception, TransferId, due_at_startup};
use replication::wal::{CheckedLog, SnapshotMark};
use start_plan::Fault;
use state::alarms::Quota;
use state::apply::CommittedEntry;
use state::command::Publish;
use state::engine::{Engine, EngineBatch, EngineError, EngineSize, EngineView, Write};
use state::members::{Member as MemberRow, row_key};
use state::repair::Cause;
use state::schema::{Table, meta};

use state::testing::forgetful::{ForgetfulEngine, Values};
use state::{ClusterId, FormatLevel, KeyspaceId, LogIndex, MemberId, RequestId, State, Term};

use super::clocks::MachineClock;
use super::faults::Pauses;
use super::outputs::Outputs;
use super::planted::Planted;
use super::report::{Counts, Rare};
use super::settings::{self, LEARNERS_MAX};
use super::snapshots::{OutgoingSnapshot, SnapshotFile};
use crate::checks::Violation;
use crate::checks::queues::Limits;
use crate::disk::{Disk, FlippedBit};

pub(super) struct Member {
    pub(super) cluster: ClusterId,
    pub(super) id: MemberId,
    /// Stands for the release that is installed.
    pub(super) highest_level: FormatLevel,
    /// Counts the starts: events of an earlier run are void.
    pub(super) run: u64,
    pub(super) disk: Disk,
    pub(super) directory: Directory,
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
    pub(super) received: BTreeMap<LogIndex, SnapshotFile>,
    /// The last snapshot that it needed could not be loaded.
    lacks_snapshot: bool,
    /// What it still knows of a state that is gone, and why that is.
    pub(super) lost: Option<(KnownPeers, Cause)>,
    /// It starts with `--force-new-cluster`.
    pub(super) is_alone: bool,
    /// Its next startup leaves the log to its applier.
    pub(super) defers_replay: bool,
    /// See [`CheckedLog::confirm_large_tail`].
    pub(super) repeated_bytes_max: u64,
    pub(super) running: Option<Running>,
    /// It was removed and has stopped, or its log is damaged: it does not start again.
    pub(super) is_retired: bool,
    pub(super) planted: Planted,
}

/// The entry that a restored state counts as.
pub(super) const RESTORED: EntryId = EntryId { index: LogIndex(1), term: Term(1) };

/// A state of a cluster that has removed nobody.
pub(super) struct Backup {
    file: SnapshotFile,
    entry: EntryId,
    members: Vec<MemberId>,
}

/// A state that survives a crash.
#[derive(Clone)]
struct SavedState {
    engine: ForgetfulEngine,
    entry: EntryId,
}

/// Why a member does not start.
pub(super) struct Refusal {
    pub(super) text: Violation,
    pub(super) fault: Option<Fault>,
}

impl From<Violation> for Refusal {
    fn from(text: Violation) -> Refusal {
        Refusal { text, fault: None }
    }
}

impl From<Refusal> for Violation {
    fn from(refusal: Refusal) -> Violation {
        refusal.text
    }
}

/// A member that runs.
pub(super) struct Running {
    pub(super) consensus: Consensus,
    pub(super) applier: Applier,
    pub(super) timer: ApplierTimer,
    engine: SharedEngine,
    pub(super) consensus_inbox: VecDeque<ConsensusInput>,
    pub(super) applier_inbox: VecDeque<ApplierInput>,
    pub(super) outputs: Outputs,
    /// The state that is sent to other members.
    pub(super) outgoing_snapshot: Option<OutgoingSnapshot>,
    pub(super) reception: Reception<SnapshotFile>,
    pub(super) status: RaftStatus,
    request_ids: RequestIds,
    pub(super) limits: Limits,
    /// The last revision that was hashed in each keyspace.
    pub(super) hashed: BTreeMap<KeyspaceId, i64>,
    pub(super) roster: Roster,
    /// Requests of clients since the start.
    request_count: u64,
    /// The last entry of the newest saved state.
    saved_index: LogIndex,
    disk_planner: DiskPlanner,
}

/// What a member has replayed at its startup.
pub(super) struct Replayed {
    /// The entry that the others follow.
    pub(super) after: LogIndex,
    pub(super) entries: Vec<CommittedEntry>,
    /// What the start has made durable in its place.
    pub(super) confirmed: Vec<LogWrite>,
    /// The end of its log before `--force-new-cluster` has added the removals.
    pub(super) forced_at: Option<EntryId>,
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

    fn commit_step(&mut self, batch: EngineBatch) -> Result<(), EngineError> {
        self.with(|engine| engine.commit_step(batch))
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
    pub(super) fn new(config: &Config, first: LogWrite, clock_drift: u64, rng: &mut Rng) -> Member {
        let mut disk = Disk::default();
        disk.submit(first);
        while disk.is_busy() {
            disk.step(rng);
        }
        let values = settings::values(rng);
        let saved = SavedState { engine: ForgetfulEngine::new(values), entry: EntryId::default() };
        Member {
            cluster: config.cluster,
            id: config.member,
            highest_level: FormatLevel::HIGHEST,
            run: 0,
            directory: Directory::default(),
            disk,
            clock: MachineClock::new(clock_drift, rng),
            pauses: Pauses::default(),
            flipped: None,
            values,
            saved,
            older: None,
            keeps_older: rng.bool(),
            received: BTreeMap::new(),
            lacks_snapshot: false,
            lost: None,
            is_alone: false,
            defers_replay: false,
            repeated_bytes_max: u64::MAX,
            running: None,
            is_retired: false,
            planted: Planted::Nothing,
        }
    }

    /// A member with what a power cut would leave of this one now.
    pub(super) fn copy(&self, rng: &mut Rng) -> Result<Member, Violation> {
        let mut disk = self.disk.clone();
        disk.power_cut(rng);
        disk.full = false;
        // A record belongs to the index of one state, so the engine is not cloned.
        let entry = self.saved.entry;
        let engine = SnapshotFile::of(self.saved.engine.view()).load(entry, self.values)?;
        let saved = SavedState { engine: engine.expect("it is not damaged"), entry };
        let (received, highest_level) = (self.received.clone(), FormatLevel::HIGHEST);
        Ok(Member {
            disk,
            saved,
            older: None,
            received,
            highest_level,
            lost: self.lost.clone(),
            running: None,
            ..*self
        })
    }

    /// Whether it has the data that its log continues after, and will keep it.
    pub(super) fn is_sound(&self) -> bool {
        !self.lacks_snapshot && !self.received.values().any(|file| file.is_damaged)
    }

    /// Whether its log continues after a snapshot that is newer than its state.
    pub(super) fn continues_after_snapshot(&self) -> bool {
        let log = CheckedLog::open(&self.disk, self.cluster, self.id).ok().flatten();
        due_at_startup(log.and_then(|it| it.snapshot().ok().flatten()), self.saved.entry.index)
            .is_some()
    }

    /// Whether it can replay its log without a saved state.
    pub(super) fn has_whole_log(&self) -> bool {
        let log = CheckedLog::open(&self.disk, self.cluster, self.id).ok().flatten();
        log.and_then(CheckedLog::first_entry) == Some(LogIndex(1))
            && !self.continues_after_snapshot()
    }

    /// The last entry of its saved state.
    pub(super) fn saved_index(&self) -> LogIndex {
        self.saved.entry.index
    }

    pub(super) fn has_state(&self) -> bool {
        self.lost.is_none() && !self.continues_after_snapshot()
    }

    /// Starts like a real member.
    ///
    /// # Errors
    /// It has found something wrong, and says so.
    pub(super) fn start(
        &mut self,
        config: Config,
        started_ms: u64,
        rare: &mut Counts<Rare>,
        rng: &mut Rng,
    ) -> Result<Replayed, Refusal> {
        self.choose_saved_state(rare, rng);
        self.cut_rot_if_planted(self.saved.entry.index);
        let mut config = Config { directory: self.directory, ..config };
        let disk = self.disk.clone();
        let (log, confirmed) = self.open_log(&disk)?;
        let mark = log.snapshot().map_err(|error| self.refused(&error))?;
        let missing = self.continue_install(mark, rare)?;
        let missing = self.lost_state(&mut config)?.or(missing);
        tracing::debug!(member = self.id.0, saved = ?self.saved.entry, older = ?self.older.as_ref().map(|older| older.entry), ?missing, "start");
        let engine = SharedEngine(Arc::new(Mutex::new(self.saved.engine.clone())));
        let state = State::open(Box::new(engine.clone()), Quota(None));
        let mut state = state.map_err(|error| self.refused(&error))?;
        state.set_bounds(settings::bounds(&config));
        if has_partial_deletion(&state) {
            rare.add(Rare::LoadedWhileDeleting);
        }
        let (limits, mut roster) =
            (Limits::of(&config), Roster::new(self.cluster, self.id, self.highest_level));
        if let Some((tables, mark)) = config.lost_tables.as_ref().zip(missing.as_ref()) {
            roster.note_lost_state(mark.entry().index, tables.tables());
        }
        let missing_entry = missing.as_ref().map(SnapshotMark::entry);
        let after = missing_entry.unwrap_or(self.saved.entry).index;
        let mut replayed = Replayed { after, entries: Vec::new(), confirmed, forced_at: None };
        let (mut consensus, state) = match missing {
            None => self.replay(config, log, state, &mut replayed)?,
            Some(_) if self.is_alone => return Err(self.refused(&"it has no state").into()),
            Some(mark) => {
                rare.add(Rare::StartedWithoutSnapshot);
                let started = Consensus::without_snapshot(config, log, mark, &engine_state(&state));
                (started.map_err(|error| self.unfit(&error))?, state)
            }
        };
        consensus.set_tables(Arc::clone(state.tables()));
        let level = state.tables().format_level.readable_by(self.highest_level);
        level.map_err(|error| self.refused(&error))?;
        let request_ids = RequestIds::new(self.id, started_ms);
        self.run += 1;
        self.running = Some(Running {
            timer: ApplierTimer::new(consensus.clock()),
            consensus,
            outputs: Outputs::new(state.reader().clone()),
            applier: Applier::new(state, self.id, request_ids, LEARNERS_MAX)
                .with_progress(self.publish()),
            engine,
            consensus_inbox: self.first_input().into_iter().collect(),
            applier_inbox: missing_entry.map(ApplierInput::InstallFailed).into_iter().collect(),
            outgoing_snapshot: None,
            reception: Reception::default(),
            status: RaftStatus::default(),
            request_ids,
            limits,
            hashed: BTreeMap::new(),
            roster,
            request_count: 0,
            disk_planner: DiskPlanner::default(),
            saved_index: self.saved.entry.index,
        });
        Ok(replayed)
    }

    /// Returns the snapshot that the log continues after, if that is missing.
    fn continue_install(
        &mut self,
        mark: Option<SnapshotMark>,
        rare: &mut Counts<Rare>,
    ) -> Result<Option<SnapshotMark>, Violation> {
        let mut missing = due_at_startup(mark, self.saved.entry.index);
        if let Some(mark) = &missing {
            rare.add(Rare::InstallContinued);
            // A server syncs each segment that it reads. Only this step relies on that.
            self.disk.sync();
            if self.load(mark.entry())? {
                missing = None;
            }
        }
        self.received.clear();
        Ok(missing)
    }

    /// Deletes the saved states. The member must crash next.
    pub(super) fn give_up_state(&mut self) {
        self.lost =
            Some((self.running.as_ref().expect("it has decided so").known_peers(), Cause::NoRoom));
        self.drop_state();
    }

    pub(super) fn drop_state(&mut self) {
        self.saved =
            SavedState { engine: ForgetfulEngine::new(self.values), entry: EntryId::default() };
        (self.older, self.lacks_snapshot) = (None, true);
    }

    /// Makes the state of a backup that of a new cluster of these members.
    pub(super) fn restore(
        &mut self,
        backup: &Backup,
        members: &[MemberRow],
    ) -> Result<(), Violation> {
        let mut engine = backup.file.load(backup.entry, self.values)?.expect("it is not damaged");
        let put = |name: &'static [u8], row: Bytes| Write::Put(Table::Meta, name.into(), row);
        let gone = [meta::FORMAT_LEVEL, meta::RECOVERIES, meta::TERMS, meta::REPAIRS]
            .map(|name| Write::Delete(Table::Meta, name.into()));
        let rows = members.iter().map(|it| {
            Write::Put(Table::Member, row_key(it.member_id()), it.encode_to_vec().into())
        });
        let former = backup.members.iter().map(|id| Write::Delete(Table::Member, row_key(*id)));
        let applied = Bytes::copy_from_slice(&meta::encode_applied(RESTORED.index, RESTORED.term));
        let own = [
            put(meta::APPLIED, applied),
            put(meta::CONF_STATE, consensus::encode_members(members)),
        ];
        let writes = former.chain(rows).chain(gone).chain(own).collect();
        engine.commit(EngineBatch { writes }).map_err(|error| error.to_string())?;
        engine.flush();
        self.saved = SavedState { engine, entry: RESTORED };
        Ok(())
    }

    /// Where a member starts whose state is gone.
    fn lost_state(&mut self, config: &mut Config) -> Result<Option<SnapshotMark>, Refusal> {
        let Some((mut peers, cause)) = self.lost.clone() else { return Ok(None) };

        let log = CheckedLog::open(&self.disk, self.cluster, self.id).ok().flatten();
        let mark = consensus::lost_state(config, log.expect("it was just read"), &mut peers);
        let mark = mark.map_err(|error| self.unfit(&error))?;

        if self.lost.as_ref().is_some_and(|(known, _)| known.lacks_progress_of(&peers)) {
            self.lost = Some((peers, cause));
        }
        Ok(Some(mark))
    }

    /// `disk` is a copy of this member's.
    fn open_log<'a>(
        &mut self,
        disk: &'a Disk,
    ) -> Result<(CheckedLog<&'a Disk>, Vec<LogWrite>), Violation> {
        let log = CheckedLog::open(disk, self.cluster, self.id).map_err(|e| self.refused(&e))?;
        let mut log = log.ok_or_else(|| self.refused(&"there is no log"))?;
        let mut confirmed = Vec::new();
        log.confirm_large_tail(self.repeated_bytes_max, |tail| {
            confirmed = self.disk.write_again(tail);
            Ok::<(), Violation>(())
        })?;
        Ok((log, confirmed))
    }

    fn first_input(&self) -> Option<ConsensusInput> {
        self.lost.as_ref().map(|(_, cause)| ConsensusInput::ReplaceState(*cause))
    }

    fn choose_saved_state(&mut self, rare: &mut Counts<Rare>, rng: &mut Rng) {
        if let Some(older) = self.older.take_if(|_| rng.u8(..8) == 0) {
            // The newest saved state cannot be read.
            self.saved = older;
            rare.add(Rare::OlderStateUsed);
        }
    }

    /// Applies the committed entries of the log, and adds them to `result`.
    fn replay(
        &self,
        config: Config,
        log: CheckedLog<&Disk>,
        state: State,
        result: &mut Replayed,
    ) -> Result<(Consensus, State), Refusal> {
        let older = self.older.as_ref().map(|older| older.entry);
        let mut restart = Restart::new(config, log, engine_state(&state), older);
        let mut replayed = ReplayedState::new(state);
        while !self.defers_replay
            && let Some(entry) = restart.next_committed().map_err(|error| self.unfit(&error))?
        {
            result.entries.push(entry.clone());
            replayed.apply(entry).map_err(|error| self.refused(&error))?;
        }
        let state = replayed.finish().map_err(|error| self.refused(&error))?;
        let finished = if self.is_alone {
            restart.finish_alone().map(|(consensus, last)| {
                result.forced_at = Some(last);
                consensus
            })
        } else {
            restart.finish()
        };
        Ok((finished.map_err(|error| self.unfit(&error))?, state))
    }

    pub(super) fn publish(&self) -> Publish {
        let name = format!("m{}", self.id.0);
        Publish { member: self.id.0, client_urls: vec![format!("http://{name}")], name, applied: 0 }
    }

    fn refused(&self, error: &dyn std::fmt::Display) -> Violation {
        format!("{} does not start: {error}", self.id)
    }

    fn unfit(&self, error: &OpenError) -> Refusal {
        Refusal { text: self.refused(error), fault: Fault::of(error) }
    }

    /// Everything that stands still goes on.
    pub(super) fn resume(&mut self, now_ms: u64) {
        self.pauses = Pauses::default();
        self.clock.wake(now_ms);
    }

    /// Does what the product plans for the free space. An entry counts as a byte, and every third run has a small disk.
    pub(super) fn check_disk(&mut self, now_ms: u64, rng: &mut Rng) {
        let Some(running) = &mut self.running else { return };
        let size_bytes = if self.run.is_multiple_of(3) { 50 } else { u64::MAX };
        let usage = DiskUsage {
            free_bytes: size_bytes,
            log_free_bytes: if self.disk.full { 0 } else { size_bytes },
            margin_bytes: 10,
            stale_bytes: running.applier.state().applied().0.saturating_sub(running.saved_index.0),
            can_shrink: self.older.is_some(),
            ..DiskUsage::default()
        };
        let before = running.disk_planner.room();
        let remedy = running.disk_planner.plan(now_ms, &usage);
        let room = running.disk_planner.room();
        running.consensus_inbox.extend((room != before).then_some(ConsensusInput::DiskRoom(room)));
        match remedy {
            Some(Remedy::Save) => self.save(1, rng),
            Some(Remedy::Shrink) => {
                self.older = None;
                let index = self.saved.entry.index;
                running
                    .consensus_inbox
                    .push_back(ConsensusInput::StateSaved { index, log_kept_after: index });
            }
            None => {}
        }
    }

    /// Saves the applied state if enough has been applied since the last time.
    pub(super) fn save(&mut self, every: u64, rng: &mut Rng) {
        let Some(running) = &mut self.running else { return };
        let state = running.applier.state();
        if state.is_unloaded() || state.applied().0 < running.saved_index.0 + every {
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
        let needed = self.older.as_ref().filter(|_| self.planted != Planted::LogCutAtNewest);
        let log_kept_after = needed.map_or(index, |older| older.entry.index);
        running.saved_index = index;
        running.consensus_inbox.push_back(ConsensusInput::StateSaved { index, log_kept_after });
        // One at this entry may be about to replace the data.
        self.received.retain(|received, _| *received >= index);
    }

    /// Makes a received snapshot the saved state; `false` if it is damaged or missing.
    fn load(&mut self, entry: EntryId) -> Result<bool, Violation> {
        let file = self.received.remove(&entry.index);
        let engine = file.map_or(Ok(None), |file| file.load(entry, self.values))?;
        self.lacks_snapshot = engine.is_none();
        let Some(engine) = engine else { return Ok(false) };
        (self.saved, self.older, self.lost) = (SavedState { engine, entry }, None, None);
        Ok(true)
    }

    /// Replaces the data by a snapshot that was received; `false` if it is damaged or missing.
    pub(super) fn install(&mut self, entry: EntryId) -> Result<bool, Violation> {
        let is_loaded = self.load(entry)?;
        let running = self.running.as_mut().expect("it has asked for it");
        running.applier_inbox.push_back(ApplierInput::Unload);
        if is_loaded {
            running.engine = SharedEngine(Arc::new(Mutex::new(self.saved.engine.clone())));
            running.saved_index = entry.index;
            running.applier_inbox.push_back(ApplierInput::Install(running.engine.clone().into()));
        } else {
            running.applier_inbox.push_back(ApplierInput::InstallFailed(entry));
        }
        Ok(is_loaded)
    }
}

impl From<SharedEngine> for replication::messages::ReceivedSnapshot {
    fn from(engine: SharedEngine) -> replication::messages::ReceivedSnapshot {
        replication::messages::ReceivedSnapshot(Box::new(engine))
    }
}

impl Running {
    pub(super) fn known_peers(&self) -> KnownPeers {
        let state = self.applier.state();
        KnownPeers::of(state.tables(), state.applied(), engine_state(state).conf_state)
    }

    pub(super) fn backup(&self) -> Backup {
        let state = self.applier.state();
        let members = state.tables().members.iter().map(MemberRow::member_id).collect();
        Backup {
            file: SnapshotFile::of(state.reader().engine_view()),
            entry: engine_state(state).last_entry(),
            members,
        }
    }

    /// An id for the next request of a client.
    pub(super) fn next_request(&mut self) -> RequestId {
        self.request_count += 1;
        self.request_ids.of_client(self.request_count)
    }

    /// Keeps the applied state for other members.
    pub(super) fn prepare_snapshot(&mut self, view_id: u64) -> ConsensusInput {
        if let Some(declined) = self.applier.decline_snapshot() {
            return declined;
        }
        let state = self.applier.state();
        let saved = engine_state(state);
        let entry = saved.last_entry();
        let view = state.reader().engine_view();
        self.outgoing_snapshot = Some(OutgoingSnapshot { id: TransferId { entry, view_id }, view });
        ConsensusInput::SnapshotReady { entry, conf_state: saved.conf_state }
    }
}

fn has_partial_deletion(state: &State) -> bool {
    let tenants = state.tables().catalog.tenants();
    tenants.filter_map(|it| state.tenant(it.keyspace_id())?.deletion()).any(|it| it.deleted() > 0)
}

fn engine_state(state: &State) -> EngineState {
    let (index, term) = (state.applied(), state.applied_term());
    let row = state.reader().engine_view().get(Table::Meta, meta::CONF_STATE);
    let conf_state = row.expect("the memory engine does not fail").unwrap_or_default();
    EngineState { index, term, time: state.time(), conf_state }
}
