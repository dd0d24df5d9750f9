//! The bounded queue between the applier and one watch stream.
//!
//! ```text
//! applier ─ push ─▶ WatchQueue ─ poll_pop ─▶ watch stream
//!                        └ full: it is emptied, and the stream goes on from history
//! ```
//!
//! The applier never waits. A queue that is full refuses, the hub marks the stream as lagging, and what was
//! queued is dropped: the stream reads it from history when its client reads again. So a client that stops
//! reading holds no events for long.
//!
//! Streams share the events of a turn. Two limits apply: to the events in one queue, and to all events in memory,
//! each counted once (`QueuedEvents`).

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use admission::Shares;
use config::{Config, WATCH_QUEUE_BYTES_SHORT, WATCH_QUEUES_BYTES_MIN};
use parking_lot::{Mutex, MutexGuard};
use state::KeyspaceId;
use telemetry::metrics::METRICS;
use telemetry::metrics::data::signed;
use watch::{EventBatch, HubInput, StreamId, StreamInput};

use super::replies::{ReplyBatcher, ReplyRoute};

/// Messages in the queue of one watch stream. When it is full, the stream reads the history.
const WATCH_QUEUE_INPUTS_MAX: usize = 128;

/// The pause between two turns whose watch events are timed. There may be thousands of streams, and each reads the clock.
const WATCH_DELAY_INTERVAL: Duration = Duration::from_millis(100);

/// After this many bytes of new events, the applier checks which older ones are still in memory. Until then they count.
const WATCH_EVENTS_BYTES_PRUNED: usize = 2 << 20;
const _: () = assert!(4 * WATCH_EVENTS_BYTES_PRUNED as u64 <= WATCH_QUEUES_BYTES_MIN);

/// Bytes of events that wait for watch streams. Above, streams read the history.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchQueueLimits {
    total_bytes: usize,
    stream_bytes: usize,
}

impl WatchQueueLimits {
    pub fn new(config: &Config, shares: &Shares) -> WatchQueueLimits {
        let total_bytes = usize::try_from(shares.watch_events).unwrap_or(usize::MAX);
        WatchQueueLimits { total_bytes, stream_bytes: config.limits.memory.stream_events }
    }
}

#[derive(Debug)]
pub struct WatchQueue {
    waiting: Mutex<Waiting>,
    /// To the thread of the stream.
    route: Option<ReplyRoute>,
}

#[derive(Debug, Default)]
struct Waiting {
    inputs: VecDeque<Queued>,
    events_bytes: usize,
    /// The task of the stream, if it waits for an input.
    task: Option<Waker>,
    /// Users or roles have changed, and the stream has not been told.
    permissions_changed: bool,
}

#[derive(Debug)]
struct Queued {
    input: StreamInput,
    events_bytes: usize,
    /// When the turn with these events began, if they are timed.
    timed_since: Option<Instant>,
}

impl WatchQueue {
    /// The queue of a stream that runs on the current thread.
    pub fn of_current_thread() -> WatchQueue {
        WatchQueue { waiting: Mutex::default(), route: ReplyRoute::of_current_thread() }
    }

    /// Adds an input; `false` if the queue is full. An empty queue takes events of any size.
    fn push(&self, queued: Queued, events_bytes_max: usize, batcher: &mut ReplyBatcher) -> bool {
        let mut waiting = self.waiting.lock();
        let events_bytes = waiting.events_bytes + queued.events_bytes;
        let is_too_large = queued.events_bytes > 0 && events_bytes > events_bytes_max;
        if waiting.inputs.len() >= WATCH_QUEUE_INPUTS_MAX
            || (is_too_large && !waiting.inputs.is_empty())
        {
            return false;
        }
        waiting.events_bytes = events_bytes;
        waiting.inputs.push_back(queued);
        self.wake(waiting, batcher);
        true
    }

    /// Empties the queue, and tells the stream to read the history.
    fn mark_lagging(&self, input: StreamInput, batcher: &mut ReplyBatcher) {
        let mut waiting = self.waiting.lock();
        let input = input.replacing(waiting.inputs.drain(..).map(|queued| queued.input));
        waiting.inputs.push_back(Queued { input, events_bytes: 0, timed_since: None });
        waiting.events_bytes = 0;
        self.wake(waiting, batcher);
    }

    fn wake(&self, mut waiting: MutexGuard<'_, Waiting>, batcher: &mut ReplyBatcher) {
        let task = waiting.task.take();
        drop(waiting);
        if let Some(task) = task {
            batcher.wake(self.route.as_ref(), task);
        }
    }

    /// The next item. If there is none, the task is woken when one arrives.
    pub fn poll_pop(&self, context: &mut Context<'_>) -> Poll<QueueItem> {
        let mut waiting = self.waiting.lock();
        if let Some(Queued { input, events_bytes, timed_since }) = waiting.inputs.pop_front() {
            waiting.events_bytes -= events_bytes;
            drop(waiting);
            if let Some(since) = timed_since {
                METRICS.data.watch_delay.observe(since.elapsed().as_secs_f64());
            }
            return Poll::Ready(QueueItem::Input(input));
        }
        if std::mem::take(&mut waiting.permissions_changed) {
            return Poll::Ready(QueueItem::PermissionsChanged);
        }
        match &mut waiting.task {
            Some(task) => task.clone_from(context.waker()),
            task => *task = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// The events that wait, in order. They stay in the queue.
    pub fn batches(&self) -> Vec<Arc<EventBatch>> {
        self.waiting.lock().inputs.iter().filter_map(|it| it.input.batch()).cloned().collect()
    }

    /// The same with all inputs.
    pub fn inputs(&self) -> Vec<StreamInput> {
        self.waiting.lock().inputs.iter().map(|it| it.input.clone()).collect()
    }

    /// Whether [`WatchQueue::poll_pop`] would find nothing.
    pub fn is_empty(&self) -> bool {
        self.waiting.lock().inputs.is_empty()
    }
}

/// What a stream takes from its queue.
#[derive(Debug)]
pub enum QueueItem {
    Input(StreamInput),
    /// Users, roles or keyspaces have changed.
    PermissionsChanged,
}

/// The queues of all open streams, owned by the applier.
#[derive(Debug, Default)]
pub struct WatchQueues {
    limits: WatchQueueLimits,
    queues: HashMap<StreamId, Arc<WatchQueue>>,
    /// The keyspace of each stream that is not one of `default`.
    keyspaces: HashMap<StreamId, KeyspaceId>,
    queued: QueuedEvents,
    /// Streams whose queue was full, and which have not rejoined.
    lagging: HashSet<StreamId>,
    timed: TimedTurns,
}

/// Samples turns for the watch delay metric.
#[derive(Debug, Default)]
struct TimedTurns {
    /// When the present turn began.
    turn: Option<Instant>,
    /// When the last turn began whose events are timed.
    last: Option<Instant>,
}

impl TimedTurns {
    /// When the current turn began, if it is sampled for the watch delay metric. All streams get the same result.
    fn since(&mut self) -> Option<Instant> {
        let turn = self.turn?;
        if self.last.is_some_and(|last| turn != last && turn < last + WATCH_DELAY_INTERVAL) {
            return None;
        }
        self.last = Some(turn);
        Some(turn)
    }
}

impl WatchQueues {
    pub fn new(limits: WatchQueueLimits) -> WatchQueues {
        WatchQueues { limits, ..WatchQueues::default() }
    }

    /// Adds the queue of a new stream of `default`.
    fn open(&mut self, stream: StreamId, queue: Arc<WatchQueue>) {
        self.queues.insert(stream, queue);
    }

    /// The same for a stream of any keyspace.
    pub fn open_in(&mut self, keyspace: KeyspaceId, stream: StreamId, queue: Arc<WatchQueue>) {
        self.keyspaces.extend((!keyspace.is_default()).then_some((stream, keyspace)));
        self.open(stream, queue);
    }

    /// Follows a new memory limit.
    pub fn set_shares(&mut self, shares: &Shares) {
        self.limits.total_bytes = usize::try_from(shares.watch_events).unwrap_or(usize::MAX);
    }

    /// Removes the queue of a stream that leaves the hub, and notes one that keeps up again.
    pub fn on_hub_input(&mut self, input: &HubInput) {
        match input {
            HubInput::Leave { stream } => {
                self.queues.remove(stream);
                self.keyspaces.remove(stream);
                self.lagging.remove(stream);
            }
            HubInput::Rejoin { stream, .. } => {
                self.lagging.remove(stream);
            }
            HubInput::Watch { .. }
            | HubInput::Unwatch { .. }
            | HubInput::Progress { .. }
            | HubInput::FindChanges { .. }
            | HubInput::CaughtUp { .. } => {}
        }
    }

    /// A turn begins, at this time if it applies commands.
    pub fn begin_turn(&mut self, now: Option<Instant>) {
        self.timed.turn = now;
    }

    /// Wakes the streams of a keyspace, or all, so that they end the watchers that are no longer permitted.
    pub fn permissions_changed(&self, keyspace: Option<KeyspaceId>, batcher: &mut ReplyBatcher) {
        let keyspace_of = |stream| self.keyspaces.get(stream).copied().unwrap_or_default();
        let queues = self
            .queues
            .iter()
            .filter(|(stream, _)| keyspace.is_none_or(|id| id == keyspace_of(*stream)));
        for (_, queue) in queues {
            let mut waiting = queue.waiting.lock();
            waiting.permissions_changed = true;
            queue.wake(waiting, batcher);
        }
    }

    /// Updates the metrics.
    pub fn update_metrics(&mut self) {
        self.queued.prune();
        METRICS.data.set_memory("watch_events", self.queued.bytes as u64);
        let events: usize = self.queued.batches.iter().map(|queued| queued.events_count).sum();
        METRICS.watches.pending_events.set(signed(events as u64));
        METRICS.data.watch_streams.set(signed(self.queues.len() as u64));
        METRICS.data.watch_streams_behind.set(signed(self.lagging.len() as u64));
    }

    /// Adds an input to the queue of a stream; `false` if it is full.
    pub fn push(
        &mut self,
        stream: StreamId,
        input: StreamInput,
        batcher: &mut ReplyBatcher,
    ) -> bool {
        // The stream has just ended: drop the input, and do not report a full queue.
        let Some(queue) = self.queues.get(&stream) else { return true };
        let (events_bytes, timed_since) = match &input {
            StreamInput::Events(batch) => (self.queued.add(batch), self.timed.since()),
            StreamInput::Reached { .. }
            | StreamInput::NextChanges { .. }
            | StreamInput::Lagged { .. } => (0, None),
        };
        let events_bytes_max = if self.queued.bytes <= self.limits.total_bytes / 2 {
            self.limits.stream_bytes
        } else if self.queued.bytes <= self.limits.total_bytes || events_bytes == 0 {
            // Only streams that keep up get more, so that the others do not slow them down.
            WATCH_QUEUE_BYTES_SHORT
        } else {
            return false;
        };
        queue.push(Queued { input, events_bytes, timed_since }, events_bytes_max, batcher)
    }

    /// Tells a stream whose queue was full to go on from history.
    pub fn mark_lagging(
        &mut self,
        stream: StreamId,
        input: StreamInput,
        batcher: &mut ReplyBatcher,
    ) {
        if let Some(queue) = self.queues.get(&stream) {
            queue.mark_lagging(input, batcher);
            self.lagging.insert(stream);
        }
    }
}

/// The events that any stream still has to send, each batch counted once.
#[derive(Debug, Default)]
struct QueuedEvents {
    batches: Vec<QueuedBatch>,
    /// The sum over `batches`: at most [`WATCH_EVENTS_BYTES_PRUNED`] of it have been dropped by all streams.
    bytes: usize,
    prune_at_bytes: usize,
}

#[derive(Debug)]
struct QueuedBatch {
    batch: Weak<EventBatch>,
    bytes: usize,
    events_count: usize,
}

impl QueuedEvents {
    /// Counts a batch that is about to be queued, and returns its bytes.
    fn add(&mut self, batch: &Arc<EventBatch>) -> usize {
        // The streams of a turn get its batch one after the other.
        if let Some(last) = self.batches.last()
            && last.batch.as_ptr() == Arc::as_ptr(batch)
        {
            return last.bytes;
        }
        if self.bytes >= self.prune_at_bytes {
            self.prune();
        }
        let bytes = batch.memory_bytes();
        self.batches.push(QueuedBatch {
            batch: Arc::downgrade(batch),
            bytes,
            events_count: batch.count(),
        });
        self.bytes += bytes;
        bytes
    }

    fn prune(&mut self) {
        self.batches.retain(|queued| queued.batch.strong_count() > 0);
        self.bytes = self.batches.iter().map(|queued| queued.bytes).sum();
        self.prune_at_bytes = self.bytes + WATCH_EVENTS_BYTES_PRUNED;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use state::Revision;
    use state::outcome::Event;
    use watch::HubRequestId;

    use super::*;

    const STREAM: StreamId = StreamId(1);
    const KIB: usize = 1 << 10;
    const LIMITS: WatchQueueLimits =
        WatchQueueLimits { total_bytes: 48 << 20, stream_bytes: 1 << 20 };

    fn reached(request_id: u64) -> StreamInput {
        StreamInput::Reached { request_id: HubRequestId(request_id), revision: Revision(1) }
    }

    fn events(value_bytes: usize) -> StreamInput {
        let fields = state::mvcc::record::PutFields {
            create_revision: Revision(2),
            mod_revision: Revision(2),
            version: 1,
            lease: state::LeaseId::NONE,
        };
        let record = state::mvcc::record::Record::put(0, b"key", fields, &vec![0; value_bytes]);
        StreamInput::Events(Arc::new(EventBatch::new(vec![Event { record, previous: None }])))
    }

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The applier and one stream.
    struct Pair {
        queues: WatchQueues,
        batcher: ReplyBatcher,
        queue: Arc<WatchQueue>,
        woken: Arc<Woken>,
    }

    impl Pair {
        fn new() -> Pair {
            let mut queues = WatchQueues::new(LIMITS);
            let queue = Arc::new(WatchQueue::of_current_thread());
            queues.open(STREAM, Arc::clone(&queue));
            Pair { queues, batcher: ReplyBatcher::default(), queue, woken: Arc::default() }
        }

        fn push(&mut self, input: StreamInput) -> bool {
            self.queues.push(STREAM, input, &mut self.batcher)
        }

        fn lag(&mut self, through: i64) {
            let lagged = StreamInput::Lagged { through: Revision(through) };
            self.queues.mark_lagging(STREAM, lagged, &mut self.batcher);
        }

        fn pop(&self) -> Option<StreamInput> {
            let waker = Waker::from(Arc::clone(&self.woken));
            match self.queue.poll_pop(&mut Context::from_waker(&waker)) {
                Poll::Ready(QueueItem::Input(input)) => Some(input),
                Poll::Ready(QueueItem::PermissionsChanged) | Poll::Pending => None,
            }
        }

        fn woken(&self) -> usize {
            self.woken.0.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_full_queue_is_emptied_and_the_stream_goes_on_at_the_first_dropped_change() {
        let mut pair = Pair::new();
        assert!(pair.push(events(1)));
        for number in 1..WATCH_QUEUE_INPUTS_MAX as u64 {
            assert!(pair.push(reached(number)));
        }
        assert!(!pair.push(reached(0)), "it is full");
        pair.lag(7);
        let lagged = pair.pop();
        assert!(matches!(lagged, Some(StreamInput::Lagged { through: Revision(1) })), "{lagged:?}");
        assert!(pair.pop().is_none());
        pair.lag(7);
        let lagged = pair.pop();
        assert!(matches!(lagged, Some(StreamInput::Lagged { through: Revision(7) })), "{lagged:?}");
        assert!(pair.push(reached(1)), "there is space again");
    }

    #[test]
    fn a_queue_is_bounded_in_bytes_but_takes_one_batch_of_any_size() {
        let mut pair = Pair::new();
        assert!(pair.push(events(LIMITS.stream_bytes)));
        assert!(!pair.push(events(1)));
        assert!(pair.push(reached(1)), "an answer holds no events");
        assert!(pair.pop().is_some());
        assert!(pair.push(events(1)));
    }

    #[test]
    fn streams_that_do_not_read_hold_little_together_and_do_not_disturb_one_that_does() {
        let mut pair = Pair::new();
        let stalled: Vec<StreamId> = (2..1000).map(StreamId).collect();
        for stream in &stalled {
            pair.queues.open(*stream, Arc::new(WatchQueue::of_current_thread()));
        }
        for stream in &stalled {
            // Each watches a key of its own.
            for _ in 0..2 {
                let Pair { queues, batcher, .. } = &mut pair;
                if !queues.push(*stream, events(100 * KIB), batcher) {
                    let lagged = StreamInput::Lagged { through: Revision(1) };
                    queues.mark_lagging(*stream, lagged, batcher);
                }
            }
            pair.queues.queued.prune();
            let queued_bytes = pair.queues.queued.bytes;
            assert!(queued_bytes <= LIMITS.total_bytes + 1000 * KIB, "{queued_bytes} bytes");
        }
        assert!(pair.push(events(100 * KIB)), "an empty queue takes more");
        assert!(pair.pop().is_some());
        assert!(pair.push(events(KIB)) && pair.push(events(KIB)), "and so does a short one");
    }

    #[test]
    fn a_stream_is_lagging_until_it_rejoins_or_ends() {
        let mut pair = Pair::new();
        for end in [
            HubInput::Rejoin { stream: STREAM, request_id: HubRequestId(1) },
            HubInput::Leave { stream: STREAM },
        ] {
            pair.lag(7);
            assert_eq!(pair.queues.lagging.len(), 1);
            pair.queues.on_hub_input(&end);
            assert_eq!(pair.queues.lagging.len(), 0);
        }
    }

    #[test]
    fn events_of_some_turns_are_timed_for_all_streams() {
        let begun = Instant::now();
        let mut timed = TimedTurns::default();
        let mut since = |turn| {
            timed.turn = turn;
            [timed.since(), timed.since()]
        };
        assert_eq!(since(None), [None, None]);
        assert_eq!(since(Some(begun)), [Some(begun); 2]);
        assert_eq!(since(Some(begun + WATCH_DELAY_INTERVAL / 2)), [None, None]);
        let later = begun + WATCH_DELAY_INTERVAL;
        assert_eq!(since(Some(later)), [Some(later); 2]);
    }

    #[test]
    fn a_stream_that_waits_is_woken_once() {
        let mut pair = Pair::new();
        assert!(pair.pop().is_none());
        assert!(pair.push(reached(1)) && pair.push(reached(2)));
        assert_eq!(pair.woken(), 1);
        assert!(pair.pop().is_some() && pair.pop().is_some() && pair.pop().is_none());
        pair.lag(1);
        assert_eq!(pair.woken(), 2);
    }
}
