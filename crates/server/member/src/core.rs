//! The core task: runs the consensus and carries out its outputs.
//!
//! ```text
//!   handlers ──┐                    ┌─▶ log disk ───────────────────┐
//!   timer ─────┼─▶ inbox ─▶ Consensus ─▶ peers                      │
//!   peers ─────┤            ▲       └─▶ applier ─▶ replies, watch queues
//!   log disk ──┘            └──────────────┴──── Applied, Persisted ┘
//! ```
//!
//! The task itself never waits for the disk or the data. [`core_thread`] says which thread runs it, and
//! how long other work can hold it up.
//!
//! This file decides nothing about the data or the log; the machines do.
//!
//! | file | job |
//! |---|---|
//! | [`core_thread`] | the thread of this task, and its standby |
//! | `applier_runner` | decides whether a turn of the applier runs on that thread or on its own |
//! | `run_state` | decides which reason to end counts |
//! | `ticker` | gives raft its ticks |
//! | `suspension` | notices that the machine has slept |
//! | `log_reader` | reads old entries for members that are behind |
//! | `entry_times`, `decisions` | feed the metrics and the flight recorder |

pub(crate) mod applier_runner;
pub mod core_thread;
mod decisions;
mod entry_times;
pub(crate) mod log_reader;
mod run_state;
mod suspension;
mod ticker;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use admission::{Admission, Reservation};
use replication::consensus::Consensus;
use replication::messages::{
    ApplierInput, ConsensusInput, ConsensusOutput, LogWrite, PeerLane, Query,
};
use replication::peer::{PeerMessage, TracedRequest};
use replication::places::LeftOver;
use replication::recovery::Position;
use replication::request_ids::is_own;
use state::command::Principal;
use state::{LogIndex, MemberId};
use storage::data_dir::DataDir;
use storage::log_disk::{InlineWriter, LogDisk, LogEvent};
use telemetry::flight;
use telemetry::metrics::METRICS;
use telemetry::metrics::data::signed;
use telemetry::traces::{self, SpanId};
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep_until};

use crate::applier::applier_loop::ApplierLoop;
use crate::error::CoreError;
use crate::handle::MemberHandle;
use crate::peer::Peers;
use crate::requests::inbox::{CoreReceiver, InputSignal};
use crate::requests::messages::{ApplierMessage, CoreInput};
use crate::requests::pending::DEADLINE_CHECK_INTERVAL;
use crate::requests::pending_reads::PendingReads;
use crate::requests::replies::{ReplyBatcher, RequestError};
use crate::status::SharedStatus;
use applier_runner::ApplierRunner;
use core_thread::{CoreRuntime, Errand, Errands};
use entry_times::EntryTimes;
use log_reader::LogReader;
use run_state::RunState;
use suspension::SuspensionWatch;
use ticker::Ticker;

/// Inputs that one turn of the core thread takes together: bounds how long a turn holds up the
/// answers of its first request.
const CORE_INPUTS_PER_TURN: usize = 4096;

/// Size of the block whose release makes the allocator return free memory to the system.
const ALLOCATOR_RELEASE_BYTES: usize = 1 << 20;

/// Why the member has stopped without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    Requested,
    /// It was removed from its cluster.
    Removed(LeftOver),
}

/// The parts of a running member that the core task owns.
pub(crate) struct Core {
    consensus: Consensus,
    disk: LogDisk,
    data_dir: Arc<DataDir>,
    inline_writer: Arc<InlineWriter>,
    errands: Arc<Errands>,
    log_reader: LogReader,
    peers: Peers,
    inbox: CoreReceiver,
    inputs: Arc<InputSignal>,
    status: Arc<SharedStatus>,
    admission: Arc<Admission>,
    reads: PendingReads,
    entry_times: EntryTimes,
    applier: ApplierRunner,
    consensus_inbox: VecDeque<ConsensusInput>,
    consensus_inbox_memory: Vec<Reservation>,
    to_applier: Vec<ApplierMessage>,
    started: Instant,
    suspension: SuspensionWatch,
    ticker: Ticker,
    /// When deadlines were last checked.
    checked: Instant,
    /// The applier needs a turn even without messages: for leases, and the deadlines of requests.
    is_check_due: bool,
    /// The last entry of a snapshot that the applier installs, or waits for.
    installing: Option<LogIndex>,
    refusals: ReplyBatcher,
    position_requests: Vec<oneshot::Sender<Position>>,
    run_state: RunState,
    stop_timeout: Duration,
}

/// How the core task reaches the disk.
pub(crate) struct CoreFiles {
    pub(crate) disk: LogDisk,
    pub(crate) log_reader: LogReader,
    pub(crate) data_dir: Arc<DataDir>,
}

impl Core {
    /// `inbox` receives what `handle` sends. The clock of the machines has `started` at that time.
    ///
    /// # Errors
    /// The thread of the applier cannot be started.
    pub(crate) fn new(
        consensus: Consensus,
        mut applier: ApplierLoop,
        files: CoreFiles,
        inbox: CoreReceiver,
        handle: &MemberHandle,
        started: Instant,
    ) -> io::Result<Core> {
        let now = Instant::now();
        let CoreFiles { disk, log_reader, data_dir } = files;
        handle.status.start_reports(&consensus);

        // The first turn of the applier may already wait for disk space, and then reports nothing.
        let mut consensus_inbox = VecDeque::new();
        applier.check_free_space();
        applier.take_consensus_inputs(&mut consensus_inbox);

        Ok(Core {
            installing: consensus.missing_snapshot(),
            consensus,
            inline_writer: Arc::new(disk.inline_writer()),
            errands: Arc::new(Errands::new(handle.core().signal())),
            disk,
            log_reader,
            data_dir,
            peers: handle.peers.clone(),
            inbox,
            inputs: handle.core().signal(),
            status: Arc::clone(&handle.status),
            admission: Arc::clone(handle.admission()),
            reads: PendingReads::default(),
            entry_times: EntryTimes::default(),
            applier: ApplierRunner::start(applier, handle.core().clone())?,
            consensus_inbox,
            consensus_inbox_memory: Vec::new(),
            to_applier: Vec::new(),
            started,
            suspension: SuspensionWatch::default(),
            ticker: Ticker::new(handle.config().raft.heartbeat, now),
            checked: now,
            is_check_due: true,
            refusals: ReplyBatcher::default(),
            position_requests: Vec::new(),
            run_state: RunState::Running,
            stop_timeout: handle.config().timeouts.stop,
        })
    }

    /// Runs until told to stop, or until the member is removed from its cluster.
    ///
    /// # Errors
    /// A machine or the log failed: nothing more may be acknowledged.
    // A dump of the stacks shows the core thread by this name.
    #[inline(never)]
    pub(crate) fn run(mut self, runtime: &CoreRuntime) -> Result<StopReason, CoreError> {
        let errands = Arc::clone(&self.errands);
        let task = runtime.handle().spawn(async move {
            let ended = self.take_turns().await;
            self.refuse_reads();
            // Dropping it waits for the disk, which no task may do. Without the box, each errand
            // would copy a result of its size.
            (Box::new(self), ended)
        });
        match errands.run(runtime, task).map_err(CoreError::Thread)? {
            Ok((mut core, ended)) => {
                if ended.is_ok() && matches!(core.run_state, RunState::Stopping) {
                    // A slow save must not make the stop fail.
                    core.applier.stop_cleanly(Instant::now() + core.stop_timeout / 2);
                }
                ended
            }
            Err(failure) => std::panic::resume_unwind(failure.into_panic()),
        }
    }

    async fn take_turns(&mut self) -> Result<StopReason, CoreError> {
        let mut timer = pin!(sleep_until(self.ticker.deadline().into()));
        loop {
            self.turn()?;

            let is_settled = matches!(self.run_state, RunState::Stopping) && self.is_settled()?;
            match self.run_state {
                RunState::Removed => {
                    tracing::warn!("the member has been permanently removed from the cluster");
                    self.status.is_removed.store(true, Ordering::Release);
                    return Ok(StopReason::Removed(self.consensus.left_over()));
                }
                RunState::Aborted => return Ok(StopReason::Requested),
                RunState::Stopping if is_settled => return Ok(StopReason::Requested),
                _ => self.wait(timer.as_mut()).await,
            }
        }
    }

    /// Whether every log record is durable and a later record confirms it. Otherwise writes that later record.
    fn is_settled(&mut self) -> Result<bool, CoreError> {
        let Core { consensus, disk, .. } = self;
        let mut failed = None;
        let settled = consensus.stop(&mut |output| {
            if let ConsensusOutput::Append(write) = output {
                count_write(&write);
                failed = failed.take().or(disk.append(write).err());
            }
        });
        failed.map_or(Ok(settled && disk.in_flight() == 0), |error| Err(error.into()))
    }

    /// Waits for an input or the next deadline, and takes all inputs that have come.
    async fn wait(&mut self, mut timer: Pin<&mut Sleep>) {
        if self.consensus_inbox.is_empty() {
            self.consensus_inbox_memory.clear();
        }
        let mut first = self.inbox.try_recv().ok();
        if first.is_some() {
            let_others_run().await;
        }
        let deadline = self.ticker.deadline().min(self.checked + DEADLINE_CHECK_INTERVAL).into();
        if first.is_none() && timer.deadline() != deadline {
            // After a `reset`, the old deadline would still wake the thread.
            timer.set(sleep_until(deadline));
        }
        while first.is_none() {
            tokio::select! {
                biased;
                () = self.inputs.wait() => first = self.inbox.try_recv().ok(),
                () = timer.as_mut() => break,
            }
        }
        let (mut inputs, mut has_peer_message) = (0, false);
        while inputs < CORE_INPUTS_PER_TURN
            && let Some(input) = first.take().or_else(|| self.inbox.try_recv().ok())
        {
            inputs += if let CoreInput::Requests(requests) = &input { requests.len() } else { 1 };
            has_peer_message |= matches!(input, CoreInput::Peer { .. });
            self.take(input);
        }
        self.check_clock(has_peer_message);
    }

    fn check_clock(&mut self, has_peer_message: bool) {
        let (now, status) = (Instant::now(), self.consensus.status());
        let is_follower = status.leader.is_some() && !status.is_leader;
        let ticks = self.ticker.check(now, is_follower && has_peer_message);
        (0..ticks.earlier).for_each(|_| self.consensus_inbox.push_front(ConsensusInput::Tick));
        self.consensus_inbox.extend(ticks.is_due.then_some(ConsensusInput::Tick));
        if ticks.is_late && status.is_leader {
            METRICS.raft.late_heartbeats.inc();
        }
        self.consensus.fit_queues(self.admission.backlog_bytes());

        // A little early, so that an idle member checks when a heartbeat wakes it anyway.
        if now >= self.checked + DEADLINE_CHECK_INTERVAL * 3 / 4 {
            (self.checked, self.is_check_due) = (now, true);
            release_freed_memory();
            METRICS.data.set_memory("log", self.consensus.log_memory_bytes());
            METRICS.peers.invalid_messages.inc_by(self.consensus.take_invalid_messages());
            self.peers.note_acknowledged(self.consensus.acknowledged());
            self.reads.expire(now);
        }
    }

    fn take(&mut self, input: CoreInput) {
        let Some(input) = self.refuse_while_installing(input) else { return };
        match input {
            CoreInput::Propose { request, command, reply, span } => {
                if let Some(SpanId { trace_id, span_id }) = span {
                    // The span arrives before the command, because both use the same lane.
                    let traced = TracedRequest { request, trace_id, span_id };
                    self.peers.send_to_all(PeerLane::Log, &PeerMessage::Traced(traced).encode());
                }
                self.to_applier.push(ApplierMessage::Proposal { request, reply });
                self.consensus_inbox.push_back(ConsensusInput::Propose { request, command });
            }
            CoreInput::ChangeMember { request, change, reply } => {
                self.to_applier.push(ApplierMessage::Proposal { request, reply });
                let query = Query::ChangeMember(change);
                self.to_applier.push(
                    ApplierInput::Query { request, principal: Principal::Member, query }.into(),
                );
            }
            CoreInput::ReadBarrier { reply } => self.reads.add(reply),
            CoreInput::Requests(requests) => {
                requests.into_iter().for_each(|input| self.take(input))
            }
            CoreInput::Applier(message) => self.to_applier.push(message),
            CoreInput::Log(event) => self.log_event(event),
            CoreInput::Peer { from, message, memory } => self.take_from_peer(from, message, memory),
            CoreInput::Consensus(inputs) => {
                let is_installed = |input: &ConsensusInput| matches!(input, ConsensusInput::Applied { index } if Some(*index) >= self.installing);
                if inputs.iter().any(is_installed) {
                    self.installing = None;
                }
                self.consensus_inbox.extend(inputs);
            }
            CoreInput::Failed(error) => self.run_state.advance(RunState::Failed(error)),
            CoreInput::Ping(reply) => {
                // The other side may have gone.
                let _ = reply.send(());
            }
            CoreInput::Position(reply) => self.position_requests.push(reply),
            CoreInput::DurableFiles(reply) => drop(reply.send(self.consensus.durable_files())),
            CoreInput::Removed => self.run_state.advance(RunState::Removed),
            CoreInput::Stop => self.run_state.advance(RunState::Stopping),
            CoreInput::Abort => self.run_state.advance(RunState::Aborted),
        }
    }

    fn take_from_peer(&mut self, from: MemberId, message: PeerMessage, memory: Reservation) {
        let message = match message {
            // New entries would have to be written, and the stop would never end. Another member leads, and no
            // client waits.
            PeerMessage::Consensus(_) if !matches!(self.run_state, RunState::Running) => return,
            PeerMessage::Consensus(message) => {
                self.consensus_inbox.push_back(ConsensusInput::Peer { from, message });
                return self.consensus_inbox_memory.push(memory);
            }
            PeerMessage::Applier(message) => ApplierInput::Peer { from, message }.into(),
            PeerMessage::Traced(traced) if traces::are_on() => ApplierMessage::Traced(traced),
            PeerMessage::Traced(_) | PeerMessage::FreeMemory(_) => return,
        };
        self.to_applier.extend([message, ApplierMessage::Release(memory)]);
    }

    /// Refuses a request that would wait for the applier while that replaces all data, which may take minutes. Clients
    /// try another member.
    fn refuse_while_installing(&mut self, input: CoreInput) -> Option<CoreInput> {
        if self.installing.is_none() {
            return Some(input);
        }
        let why = RequestError::NoLeader;
        match input {
            CoreInput::Propose { reply, .. } | CoreInput::ChangeMember { reply, .. } => {
                self.refusals.reply(reply, Err(why));
            }
            CoreInput::ReadBarrier { reply } => self.refusals.reply(reply, Err(why)),
            CoreInput::Applier(ApplierMessage::Query { reply, .. }) => {
                self.refusals.reply(reply, Err(why));
            }
            input => return Some(input),
        }
        None
    }

    fn log_event(&mut self, event: LogEvent) {
        match event {
            LogEvent::Persisted { number, sync_time, write_time } => {
                METRICS.log_persisted(write_time, sync_time);
                METRICS.raft.log_writes.dec();
                self.entry_times.synced(number, sync_time, Instant::now());
                self.consensus_inbox.push_back(ConsensusInput::Persisted { number });
            }
            LogEvent::Full => self.to_applier.push(ApplierMessage::LogFull(true)),
            LogEvent::SpaceAgain => self.to_applier.push(ApplierMessage::LogFull(false)),
            LogEvent::Failed(error) => self.run_state.fail_log(error.into()),
        }
    }

    /// One turn of the consensus, and the request for one of the applier.
    fn turn(&mut self) -> Result<(), CoreError> {
        self.run_state.take_failure()?;
        flight::core_turn();
        if let Some(round) = self.reads.begin_round() {
            self.consensus_inbox.push_back(ConsensusInput::ReadIndex(round));
        }
        // After the inbox is read and before the clock is: no batch from before the suspension has a later time than this turn.
        if self.suspension.has_resumed() {
            self.to_applier.push(ApplierMessage::Input(ApplierInput::Resumed));
        }
        // Time stands still until the inbox is read again: see `ApplierLoop::turn`.
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).expect("below 2^64 ms");
        let has_quick_write = self.consensus_turn(now_ms)?;
        self.reads.send_replies();
        self.refusals.send();
        for reply in self.position_requests.drain(..) {
            // The other side may have gone.
            let _ = reply.send(self.consensus.position());
        }
        // A request that only waits for its entry changes nothing before the entry is committed.
        let is_urgent = !self.to_applier.iter().all(ApplierMessage::can_wait);
        if (std::mem::take(&mut self.is_check_due) || is_urgent)
            && let Some(turn) =
                self.applier.turn(now_ms, self.consensus.clock(), &mut self.to_applier)
        {
            self.errands.offer(turn, self.ticker.next());
        }
        if has_quick_write {
            self.errands.offer(Arc::clone(&self.inline_writer) as _, self.ticker.next());
        }
        Ok(())
    }

    /// Returns whether a write waits for the [`InlineWriter`].
    fn consensus_turn(&mut self, now_ms: u64) -> Result<bool, CoreError> {
        let now = Instant::now();
        let Core { consensus, disk, to_applier, reads, peers, log_reader, status, .. } = self;
        let (entry_times, installing) = (&mut self.entry_times, &mut self.installing);
        let (mut appended, mut written, mut saved) = (None, Ok(false), Ok(()));
        consensus.turn(now_ms, &mut self.consensus_inbox, &mut |output| {
            decisions::record(&output);
            match output {
                _ if saved.is_err() => {}
                // The only wait for the disk in this task: twice in the life of a directory.
                ConsensusOutput::SaveDirectory(new) => saved = self.data_dir.save_directory(new),
                ConsensusOutput::RepairStatus(new) => status.set_repair(new),
                ConsensusOutput::Append(write) => {
                    appended = Some(write.number);
                    count_write(&write);
                    if let Ok(is_quick) = written {
                        written = disk.append_inline(write).map(|also| is_quick || also);
                    }
                }
                ConsensusOutput::Release { first } => disk.release(first),
                ConsensusOutput::Discard { segments } => {
                    if let Ok(is_quick) = written {
                        written = disk.discard(&segments).map(|()| is_quick);
                    }
                }
                ConsensusOutput::Apply(entries) => to_applier.push(entry_times.apply(entries, now)),
                ConsensusOutput::ReadAt { round, index } => {
                    let replies = reads.confirm(round, now);
                    to_applier.push(ApplierMessage::ReadsConfirmed { index, replies });
                }
                ConsensusOutput::ReadLost(round) => reads.retry_round(round),
                ConsensusOutput::Refused { request, .. } if is_own(request) => {
                    to_applier.push(ApplierInput::Refused(request).into());
                }
                ConsensusOutput::Refused { request, why } => {
                    to_applier.push(ApplierMessage::Refused { request, why });
                }
                ConsensusOutput::MembershipRefused { request, why } => {
                    to_applier.push(ApplierInput::MembershipRefused { request, why }.into());
                }
                ConsensusOutput::RaftStatus(new) => {
                    status.set(&new);
                    to_applier.push(ApplierInput::RaftStatus(new).into());
                }
                ConsensusOutput::Send { to, lane, message } => peers.send(to, lane, message),
                ConsensusOutput::SendSnapshot { to, entry, message } => {
                    if status.has_wrong_data.load(Ordering::Acquire) {
                        // The transfer fails without its data: a second copy of wrong data could be the majority.
                        peers.drop_snapshot();
                    }
                    peers.send_snapshot(to, entry, message);
                }
                ConsensusOutput::SnapshotWanted => to_applier.push(ApplierMessage::PrepareSnapshot),
                ConsensusOutput::SnapshotUnneeded => peers.drop_snapshot(),
                ConsensusOutput::Fetch(range) => log_reader.read(range),
                ConsensusOutput::Install { entry, .. } => {
                    *installing = Some(entry.index);
                    reads.time_out_all();
                    to_applier.push(ApplierMessage::Install(entry));
                }
                ConsensusOutput::Expel(member) => peers.expel(member),
                ConsensusOutput::Retired => self.run_state.advance(RunState::Removed),
            }
        })?;
        saved.map_err(CoreError::Directory)?;
        if let Some(number) = appended {
            entry_times.appended(number, consensus.last_entry().index, now);
        }
        Ok(written?)
    }

    /// Linearizable reads fail from now on: this member may have learned that its data is outdated.
    fn refuse_reads(&self) {
        self.status.sole_member.store(false, Ordering::Release);
        self.status.stopped.store(true, Ordering::Release);
    }
}

impl Errand for InlineWriter {
    fn run_here(&self) {
        self.write();
    }

    fn hand_over(&self) {
        self.decline();
    }
}

/// Lets the ready tasks run, which send the messages of the last turn. Unlike `yield_now` it costs no system call.
async fn let_others_run() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// A write goes to the log disk.
fn count_write(write: &LogWrite) {
    METRICS.raft.log_writes.inc();
    METRICS.log_bytes.add(signed(write.bytes.len() as u64));
}

/// Makes the allocator return freed memory to the system. It does so only while it is used: an idle member
/// would keep the memory that a start or a load has needed. Freeing a block that is too large for its small
/// pages is enough.
fn release_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(ALLOCATOR_RELEASE_BYTES)));
}

impl Drop for Core {
    fn drop(&mut self) {
        self.refuse_reads();
    }
}
