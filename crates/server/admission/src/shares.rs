//! The size of each budget: a part of the memory that the process may use.
//!
//! Each kind of traffic has its own part, so that a flood of one kind takes nothing from the others. Together they leave the reserve
//! free. The data has no part: it may use all that the traffic does not use. The parts of clients grow and shrink with the
//! free [`memory`].

use std::num::NonZeroU64;

use config::{Limits, RECOMMENDED_REQUEST_BYTES, WATCH_QUEUES_BYTES_MIN};

use crate::memory;

/// The limit consists of so many parts.
const PARTS: u64 = 32;

/// The memory of an idle connection: its task, the buffers of HTTP/2, and the session of TLS.
pub(crate) const CONNECTION_BYTES: u64 = 32 << 10;

/// With less, the pieces of one large response would not fit into their budget.
const TRAFFIC_BYTES_MIN: u64 = 4 << 20;

/// The allocator keeps a few MiB for each thread that has handled large messages.
const BYTES_PER_THREAD: u64 = 32 << 20;

/// Sizes in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    /// The memory of the process; `None` on systems that do not say.
    pub limit: Option<u64>,
    /// Memory is scarce when less of the limit is free.
    pub reserve: u64,
    /// Clients share so much even if no memory is left, so that they can still delete data.
    pub traffic_min: u64,
    /// Requests and responses in progress.
    pub requests: u64,
    /// They may grow to this size while memory is free.
    pub requests_max: u64,
    /// The most that one connection gets of them.
    pub connection_requests: u64,
    /// What keeps a cluster alive when its own budget is full: small commands and heartbeats.
    pub liveness: u64,
    /// Messages of streams that clients have not read. Thousands of such streams are normal, and must not keep requests out.
    pub streams: u64,
    /// Large responses that clients have not read.
    pub lists: u64,
    /// Each of the last two may grow to this size while memory is free.
    pub unread_max: u64,
    /// Commands that are not committed, also after their clients have gone.
    pub commands: u64,
    /// Messages to another member, and those of others that wait for the consensus or the applier.
    /// Commands that are forwarded must fit, because nobody sends them again.
    pub peers: u64,
    /// Entries that wait for the disk or the applier. They fit into the reserve, because a member
    /// that catches up may end with all other memory full.
    pub backlog: u64,
    /// What an index keeps for the readers of recent revisions. It differs between the members, so
    /// it fits into the reserve too.
    pub old_trees: u64,
    /// Events that wait for watch streams.
    pub watch_events: u64,
    /// The number of connections that fit into their part.
    pub connections: usize,
}

impl Shares {
    /// The shares of `--max-memory-bytes`, or of the memory of the container or the machine.
    pub fn new(limits: &Limits) -> Shares {
        Shares::of(limits, limits.memory.limit.map(NonZeroU64::get).or_else(memory::available))
    }

    /// How many of the `wanted` threads of one kind the memory allows.
    pub fn threads(&self, wanted: usize) -> usize {
        let allowed = usize::try_from(self.limit.unwrap_or(u64::MAX) / BYTES_PER_THREAD);
        wanted.min(allowed.unwrap_or(usize::MAX)).max(1)
    }

    /// The cores that a member has the memory to use.
    pub fn cores(&self) -> usize {
        self.threads(std::thread::available_parallelism().map_or(1, usize::from))
    }

    fn of(limits: &Limits, limit: Option<u64>) -> Shares {
        let (flags, bytes) = (limits.memory, limit.unwrap_or(u64::MAX));
        // Above `most_mib`, which no healthy member reaches, a longer queue would only add latency.
        let part = |parts: u64, most_mib: u64| (bytes / PARTS * parts).min(most_mib << 20);
        let or = |flag: Option<NonZeroU64>, share: u64| flag.map_or(share, NonZeroU64::get);
        // A reload may allow larger requests than now.
        let largest = (limits.request_bytes as u64).max(RECOMMENDED_REQUEST_BYTES) + (1 << 20);
        Shares {
            limit,
            // The capacity for data leaves twice the reserve free.
            reserve: or(flags.reserve, bytes / PARTS * 4).min(bytes / 3),
            traffic_min: part(1, 256).max(TRAFFIC_BYTES_MIN),
            // It may shrink to a quarter.
            requests: or(flags.requests, part(8, 528)).max(4 * largest),
            requests_max: or(flags.requests, u64::MAX),
            connection_requests: or(flags.connection_requests, u64::MAX).max(largest),
            liveness: part(1, 64),
            streams: or(flags.unread, part(4, 512)),
            lists: or(flags.unread, part(2, 512)),
            unread_max: or(flags.unread, u64::MAX),
            commands: part(3, 256),
            peers: part(3, 512),
            backlog: part(1, 512) / 2,
            old_trees: part(1, 512) / 2,
            watch_events: or(flags.watch_events, part(1, 64)).max(WATCH_QUEUES_BYTES_MIN),
            connections: usize::try_from(bytes / PARTS * 6 / CONNECTION_BYTES)
                .unwrap_or(usize::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn of(limit: u64, flags: &[&str]) -> Shares {
        Shares::of(&config::Config::from_flags(flags).expect("valid").config.limits, Some(limit))
    }

    #[test]
    fn all_budgets_and_the_reserve_fit_into_the_limit() {
        for limit in [256 * MIB, 1000 * MIB, 8 << 30, 1 << 40] {
            let shares = of(limit, &[]);
            let Shares { reserve, requests, liveness, streams, lists, commands, peers, .. } =
                shares;
            let sum = reserve + requests + liveness + streams + lists + commands + peers;
            let sum = sum + shares.watch_events + shares.connections as u64 * CONNECTION_BYTES;
            assert!(sum <= limit, "{shares:?}");
        }
    }

    #[test]
    fn requests_get_a_quarter_of_the_memory_but_enough_for_the_largest() {
        let all = |limit, flags: &[&str]| of(limit, flags).requests / MIB;
        assert_eq!([64 << 30, 1 << 30, MIB].map(|limit| all(limit, &[])), [528, 256, 44]);
        assert_eq!(all(MIB, &["--max-request-bytes=104857600"]), 404);
        assert_eq!(all(1 << 30, &["--max-in-flight-bytes=1073741824"]), 1024);
        assert_eq!(all(1 << 30, &["--max-in-flight-bytes=1"]), 44);
        let one = |flag| of(1 << 30, &[flag]).connection_requests / MIB;
        assert_eq!(one("--max-in-flight-bytes-per-connection=33554432"), 32);
        assert_eq!(one("--max-in-flight-bytes-per-connection=1"), 11);
    }

    #[test]
    fn all_commands_that_a_member_accepts_fit_into_its_queue_for_the_leader() {
        for limit in [96 * MIB, 256 * MIB, 8 << 30, 1 << 40] {
            let shares = of(limit, &[]);
            assert!(shares.commands <= shares.peers, "{shares:?}");
        }
    }

    #[test]
    fn a_small_container_on_a_large_machine_has_few_threads() {
        assert_eq!([MIB, 256 * MIB, 8 << 30].map(|limit| of(limit, &[]).threads(96)), [1, 8, 96]);
    }

    #[test]
    fn flags_override_shares() {
        let flags = ["--max-unread-bytes=1048576", "--max-watch-queue-bytes=16777216"];
        let Shares { streams, lists, watch_events, .. } = of(1 << 30, &flags);
        assert_eq!((streams, lists, watch_events), (MIB, MIB, 16 * MIB));
        assert_eq!(of(960, &[]).reserve, 120);
        assert_eq!(of(960, &["--memory-reserve-bytes=10"]).reserve, 10);
        assert_eq!(of(960, &["--memory-reserve-bytes=1000"]).reserve, 320);
    }
}
