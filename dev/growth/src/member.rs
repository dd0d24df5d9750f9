//! Drives the applier or the replay, as a member does.

use std::collections::VecDeque;

use replication::applier::{Applier, ApplierOutputs, Garbage};
use replication::messages::{ApplierInput, ApplierOutput};
use replication::replay::ReplayedState;
use replication::request_ids::RequestIds;
use state::alarms::Quota;
use state::apply::CommittedEntry;
use state::command::keyspace::{Configure, KeyspaceOperation};
use state::command::{Operation, RaiseLevel};
use state::engine::Engine;
use state::{ClusterTime, FormatLevel, KeyRange, KeyspaceId, MemberId, Revision, State};
use watch::{HubInput, HubRequestId, StreamId, StreamInput};

use crate::Arrival;
use crate::log::Log;

pub(crate) const TENANT: &str = "tenant";
const ME: MemberId = MemberId(1);

/// Longer than a compaction waits for a watch stream.
const PAUSE_MS: u64 = 10_000;

pub(crate) struct Member {
    arrival: Arrival,
    /// Until the applier takes it.
    state: Option<State>,
    applier: Option<Applier>,
    now: ClusterTime,
}

/// Nobody waits for a reply, and the watch stream never reads the history.
struct Dropped;

impl Member {
    pub(crate) fn new(engine: Box<dyn Engine>, arrival: Arrival) -> Member {
        let state = State::open(engine, Quota(None)).expect("it is empty");
        Member { arrival, state: Some(state), applier: None, now: ClusterTime(0) }
    }

    pub(crate) fn create_tenant(&mut self, log: &mut Log) -> KeyspaceId {
        let configure = Configure { name: TENANT.to_owned(), ..Configure::default() };
        log.push_to_default([Operation::RaiseLevel(RaiseLevel { level: FormatLevel::HIGHEST.0 })]);
        log.push_to_default([KeyspaceOperation::Create(configure).into()]);

        self.replay(log.take());
        self.state().tables().catalog.id_of(TENANT).expect("it was just created")
    }

    /// Applies what precedes the measurement, and then watches all keys.
    pub(crate) fn prepare(&mut self, entries: Vec<CommittedEntry>, keyspace: KeyspaceId) {
        self.replay(entries);
        let Some(state) = self.state.take_if(|_| self.arrival != Arrival::Replay) else { return };

        let from = state.keyspace(keyspace).expect("it is filled").revision().next();
        self.applier = Some(Applier::new(state, ME, RequestIds::new(ME, 0), 1));
        let watch = HubInput::Watch {
            stream: StreamId(1),
            range: KeyRange::all(),
            from,
            request_id: HubRequestId(1),
        };
        self.turn(ApplierInput::Watch(keyspace, watch));
    }

    pub(crate) fn apply(&mut self, entries: Vec<CommittedEntry>) {
        match self.arrival {
            Arrival::Live => entries.into_iter().for_each(|entry| self.settle(vec![entry])),
            Arrival::Backlog => self.turn(ApplierInput::Apply(entries)),
            Arrival::Replay => self.replay(entries),
        }
    }

    /// Applies entries, and has the time to remove all garbage.
    pub(crate) fn settle(&mut self, entries: Vec<CommittedEntry>) {
        if self.arrival == Arrival::Replay {
            return self.replay(entries);
        }

        self.turn(ApplierInput::Apply(entries));
        self.sweep();
        self.now.0 += PAUSE_MS;
        self.turn(ApplierInput::Apply(Vec::new()));
        self.sweep();
    }

    /// `None` if the keyspace is deleted.
    pub(crate) fn revision(&self, keyspace: KeyspaceId) -> Option<Revision> {
        Some(self.state().keyspace(keyspace)?.revision())
    }

    fn state(&self) -> &State {
        self.state.as_ref().or(self.applier.as_ref().map(Applier::state)).expect("one has it")
    }

    fn replay(&mut self, entries: Vec<CommittedEntry>) {
        let mut replayed = ReplayedState::new(self.state.take().expect("no applier has it yet"));
        entries.into_iter().try_for_each(|it| replayed.apply(it)).expect("memory does not fail");
        self.state = Some(replayed.finish().expect("memory does not fail"));
    }

    fn turn(&mut self, input: ApplierInput) {
        let applier = self.applier.as_mut().expect("it is prepared");
        let mut inbox = VecDeque::from([input]);
        applier.turn(self.now, &mut inbox, &mut Dropped).expect("memory does not fail");
    }

    fn sweep(&mut self) {
        let applier = self.applier.as_mut().expect("it is prepared");
        while applier.garbage() != Garbage::None {
            applier.sweep(&mut Dropped).expect("memory does not fail");
            if applier.garbage() == Garbage::Held {
                break;
            }
        }
        drop(applier.take_unused_trees());
    }
}

impl ApplierOutputs for Dropped {
    fn emit(&mut self, _: ApplierOutput) {}

    fn deliver(&mut self, _: StreamId, _: StreamInput) -> bool {
        true
    }

    fn mark_lagging(&mut self, _: StreamId, _: StreamInput) {}
}
