//! Who may use how much. Five mechanisms keep one client from using up what all share:
//!
//! | mechanism | bounds | above the bound |
//! |---|---|---|
//! | a tree of [`Budget`]s, sized by [`Shares`] | memory and connections | the request is rejected, the connection waits |
//! | the table of [`Clients`], each with one token bucket | requests, listed bytes and abusive frames per second | a pause, or a rejection |
//! | the [`DutyCycle`] | the CPU time of streams, snapshots and compactions | a pause while requests arrive |
//! | the table of [`Holds`] | the old data that slow readers and backups keep | the read or the backup fails |
//! | the table of [`StalledClients`] | how long unread responses fill a budget | the connection is closed |
//!
//! An [`ApplyBudget`] grants what deletions take until their compaction.
//!
//! Work that would block a connection thread runs in a [`Pool`]. [`memory`] and [`open_files`] know what the process may use.
//! The callers reject and pause; this crate tells them when.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod connections;
pub mod holds;
pub mod memory;
pub mod open_files;

mod applying;
mod bucket;
mod budget;
mod clients;
mod duty_cycle;
mod monitor;
mod pool;
mod shares;
mod stalled;

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::watch;

pub use applying::{ApplyBudget, ApplyReservation, NoApplyMemory};
pub use budget::{Budget, QueueBudget, Reservation, with_reservation};
pub use clients::tenant::TenantAccount;
pub use clients::{Client, Clients};
use connections::ConnectionSlot;
pub use duty_cycle::{Busy, DutyCycle};
use holds::Holds;
pub use monitor::{Monitor, Reading};
pub use pool::{Pool, Running, Stopped};
pub use shares::Shares;
pub use stalled::{StalledClients, UnreadAccounts};
use state::memory_planner::MemoryStatus;

/// The three budgets of clients each get one of so many parts of the free memory.
const FREE_MEMORY_PARTS: u64 = 3;

/// They shrink no further than to their shares, or the usable memory, divided by this.
const SHARE_DIVISOR_MAX: u64 = 4;

/// A backlog gets at most one of so many parts of the usable memory. The cache of the log takes as
/// much again, and so do its writes.
const BACKLOG_PARTS: u64 = 8;

/// What a container pays for besides the samples: page tables, stacks of the kernel, open files,
/// unwritten pages and the code that runs. It takes a quarter of a small member's reserve.
const KERNEL_BYTES: u64 = 3 << 20;

/// The budgets and clients of a member. [`Shares`] describes each budget.
#[derive(Debug)]
pub struct Admission {
    shares: watch::Sender<Shares>,
    pub requests: Budget,
    pub liveness: Budget,
    pub streams: Budget,
    pub lists: Budget,
    pub commands: QueueBudget,
    pub applying: ApplyBudget,
    pub peers: Budget,
    pub clients: Clients,
    pub busy: Busy,
    pub holds: Holds,
    pub stalled: StalledClients<ConnectionSlot>,
    /// The limit less the memory of the process and the reserve.
    free_bytes: AtomicU64,
    /// The limit less the memory of the process and the kernel.
    usable_bytes: AtomicU64,
    /// The most that one response may take of the free memory, or of the reserve.
    response_bytes: AtomicU64,
    backlog_bytes: AtomicU64,
    status: AtomicU8,
    are_others_filled: AtomicBool,
}

impl Admission {
    pub fn new(shares: Shares) -> Admission {
        let [requests, liveness, streams, lists] =
            [shares.requests, shares.liveness, shares.streams, shares.lists].map(Budget::new);
        Admission {
            clients: Clients::new(requests.clone(), streams.clone(), lists.clone(), shares.cores()),
            commands: QueueBudget { all: Budget::new(shares.commands), small: liveness.child() },
            requests,
            liveness,
            streams,
            lists,
            applying: ApplyBudget::default(),
            peers: Budget::new(shares.peers),
            busy: Busy::default(),
            holds: Holds::default(),
            stalled: StalledClients::new(),
            free_bytes: AtomicU64::new(u64::MAX - shares.reserve),
            usable_bytes: AtomicU64::new(u64::MAX),
            response_bytes: AtomicU64::new(u64::MAX / 2),
            backlog_bytes: AtomicU64::new(shares.backlog),
            status: AtomicU8::new(MemoryStatus::Enough as u8),
            are_others_filled: AtomicBool::new(false),
            shares: watch::Sender::new(shares),
        }
    }

    /// The shares of the present limit.
    pub fn shares(&self) -> Shares {
        *self.shares.borrow()
    }

    /// Tells of each new limit.
    pub fn share_changes(&self) -> watch::Receiver<Shares> {
        self.shares.subscribe()
    }

    /// Takes the shares of a new limit. [`Admission::set_memory`] resizes the other budgets.
    pub fn set_shares(&self, shares: Shares) {
        self.liveness.set_max(shares.liveness);
        self.shares.send_replace(shares);
    }

    /// Takes a sample of the memory, and resizes the budgets to what is left.
    pub fn set_memory(&self, unused_bytes: u64, status: MemoryStatus) {
        let Shares {
            requests,
            requests_max,
            streams,
            lists,
            unread_max,
            commands,
            peers,
            reserve,
            traffic_min,
            backlog,
            ..
        } = self.shares();
        let free_bytes = unused_bytes.saturating_sub(reserve);
        let usable_bytes = unused_bytes.saturating_sub(KERNEL_BYTES);
        let response_bytes = (free_bytes / 3 * 2).max(usable_bytes.min(reserve) / 3);
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        self.usable_bytes.store(usable_bytes, Ordering::Relaxed);
        self.response_bytes.store(response_bytes, Ordering::Relaxed);
        self.status.store(status as u8, Ordering::Relaxed);

        let traffic_bytes = usable_bytes.max(traffic_min);
        self.backlog_bytes.store(backlog.min(traffic_bytes / BACKLOG_PARTS), Ordering::Relaxed);

        let least_of = |share: u64| share.min(traffic_bytes) / SHARE_DIVISOR_MAX;
        for (budget, share, max) in [
            (&self.requests, requests, requests_max),
            (&self.streams, streams, unread_max),
            (&self.lists, lists, unread_max),
        ] {
            let free = unused_bytes.saturating_add(budget.taken()).saturating_sub(reserve / 2);
            let size = if max == u64::MAX { free / FREE_MEMORY_PARTS } else { free.min(share) };

            let least = least_of(share);

            // It shrinks only as reservations end. One connection gets three quarters of it, and
            // must not lose the memory for its requests to its own open streams.
            let kept = (budget.taken() / 3 * 4 + least).min(budget.max());
            budget.set_max(size.max(kept).max(least));
        }

        // These queues would not fit into the reserve.
        let free = unused_bytes.saturating_sub(reserve / 2) / FREE_MEMORY_PARTS;
        for (budget, share) in [(&self.commands.all, commands), (&self.peers, peers)] {
            budget.set_max(free.clamp(least_of(share), share));
        }
    }

    /// Closes the connections of clients that have stopped reading, if others need their memory.
    pub fn close_stalled(&self, now: Instant) {
        let stalled = self.stalled.take(now, &self.streams, &self.lists);
        if !stalled.is_empty() {
            let count = stalled.len();
            tracing::warn!(count, "closing connections whose clients do not read, to free memory");
            stalled.iter().for_each(|slot| slot.reject());
        }
    }

    /// Notes whether the data fills the memory of another voter.
    pub fn set_others_filled(&self, is_filled: bool) {
        self.are_others_filled.store(is_filled, Ordering::Relaxed);
    }

    /// Whether new data fits this member and the other voters.
    pub fn memory_for_data(&self) -> MemoryStatus {
        match self.memory_status() {
            MemoryStatus::Enough if self.are_others_filled.load(Ordering::Relaxed) => {
                MemoryStatus::Full
            }
            own => own,
        }
    }

    /// Whether new data fits this member, as of the last sample.
    pub fn memory_status(&self) -> MemoryStatus {
        MemoryStatus::ALL[usize::from(self.status.load(Ordering::Relaxed))]
    }

    /// The limit less the memory of the process and the reserve, as of the last sample.
    pub fn free_memory_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// The same with the part of the reserve that the kernel does not need.
    pub(crate) fn usable_memory_bytes(&self) -> u64 {
        self.usable_bytes.load(Ordering::Relaxed)
    }

    /// The memory for entries that wait for the disk or the applier. A member may begin to catch up
    /// when deletions have taken a part of its reserve, so this shrinks too.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.load(Ordering::Relaxed)
    }

    /// The memory that requests and messages have reserved.
    pub fn traffic_bytes(&self) -> u64 {
        let budgets = [&self.requests, &self.streams, &self.lists, &self.commands.all, &self.peers];
        budgets.map(Budget::taken).iter().sum()
    }

    /// The limits for one response in `budget`.
    pub fn response_limit(&self, budget: &Budget) -> ResponseLimit {
        let charged_max = budget.root().max() / 16 * 7;
        let bytes_max = charged_max.max(self.response_bytes.load(Ordering::Relaxed));
        ResponseLimit { bytes_max, charged_max }
    }
}

/// One response may be larger than its budget. It counts for less than half of that, so it leaves
/// space for smaller ones, but not for a second one of its size.
#[derive(Clone, Copy, Debug)]
pub struct ResponseLimit {
    pub bytes_max: u64,
    pub charged_max: u64,
}

impl ResponseLimit {
    /// What a response of this size counts for; `None` if it does not fit into the memory.
    pub fn charge_for(self, bytes: u64) -> Option<u64> {
        (bytes <= self.bytes_max).then(|| bytes.min(self.charged_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member with 512 MiB, of which so many are unused.
    fn admission(flag: &str, unused_mib: u64) -> Admission {
        let loaded = config::Config::from_flags(&["--max-memory-bytes=536870912", flag]);
        let admission = Admission::new(Shares::new(&loaded.expect("valid").config.limits));
        admission.set_memory(unused_mib << 20, MemoryStatus::Enough);
        admission
    }

    #[test]
    fn budgets_follow_the_free_memory_unless_a_flag_sets_them() {
        let sizes_mib = |flag, unused_mib| {
            let Admission { requests, streams, lists, .. } = admission(flag, unused_mib);
            [requests, streams, lists].map(|budget| budget.max() >> 20)
        };
        assert_eq!(sizes_mib("--name=a", 482), [150, 150, 150]);
        assert_eq!(sizes_mib("--name=a", 67), [16, 16, 11]);
        assert_eq!(sizes_mib("--name=a", 27), [6, 6, 6]);
        assert_eq!(sizes_mib("--name=a", 0), [4, 4, 4]);
        assert_eq!(sizes_mib("--max-in-flight-bytes=419430400", 482), [400, 150, 150]);
        assert_eq!(sizes_mib("--max-unread-bytes=1048576", 482), [150, 1, 1]);
    }

    #[test]
    fn a_shrinking_budget_keeps_the_part_of_the_other_clients() {
        let admission = admission("--name=a", 482);
        let greedy = admission.requests.large_child(u64::MAX);
        let reserved = greedy.take(greedy.available()).expect("it fits");

        admission.set_memory(50 << 20, MemoryStatus::Enough);
        assert!(admission.requests.large_child(u64::MAX).take(1 << 20).is_some());

        drop(reserved);
        admission.set_memory(50 << 20, MemoryStatus::Enough);
        assert_eq!(admission.requests.max(), (47 << 20) / 4);
    }

    #[test]
    fn a_connection_with_many_streams_is_still_served_when_the_memory_is_full() {
        let admission = admission("--name=a", 482);
        let connection = admission.requests.large_child(u64::MAX).large_child(u64::MAX);
        let _streams = connection.take(40 << 20).expect("it fits");

        admission.set_memory(0, MemoryStatus::Full);
        assert!(connection.take(2 << 20).is_some());
        assert!(connection.take(8 << 20).is_none());
    }

    #[test]
    fn what_a_catch_up_takes_shrinks_within_the_reserve() {
        let sizes_mib = |unused_mib| {
            let admission = admission("--name=a", unused_mib);
            [admission.backlog_bytes(), admission.peers.max()].map(|bytes| bytes >> 20)
        };

        assert_eq!([482, 67, 35, 0].map(sizes_mib), [[8, 48], [8, 12], [4, 8], [2, 4]]);
    }

    #[test]
    fn a_response_may_exceed_its_budget_but_not_the_free_memory() {
        let admission = admission("--max-unread-bytes=1048576", 214);
        let charge = |bytes| admission.response_limit(&admission.lists.child()).charge_for(bytes);
        assert_eq!([1000, 100 << 20, 101 << 20].map(charge), [Some(1000), Some(448 << 10), None]);
    }
}
