//! Clients that hold a lease with a key, renew it for a while, and then let it end.

use node::messages::Query;
use state::LeaseId;
use state::command::{LeaseGrant, Operation, Put};

use super::{Cluster, Event, Waiting};
use crate::checks::Violation;
use crate::checks::leases::Promise;

#[derive(Debug, Default)]
pub(super) struct LeaseHolder {
    lease: Option<HeldLease>,
}

/// A request that grants or renews a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseRequest {
    holder: usize,
    lease: LeaseId,
    ttl_ms: u64,
    called_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    id: LeaseId,
    ttl_s: i64,
    is_granted: bool,
    /// Renewals that it still wants.
    renewals: u32,
}

impl HeldLease {
    fn ttl_ms(self) -> u64 {
        self.ttl_s.unsigned_abs() * 1000
    }
}

impl Cluster {
    pub(super) fn lease_holder(&mut self, at: usize) -> Result<(), Violation> {
        let running = self.serving();
        let delay = self.delay(1_000).max(1);
        if running.is_empty() {
            self.after(delay, Event::LeaseHolder(at));
            return Ok(());
        }
        let member = running[self.rng.usize(..running.len())];
        let holder = &mut self.lease_holders[at];
        match &mut holder.lease {
            Some(lease) if lease.is_granted && lease.renewals > 0 => {
                lease.renewals -= 1;
                let (id, ttl_ms) = (lease.id, lease.ttl_ms());
                let request =
                    LeaseRequest { holder: at, lease: id, ttl_ms, called_ms: self.now_ms };
                let pause = self.rng.u64(50..=ttl_ms / 2);
                self.after(pause, Event::LeaseHolder(at));
                self.query(member, Query::KeepAlive(id), Waiting::Lease(request));
                Ok(())
            }
            Some(lease) => {
                // It is left alone, or was never granted.
                let pause = lease.ttl_ms();
                holder.lease = None;
                self.after(pause, Event::LeaseHolder(at));
                Ok(())
            }
            // What is granted now would have to end before the run can.
            None if self.is_healed => Ok(()),
            None => {
                let id = self.next_number().cast_signed();
                let ttl_s = self.rng.i64(1..8);
                let renewals = self.rng.u32(..10);
                let lease = HeldLease { id: LeaseId(id), ttl_s, is_granted: false, renewals };
                self.lease_holders[at].lease = Some(lease);
                self.after(1_000 + delay, Event::LeaseHolder(at));
                let grant = LeaseGrant { id, ttl_s, ttl_min_s: 1 };
                let request = LeaseRequest {
                    holder: at,
                    lease: lease.id,
                    ttl_ms: lease.ttl_ms(),
                    called_ms: self.now_ms,
                };
                let waiting = Some(Waiting::Lease(request));
                self.propose(member, Operation::LeaseGrant(grant), waiting)?;
                if self.members[&member].running.is_none() {
                    return Ok(());
                }
                let (key, value) = (format!("lease-{id}").into(), format!("of lease {id}").into());
                let put = Put { key, value, lease: id, ..Put::default() };
                self.propose(member, Operation::Put(put), None)
            }
        }
    }

    /// A lease was granted or renewed. The answer may come when its holder has given it up.
    pub(super) fn lease_confirmed(&mut self, request: LeaseRequest) {
        let LeaseRequest { holder, lease, ttl_ms, called_ms } = request;
        let drift_ms = ttl_ms * self.settings.clock_drift / 1_000;
        let promise = Promise { called_ms, answered_ms: self.now_ms, ttl_ms, drift_ms };
        self.leases.promised(lease, promise);
        let held = self.lease_holders[holder].lease.as_mut();
        if let Some(held) = held.filter(|held| held.id == lease) {
            held.is_granted = true;
        }
    }
}
