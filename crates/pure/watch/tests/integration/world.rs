//! A test environment for watchers: a store small enough to be obviously right, the hub, and streams
//! whose queues and transports advance only when a test calls them.
#![allow(unreachable_pub, reason = "a module of a test binary, not of a library")]

pub mod client;

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use prost::Message;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine as _, EngineBatch, EngineError, Write};
use state::mvcc::index::{IndexView, KeyIndex};
use state::mvcc::record::{PutFields, Record};
use state::outcome::Event;
use state::{ClusterId, LeaseId, MemberId, Revision, Term, Version};
use watch::{
    EventBatch, FinishedRead, History, HistoryRead, HubInput, Outbox, ReadEverything,
    ReadPermission, RevisionView, Sender, StreamConfig, StreamId, StreamInput, WatchHub,
    WatchRequest, WatchStream,
};

/// `etcdserverpb.WatchResponse`, with a decoder that is independent of the encoder.
#[derive(Clone, PartialEq, Message)]
pub struct WatchResponse {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    #[prost(bool, tag = "3")]
    pub created: bool,
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<WatchEvent>,
}

#[derive(Clone, PartialEq, Message)]
pub struct ResponseHeader {
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    #[prost(int64, tag = "3")]
    pub revision: i64,
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct WatchEvent {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
    #[prost(message, optional, tag = "3")]
    pub prev_kv: Option<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

impl WatchResponse {
    pub fn revision(&self) -> i64 {
        self.header.as_ref().expect("every response has a header").revision
    }
}

/// One change of a transaction.
#[derive(Clone, Debug)]
pub enum Change {
    Put(String, String),
    Delete(String),
}

/// All changes ever made, and those that compaction has left.
pub struct Store {
    pub all: Vec<Record>,
    kept: Vec<Record>,
    index: KeyIndex,
    /// The changes that streams have read.
    pub reads: Cell<usize>,
    /// The values below this revision are on a disk, and a step that reads them panics. `None`: there is no disk.
    pub cached_from: Option<Revision>,
    is_in_step: bool,
    pub revision: Revision,
    pub compacted: Option<Revision>,
}

impl Store {
    pub fn new() -> Store {
        let (index, reads) = (KeyIndex::small(Revision(1), None), Cell::new(0));
        Store {
            all: Vec::new(),
            kept: Vec::new(),
            index,
            reads,
            cached_from: None,
            is_in_step: false,
            revision: Revision(1),
            compacted: None,
        }
    }

    /// Applies a transaction. Deleting an absent key changes nothing.
    pub fn txn(&mut self, changes: &[Change]) -> Vec<Event> {
        let main = self.revision.next();
        let mut events: Vec<Event> = Vec::new();
        for change in changes {
            let sub = u32::try_from(events.len()).expect("few changes");
            let (key, value) = match change {
                Change::Put(key, value) => (key, Some(value)),
                Change::Delete(key) => (key, None),
            };
            let previous = self.newest(key.as_bytes());
            let record = match (value, &previous) {
                (Some(value), previous) => {
                    let before = previous.as_ref().map(Record::fields);
                    let fields = PutFields {
                        create_revision: before.map_or(main, |before| before.create_revision),
                        mod_revision: main,
                        version: before.map_or(0, |before| before.version) + 1,
                        lease: LeaseId::NONE,
                    };
                    Record::put(sub, key.as_bytes(), fields, value.as_bytes())
                }
                (None, Some(_)) => Record::tombstone(Version { main, sub }, key.as_bytes()),
                (None, None) => continue,
            };
            let add = if record.is_put() { KeyIndex::put } else { KeyIndex::delete };
            add(&mut self.index, record.without_value());
            self.all.push(record.clone());
            self.kept.push(record.clone());
            events.push(Event { record, previous: previous.map(|it| self.as_indexed(it)) });
        }
        if !events.is_empty() {
            self.revision = main;
            self.index.publish(main);
        }
        events
    }

    fn as_indexed(&self, record: Record) -> Record {
        if self.is_resident() { record } else { record.without_value() }
    }

    fn stored(&self, version: Version) -> Option<Record> {
        self.kept.iter().find(|record| record.version() == version).cloned()
    }

    /// The newest version of a key, if it is live.
    fn newest(&self, key: &[u8]) -> Option<Record> {
        let newest = self.all.iter().rev().find(|record| record.key() == key)?;
        newest.is_put().then(|| newest.clone())
    }

    /// The version of a key at a revision, from everything ever written.
    pub fn at(&self, key: &[u8], revision: Revision) -> Option<Record> {
        let mut versions = self.all.iter().rev();
        let found = versions.find(|record| record.revision() <= revision && record.key() == key)?;
        found.is_put().then(|| found.clone())
    }

    pub fn compact(&mut self, revision: Revision) {
        assert!(self.compacted.is_none_or(|before| before < revision) && revision <= self.revision);
        self.compacted = Some(revision);
        self.index.compact(revision);
    }

    /// Removes the changes that are no longer needed after a compaction.
    pub fn sweep(&mut self) {
        let Some(compacted) = self.compacted else { return };
        self.index.sweep(usize::MAX);
        self.index.publish(self.revision);
        let mut newest: BTreeMap<Vec<u8>, Version> = BTreeMap::new();
        for record in self.kept.iter().filter(|record| record.revision() <= compacted) {
            newest.insert(record.key().to_vec(), record.version());
        }
        self.kept.retain(|record| {
            record.revision() > compacted
                || newest.get(record.key()) == Some(&record.version())
                    && (record.is_put() || record.revision() == compacted)
        });
    }
}

impl History for Store {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn compacted(&self) -> Option<Revision> {
        self.compacted
    }

    fn scan(
        &self,
        first: Revision,
        last: Revision,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        assert!(self.is_resident() || !self.is_in_step, "a step waits for the disk");
        for record in &self.kept {
            let wanted = record.revision() >= first && record.revision() <= last;
            self.reads.set(self.reads.get() + usize::from(wanted));
            if wanted && visit(record).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn index(&self) -> Option<IndexView> {
        Some(self.index.reader().latest())
    }

    fn is_resident(&self) -> bool {
        self.cached_from.is_none()
    }

    fn version_at(&self, key: &[u8], revision: Revision) -> Result<Option<Record>, EngineError> {
        if self.compacted.is_some_and(|compacted| revision < compacted) {
            return Ok(None);
        }
        Ok(self.at(key, revision).map(|record| self.as_indexed(record)))
    }

    fn view_of(&self, revision: Revision) -> Result<RevisionView, EngineError> {
        let mut engine = MemoryEngine::new();
        engine.commit(EngineBatch {
            writes: self.kept.iter().cloned().map(Write::Append).collect(),
        })?;

        let before = self.index.reader().at(Revision(revision.0 - 1)).ok();
        Ok(RevisionView { before, engine: engine.view(), is_resident: self.is_resident() })
    }

    fn record_in_memory(&self, version: Version) -> Option<Record> {
        self.stored(version).filter(|_| Some(version.main) >= self.cached_from)
    }

    fn records(&self, versions: &[Version]) -> Result<Vec<Option<Record>>, EngineError> {
        assert!(self.is_resident() || !self.is_in_step, "a step waits for the disk");
        self.reads.set(self.reads.get() + versions.len());
        Ok(versions.iter().map(|version| self.stored(*version)).collect())
    }
}

/// One stream with its queues and outbox.
pub struct Connection {
    pub stream: WatchStream,
    id: StreamId,
    pub queue: VecDeque<StreamInput>,
    queue_max: usize,
    lagged: Option<StreamInput>,
    /// Messages to the hub that it has not handled yet.
    inbox: VecDeque<HubInput>,
    pub outbox: Outbox,
    /// A read on its way to another thread, and one on its way back.
    read: Option<HistoryRead>,
    finished_read: Option<FinishedRead>,
    pub reads_count: usize,
}

/// A store, a hub and some streams.
pub struct World {
    pub store: Store,
    hub: WatchHub,
    /// Visible to readers, not yet known to the hub.
    unpublished: Vec<Event>,
    pub connections: Vec<Connection>,
    pub faults: Faults,
    pub overflows: usize,
    batches: Vec<Weak<EventBatch>>,
}

/// Faults that tests must notice.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// Loses one delivery of so many.
    pub lose: Option<usize>,
    /// Repeats one delivery of so many.
    pub repeat: Option<usize>,
    /// Answers of the hub overtake the messages in the queue.
    pub early_answers: bool,
    /// Counts deliveries, for the two above.
    pub deliveries: usize,
}

/// Limits so low that a small test reaches them.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub queue: usize,
    pub outbox_bytes: usize,
    pub outbox_responses: usize,
    pub fragment_bytes: usize,
    pub catch_up_revisions: usize,
    pub catch_up_bytes: usize,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes {
            queue: 4,
            outbox_bytes: 1 << 20,
            outbox_responses: 1000,
            fragment_bytes: 2 << 20,
            catch_up_revisions: 1000,
            catch_up_bytes: 1 << 19,
        }
    }
}

pub const PROGRESS_PERIOD_MS: u64 = 1000;

impl World {
    pub fn new() -> World {
        World {
            store: Store::new(),
            hub: WatchHub::new(Revision(1)),
            unpublished: Vec::new(),
            connections: Vec::new(),
            faults: Faults::default(),
            overflows: 0,
            batches: Vec::new(),
        }
    }

    /// Opens a stream; returns its number.
    pub fn open(&mut self, sizes: Sizes) -> usize {
        let id = StreamId(self.connections.len() as u64 + 100);
        let sender = Sender { cluster: ClusterId(1), member: MemberId(2), term: Term(3) };
        let config = StreamConfig {
            stream: id,
            sender,
            fragment_bytes: sizes.fragment_bytes,
            progress_period_ms: PROGRESS_PERIOD_MS,
            catch_up_revisions_max: sizes.catch_up_revisions,
            catch_up_bytes_max: sizes.catch_up_bytes,
        };
        self.connections.push(Connection {
            stream: WatchStream::new(config, 0),
            id,
            queue: VecDeque::new(),
            queue_max: sizes.queue,
            lagged: None,
            inbox: VecDeque::new(),
            read: None,
            finished_read: None,
            reads_count: 0,
            outbox: Outbox::new(sizes.outbox_bytes, sizes.outbox_responses),
        });
        self.connections.len() - 1
    }

    /// Applies a transaction; readers see it at once.
    pub fn write(&mut self, changes: &[Change]) {
        let events = self.store.txn(changes);
        self.unpublished.extend(events);
    }

    /// Ends a turn: publishes it to the hub and queues the deliveries.
    pub fn publish(&mut self) {
        let events = std::mem::take(&mut self.unpublished);
        let Some(deliveries) = self.hub.publish(self.store.revision, self.store.compacted, events)
        else {
            return;
        };
        let batch = deliveries.batch;
        self.batches.push(Arc::downgrade(&batch));
        let streams: Vec<StreamId> = deliveries.streams.to_vec();
        for stream in streams {
            self.faults.deliveries += 1;
            let hits = |every: Option<usize>| {
                every.is_some_and(|every| self.faults.deliveries.is_multiple_of(every))
            };
            if hits(self.faults.lose) {
                continue;
            }
            let twice = hits(self.faults.repeat);
            self.enqueue(stream, StreamInput::Events(batch.clone()));
            if twice {
                self.enqueue(stream, StreamInput::Events(batch.clone()));
            }
        }
    }

    fn enqueue(&mut self, stream: StreamId, input: StreamInput) {
        let Some(connection) =
            self.connections.iter_mut().find(|connection| connection.id == stream)
        else {
            return;
        };
        if connection.queue.len() >= connection.queue_max {
            self.overflows += 1;
            let earlier = connection.lagged.take().into_iter();
            connection.lagged = Some(self.hub.mark_lagging(stream).replacing(earlier));
            return;
        }
        if self.faults.early_answers && matches!(input, StreamInput::Reached { .. }) {
            connection.queue.push_front(input);
        } else {
            connection.queue.push_back(input);
        }
    }

    /// The hub handles one message of a stream, which it does only between turns.
    pub fn handle_hub_input(&mut self, connection: usize) {
        self.publish();
        let Some(input) = self.connections[connection].inbox.pop_front() else { return };
        if let Some((stream, answer)) = self.hub.handle_with_history(input, &self.store) {
            self.enqueue(stream, answer);
        }
    }

    /// A stream receives the next message of its queue, if it wants one. Returns whether it did.
    pub fn deliver(&mut self, connection: usize) -> bool {
        let connection = &mut self.connections[connection];
        if !connection.stream.wants_input() {
            return false;
        }
        let Some(input) = connection.queue.pop_front().or_else(|| connection.lagged.take()) else {
            return false;
        };
        connection.stream.receive(input);
        connection.send_to_hub();
        true
    }

    /// A stream does one step, if it has work and space for the result. Its read advances instead, if it has one.
    pub fn step(&mut self, connection: usize) -> bool {
        let connection = &mut self.connections[connection];
        if let Some(read) = connection.read.take() {
            connection.reads_count += 1;
            connection.finished_read = Some(read.run(&self.store));
            return true;
        }
        if let Some(read) = connection.finished_read.take() {
            connection.stream.finish_read(read).expect("the store of a test never fails");
            return true;
        }
        if connection.outbox.is_full() || !connection.stream.has_work(&self.store) {
            return false;
        }
        self.store.is_in_step = true;
        connection
            .stream
            .step(&self.store, &mut connection.outbox)
            .expect("the store of a test never fails");
        self.store.is_in_step = false;
        let queued = connection.queue.iter().filter_map(StreamInput::batch);
        connection.read = connection.stream.take_read(|| queued.cloned().collect());
        connection.send_to_hub();
        true
    }

    pub fn request(&mut self, connection: usize, request: WatchRequest) {
        self.request_as(connection, request, &ReadEverything);
    }

    pub fn request_as(
        &mut self,
        connection: usize,
        request: WatchRequest,
        who: &dyn ReadPermission,
    ) {
        let connection = &mut self.connections[connection];
        connection.stream.request(request, &self.store, who, &mut connection.outbox);
        connection.send_to_hub();
    }

    pub fn tick(&mut self, connection: usize, now_ms: u64) {
        self.connections[connection].stream.tick(now_ms);
        self.connections[connection].send_to_hub();
    }

    /// The transport takes all responses.
    pub fn take(&mut self, connection: usize) -> Vec<WatchResponse> {
        let responses = self.connections[connection].outbox.take();
        let decode = |message: Bytes| WatchResponse::decode(message).expect("a WatchResponse");
        responses.messages().map(decode).collect()
    }

    /// How many batches are still held by a queue or a stream.
    pub fn batches_alive(&mut self) -> usize {
        self.batches.retain(|batch| batch.strong_count() > 0);
        self.batches.len()
    }

    /// Continues until nothing is left to do. The clients in `reads` read. Returns what they got.
    pub fn settle(&mut self, reads: &[bool]) -> Vec<(usize, WatchResponse)> {
        let mut got = Vec::new();
        for _ in 0..100_000 {
            self.publish();
            let mut busy = false;
            for (connection, &reads) in reads.iter().enumerate() {
                while !self.connections[connection].inbox.is_empty() {
                    self.handle_hub_input(connection);
                    busy = true;
                }
                if reads {
                    got.extend(
                        self.take(connection).into_iter().map(|response| (connection, response)),
                    );
                    busy |= self.deliver(connection);
                    busy |= self.step(connection);
                }
            }
            let quiet = reads
                .iter()
                .zip(&self.connections)
                .all(|(reads, connection)| !reads || connection.outbox.is_empty());
            if !busy && quiet {
                return got;
            }
        }
        panic!("the world does not come to rest");
    }
}

impl Connection {
    fn send_to_hub(&mut self) {
        self.inbox.extend(self.stream.take_hub_inputs());
    }
}
