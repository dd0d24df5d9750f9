//! A state machine with a log in memory, for tests: commands are encoded as in the real log, and a
//! restart opens the engine again and replays the rest of the log.

use bytes::Bytes;
use prost::Message;
use state::alarms::Quota;
use state::apply::{CommandReply, CommittedEntry, Payload};
use state::command::{Command, Operation, Principal, begin_batch, push_command};
use state::engine::Engine;
use state::outcome::{Event, UnlistedKeys};
use state::state::SweepProgress;
use state::{ClusterTime, LogIndex, RequestId, State, Term};

pub struct Harness {
    pub state: State,
    pub time: ClusterTime,
    pub term: Term,
    /// Each entry with its term, so that a replay gives the same result.
    log: Vec<(Term, Bytes)>,
    next_request: u64,
    quota: Quota,
    /// On whose behalf commands are executed.
    pub principal: Principal,
    /// Whether readers wait for the end of a turn of several entries.
    pub in_turn: bool,
    pub events: Vec<Event>,
    pub unlisted: Vec<UnlistedKeys>,
}

impl Harness {
    pub fn new(engine: Box<dyn Engine>) -> Harness {
        Harness::with_quota(engine, Quota(None))
    }

    pub fn with_quota(engine: Box<dyn Engine>, quota: Quota) -> Harness {
        Harness {
            state: State::open(engine, quota).expect("an empty engine opens"),
            time: ClusterTime(0),
            term: Term(2),
            log: Vec::new(),
            next_request: 0,
            quota,
            principal: Principal::Member,
            in_turn: false,
            events: Vec::new(),
            unlisted: Vec::new(),
        }
    }

    /// Applies one command as a turn of its own.
    pub fn apply(&mut self, operation: Operation) -> CommandReply {
        let mut answers = self.apply_all(vec![operation]);
        assert_eq!(answers.len(), 1);
        answers.pop().expect("one answer per command")
    }

    /// Applies commands as one entry, and as one turn unless one is going on.
    pub fn apply_all(&mut self, operations: Vec<Operation>) -> Vec<CommandReply> {
        if self.in_turn {
            return self.apply_unpublished(operations);
        }

        let mut replies = self.apply_entry(operations);
        self.publish();
        for reply in &mut replies {
            reply.read_values().expect("the view of a reply has its values");
        }
        replies
    }

    /// Applies commands as one entry, in a turn that goes on.
    pub fn apply_unpublished(&mut self, operations: Vec<Operation>) -> Vec<CommandReply> {
        let mut replies = self.apply_entry(operations);
        for reply in &mut replies {
            reply.read_unpublished(&self.state).expect("the view of a reply has its values");
        }
        replies
    }

    fn apply_entry(&mut self, operations: Vec<Operation>) -> Vec<CommandReply> {
        let mut batch = begin_batch(self.time);
        for operation in operations {
            self.next_request += 1;
            let request = RequestId(self.next_request);
            let command = Command::of(self.principal.clone(), request, operation);
            push_command(&mut batch, &command.encode_to_vec());
        }
        let batch = batch.freeze();
        self.log.push((self.term, batch.clone()));
        let index = LogIndex(self.log.len() as u64);
        let entry = CommittedEntry { index, term: self.term, payload: Payload::Batch(batch) };
        self.state.apply_entry(entry).expect("a test engine does not fail")
    }

    pub fn publish(&mut self) {
        let changes = self.state.publish();
        self.events.extend(changes.events);
        self.unlisted.extend(changes.unlisted);
    }

    /// Opens `engine` and replays the log from its applied index on. Returns the number of replayed entries.
    pub fn restart(&mut self, engine: Box<dyn Engine>) -> u64 {
        let mut state = State::open(engine, self.quota).expect("what an engine kept opens");
        state.set_bounds(self.state.bounds());
        let applied = state.applied();
        let kept = usize::try_from(applied.0).expect("a short log");
        for (offset, (term, batch)) in self.log.iter().enumerate().skip(kept) {
            let index = LogIndex(offset as u64 + 1);
            let payload = Payload::Batch(batch.clone());
            let entry = CommittedEntry { index, term: *term, payload };
            state.apply_entry(entry).expect("a test engine does not fail");
        }
        state.publish();
        self.state = state;
        self.log.len() as u64 - applied.0
    }

    pub fn set_quota(&mut self, quota: Quota) {
        // Only opening sets a quota: the same way a restarted member gets a new one.
        self.quota = quota;
    }

    pub fn sweep(&mut self) {
        for _ in 0..1_000_000 {
            if self.state.sweep().expect("a test engine does not fail") == SweepProgress::Done {
                self.publish();
                return;
            }
        }
        panic!("sweeping does not come to an end");
    }
}
