//! Clients that hold a lease with a key, renew it for a while, and then let it end.
//!
//! Leases of different keyspaces often have the same id at the same time.

use replication::limits::LEASE_RENEWAL_GRACE_MS;
use replication::messages::Query;
use state::command::{LeaseGrant, Operation, Put};
use state::{KeyspaceId, LeaseId, MemberId};

use super::{Cluster, Event, Waiting};
use crate::checks::leases::Promise;
use crate::checks::{Violation, isolation};

#[derive(Debug, Default)]
pub(super) struct LeaseHolder {
    lease: Option<HeldLease>,
}

/// A request that grants or renews a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaseRequest {
    holder: usize,
    keyspace: KeyspaceId,
    lease: LeaseId,
    ttl_ms: u64,
    called_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct HeldLease {
    keyspace: KeyspaceId,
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
                let pause = self.rng.u64(50..=lease.ttl_ms() / 2);
                self.after(pause, Event::LeaseHolder(at));
                self.renew_lease(at, member);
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
                self.after(1_000 + delay, Event::LeaseHolder(at));
                self.grant_lease(at, member)
            }
        }
    }

    /// Sends a keep-alive for the lease of a holder.
    pub(super) fn renew_lease(&mut self, at: usize, member: MemberId) {
        let held = self.lease_holders[at].lease.expect("it has one");
        let (keyspace, lease, ttl_ms) = (held.keyspace, held.id, held.ttl_ms());
        let request = LeaseRequest { holder: at, keyspace, lease, ttl_ms, called_ms: self.now_ms };
        self.query(member, Query::KeepAlive(lease).in_keyspace(keyspace), Waiting::Lease(request));
    }

    pub(super) fn grant_lease(&mut self, at: usize, member: MemberId) -> Result<(), Violation> {
        let keyspace = self.choose_keyspace(member);
        let ttl_s = self.rng.i64(1..8);
        self.grant_lease_of(at, member, keyspace, ttl_s)
    }

    pub(super) fn grant_lease_of(
        &mut self,
        at: usize,
        member: MemberId,
        keyspace: KeyspaceId,
        ttl_s: i64,
    ) -> Result<(), Violation> {
        let newest = self.observed.values().map(|observed| observed.last_lease).max().unwrap_or(0);
        let id = newest.max(self.observed(keyspace).last_lease + 1);
        self.observed(keyspace).last_lease = id;
        let renewals = self.rng.u32(..10);
        let lease = HeldLease { keyspace, id: LeaseId(id), ttl_s, is_granted: false, renewals };
        self.lease_holders[at].lease = Some(lease);
        let (ttl_ms, called_ms) = (lease.ttl_ms(), self.now_ms);
        let request = LeaseRequest { holder: at, keyspace, lease: lease.id, ttl_ms, called_ms };
        let grant = Operation::LeaseGrant(LeaseGrant { id, ttl_s, ttl_min_s: 1 });
        self.propose(member, grant.in_keyspace(keyspace), Some(Waiting::Lease(request)))?;
        if self.members[&member].running.is_none() {
            return Ok(());
        }
        let value = isolation::value(keyspace, format!("of lease {id}"));
        let put = Put { key: format!("lease-{id}").into(), value, lease: id, ..Put::default() };
        self.propose(member, Operation::Put(put).in_keyspace(keyspace), None)
    }

    /// A lease was granted or renewed. The answer may come when its holder has given it up.
    pub(super) fn lease_confirmed(&mut self, request: LeaseRequest) {
        let LeaseRequest { holder, keyspace, lease, ttl_ms, called_ms } = request;
        if self.committed.keyspaces().models().any(|(id, it)| id == keyspace && it.runs_out(lease))
        {
            self.broken = Some(format!("{keyspace}: {lease} from before a recovery is renewed"));
        }
        // Two leaders measure the time between the last batch and an unlogged renewal, each with its own clock.
        let drift_ms = (ttl_ms + 2 * LEASE_RENEWAL_GRACE_MS) * self.settings.clock_drift / 1_000;
        let promise = Promise { called_ms, answered_ms: self.now_ms, ttl_ms, drift_ms };
        self.observed(keyspace).leases.promised(lease, promise);
        let held = self.lease_holders[holder].lease.as_mut();
        if let Some(held) = held.filter(|held| (held.keyspace, held.id) == (keyspace, lease)) {
            held.is_granted = true;
        }
    }
}
