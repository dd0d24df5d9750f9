//! Requests of the `Lease` service. Leases that are not revoked at once live longer than a run, because the
//! time of an expiry is random.

use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Call;

use super::{Generator, choose};
use crate::known_state::KnownState;
use crate::step::Step;

/// Longer than a run.
const TTL_S_MIN: i64 = 100_000;
/// The maximum that etcd grants.
const TTL_S_MAX: i64 = 9_000_000_000;

impl Generator {
    pub(super) fn leases(&mut self, state: &KnownState) -> Step {
        choose! { self.rng;
            10 => Step::call("/etcdserverpb.Lease/LeaseGrant", &self.grant(state)),
            3 => Step::ShortLease { id: self.new_lease_id(state), ttl: self.short_ttl() },
            2 => Step::LeaseWithoutId { ttl: self.long_ttl() },
            1 => Step::LeaseWithoutId { ttl: self.short_ttl() },
            4 => Step::call("/etcdserverpb.Lease/LeaseRevoke", &pb::LeaseRevokeRequest {
                id: self.lease_id(state),
            }),
            4 => Step::Call(self.keep_alives(state)),
        }
    }

    fn grant(&mut self, state: &KnownState) -> pb::LeaseGrantRequest {
        pb::LeaseGrantRequest { ttl: self.long_ttl(), id: self.new_lease_id(state) }
    }

    /// An id that is not 0: each server would choose its own, which the keys contain.
    fn new_lease_id(&mut self, state: &KnownState) -> i64 {
        match self.lease_id(state) {
            0 => 1,
            id => id,
        }
    }

    fn long_ttl(&mut self) -> i64 {
        choose! { self.rng;
            8 => self.rng.i64(TTL_S_MIN..TTL_S_MIN * 10),
            2 => TTL_S_MAX,
            2 => TTL_S_MAX + 1,
            1 => i64::MAX,
        }
    }

    fn short_ttl(&mut self) -> i64 {
        choose! { self.rng; 3 => self.rng.i64(0..4), 1 => -1, 1 => i64::MIN, 1 => 60 }
    }

    fn keep_alives(&mut self, state: &KnownState) -> Call {
        let count = self.rng.usize(0..4);
        let requests = (0..count).map(|_| {
            let request = pb::LeaseKeepAliveRequest { id: self.lease_id(state) };
            request.encode_to_vec().into()
        });
        let requests = requests.collect();
        Call { path: "/etcdserverpb.Lease/LeaseKeepAlive".to_owned(), requests, ..Call::default() }
    }

    /// A read request.
    pub(super) fn lease_read(&mut self, state: &KnownState) -> Call {
        choose! { self.rng;
            4 => crate::step::call("/etcdserverpb.Lease/LeaseTimeToLive", &pb::LeaseTimeToLiveRequest {
                id: self.lease_id(state),
                keys: self.rng.bool(),
            }),
            1 => crate::step::call("/etcdserverpb.Lease/LeaseLeases", &pb::LeaseLeasesRequest {}),
        }
    }

    /// The id of an existing lease, or another number.
    fn lease_id(&mut self, state: &KnownState) -> i64 {
        choose! { self.rng;
            8 => self.lease(state),
            6 => self.rng.i64(1..20),
            1 => 0,
            1 => -self.rng.i64(1..5),
            1 => i64::MAX,
            1 => i64::MIN,
        }
    }
}
