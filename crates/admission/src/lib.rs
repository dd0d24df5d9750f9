//! Who may use how much. Three mechanisms keep one client from using up what all share:
//!
//! | mechanism | bounds | above the bound |
//! |---|---|---|
//! | a tree of [`Budget`]s, sized by [`Shares`] | memory and connections | the request is rejected, the connection waits |
//! | the table of [`Clients`], each with one token bucket | requests, listed bytes, abusive frames and wrong passwords per second | a pause, or a rejection |
//! | the [`DutyCycle`] | the CPU time of streams, snapshots and compactions | a pause while requests arrive |
//!
//! Work that would block a connection thread runs in a [`Pool`]. [`memory`] and [`open_files`] know what the process may use.
//! The callers reject and pause; this crate tells them when.

pub mod connections;
pub mod memory;
pub mod open_files;

mod bucket;
mod budget;
mod clients;
mod duty_cycle;
mod pool;
mod shares;

use std::sync::Arc;

pub use budget::{Budget, QueueBudget, Reservation, hold};
pub use clients::{Client, Clients};
pub use duty_cycle::{Busy, DutyCycle};
pub use pool::{Pool, Running, Stopped};
pub use shares::Shares;

/// While memory is scarce, the budgets for requests and streams are divided by this. Then they fit into the reserve.
const SCARCE_DIVISOR: u64 = 4;

/// The budgets and clients of a member. [`Shares`] describes each budget.
#[derive(Debug)]
pub struct Admission {
    pub shares: Shares,
    pub requests: Budget,
    pub liveness: Budget,
    pub streams: Budget,
    pub lists: Budget,
    pub commands: QueueBudget,
    pub peers: Budget,
    pub clients: Clients,
    pub busy: Busy,
}

impl Admission {
    pub fn new(shares: Shares) -> Admission {
        let [requests, liveness, streams] =
            [shares.requests, shares.liveness, shares.streams].map(Budget::new);
        Admission {
            clients: Clients::new(requests.clone(), liveness.clone(), streams.clone()),
            commands: QueueBudget { all: Budget::new(shares.commands), small: liveness.child() },
            requests,
            liveness,
            streams,
            lists: Budget::new(shares.lists),
            peers: Budget::new(shares.peers),
            busy: Busy::default(),
            shares,
        }
    }

    /// Shrinks the budgets while the process is near its limit: the data may have taken their memory.
    pub async fn watch_memory(self: Arc<Self>) {
        let Some(limit) = self.shares.limit else { return };
        memory::watch(limit, self.shares.reserve, |is_scarce| {
            let divisor = if is_scarce { SCARCE_DIVISOR } else { 1 };
            self.requests.set_max(self.shares.requests / divisor);
            self.streams.set_max(self.shares.streams / divisor);
        })
        .await;
    }
}
