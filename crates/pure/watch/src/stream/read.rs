//! The reads of a stream that may wait for a disk, as values that another thread can run.
//!
//! ```text
//! step ─▶ take_read ─▶ HistoryRead::run, on any thread ─▶ finish_read ─▶ step
//! ```
//!
//! A stream has one read at a time. Meanwhile it handles requests, but sends no events and takes nothing from its queue, so the
//! order of events and progress notifications is kept. A read holds a view of the engine only while it runs.

use std::ops::ControlFlow;
use std::sync::Arc;

use state::engine::EngineError;
use state::mvcc::record::Record;
use state::outcome::Event;
use state::types::{KeyRange, Revision, Version};

use super::job::{Job, Recipients, Slice, Window};
use super::{StreamConfig, WatchStream};
use crate::batch::{BatchEvent, EventBatch, creates_key};
use crate::encode::wire_bytes;
use crate::history::History;
use crate::watchers::{Watcher, WatcherState};

/// See [`WatchStream::take_read`].
#[derive(Debug)]
pub struct HistoryRead(Box<Read>);

/// The result of a [`HistoryRead`], for [`WatchStream::finish_read`].
#[derive(Debug)]
pub struct FinishedRead(Result<Found, EngineError>);

#[derive(Debug)]
pub(super) enum ReadState {
    Idle,
    Planned(HistoryRead),
    Taken,
}

#[derive(Debug)]
pub(super) enum Read {
    /// The first slice of `window`. Without `ranges`, it has the changes of all keys.
    Scan {
        window: Window,
        ranges: Option<Vec<KeyRange>>,
        with_previous: bool,
        config: StreamConfig,
    },
    /// The slice that a search has found for the watcher in `slot`.
    Versions { window: Window, slot: u32, versions: Vec<Version> },
    /// Loads previous values into their batches.
    Previous(Vec<Selection>),
}

/// Some events of a batch.
#[derive(Debug)]
pub(super) struct Selection {
    batch: Arc<EventBatch>,
    indexes: Vec<u32>,
}

#[derive(Debug)]
enum Found {
    /// For the watcher in `slot`, or for all that need the window.
    Slice {
        slice: Slice,
        window: Window,
        slot: Option<u32>,
    },
    /// A compaction may have removed changes of the window.
    Gap(Window),
    Previous,
}

impl WatchStream {
    /// The read at which the last step has ended. The stream has no work until [`WatchStream::finish_read`]. If nobody takes the
    /// read, the next step runs it.
    ///
    /// `queued` returns the deliveries in the stream's queue, so that one read serves many turns.
    pub fn take_read(
        &mut self,
        queued: impl FnOnce() -> Vec<Arc<EventBatch>>,
    ) -> Option<HistoryRead> {
        let mut read = match std::mem::replace(&mut self.read, ReadState::Taken) {
            ReadState::Planned(read) => read,
            other => {
                self.read = other;
                return None;
            }
        };
        if let Read::Previous(selections) = &mut *read.0
            && matches!(self.job, Some(Job::Deliver { .. }))
        {
            let mut bytes = 0;
            for batch in queued() {
                bytes += batch.memory_bytes();
                if bytes > self.config.catch_up_bytes_max {
                    break;
                }
                selections.push(self.select_unloaded(batch, true));
            }
        }
        Some(read)
    }

    /// Takes the result of the read. The next step sends it.
    ///
    /// # Errors
    /// The storage failed: the stream must end.
    ///
    /// # Panics
    /// If no read was taken.
    pub fn finish_read(&mut self, read: FinishedRead) -> Result<(), EngineError> {
        assert!(matches!(self.read, ReadState::Taken), "the stream does not wait for a read");
        self.read = ReadState::Idle;
        match read.0 {
            Ok(Found::Slice { slice, window, slot }) => {
                let all = || self.watchers.behind_between(window.first, window.last);
                let recipients = Recipients::new(slot.map_or_else(all, |slot| vec![slot]));
                self.job = Some(Job::CatchUp { slice, window, recipients });
            }
            // The next step checks the watchers below the compaction, and scans for the others.
            Ok(Found::Gap(window)) => (self.search, self.scans_through) = (None, window.target),
            Ok(Found::Previous) => {}
            // The read is planned again when the snapshot is installed. A search would skip the slice that was lost.
            Err(EngineError::Unloaded) => self.search = None,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(super) fn run_planned_read(&mut self, history: &dyn History) -> Result<(), EngineError> {
        let Some(read) = self.take_read(Vec::new) else { return Ok(()) };
        self.finish_read(read.run(history))
    }

    /// Plans to read all previous values that `job` lacks.
    pub(super) fn plan_previous_values(&mut self, job: &Job) {
        let (Job::Deliver { batch, .. } | Job::CatchUp { slice: Slice::Batch(batch), .. }) = job
        else {
            unreachable!("only events have previous values");
        };
        let selection = self.select_unloaded(Arc::clone(batch), matches!(job, Job::Deliver { .. }));
        self.plan(Read::Previous(vec![selection]));
    }

    pub(super) fn plan(&mut self, read: Read) {
        assert!(matches!(self.read, ReadState::Idle), "a stream has one read at a time");
        self.read = ReadState::Planned(HistoryRead(Box::new(read)));
    }

    /// The events of a delivery or a slice whose previous value a watcher needs, and no stream has loaded.
    fn select_unloaded(&mut self, batch: Arc<EventBatch>, is_delivery: bool) -> Selection {
        let (mut indexes, mut slots) = (Vec::new(), Vec::<u32>::new());
        for (index, event) in (0u32..).zip(batch.events()) {
            if event.is_previous_loaded() {
                continue;
            }
            slots.clear();
            self.watchers
                .interested()
                .key(event.key(), &mut |found| slots.extend_from_slice(found));
            let needs_it = |watcher: &Watcher| {
                let is_recipient = match watcher.state() {
                    WatcherState::Live { from } => is_delivery && from <= event.revision(),
                    WatcherState::Behind { next } => !is_delivery && next <= event.revision(),
                    WatcherState::Compacted => false,
                };
                is_recipient && watcher.prev_kv && watcher.wants(event.is_put())
            };
            if slots.iter().filter_map(|slot| self.watchers.get(*slot)).any(needs_it) {
                indexes.push(index);
            }
        }
        Selection { batch, indexes }
    }
}

impl HistoryRead {
    /// Whether it loads a new slice of history. Other reads complete events that the stream already holds.
    pub fn is_slice(&self) -> bool {
        !matches!(*self.0, Read::Previous(_))
    }

    /// Changes the size of a scan, which may have waited long for a thread.
    pub fn set_bytes_max(&mut self, bytes: usize) {
        if let Read::Scan { config, .. } = &mut *self.0 {
            config.catch_up_bytes_max = bytes;
        }
    }

    /// Reads, and may wait for a disk.
    pub fn run(self, history: &dyn History) -> FinishedRead {
        FinishedRead(match *self.0 {
            Read::Scan { window, ranges, with_previous, config } => {
                scan(window, ranges.as_deref(), with_previous, &config, history)
            }
            Read::Versions { window, slot, versions } => {
                history.records(&versions).map(|records| {
                    let event =
                        |record: Option<Record>| Some(Event { record: record?, previous: None });
                    match records.into_iter().map(event).collect() {
                        Some(events) => {
                            Found::Slice { slice: slice(events), window, slot: Some(slot) }
                        }
                        None => Found::Gap(window),
                    }
                })
            }
            Read::Previous(selections) => {
                let events = selections.iter().flat_map(|Selection { batch, indexes }| {
                    indexes.iter().map(move |index| batch.event(*index))
                });
                BatchEvent::load_previous(events, history).map(|()| Found::Previous)
            }
        })
    }
}

/// Reads whole revisions from the start of `window` on, until the slice is full or one is large.
fn scan(
    mut window: Window,
    ranges: Option<&[KeyRange]>,
    with_previous: bool,
    config: &StreamConfig,
    history: &dyn History,
) -> Result<Found, EngineError> {
    let (mut events, mut bytes, mut revisions) = (Vec::new(), 0, 0);
    let mut current = Revision(0);
    let mut current_bytes = 0;

    history.scan(window.first, window.last, &mut |record| {
        let before = Revision(record.revision().0 - 1);
        if current != record.revision() {
            if config.is_slice_full(revisions, bytes) {
                window.last = before;
                return ControlFlow::Break(());
            }
            current = record.revision();
            current_bytes = 0;
            revisions += 1;
        }

        bytes += record.bytes().len();
        if ranges.is_none_or(|ranges| ranges.iter().any(|range| range.contains(record.key()))) {
            // After an error, the response looks for the previous version again.
            let find = || history.version_at(record.key(), before).ok()?;
            let previous = (with_previous && !creates_key(record)).then(find).flatten();
            let previous_bytes = previous.as_ref().map_or(0, wire_bytes);

            bytes += previous_bytes;
            current_bytes += record.bytes().len() + previous_bytes;
            events.push(Event { record: record.clone(), previous });
        }
        let is_large = current_bytes > config.catch_up_bytes_max;
        if is_large { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if history.kept_from().is_some_and(|kept_from| window.first < kept_from) {
        return Ok(Found::Gap(window));
    }

    if current_bytes > config.catch_up_bytes_max {
        events.retain(|event| event.record.revision() < current);
        if events.is_empty() {
            window.last = current;
            return Ok(Found::Slice { slice: Slice::Large, window, slot: None });
        }
        window.last = Revision(current.0 - 1);
    }
    Ok(Found::Slice { slice: slice(events), window, slot: None })
}

fn slice(events: Vec<Event>) -> Slice {
    if events.is_empty() { Slice::Empty } else { Slice::Batch(Arc::new(EventBatch::new(events))) }
}
