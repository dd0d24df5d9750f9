//! The leases, with their deadlines and the keys that are attached to them.
//!
//! Time is cluster time, carried by the batches: a lease granted in a batch of time `t` lives until
//! `t + ttl`. Renewals arrive in bulk, each with its own time. No clock is read here; the leader
//! decides when a lease has expired (`replication::lessor`), and proposes a
//! [`crate::command::LeaseExpire`], which has no effect on leases that were renewed meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::engine::SectionSize;
use crate::types::{ClusterTime, LeaseId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its granted lifetime in seconds.
    pub ttl_s: i64,
    /// When it ends unless it is renewed.
    pub deadline: ClusterTime,
    /// The keys whose newest version is attached to it.
    pub keys: BTreeSet<Bytes>,
    /// Clients cannot renew it, because a [recovery](crate::recovery) may have lost some of its keys.
    pub runs_out: bool,
    /// A leader may have renewed it again without the log, for about half its lifetime after the last logged renewal.
    pub has_window: bool,
}

#[derive(Debug, Default)]
pub struct Leases {
    by_id: BTreeMap<LeaseId, Lease>,
    /// Earliest deadline first.
    by_deadline: BTreeSet<(ClusterTime, LeaseId)>,
    /// The sum of [`checksum`] over all leases.
    digest: u64,
    /// The keys of all leases, and their lengths.
    attached: SectionSize,
}

/// A row of [`crate::schema::Table::Lease`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeaseRow {
    /// Granted lifetime in seconds.
    #[prost(int64, tag = "1")]
    pub ttl_s: i64,
    /// Deadline in cluster time.
    #[prost(uint64, tag = "2")]
    pub deadline_ms: u64,
    /// See [`Lease::runs_out`]. From [`FormatLevel::REPAIR`](crate::FormatLevel::REPAIR) on.
    #[prost(bool, tag = "3")]
    pub runs_out: bool,
    /// See [`Lease::has_window`]. From the same level on.
    #[prost(bool, tag = "4")]
    pub has_window: bool,
}

/// The row key of a lease: its id, big-endian.
pub fn row_key(id: LeaseId) -> Bytes {
    Bytes::copy_from_slice(&id.0.to_be_bytes())
}

/// The deadline of a lease of `ttl_s` seconds renewed at `time`.
pub fn deadline(time: ClusterTime, ttl_s: i64) -> ClusterTime {
    let ttl_ms = u64::try_from(ttl_s).unwrap_or(0).saturating_mul(1000);
    ClusterTime(time.0.saturating_add(ttl_ms))
}

fn checksum(id: LeaseId, ttl_s: i64) -> u64 {
    let crc = crc32c::crc32c_append(crc32c::crc32c(&id.0.to_be_bytes()), &ttl_s.to_be_bytes());
    u64::from(crc)
}

impl Leases {
    /// A checksum of the ids and lifetimes. Deadlines are left out: they change too often to be compared.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn attached(&self) -> SectionSize {
        self.attached
    }

    pub fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    /// Whether the id is taken.
    pub fn contains(&self, id: LeaseId) -> bool {
        self.by_id.contains_key(&id)
    }

    /// All leases in the order of their deadlines.
    pub fn by_deadline(&self) -> impl Iterator<Item = (ClusterTime, LeaseId)> + '_ {
        self.by_deadline.iter().copied()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn insert(&mut self, id: LeaseId, ttl_s: i64, deadline: ClusterTime) {
        let lease =
            Lease { ttl_s, deadline, keys: BTreeSet::new(), runs_out: false, has_window: false };
        let before = self.by_id.insert(id, lease);
        assert!(before.is_none(), "{id} is granted twice");
        self.by_deadline.insert((deadline, id));
        self.digest = self.digest.wrapping_add(checksum(id, ttl_s));
    }

    /// Moves the deadline; never to an earlier one, so that renewals may arrive in any order. The latest says whether there is a window.
    pub(crate) fn renew(
        &mut self,
        id: LeaseId,
        at: ClusterTime,
        opens_window: bool,
    ) -> Option<&Lease> {
        let lease = self.by_id.get_mut(&id)?;
        let renewed = deadline(at, lease.ttl_s);
        if renewed > lease.deadline {
            self.by_deadline.remove(&(lease.deadline, id));
            (lease.deadline, lease.has_window) = (renewed, false);
            self.by_deadline.insert((renewed, id));
        }
        lease.has_window |= opens_window && renewed == lease.deadline;
        Some(lease)
    }

    pub(crate) fn open_window(&mut self, id: LeaseId) {
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.has_window = true;
        }
    }

    pub(crate) fn close_windows(&mut self) {
        self.by_id.values_mut().for_each(|lease| lease.has_window = false);
    }

    pub(crate) fn let_run_out(&mut self, id: LeaseId) {
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.runs_out = true;
        }
    }

    pub(crate) fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.by_id.remove(&id)?;
        self.by_deadline.remove(&(lease.deadline, id));
        self.digest = self.digest.wrapping_sub(checksum(id, lease.ttl_s));
        lease.keys.iter().for_each(|key| self.attached.take(key.len() as u64));
        Some(lease)
    }

    /// Attaches a key. Does nothing if the lease does not exist: its keys are being deleted.
    pub(crate) fn attach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.by_id.get_mut(&id)
            && lease.keys.insert(Bytes::copy_from_slice(key))
        {
            self.attached.add(key.len() as u64);
        }
    }

    pub(crate) fn detach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.by_id.get_mut(&id)
            && lease.keys.remove(key)
        {
            self.attached.take(key.len() as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_never_shortens_a_lease() {
        let mut leases = Leases::default();
        leases.insert(LeaseId(7), 10, ClusterTime(10_000));
        leases.renew(LeaseId(7), ClusterTime(5_000), false);
        leases.renew(LeaseId(7), ClusterTime(1_000), false);
        assert_eq!(leases.get(LeaseId(7)).expect("granted").deadline, ClusterTime(15_000));
        assert_eq!(leases.by_deadline().collect::<Vec<_>>(), [(ClusterTime(15_000), LeaseId(7))]);
    }
}
