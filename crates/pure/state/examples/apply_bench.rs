//! What a put costs in the state machine, and a hash of everything:
//! `cargo run --profile fast -p state --example apply_bench`.
//!
//! A million keys of 64 bytes with values of 256 are created in random order, then overwritten. Prints
//! processor time of this thread: on a shared machine the wall clock measures the neighbours.

#![allow(clippy::print_stdout, reason = "its output is its purpose")]

use bytes::Bytes;
use prost::Message;
use rustix::time::{ClockId, clock_gettime};
use state::alarms::Quota;
use state::apply::{CommittedEntry, Payload};
use state::command::{Command, Compact, Operation, Put, begin_batch, push_command};
use state::engine::memory::MemoryEngine;
use state::mvcc::hash::hash_kv;
use state::state::SweepProgress;
use state::{ClusterTime, LogIndex, RequestId, State, Term};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: u32 = 1_000_000;

fn nanoseconds() -> i64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

fn timed(what: &str, count: u32, work: impl FnOnce()) {
    let begin = nanoseconds();
    work();
    let took = nanoseconds() - begin;
    println!("{what}: {} ns, {} ms in all", took / i64::from(count), took / 1_000_000);
}

struct Bench {
    state: State,
    rng: fastrand::Rng,
}

impl Bench {
    fn apply(&mut self, batch: Bytes) {
        let index = LogIndex(self.state.applied().0 + 1);
        let entry = CommittedEntry { index, term: Term(1), payload: Payload::Batch(batch) };
        self.state.apply_entry(entry).expect("memory does not fail");
        self.state.publish();
    }

    /// Puts all keys in random order, so many in a turn.
    fn put_all(&mut self, what: &str, per_turn: usize) {
        let mut keys: Vec<u32> = (0..KEYS).collect();
        self.rng.shuffle(&mut keys);
        let put = |key: &u32| {
            let key = Bytes::from(format!("/registry/pods/{key:049}"));
            Operation::Put(Put { key, value: vec![b'v'; 256].into(), ..Put::default() })
        };
        let batches: Vec<Bytes> =
            keys.chunks(per_turn).map(|keys| batch(keys.iter().map(put))).collect();
        timed(what, KEYS, || batches.into_iter().for_each(|batch| self.apply(batch)));
    }

    /// Compacts to the newest revision, and publishes after each step as a member does.
    fn compact(&mut self) {
        let revision = self.state.revision().0;
        self.apply(batch([Operation::Compact(Compact { revision })].into_iter()));
        let mut longest = 0;
        timed("compact, each", KEYS, || {
            loop {
                let begin = nanoseconds();
                let progress = self.state.sweep().expect("memory does not fail");
                self.state.publish();
                longest = longest.max(nanoseconds() - begin);
                if progress != SweepProgress::More {
                    break;
                }
            }
        });
        println!("  longest step: {} us", longest / 1000);
    }

    fn hash(&self, what: &str) {
        timed(what, 1, || {
            hash_kv(self.state.reader(), 0).expect("the newest revision is readable");
        });
    }
}

fn batch(operations: impl Iterator<Item = Operation>) -> Bytes {
    let mut batch = begin_batch(ClusterTime(1));
    for operation in operations {
        push_command(&mut batch, &Command::new(RequestId(1), operation).encode_to_vec());
    }
    batch.freeze()
}

fn main() {
    let state = State::open(Box::new(MemoryEngine::new()), Quota(None)).expect("it is empty");
    let mut bench = Bench { state, rng: fastrand::Rng::with_seed(1) };
    bench.put_all("create, 64 a turn", 64);
    bench.compact();
    bench.hash("hash, compacted");
    bench.put_all("overwrite, one a turn", 1);
    bench.hash("hash, all overwritten since");
    bench.compact();
    bench.put_all("overwrite, 64 a turn", 64);
    bench.compact();
}
