//! A member that runs on a recorded disk.
//!
//! It consists of the consensus, the state machine and the log disk of the product. Only the loop
//! that moves messages between them is the test's. A [`MemberDisk`] makes the state durable as the
//! product does: the memory engine writes snapshot files, and RocksDB is flushed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use replication::consensus::{Config, Consensus, EngineState, Restart, bootstrap};
use replication::messages::{ConsensusInput, ConsensusOutput, LogWrite};
use replication::wal::CheckedLog;
use state::alarms::Quota;
use state::apply::CommittedEntry;
use state::command::{Command, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Operation, Put};
use state::engine::{Engine, EngineView};
use state::members::Member as MemberRow;
use state::schema::{Table, meta};
use state::state::SweepProgress;
use state::{ClusterId, LogIndex, MemberId, RequestId, State};

use super::error_chain::chain;
use super::expectations::{Expectations, OpenedEngine, digest};

use crate::encryption::DataKeys;
use crate::log_disk::{LogDir, LogDisk, LogEvent, LogOptions};
use crate::log_start::{LogMarker, LogStart, LogStartError, Segments};

pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(super) const MEMBER: MemberId = MemberId(0xe1);
/// Space for a few records, so that the log is cut often.
const SEGMENT_BYTES: u64 = 1200;
/// Longer than any write takes.
const TIMEOUT: Duration = Duration::from_secs(20);
/// More than any step needs.
const TURNS_MAX: usize = 1000;

/// A disk with the log and the engine of a member. Clones access the same disk, like a second
/// process.
pub(super) trait MemberDisk: LogMarker + Clone + Sync {
    /// The number of calls that were made to the disk.
    fn calls(&self) -> usize;
    fn log(&self, options: LogOptions) -> LogDir;
    /// What the files are encrypted with.
    fn keys(&self) -> Option<Arc<DataKeys>> {
        None
    }
    /// Opens the engine with the state that is durable.
    fn open_engine(&mut self) -> Result<Box<dyn Engine>, String>;
    /// Makes the published state durable. Returns its last entry.
    fn save(&mut self, state: &State) -> Result<LogIndex, String>;
    /// Waits for the background work of the engine.
    fn wait_for_background_work(&self) -> Result<(), String> {
        Ok(())
    }
}

pub(super) struct Member<D: MemberDisk> {
    consensus: Consensus,
    log: LogDisk,
    events: Receiver<LogEvent>,
    inbox: VecDeque<ConsensusInput>,
    writes_in_flight: usize,
    state: State,
    opened_engine: OpenedEngine,
    /// The last entry in the engine or the log when the member was opened.
    opened_last: LogIndex,
    requests: u64,
    /// Last, so that it is dropped after everything that uses it.
    disk: D,
}

impl<D: MemberDisk> Member<D> {
    /// Opens the member on the disk, or creates a cluster of one member if the disk has none.
    pub(super) fn open(disk: &D, expected: &mut Expectations) -> Result<Self, String> {
        let mut disk = disk.clone();
        let engine = disk.open_engine()?;
        let saved = engine.durable_index();
        let digest = digest(&*engine.view())?;
        let mut state = State::open(engine, Quota(None)).map_err(|error| error.to_string())?;
        let (index, term) = (state.applied(), state.applied_term());
        expected.record_saved(disk.calls(), saved);
        let row = state.reader().engine_view().get(Table::Meta, meta::CONF_STATE);
        let conf_state = row.map_err(|error| error.to_string())?.unwrap_or_default();
        let engine_state = EngineState { index, term, time: state.time(), conf_state };
        let acknowledged = expected.acknowledged();
        let text =
            |error: LogStartError| format!("{}; {acknowledged} was acknowledged", chain(&error));
        let log = open_log(&disk, index).map_err(text)?;
        let mut restart = Restart::new(config(&disk), log, engine_state, None);
        while let Some(entry) = restart.next_committed().map_err(|error| chain(&error))? {
            let applied = state.apply_entry(entry);
            applied.map_err(|error| error.to_string())?;
            state.publish();
        }
        let consensus = restart.finish().map_err(|error| chain(&error))?;
        let opened_last = consensus.last_entry().index;
        let (report, events) = channel();
        let log = log_dir(&disk).start(move |event| drop(report.send(event)));
        let log = log.map_err(|error| error.to_string())?;
        let mut member = Member {
            consensus,
            log,
            events,
            inbox: VecDeque::new(),
            writes_in_flight: 0,
            state,
            opened_engine: OpenedEngine { applied: index, digest },
            opened_last,
            requests: 0,
            disk,
        };
        member.settle(expected)?;
        Ok(member)
    }

    /// Checks that the member contained everything that was expected when it was opened, and
    /// nothing else.
    pub(super) fn check(&self, expected: &Expectations) -> Result<(), String> {
        expected.check(self.opened_last, self.opened_engine, &self.state)
    }

    /// Puts one key, and waits until it is acknowledged.
    pub(super) fn put(
        &mut self,
        key: &str,
        bytes: usize,
        expected: &mut Expectations,
    ) -> Result<(), String> {
        self.propose(put(key, bytes));
        self.settle(expected)
    }

    /// Puts several keys without waiting between them, so that their log writes overlap.
    pub(super) fn put_together(
        &mut self,
        keys: &[&str],
        bytes: usize,
        expected: &mut Expectations,
    ) -> Result<(), String> {
        for key in keys {
            self.propose(put(key, bytes));
            self.turn(expected)?;
        }
        self.settle(expected)
    }

    /// Puts a key with a new lease, deletes another key, and revokes every second lease.
    pub(super) fn lease_and_delete(
        &mut self,
        round: i64,
        expected: &mut Expectations,
    ) -> Result<(), String> {
        let id = round + 1;
        self.propose(Operation::LeaseGrant(LeaseGrant { id, ttl_s: 60, ttl_min_s: 2 }));
        let leased = Put { key: "leased".into(), lease: id, ..Put::default() };
        self.propose(Operation::Put(leased));
        self.settle(expected)?;
        self.propose(Operation::DeleteRange(DeleteRange {
            key: "b".into(),
            ..DeleteRange::default()
        }));
        if id % 2 == 0 {
            self.propose(Operation::LeaseRevoke(LeaseRevoke { id }));
        }
        self.settle(expected)
    }

    /// Compacts all revisions but the last one, and removes their garbage.
    pub(super) fn compact(&mut self, expected: &mut Expectations) -> Result<(), String> {
        self.propose(Operation::Compact(Compact { revision: self.state.revision().0 - 1 }));
        self.settle(expected)?;
        for _ in 0..TURNS_MAX {
            let progress = self.state.sweep().map_err(|error| error.to_string())?;
            self.state.publish();
            expected.record_engine(&self.state)?;
            if progress == SweepProgress::Done {
                return Ok(());
            }
        }
        Err("the sweep does not end".to_owned())
    }

    /// Makes the state durable outside the log, and cuts the log.
    pub(super) fn save(&mut self, expected: &mut Expectations) -> Result<(), String> {
        let index = self.disk.save(&self.state)?;
        expected.record_saved(self.disk.calls(), index);
        self.inbox.push_back(ConsensusInput::StateSaved { index, log_kept_after: index });
        self.settle(expected)
    }

    pub(super) fn view(&self) -> Arc<dyn EngineView> {
        self.state.reader().engine_view()
    }

    /// Stops the member cleanly.
    pub(super) fn stop(mut self, expected: &mut Expectations) -> Result<(), String> {
        for _ in 0..TURNS_MAX {
            let mut outputs = Vec::new();
            let has_stopped = self.consensus.stop(&mut |output| outputs.push(output));
            for output in outputs {
                self.handle(output, expected)?;
            }
            self.settle(expected)?;
            if has_stopped {
                return Ok(());
            }
        }
        Err("the member does not stop".to_owned())
    }

    fn propose(&mut self, operation: Operation) {
        self.requests += 1;
        let request = RequestId(self.requests);
        let command = Bytes::from(Command::new(request, operation).encode_to_vec());
        self.inbox.push_back(ConsensusInput::Propose { request, command });
    }

    /// Runs until there are no inputs and no writes in flight.
    fn settle(&mut self, expected: &mut Expectations) -> Result<(), String> {
        for _ in 0..TURNS_MAX {
            self.turn(expected)?;
            if !self.inbox.is_empty() {
                continue;
            }
            if self.writes_in_flight == 0 {
                return Ok(());
            }
            match self.events.recv_timeout(TIMEOUT) {
                Ok(LogEvent::Persisted { number, .. }) => {
                    self.writes_in_flight -= 1;
                    self.inbox.push_back(ConsensusInput::Persisted { number });
                }
                other => return Err(format!("the log disk reports {other:?}")),
            }
        }
        Err("the member does not settle".to_owned())
    }

    fn turn(&mut self, expected: &mut Expectations) -> Result<(), String> {
        let mut outputs = Vec::new();
        let now_ms = 1000;
        self.consensus
            .turn(now_ms, &mut self.inbox, &mut |output| outputs.push(output))
            .map_err(|error| error.to_string())?;
        outputs.into_iter().try_for_each(|output| self.handle(output, expected))
    }

    fn handle(
        &mut self,
        output: ConsensusOutput,
        expected: &mut Expectations,
    ) -> Result<(), String> {
        match output {
            ConsensusOutput::Append(write) => {
                self.writes_in_flight += 1;
                self.log.append(write).map_err(|error| error.to_string())
            }
            ConsensusOutput::Apply(entries) => {
                entries.into_iter().try_for_each(|entry| self.apply(entry, expected))
            }
            ConsensusOutput::Release { first } => {
                self.log.release(first);
                Ok(())
            }
            ConsensusOutput::Discard { segments } => {
                self.log.discard(&segments).map_err(|error| error.to_string())
            }
            ConsensusOutput::RaftStatus(_) => Ok(()),
            other => Err(format!("unexpected output of a single member: {other:?}")),
        }
    }

    /// Applies an entry, which counts as acknowledged from then on.
    fn apply(&mut self, entry: CommittedEntry, expected: &mut Expectations) -> Result<(), String> {
        let index = entry.index;
        let applied = self.state.apply_entry(entry);
        applied.map_err(|error| error.to_string())?;
        self.state.publish();
        // Older entries were recorded by the run that wrote them.
        if index > self.opened_last {
            expected.record_entry(&self.state)?;
        }
        expected.record_acknowledged(self.disk.calls(), index);
        self.inbox.push_back(ConsensusInput::Applied { index });
        Ok(())
    }
}

fn put(key: &str, bytes: usize) -> Operation {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Operation::Put(Put { key, value: vec![b'v'; bytes].into(), ..Put::default() })
}

fn config<D: MemberDisk>(disk: &D) -> Config {
    let mut config = Config::new(CLUSTER, MEMBER, 7);
    config.segment_bytes = SEGMENT_BYTES;
    config.has_encrypted_log = disk.keys().is_some();
    // Old segments stay until the next save, as with segments of the real size.
    config.rewrite_bytes = 100;
    config.second_write_bytes_min = 0;
    config
}

fn log_dir<D: MemberDisk>(disk: &D) -> LogDir {
    let options = LogOptions { segment_bytes: SEGMENT_BYTES, ..LogOptions::default() };
    disk.log(LogOptions { keys: disk.keys(), ..options })
}

/// Opens the log like a starting server.
fn open_log<D: MemberDisk>(
    disk: &D,
    applied: LogIndex,
) -> Result<CheckedLog<Segments>, LogStartError> {
    let log = || log_dir(disk);
    let start = LogStart {
        cluster: CLUSTER,
        member: MEMBER,
        log: &log,
        marker: disk,
        floor: Default::default(),
    };
    start.open_or_create(start.check()?, applied, || Ok(first_write(disk)))
}

fn first_write<D: MemberDisk>(disk: &D) -> LogWrite {
    let row = MemberRow { id: MEMBER.0, ..MemberRow::default() }.encode_to_vec();
    bootstrap(&config(disk), 99, &[(MEMBER, row.into())])
}
