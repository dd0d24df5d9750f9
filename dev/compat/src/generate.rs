//! Random requests: few keys, so that requests affect each other, and arguments at and beyond all limits.
//!
//! Seed and answers determine the requests.

mod kv;
mod leases;
mod malformed;
mod operator;
mod watches;

use std::collections::VecDeque;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;

pub use watches::STREAMS_COUNT;

use crate::known_state::KnownState;
use crate::process::End;
use crate::step::Step;

/// The limits of both servers, which the requests approach.
#[derive(Clone, Debug)]
pub struct Profile {
    pub request_bytes_max: usize,
    pub txn_ops_max: usize,
}

impl Profile {
    /// Small limits for most seeds, which requests reach often; etcd's defaults for the others.
    pub fn of(seed: u64) -> Profile {
        if seed % 5 == 4 {
            Profile { request_bytes_max: 1_572_864, txn_ops_max: 128 }
        } else {
            Profile { request_bytes_max: 64 << 10, txn_ops_max: 16 }
        }
    }

    /// The flags for these limits.
    pub fn flags(&self) -> Vec<String> {
        vec![
            format!("--max-request-bytes={}", self.request_bytes_max),
            format!("--max-txn-ops={}", self.txn_ops_max),
            // Killing the process loses no written data.
            "--unsafe-no-fsync".to_owned(),
        ]
    }
}

/// Steps between two comparisons of the watch streams. etcd queues 128 responses for a stream, and splits
/// events differently when there are more.
const SETTLE_EVERY: u64 = 25;

#[derive(Debug)]
pub struct Generator {
    rng: fastrand::Rng,
    profile: Profile,
    /// Makes values unique.
    values_count: u64,
    steps_count: u64,
    /// The next steps, which belong together.
    planned: VecDeque<Step>,
}

/// Selects one of several expressions with the probability of its weight.
macro_rules! choose {
    ($rng:expr; $($weight:literal => $what:expr),+ $(,)?) => {{
        let total: u32 = 0 $(+ $weight)+;
        let mut ticket = $rng.u32(0..total);
        loop {
            $(
                if ticket < $weight { break $what; }
                #[allow(unused_assignments, reason = "the last one always matches")]
                { ticket -= $weight; }
            )+
        }
    }};
}
pub(crate) use choose;

impl Generator {
    pub fn new(seed: u64, profile: Profile) -> Generator {
        Generator {
            rng: fastrand::Rng::with_seed(seed),
            profile,
            values_count: 0,
            steps_count: 0,
            planned: VecDeque::new(),
        }
    }

    /// The next step.
    pub fn step(&mut self, state: &KnownState) -> Step {
        if let Some(planned) = self.planned.pop_front() {
            return planned;
        }
        if !state.alarms.is_empty() && self.rng.u32(0..5) == 0 {
            return choose! { self.rng;
                3 => self.disarm(state),
                // The status contains the alarm.
                1 => Step::call("/etcdserverpb.Maintenance/Status", &pb::StatusRequest {}),
            };
        }
        self.steps_count += 1;
        if self.steps_count.is_multiple_of(SETTLE_EVERY) {
            return Step::Settle;
        }
        choose! { self.rng;
            300 => Step::call("/etcdserverpb.KV/Put", &self.put(state)),
            80 => Step::call("/etcdserverpb.KV/DeleteRange", &self.delete(state)),
            200 => Step::call("/etcdserverpb.KV/Txn", &self.txn(state)),
            12 => Step::call("/etcdserverpb.KV/Compact", &self.compact(state)),
            80 => self.leases(state),
            60 => self.watches(state),
            24 => self.operator(state),
            14 => Step::Call(self.large()),
            3 => Step::Call(self.deep()),
            2 => {
                self.planned = self.plan_of_fragments().into();
                Step::Settle
            },
            300 => self.reads(state),
            2 => Step::Restart(if self.rng.bool() { End::Graceful } else { End::Killed }),
        }
    }

    fn reads(&mut self, state: &KnownState) -> Step {
        let count = self.rng.usize(1..=16);
        let calls = (0..count).map(|_| {
            choose! { self.rng;
                30 => crate::step::call("/etcdserverpb.KV/Range", &self.range(state)),
                10 => crate::step::call("/etcdserverpb.KV/RangeStream", &self.range(state)),
                8 => self.lease_read(state),
                4 => self.status(),
                4 => self.malformed(),
            }
        });
        Step::Together(calls.collect())
    }

    /// A limit of a list: valid and invalid numbers.
    fn limit(&mut self) -> i64 {
        choose! { self.rng;
            6 => 0,
            3 => 1,
            3 => self.rng.i64(2..8),
            1 => self.rng.i64(8..64),
            1 => i64::MAX,
            1 => -1,
            1 => i64::MIN,
        }
    }

    /// A revision: existing, compacted, in the future or invalid.
    fn revision(&mut self, state: &KnownState) -> i64 {
        let (now, compacted) = (state.revision, state.compacted);
        choose! { self.rng;
            8 => self.rng.i64(compacted.min(now)..=now),
            2 => now,
            2 => now + 1,
            2 => compacted,
            2 => compacted - 1,
            2 => compacted + 1,
            1 => 0,
            1 => 1,
            1 => -1,
            1 => i64::MIN,
            1 => i64::MAX,
            1 => now + self.rng.i64(2..100),
        }
    }

    /// A value with a probability of 1 / `one_in`, otherwise the default.
    fn sometimes<T: Default>(&mut self, one_in: u32, value: impl FnOnce(&mut Self) -> T) -> T {
        if self.rng.u32(0..one_in) == 0 { value(self) } else { T::default() }
    }

    /// One of few simple keys, or an unusual one.
    fn key(&mut self) -> Bytes {
        const UNUSUAL: [&[u8]; 10] = [
            b"",
            b"\0",
            b"\0\0",
            b"a\0",
            b"\xff",
            b"\xff\xff",
            b"a\xff",
            b"b\xffz",
            "ä".as_bytes(),
            b"zz",
        ];
        choose! { self.rng;
            30 => Bytes::copy_from_slice(&[self.rng.u8(b'a'..=b'h')]),
            10 => Bytes::copy_from_slice(&[self.rng.u8(b'a'..=b'c'), self.rng.u8(b'a'..=b'c')]),
            8 => Bytes::from(format!("k{:02}", self.rng.u32(0..40))),
            3 => Bytes::from_static(UNUSUAL[self.rng.usize(..UNUSUAL.len())]),
        }
    }

    /// The end of a range that begins at `key`.
    fn range_end(&mut self, key: &Bytes) -> Bytes {
        choose! { self.rng;
            8 => Bytes::new(),
            3 => Bytes::from_static(b"\0"),
            4 => prefix_end(key),
            4 => self.key(),
            1 => key.clone(),
            1 => Bytes::from_static(b"\0\0"),
            3 => Bytes::from_static(b"zzz"),
        }
    }

    fn value(&mut self) -> Bytes {
        self.values_count += 1;
        let count = self.values_count;
        choose! { self.rng;
            20 => Bytes::from(format!("v{count}")),
            3 => Bytes::new(),
            3 => Bytes::from(vec![self.rng.u8(..); self.rng.usize(1..20)]),
            2 => Bytes::from(format!("{count}").repeat(self.rng.usize(1..200))),
        }
    }

    /// The id of an existing lease, or rarely another one.
    fn lease(&mut self, state: &KnownState) -> i64 {
        let known: Vec<i64> = state.leases.iter().copied().collect();
        choose! { self.rng;
            10 => if known.is_empty() { 0 } else { known[self.rng.usize(..known.len())] },
            1 => self.rng.i64(1..20),
            1 => -1,
        }
    }
}

/// The end of the range of keys with this prefix.
fn prefix_end(key: &[u8]) -> Bytes {
    let mut end = key.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

fn op(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}
