//! One gRPC watch stream: its watchers, fed by requests, deliveries and time.
//!
//! The stream's own task runs it, never the applier:
//!
//! ```text
//! loop {
//!     if !outbox.is_empty()                   → hand outbox.take() to the transport, wait for it
//!     if stream.has_work(&history)            → stream.step(&history, &mut outbox)
//!     if let Some(read) = stream.take_read(…) → let another thread run it
//!     else wait for the first of
//!         the end of that read                → stream.finish_read(…)
//!         a request of the client             → stream.request(…)
//!         its queue, if stream.wants_input()  → stream.receive(…)
//!         stream.next_tick_ms()               → stream.tick(…)
//!     send stream.take_hub_inputs() to the applier
//! }
//! ```
//!
//! (A loop that also polls requests while there is work answers cancellations sooner.) Nothing is
//! written into a full outbox, so that a client which stops reading costs a constant: one outbox, one
//! batch or slice of history, and the server's bounded queue. When that queue overflows, each watcher is
//! reduced to the number of the next revision that it needs.
//!
//! # Why nothing is lost or repeated
//!
//! `position` is the revision that the stream's queue has reached: every requested change up to it has
//! been received, every later one follows in the queue. A watcher is live once the hub has answered its
//! request and history has been sent up to `position`; from then on exactly the deliveries after
//! `position` are missing. History is read up to `position` only, not up to the newest revision, so that
//! no header has a higher revision than a later response. When deliveries were lost, nothing in the
//! queue can follow: then history is read up to the newest revision, and the answer to
//! [`HubInput::Rejoin`] sets the position.
//!
//! # What it does not do
//!
//! It uses no sockets, clocks or tasks, does not know users (see [`ReadPermission`]) and does not limit
//! the queue in front of it.

pub mod backlog;
mod catch_up;
mod compaction;
mod job;
mod progress;
mod read;
mod search;

use std::collections::VecDeque;

use crate::encode::{Control, Sender};
use crate::history::History;
use crate::hub::{HubInput, HubRequestId, StreamId, StreamInput};
use crate::look_back::is_quiet_in_index;
use crate::outbox::Outbox;
use crate::request::{
    NO_WATCH_ID, REASON_COMPACTED, REASON_DUPLICATE_ID, REASON_EMPTY_RANGE, ReadPermission,
    WatchCreate, WatchRequest,
};
use crate::watchers::{Watcher, WatcherState, Watchers};
use compaction::CompactionCheck;
use job::Job;
use progress::Progress;
use read::ReadState;
pub use read::{FinishedRead, HistoryRead};
use search::IndexSearch;
use state::engine::EngineError;
use state::mutants::{self, Mutant};
use state::types::{Revision, Term};

/// A stream with more watchers leaves without naming their ranges, whose list would take much
/// memory at once. The hub then visits all its ranges.
const UNWATCHED_AT_CLOSE_MAX: usize = 1024;

/// The settings of a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamConfig {
    /// Its id at the hub.
    pub stream: StreamId,
    /// The contents of its response headers.
    pub sender: Sender,
    /// Responses of at least this size are split for clients that accept fragments: the largest request
    /// plus 512 KiB.
    pub fragment_bytes: usize,
    /// Time between two progress notifications, the jitter of this stream included.
    pub progress_period_ms: u64,
    /// At most so many revisions in one catch-up response.
    pub catch_up_revisions_max: usize,
    /// A slice of history ends with the revision that reaches this size. A revision that exceeds
    /// it by itself becomes a [`LargeResponse`](crate::LargeResponse).
    pub catch_up_bytes_max: usize,
}

impl StreamConfig {
    fn is_slice_full(&self, revisions: usize, bytes: usize) -> bool {
        revisions >= self.catch_up_revisions_max || bytes >= self.catch_up_bytes_max
    }
}

/// The state of one watch stream.
#[derive(Debug)]
pub struct WatchStream {
    pub(crate) config: StreamConfig,
    pub(crate) watchers: Watchers,
    /// While lagging: the last revision of the current pass over history.
    pub(crate) position: Revision,
    pub(crate) state: StreamState,
    /// What is being sent.
    pub(crate) job: Option<Job>,
    /// What the stream must read before it goes on.
    read: ReadState,
    /// The catch-up of one watcher by the key index.
    search: Option<IndexSearch>,
    /// No search begins at or below this revision, because one was given up.
    scans_through: Revision,
    /// While there is one, the watchers that are behind do not advance.
    compaction_check: Option<CompactionCheck>,
    /// Something was received since the last step: a step comes before the next message, so that
    /// watchers that are behind catch up.
    needs_step: bool,
    /// It has lagged since its last [`HubInput::CaughtUp`].
    has_lagged: bool,
    /// In the order of their requests.
    awaiting: VecDeque<AwaitedWatcher>,
    pub(crate) progress: Progress,
    last_request_id: HubRequestId,
    pub(crate) to_hub: Vec<HubInput>,
    /// Reused from response to response.
    pub(crate) selected: Vec<u32>,
}

/// A watcher whose request the hub has not answered.
#[derive(Clone, Copy, Debug)]
struct AwaitedWatcher {
    request_id: HubRequestId,
    slot: u32,
}

/// Whether the hub delivers to the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamState {
    /// It gets deliveries for all requests up to this one.
    Joined { answered: HubRequestId },
    /// Deliveries were lost. It gets none until its request to rejoin is answered.
    Lagging { rejoin: Option<HubRequestId> },
}

struct CreatedWatcher {
    watch_id: i64,
    /// The revision of the store at its creation.
    revision: Revision,
}

impl WatchStream {
    /// A stream without watchers.
    pub fn new(config: StreamConfig, now_ms: u64) -> WatchStream {
        WatchStream {
            config,
            watchers: Watchers::new(),
            position: Revision(0),
            state: StreamState::Joined { answered: HubRequestId(0) },
            job: None,
            read: ReadState::Idle,
            search: None,
            scans_through: Revision(0),
            compaction_check: None,
            needs_step: false,
            has_lagged: false,
            awaiting: VecDeque::new(),
            progress: Progress::new(now_ms, config.progress_period_ms),
            last_request_id: HubRequestId(0),
            to_hub: Vec::new(),
            selected: Vec::new(),
        }
    }

    /// Sets the term in response headers.
    pub fn set_term(&mut self, term: Term) {
        self.config.sender.term = term;
    }

    /// Changes [`StreamConfig::catch_up_bytes_max`] for the next steps.
    pub fn set_bytes_max(&mut self, bytes: usize) {
        self.config.catch_up_bytes_max = bytes;
    }

    /// Handles a request of the client and writes the answer into `out`. To keep the outbox bounded, the
    /// task must not read requests while it is full.
    ///
    /// Returns the id of the watcher, if it has created one.
    pub fn request(
        &mut self,
        request: WatchRequest,
        history: &dyn History,
        permission: &dyn ReadPermission,
        out: &mut Outbox,
    ) -> Option<i64> {
        match request {
            WatchRequest::Create(create) => match self.create(&create, history, permission) {
                Ok(CreatedWatcher { watch_id, revision }) => {
                    let created = Control { watch_id, created: true, ..Control::default() };
                    self.control(created, revision, out);
                    return Some(watch_id);
                }
                Err(reason) => {
                    let refused = Control {
                        watch_id: NO_WATCH_ID,
                        created: true,
                        canceled: true,
                        cancel_reason: &reason,
                        ..Control::default()
                    };
                    self.control(refused, history.revision(), out);
                }
            },
            WatchRequest::Cancel { watch_id } => {
                self.end_watcher(Control { watch_id, ..Control::default() }, history, out);
            }
            WatchRequest::Progress => self.request_progress(history),
        }
        None
    }

    fn create(
        &mut self,
        create: &WatchCreate,
        history: &dyn History,
        permission: &dyn ReadPermission,
    ) -> Result<CreatedWatcher, String> {
        if create.start_revision < 0 {
            return Err(REASON_COMPACTED.to_owned());
        }
        let range = create.range();
        permission.check(&range)?;
        if range.is_empty() {
            return Err(REASON_EMPTY_RANGE.to_owned());
        }
        let Some(id) = self.watchers.choose_id(create.watch_id) else {
            return Err(REASON_DUPLICATE_ID.to_owned());
        };
        let revision = history.revision();
        let next = match create.start_revision {
            0 => revision.next(),
            start if mutants::is(Mutant::WatchIgnoresStart) => revision.next().min(Revision(start)),
            start => Revision(start),
        };
        let from = revision.next();
        let has_missed_nothing =
            next < from && is_quiet_in_index(history, &range, next..=revision) == Some(true);
        let next = if has_missed_nothing { from } else { next };

        let request_id = self.next_request_id();
        let slot = self.watchers.insert(Watcher::new(create, id, revision, next, request_id));
        self.awaiting.push_back(AwaitedWatcher { request_id, slot });
        self.to_hub.push(HubInput::Watch { stream: self.config.stream, range, from, request_id });
        Ok(CreatedWatcher { watch_id: id, revision })
    }

    /// `why` names the watcher.
    fn end_watcher(&mut self, why: Control<'_>, history: &dyn History, out: &mut Outbox) {
        // Like etcd, which does not answer for an unknown id.
        let Some((_, unwanted)) = self.watchers.remove(why.watch_id) else { return };
        if let Some(range) = unwanted {
            self.to_hub.push(HubInput::Unwatch { stream: self.config.stream, range });
        }
        self.control(Control { canceled: true, ..why }, history.revision(), out);
    }

    /// Cancels a watcher whose revisions belong to a history that a restore has replaced. It is told of a compaction, because
    /// that is what makes clients read their keys again.
    pub fn cancel_replaced(&mut self, watch_id: i64, history: &dyn History, out: &mut Outbox) {
        let (compact_revision, cancel_reason) = (Revision::FIRST, REASON_COMPACTED);
        let why = Control { watch_id, compact_revision, cancel_reason, ..Control::default() };
        self.end_watcher(why, history, out);
    }

    /// The ids of all watchers.
    pub fn watch_ids(&self) -> Vec<i64> {
        self.watchers.iter().map(|watcher| watcher.id).collect()
    }

    /// Cancels the watchers of ranges that the client may no longer read.
    pub fn check_permissions(
        &mut self,
        permission: &dyn ReadPermission,
        history: &dyn History,
        out: &mut Outbox,
    ) {
        let check = |watcher: &Watcher| Some((watcher.id, permission.check(&watcher.range).err()?));
        let refused: Vec<(i64, String)> = self.watchers.iter().filter_map(check).collect();
        for (watch_id, reason) in refused {
            let why = Control { watch_id, cancel_reason: &reason, ..Control::default() };
            self.end_watcher(why, history, out);
        }
    }

    /// Whether [`WatchStream::receive`] may be called: not while a delivery is being sent.
    pub fn wants_input(&self) -> bool {
        !self.is_busy() && !self.needs_step
    }

    fn is_busy(&self) -> bool {
        self.job.is_some() || !matches!(self.read, ReadState::Idle)
    }

    /// Takes the next message of the stream's queue.
    ///
    /// # Panics
    /// If the stream does not want it yet, or the queue is out of order.
    pub fn receive(&mut self, input: StreamInput) {
        assert!(self.wants_input(), "a delivery came while the one before is being sent");
        self.needs_step = true;
        match input {
            StreamInput::Events(batch) => {
                if !matches!(self.state, StreamState::Joined { .. }) {
                    // Queued before deliveries were lost; history has these changes, too.
                    return;
                }
                assert!(
                    batch.first() > self.position,
                    "a delivery from {} on came after {}",
                    batch.first(),
                    self.position
                );
                self.job = Some(Job::deliver(batch));
            }
            StreamInput::Reached { request_id, revision } => self.reached(request_id, revision),
            StreamInput::NextChanges { request_id, revisions } => {
                self.skip_to_changes(request_id, revisions);
            }
            StreamInput::Lagged { through } => self.lag(through),
        }
    }

    fn reached(&mut self, request_id: HubRequestId, revision: Revision) {
        match self.state {
            StreamState::Lagging { rejoin } if rejoin != Some(request_id) => return,
            StreamState::Lagging { .. } => {
                assert!(
                    revision >= self.position,
                    "the hub is at {revision}, behind readers at {}",
                    self.position
                );
                self.position = revision;
                self.state = StreamState::Joined { answered: request_id };
                self.awaiting.retain(|watcher| watcher.request_id > request_id);
                for slot in self.watchers.behind_between(revision.next(), Revision::MAX) {
                    self.set_live_if_caught_up(slot);
                }
                return;
            }
            StreamState::Joined { .. } => {
                assert!(
                    revision >= self.position,
                    "the hub went back to {revision} from {}",
                    self.position
                );
                self.position = revision;
                self.state = StreamState::Joined { answered: request_id };
            }
        }
        while let Some(&AwaitedWatcher { request_id: asked, slot }) = self.awaiting.front() {
            if asked > request_id {
                break;
            }
            self.awaiting.pop_front();
            // The watcher may be gone, and a later one in its slot: this is checked.
            self.set_live_if_caught_up(slot);
        }
        self.answer_progress(request_id, revision);
    }

    /// Makes a watcher live if it needs nothing from history any more.
    pub(crate) fn set_live_if_caught_up(&mut self, slot: u32) {
        let StreamState::Joined { answered } = self.state else { return };
        let Some(watcher) = self.watchers.get(slot) else { return };
        if let WatcherState::Behind { next } = watcher.state()
            && watcher.request_id <= answered
            && next > self.position
        {
            self.watchers.set_live(slot, next);
        }
    }

    fn lag(&mut self, through: Revision) {
        self.position = self.position.max(through);
        self.state = StreamState::Lagging { rejoin: None };
        self.has_lagged = true;
        self.progress.forget();
        // Its answer may have been dropped.
        self.compaction_check = None;
        let next = self.position.next();
        let mut live = Vec::with_capacity(self.watchers.live_count());
        for (slot, watcher) in self.watchers.iter_mut() {
            watcher.due = false;
            if let WatcherState::Live { from } = watcher.state() {
                let goes_back = mutants::is(Mutant::WatchGoesBack);
                live.push((slot, if goes_back { from } else { from.max(next) }));
            }
        }
        for (slot, next) in live {
            self.watchers.set_behind(slot, next);
        }
    }

    /// Whether [`WatchStream::step`] has something to do.
    pub fn has_work(&self, history: &dyn History) -> bool {
        if matches!(self.read, ReadState::Taken) {
            return false;
        }
        if self.is_busy() || self.needs_step {
            return true;
        }
        if self.compaction_check.is_some() {
            return false;
        }
        let rejoins = self.state == StreamState::Lagging { rejoin: None };
        let target = self.target(history);
        rejoins || self.watchers.farthest_behind().is_some_and(|behind| behind.next <= target)
    }

    /// The revision up to which history is to be read. Only a stream without deliveries reads up to the
    /// newest revision; once it has asked to rejoin, deliveries may already be in its queue.
    pub(crate) fn target(&self, history: &dyn History) -> Revision {
        match self.state {
            StreamState::Lagging { rejoin: None } => self.position.max(history.revision()),
            StreamState::Lagging { rejoin: Some(_) } | StreamState::Joined { .. } => self.position,
        }
    }

    /// Does a bounded amount of work: continues what is being sent, then catches up, until `out` is full.
    /// Reads at most one slice of history. It ends before a read that may wait for a disk: see [`WatchStream::take_read`].
    ///
    /// # Errors
    /// The storage failed: the stream must end.
    pub fn step(&mut self, history: &dyn History, out: &mut Outbox) -> Result<(), EngineError> {
        if matches!(self.read, ReadState::Taken) {
            return Ok(());
        }
        self.run_planned_read(history)?;
        // The store has moved on while the slice was read. A stream that began the next one at once would never rejoin.
        let ends_slice = matches!(self.job, Some(Job::CatchUp { .. })) && !history.is_resident();
        self.work(history, out)?;
        if self.job.is_none() && !out.is_full() && !ends_slice {
            self.needs_step = false;
            self.catch_up(history, out);
            if matches!(self.read, ReadState::Planned(_)) && history.is_resident() {
                self.run_planned_read(history)?;
            }
            self.work(history, out)?;
        }
        self.rejoin_if_caught_up();
        self.report_if_caught_up();
        Ok(())
    }

    fn report_if_caught_up(&mut self) {
        if self.has_lagged
            && matches!(self.state, StreamState::Joined { .. })
            && self.watchers.farthest_behind().is_none_or(|behind| behind.next > self.position)
        {
            self.has_lagged = false;
            self.to_hub.push(HubInput::CaughtUp { stream: self.config.stream });
        }
    }

    /// A stream that lags and has read history up to its position asks for deliveries again. The few
    /// changes until the hub answers come from history.
    fn rejoin_if_caught_up(&mut self) {
        let StreamState::Lagging { rejoin: None } = self.state else { return };
        let near = match self.watchers.farthest_behind() {
            Some(behind) => behind.next > self.position,
            None => true,
        };
        if near && !self.is_busy() {
            let request_id = self.next_request_id();
            self.state = StreamState::Lagging { rejoin: Some(request_id) };
            self.to_hub.push(HubInput::Rejoin { stream: self.config.stream, request_id });
        }
    }

    /// The messages for the hub, in order.
    pub fn take_hub_inputs(&mut self) -> Vec<HubInput> {
        std::mem::take(&mut self.to_hub)
    }

    /// Ends the stream. Returns the last messages for the hub, in order.
    pub fn close(&mut self) -> Vec<HubInput> {
        let stream = self.config.stream;
        let is_small = self.watchers.len() <= UNWATCHED_AT_CLOSE_MAX;
        for id in if is_small { self.watch_ids() } else { Vec::new() } {
            if let Some((_, Some(range))) = self.watchers.remove(id) {
                self.to_hub.push(HubInput::Unwatch { stream, range });
            }
        }
        self.to_hub.push(HubInput::Leave { stream });
        self.take_hub_inputs()
    }

    /// How many watchers there are.
    pub fn watcher_count(&self) -> usize {
        self.watchers.len()
    }

    /// How many of them read from history.
    pub fn behind_count(&self) -> usize {
        self.watchers.behind_count()
    }

    pub(crate) fn next_request_id(&mut self) -> HubRequestId {
        self.last_request_id = HubRequestId(self.last_request_id.0 + 1);
        self.last_request_id
    }

    pub(crate) fn control(&self, control: Control<'_>, revision: Revision, out: &mut Outbox) {
        let header = self.config.sender.header(revision);
        out.push(0, |out| control.write(&header, out));
    }
}
