//! Steps with leases whose ids are chosen by the servers, or whose TTL is short.

use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Call;

use super::Driver;
use crate::answer::Answer;
use crate::normalise;
use crate::step::{Step, call};

/// The shortest lease has two seconds: within this time none expires.
const NO_EXPIRY: Duration = Duration::from_secs(1);

impl Driver {
    /// Grants a lease without an id, reads it, renews it and revokes it.
    pub(super) async fn lease_without_id(&mut self, _step: &Step, ttl: i64) {
        let grant = call("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { ttl, id: 0 });
        let begun = Instant::now();
        let (etcd, subject) = self.ask(0, &grant, &grant).await;
        let ids = (granted_id(&etcd), granted_id(&subject));
        self.check_without_ids(&grant, ids, etcd, subject);
        let (Some(one), Some(other)) = ids else { return };
        let paths = ["LeaseTimeToLive", "LeaseKeepAlive", "LeaseRevoke"];
        for (index, path) in (1..).zip(paths) {
            let ask = |id| Call { path: format!("/etcdserverpb.Lease/{path}"), ..of_lease(id) };
            let (ours, theirs) = (ask(one), ask(other));
            let (etcd, subject) = self.ask(index, &ours, &theirs).await;
            if begun.elapsed() < NO_EXPIRY {
                self.check_without_ids(&ours, ids, etcd, subject);
            }
        }
    }

    fn check_without_ids(
        &mut self,
        call: &Call,
        ids: (Option<i64>, Option<i64>),
        mut etcd: Answer,
        mut subject: Answer,
    ) {
        // Ids that are not positive are errors and are not removed.
        if let (Some(one), Some(other)) = ids {
            normalise::remove_id(&mut etcd, one);
            normalise::remove_id(&mut subject, other);
        }
        self.check(call, etcd, subject);
    }

    /// Grants a lease and revokes it before it can expire.
    pub(super) async fn short_lease(&mut self, _step: &Step, id: i64, ttl: i64) {
        let begun = Instant::now();
        let grant = call("/etcdserverpb.Lease/LeaseGrant", &pb::LeaseGrantRequest { ttl, id });
        let revoke = call("/etcdserverpb.Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id });
        for (index, call) in [grant, revoke].into_iter().enumerate() {
            let (etcd, subject) = self.ask(index, &call, &call).await;
            if begun.elapsed() < NO_EXPIRY {
                self.check(&call, etcd, subject);
            }
        }
        self.state.leases.remove(&id);
    }
}

/// A request that only contains the id of a lease, which is the first field of all these requests.
fn of_lease(id: i64) -> Call {
    let request = pb::LeaseRevokeRequest { id };
    Call { requests: vec![request.encode_to_vec().into()], ..Call::default() }
}

fn granted_id(answer: &Answer) -> Option<i64> {
    let id = answer.messages.first()?.get_field_by_name("ID")?.as_i64()?;
    (id > 0).then_some(id)
}
