//! The events of one large revision for one watcher, encoded as the client takes them.
//!
//! ```text
//! measure ─▶ find_previous ─▶ next_piece ─▶ next_piece ─▶ …
//!                             0 length head   event event
//! ```
//!
//! One deletion can have a million events, and their previous values may exceed the memory. The
//! client still gets them in one message, or in the usual fragments. Each call may wait for a disk.

use std::collections::VecDeque;
use std::fmt;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use state::engine::EngineError;
use state::mvcc::record::Record;
use state::types::{Revision, Version};

use crate::batch::EventBatch;
use crate::encode::{self, HeaderBytes, WireEvent};
use crate::history::{History, RevisionView};
use crate::watchers::Watcher;

pub struct LargeResponse {
    header: HeaderBytes,
    fragment_bytes: usize,
    events: Events,
    /// The messages that have not begun.
    messages: VecDeque<MessageSize>,
    /// The events that the present message still lacks.
    unsent_count: usize,
    /// The previous version of each unsent event. Empty if the watcher gets none.
    previous: VecDeque<Previous>,
}

/// Where the history has the previous version of an event. A record would also copy the key.
#[derive(Clone, Copy, Default)]
struct Previous {
    main: Revision,
    sub: u32,
    /// 0 if there is none.
    wire_bytes: u32,
}

impl Previous {
    fn of(record: Record) -> Previous {
        let Version { main, sub } = record.version();
        let wire_bytes = u32::try_from(record.wire_bytes()).expect("it came in a request");
        Previous { main, sub, wire_bytes }
    }

    fn version(&self) -> Option<Version> {
        (self.wire_bytes > 0).then_some(Version { main: self.main, sub: self.sub })
    }
}

/// The unsent events.
struct Events {
    watcher: Watcher,
    versions: Range<Version>,
    /// The delivery that has them. Without one, they are read from the history.
    batch: Option<Arc<EventBatch>>,
    view: RevisionView,
}

/// The events of one message.
#[derive(Clone, Copy, Default)]
struct MessageSize {
    count: usize,
    bytes: usize,
}

/// The result of [`LargeResponse::measure`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ResponseSize {
    pub events_count: usize,
    pub event_bytes_max: usize,
    pub message_bytes_max: usize,
    /// The memory that [`LargeResponse::find_previous`] takes.
    pub memory_bytes: usize,
}

impl LargeResponse {
    /// `versions` lie within one revision.
    pub(crate) fn new(
        header: HeaderBytes,
        fragment_bytes: usize,
        history: &dyn History,
        watcher: &Watcher,
        versions: Range<Version>,
        batch: Option<Arc<EventBatch>>,
    ) -> Result<LargeResponse, EngineError> {
        let mut view = history.view_of(versions.start.main)?;
        view.before.take_if(|_| !watcher.prev_kv);

        Ok(LargeResponse {
            header,
            fragment_bytes: if watcher.fragment { fragment_bytes } else { usize::MAX },
            events: Events { watcher: watcher.clone(), versions, batch, view },
            messages: VecDeque::new(),
            unsent_count: 0,
            previous: VecDeque::new(),
        })
    }

    /// The revision that the sweep cannot pass before [`LargeResponse::find_previous`].
    pub fn held_revision(&self) -> Option<Revision> {
        Some(self.events.view.before.as_ref()?.held_revision())
    }

    /// Divides the events into messages, without reading a value.
    ///
    /// # Errors
    /// The storage failed. This is the same for all methods.
    pub fn measure(&mut self) -> Result<ResponseSize, EngineError> {
        let head_bytes = self.head_bytes(true);
        let mut all = MessageSize::default();
        let mut event_bytes_max = 0;

        self.events.scan(false, &mut |record| {
            let bytes = WireEvent::new(record, self.events.previous(record).as_ref()).wire_bytes();
            let is_full = |it: &MessageSize| head_bytes + it.bytes + bytes >= self.fragment_bytes;
            if self.messages.back().is_none_or(is_full) {
                self.messages.push_back(MessageSize::default());
            }
            for size in self.messages.back_mut().into_iter().chain([&mut all]) {
                size.count += 1;
                size.bytes += bytes;
            }
            event_bytes_max = bytes.max(event_bytes_max);
            ControlFlow::Continue(())
        })?;

        if all.count > 0 && self.head_bytes(false) + all.bytes < self.fragment_bytes {
            self.messages = [all].into();
        }

        let previous_count = if self.events.view.before.is_some() { all.count } else { 0 };
        Ok(ResponseSize {
            events_count: all.count,
            event_bytes_max,
            message_bytes_max: head_bytes + self.messages.iter().fold(0, |a, it| it.bytes.max(a)),
            memory_bytes: previous_count * size_of::<Previous>(),
        })
    }

    /// Takes what it needs from the index, so that a client that does not read delays no sweep.
    pub fn find_previous(&mut self) -> Result<(), EngineError> {
        if self.events.view.before.is_some() {
            self.previous.reserve_exact(self.messages.iter().map(|it| it.count).sum());
            self.events.scan(false, &mut |record| {
                self.previous
                    .push_back(self.events.previous(record).map(Previous::of).unwrap_or_default());
                ControlFlow::Continue(())
            })?;
            self.events.view.before = None;
        }
        Ok(())
    }

    /// The beginning of a message, or at least one of its events. `None` after the last message.
    ///
    /// # Panics
    /// If a message exceeds 4 GiB.
    pub fn next_piece(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, EngineError> {
        if self.unsent_count == 0 {
            return Ok(self.begin_message());
        }

        let mut records = Vec::new();
        let mut bytes = 0;
        self.events.scan(true, &mut |record| {
            let previous = self.previous.get(records.len()).filter(|it| it.version().is_some());
            let previous_bytes = previous.map(|it| it.wire_bytes as usize);
            let with_it = bytes + WireEvent::wire_bytes_with(record, previous_bytes);
            if with_it <= bytes_max || records.is_empty() {
                records.push(record.clone());
                bytes = with_it;
            }
            let is_full = with_it >= bytes_max || records.len() == self.unsent_count;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;

        let next = &mut self.events.versions.start;
        next.sub = records.last().ok_or(EngineError::Missing { version: *next })?.version().sub + 1;
        self.unsent_count -= records.len();

        let mut piece = Vec::with_capacity(bytes);
        for (record, previous) in records.iter().zip(self.read_previous(records.len())?) {
            WireEvent::new(record, previous.as_ref()).write(&mut piece);
        }
        Ok(Some(piece))
    }

    fn begin_message(&mut self) -> Option<Vec<u8>> {
        let message = self.messages.pop_front()?;
        self.unsent_count = message.count;

        let is_fragment = !self.messages.is_empty();
        let length = u32::try_from(self.head_bytes(is_fragment) + message.bytes);
        let mut head = vec![0];
        head.extend(length.expect("the caller has checked the size").to_be_bytes());
        encode::write_events_head(&self.header, self.events.watcher.id, is_fragment, &mut head);
        Some(head)
    }

    /// The previous versions of the next events, with their values.
    fn read_previous(&mut self, count: usize) -> Result<Vec<Option<Record>>, EngineError> {
        let previous: Vec<_> = (0..count).map(|_| self.previous.pop_front()?.version()).collect();
        let versions: Vec<Version> = previous.iter().flatten().copied().collect();
        let mut records = self.events.view.engine.records(&versions)?.into_iter();

        let mut read = |version| records.next().flatten().ok_or(EngineError::Missing { version });
        previous.into_iter().map(|version| version.map(&mut read).transpose()).collect()
    }

    fn head_bytes(&self, is_fragment: bool) -> usize {
        encode::events_head_bytes(&self.header, self.events.watcher.id, is_fragment)
    }
}

impl Events {
    fn scan(
        &self,
        needs_values: bool,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let Range { start, end } = self.versions;
        let mut visit = |record: &Record| {
            let is_wanted =
                self.watcher.range.contains(record.key()) && self.watcher.wants(record.is_put());
            if is_wanted { visit(record) } else { ControlFlow::Continue(()) }
        };

        if let Some(batch) = &self.batch {
            let index =
                |version| batch.events().partition_point(|it| it.record().version() < version);
            let events = &batch.events()[index(start)..index(end)];
            let _: ControlFlow<()> = events.iter().try_for_each(|event| visit(event.record()));
            Ok(())
        } else if needs_values || self.view.is_resident {
            self.view.engine.scan_history(start, end, &mut visit)
        } else {
            self.view.engine.scan_changes(start, end, &mut |change| visit(change.record))
        }
    }

    fn previous(&self, record: &Record) -> Option<Record> {
        self.view.before.as_ref().filter(|_| !crate::batch::creates_key(record))?.get(record.key())
    }
}

impl fmt::Debug for LargeResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LargeResponse").field(&self.events.versions).finish()
    }
}
