//! One watch stream. An adapter cannot read its events or the history: it gets only the responses of authorized watchers.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use admission::{Running, Stopped};
use member::requests::watch_queue::{QueueItem, WatchQueue};
use state::command::Principal;
use state::{ClusterId, MemberId, Revision, Term};
use telemetry::metrics::METRICS;
use tokio::time::Sleep;
use watch::stream::backlog::Backlog;
use watch::{
    CATCH_UP_BYTES_MAX, CATCH_UP_REVISIONS_MAX, FRAGMENT_OVERHEAD_BYTES, FinishedRead, Outbox,
    Sender, StreamConfig, StreamId, WatchCreate, WatchRequest, WatchStream,
};

use super::watch::WatchContext;
use crate::access::subscription::HubSubscription;
use crate::limits::memory_budget::{MemoryBudget, MemoryReservation};
use crate::{Caller, EtcdError, Identity, KeyspaceApi, Result};

/// Keys of a watcher above this size are charged to its connection.
const UNCHARGED_KEY_BYTES_MAX: usize = 512;

/// One of so many steps with events is timed. A change may reach thousands of streams, and each would read the clock twice.
const STEPS_PER_SAMPLE: u32 = 64;

/// How often a stream that waits for the installation of a snapshot checks whether it has ended.
const INSTALLATION_POLL: Duration = Duration::from_millis(100);

/// A step leaves space for so many of its size, because many slices of history are read at once.
const STEPS_PER_BUDGET: u64 = 64;
/// About what a stream may send without a reservation.
const STEP_BYTES_MIN: usize = 256;

pub(super) struct WatchState {
    api: Arc<KeyspaceApi>,
    pub(super) caller: Caller,
    /// The user, as identified at the last request.
    identity: Identity,
    /// The permissions for which all watchers were checked.
    context: WatchContext,
    subscription: HubSubscription,
    stream: WatchStream,
    queue: Arc<WatchQueue>,
    /// The read for which the stream waits.
    read: Option<Running<std::result::Result<FinishedRead, Stopped>>>,
    /// The memory of large keys, by the id of their watcher. Kept until the client cancels it.
    large_keys: BTreeMap<i64, MemoryReservation>,
    opened: Instant,
    /// Wakes the task for the next progress notification, and during an installation.
    timer: Option<Pin<Box<Sleep>>>,
    /// Steps that have sent events.
    steps: u32,
    /// When its connection is too old.
    deadline: Option<tokio::time::Instant>,
    /// The deadline has passed. It ends once its watchers know where to resume.
    is_ending: bool,
}

impl WatchState {
    /// Opens a stream without watchers.
    pub(super) fn open(
        api: Arc<KeyspaceApi>,
        caller: Caller,
        queue: Arc<WatchQueue>,
    ) -> Result<WatchState> {
        let subscription = api.open_watch(Arc::clone(&queue))?;
        let stream = subscription.stream();
        let (config, header) = (api.config(), api.header());
        let config = StreamConfig {
            stream,
            sender: Sender {
                cluster: ClusterId(header.cluster_id),
                member: MemberId(header.member_id),
                term: Term(header.raft_term),
            },
            fragment_bytes: config.limits.request_bytes + FRAGMENT_OVERHEAD_BYTES,
            progress_period_ms: progress_period_ms(config.watch_progress_interval, stream),
            catch_up_revisions_max: CATCH_UP_REVISIONS_MAX,
            catch_up_bytes_max: CATCH_UP_BYTES_MAX,
        };
        let deadline = *caller.connection.deadline.lock();
        Ok(WatchState {
            identity: Identity::ANONYMOUS,
            context: api.watch_context(&Principal::Client(None)),
            api,
            caller,
            subscription,
            stream: WatchStream::new(config, 0),
            queue,
            read: None,
            large_keys: BTreeMap::new(),
            opened: Instant::now(),
            timer: None,
            steps: 0,
            deadline,
            is_ending: false,
        })
    }

    /// Creates or cancels a watcher, or asks for progress.
    pub(super) fn request(&mut self, request: WatchRequest, outbox: &mut Outbox) -> Result<()> {
        self.caller.notes.count_message(match &request {
            WatchRequest::Create(create) => create.key.len() + create.range_end.len(),
            WatchRequest::Cancel { .. } | WatchRequest::Progress => 0,
        });
        let begun = Instant::now();
        self.check_fence()?;
        self.api.check_route(&self.caller).inspect_err(|_| self.cancel_if_replaced(outbox))?;
        self.check_permissions(outbox);
        let mut rights = self.api.watch_rights(&self.caller);
        let (mut memory, mut is_replaced) = (None, false);
        match &request {
            WatchRequest::Create(create) => {
                is_replaced = self.api.is_replaced_revision(create.start_revision);
                match self.reserve(create, rights.principal.as_ref().is_ok_and(Principal::is_host))
                {
                    Ok(reserved) => memory = reserved,
                    Err(error) => rights.principal = Err(error),
                }
            }
            WatchRequest::Cancel { watch_id } => drop(self.large_keys.remove(watch_id)),
            WatchRequest::Progress => {}
        }
        let created = self.stream.request(request, self.subscription.reader(), &rights, outbox);
        self.large_keys.extend(created.zip(memory));
        if let Some(watch_id) = created.filter(|_| is_replaced) {
            self.stream.cancel_replaced(watch_id, self.subscription.reader(), outbox);
        }
        if let Ok(principal) = rights.principal
            && principal != self.identity.principal
        {
            self.identity = self.api.identity(&self.caller, principal);
        }
        METRICS.watches.requests.observe(begun.elapsed().as_secs_f64());
        self.tell_hub()
    }

    /// Waits for events, a read or the time of a progress notification, and runs one step of the stream. Cancel safe.
    pub(super) fn poll_step(
        &mut self,
        context: &mut Context<'_>,
        outbox: &mut Outbox,
    ) -> Poll<Result<()>> {
        let stepped = ready!(self.poll_input(context)).and_then(|()| self.step(outbox));
        Poll::Ready(stepped.inspect_err(|_| self.cancel_if_replaced(outbox)))
    }

    /// Precedes the end of the stream. Otherwise clients would continue at their revisions in the keyspace that a restore has
    /// put in the place of this one.
    fn cancel_if_replaced(&mut self, outbox: &mut Outbox) {
        if self.api.store.inspect(|published| published.is_replaced) {
            for watch_id in self.stream.watch_ids() {
                self.stream.cancel_replaced(watch_id, self.subscription.reader(), outbox);
            }
        }
    }

    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.check_fence()?;
        if self.is_ending && !self.stream.owes_progress() {
            return Poll::Ready(Err(EtcdError::Stopped));
        }
        ready!(self.poll_loaded(context))?;
        if let Some(read) = &mut self.read {
            let finished = ready!(pin!(read.finish()).poll(context));
            self.read = None;
            self.stream.finish_read(finished??)?;
        } else if !self.has_work() && self.poll_tick(context).is_pending() {
            match ready!(self.queue.poll_pop(context)) {
                QueueItem::Input(input) => self.stream.receive(input),
                QueueItem::PermissionsChanged => self.api.check_route(&self.caller)?,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Waits while the member installs a snapshot. The watchers continue in the history of that.
    fn poll_loaded(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        while self.subscription.reader().is_unloaded() {
            if self.api.store.inspect(|published| published.is_deleted) {
                return Poll::Ready(Err(EtcdError::KeyspaceChanged));
            }
            let timer = self.timer.insert(Box::pin(tokio::time::sleep(INSTALLATION_POLL)));
            ready!(timer.as_mut().poll(context));
        }
        Poll::Ready(Ok(()))
    }

    /// Whether the last step has left something for the next one.
    pub(super) fn has_work(&self) -> bool {
        self.stream.has_work(self.subscription.reader())
    }

    /// Whether it waits for a read. Only [`WatchState::poll_step`] changes that.
    pub(super) fn is_reading(&self) -> bool {
        self.read.is_some()
    }

    pub(super) fn id(&self) -> StreamId {
        self.subscription.stream()
    }

    /// The newest revision of its keyspace.
    pub(super) fn revision(&self) -> Revision {
        self.subscription.reader().revision()
    }

    pub(super) fn backlog(&self) -> Backlog {
        self.stream.backlog(&self.queue.inputs())
    }

    /// Checks the limits for one more watcher, and reserves the memory of its range if that is large.
    fn reserve(&self, create: &WatchCreate, is_host: bool) -> Result<Option<MemoryReservation>> {
        self.subscription.check_limits(is_host)?;
        let bytes = create.key.len() + create.range_end.len();
        let memory = self.caller.memory();
        (bytes > UNCHARGED_KEY_BYTES_MAX).then(|| memory.reserve(bytes as u64)).transpose()
    }

    fn check_fence(&self) -> Result<()> {
        if self.api.store.is_fenced() {
            return Err(EtcdError::NoLeader);
        }
        if self.api.has_wrong_data() { Err(EtcdError::Corrupt) } else { Ok(()) }
    }

    fn step(&mut self, outbox: &mut Outbox) -> Result<()> {
        self.check_permissions(outbox);
        let (responses, events) = (outbox.count(), outbox.events_count());
        let begun = self.steps.is_multiple_of(STEPS_PER_SAMPLE).then(Instant::now);

        let bytes_max = step_bytes_max(self.caller.memory());
        self.stream.set_bytes_max(bytes_max);
        outbox.set_limit(bytes_max);

        let done = self.stream.step(self.subscription.reader(), outbox);
        done.map_err(EtcdError::from)?;
        if let Some(mut read) = self.stream.take_read(|| self.queue.batches()) {
            let reader = self.subscription.reader().clone();
            let threads = &self.api.shared.short_readers;
            self.read = Some(if read.is_slice() {
                let memory = self.caller.memory().clone();
                threads.start_with_permit(move |_| {
                    read.set_bytes_max(step_bytes_max(&memory));
                    read.run(&reader)
                })
            } else {
                threads.start(move |_| Ok(read.run(&reader)))
            });
        }
        if outbox.count() > responses && !self.check_permissions(outbox) {
            // The step may have read changes that were made after a permission was revoked.
            outbox.take();
            return Err(EtcdError::PermissionsChanged);
        }
        if self.api.tenancy.is_some()
            && let Err(error) = self.api.check_route(&self.caller)
        {
            // The same for a name that the tenant has lost.
            outbox.take();
            return Err(error);
        }
        self.count_events(outbox.events_count() - events, begun);
        self.tell_hub()
    }

    /// A step has sent so many events. It has `begun` at that time if it is one of the sample.
    fn count_events(&mut self, events: usize, begun: Option<Instant>) {
        if events == 0 {
            return;
        }
        self.steps = self.steps.wrapping_add(1);
        METRICS.watches.events.inc_by(events as u64);
        if let Some(begun) = begun {
            let seconds = begun.elapsed().as_secs_f64();
            METRICS.watches.event_steps.observe(seconds);
            METRICS.watches.event_steps_per_event.observe(seconds / events as f64);
        }
    }

    /// Ends the watchers that are no longer permitted. A change of permissions is published before later events are
    /// queued, so this check sees it before the stream sends them.
    /// Returns whether all are permitted.
    fn check_permissions(&mut self, outbox: &mut Outbox) -> bool {
        let watchers = self.stream.watcher_count();
        let context = self.api.watch_context(&self.identity.principal);
        self.stream.set_term(context.term);
        if context.auth != self.context.auth {
            let rights = self.api.watch_rights_again(&self.caller, &self.identity);
            let reader = self.subscription.reader();
            self.stream.check_permissions(&rights, reader, outbox);
        }
        self.context = context;

        self.stream.watcher_count() == watchers
    }

    fn poll_tick(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let tick = self.stream.next_tick_ms();
        let tick = tick.map(|tick_ms| (self.opened + Duration::from_millis(tick_ms)).into());
        let due = tick.into_iter().chain(self.deadline).min();
        let Some(due) = due.filter(|_| !self.is_ending) else { return Poll::Pending };

        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due)));
        if timer.deadline() != due {
            timer.as_mut().reset(due);
        }
        ready!(timer.as_mut().poll(context));

        let begun = Instant::now();
        self.is_ending = Some(due) == self.deadline;
        if self.is_ending {
            self.stream.notify_all();
        } else {
            self.stream.tick(elapsed_ms(self.opened));
        }
        METRICS.watches.progress_steps.observe(begun.elapsed().as_secs_f64());
        Poll::Ready(())
    }

    fn tell_hub(&mut self) -> Result<()> {
        self.subscription.set_watches(self.stream.watcher_count());
        for input in self.stream.take_hub_inputs() {
            self.subscription.send(input)?;
        }
        Ok(())
    }
}

impl Drop for WatchState {
    fn drop(&mut self) {
        for input in self.stream.close() {
            // A core thread that is gone has no hub either.
            let _ = self.subscription.send(input);
        }
    }
}

/// Steps shrink as the budget for streams fills. A revision that exceeds its step becomes a large
/// response, which waits for space instead of ending the stream.
fn step_bytes_max(memory: &MemoryBudget) -> usize {
    let bytes = usize::try_from(memory.unread().streams.available() / STEPS_PER_BUDGET);
    bytes.unwrap_or(usize::MAX).clamp(STEP_BYTES_MIN, CATCH_UP_BYTES_MAX)
}

fn elapsed_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).expect("runs for less than 2^64 ms")
}

/// The interval and up to a tenth more, so that streams that were opened together do not send at the same time.
fn progress_period_ms(interval: Duration, stream: StreamId) -> u64 {
    // Spreads consecutive numbers over 0..1024: Fibonacci hashing.
    let spread = stream.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 54;
    let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
    interval_ms.saturating_add(interval_ms / 10 * spread / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_speak_at_different_times_but_at_most_a_tenth_late() {
        let period = |stream| progress_period_ms(Duration::from_secs(600), StreamId(stream));
        let periods: Vec<u64> = (1..=100).map(period).collect();
        assert!(periods.iter().all(|period| (600_000..=660_000).contains(period)), "{periods:?}");
        let distinct: std::collections::BTreeSet<&u64> = periods.iter().collect();
        assert!(distinct.len() > 90, "{} of 100 differ", distinct.len());
    }
}
