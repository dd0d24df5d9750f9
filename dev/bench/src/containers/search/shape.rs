//! What a seed chooses: the containers, the data and the steps.

use std::fmt;

use fastrand::Rng;

use crate::containers::cell::Container;

/// The steps between the first fill and the recovery.
const RANDOM_STEPS: usize = 6;

#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) container: Container,
    /// Otherwise the members have default flags, and choose RocksDB.
    pub(super) is_in_memory: bool,
    pub(super) is_tenant: bool,
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    /// How often a fill puts each key.
    pub(super) versions: u64,
    /// Of four keys, so many have the lease.
    pub(super) leased_quarters: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Puts until the members refuse.
    Fill,
    Delete(Deletion),
    Compact,
    Revoke,
    Read,
    /// Kills a member and starts it.
    Restart {
        member: usize,
    },
    /// The same, but the others delete, compact and fill in between.
    ChurnWithout {
        member: usize,
    },
    AddMemory {
        mib: usize,
    },
    /// Lowers the limit by a third, or to what the members use and have set aside for the lease.
    TakeMemory,
    /// Deletes everything and compacts. Then each member must take a put.
    Recover,
}

/// Deletes the oldest keys without a compaction, until the members refuse.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deletion {
    pub(super) percent: u64,
    /// The keys of one request.
    pub(super) part: u64,
    pub(super) prev_kv: bool,
    pub(super) is_watched: bool,
}

impl Shape {
    pub(super) fn choose(rng: &mut Rng) -> Shape {
        let is_in_memory = rng.bool();
        let container = Container {
            mib: pick(rng, &[96, 128, 128, 192]),
            cores: 2,
            members: pick(rng, &[1, 3]),
        };

        Shape {
            container,
            is_in_memory,
            is_tenant: rng.u8(..3) == 0,
            key_bytes: pick(rng, &[20, 45, 45, 120, 600]),
            value_bytes: pick(rng, if is_in_memory { &[0, 10, 300, 3000] } else { &[0, 10, 100] }),
            versions: pick(rng, &[1, 1, 3, 500]),
            leased_quarters: pick(rng, &[0, 0, 1, 4]),
        }
    }

    pub(super) fn steps(self, rng: &mut Rng) -> Vec<Step> {
        let random = std::iter::repeat_with(|| self.step(rng)).take(RANDOM_STEPS);
        [Step::Fill].into_iter().chain(random).chain([Step::Recover]).collect()
    }

    fn step(self, rng: &mut Rng) -> Step {
        let member = rng.usize(..usize::from(self.container.members));
        match rng.u8(..12) {
            0 | 1 => Step::Fill,
            2 => Step::Compact,
            3 if self.leased_quarters > 0 => Step::Revoke,
            4 => Step::Read,
            5 if self.container.members > 1 => Step::ChurnWithout { member },
            5 | 6 => Step::Restart { member },
            7 => Step::AddMemory { mib: pick(rng, &[16, 64]) },
            8 => Step::TakeMemory,
            _ => Step::Delete(Deletion {
                percent: pick(rng, &[10, 50, 100]),
                part: pick(rng, &[1000, 20_000, u64::MAX]),
                prev_kv: rng.u8(..4) == 0,
                is_watched: rng.u8(..4) == 0,
            }),
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shape { key_bytes, value_bytes, versions, leased_quarters, .. } = self;
        let Container { mib, members, .. } = self.container;
        let engine = if self.is_in_memory { "memory" } else { "default" };
        let keyspace = if self.is_tenant { "a tenant" } else { "default" };
        write!(
            f,
            "{members} x {mib} MiB, {engine} engine, in {keyspace}; keys of {key_bytes} B, values of \
             {value_bytes} B, {versions} versions, {leased_quarters} of 4 leased"
        )
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
