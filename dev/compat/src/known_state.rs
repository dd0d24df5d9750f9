//! What the driver knows about the state of the servers, so that it can send requests close to limits.
//!
//! It only uses etcd's answers, because those of the subject may be wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Call;

use crate::answer::Answer;

#[derive(Clone, Debug)]
pub struct KnownState {
    pub revision: i64,
    /// The revision of the last compaction; 0 if there was none.
    pub compacted: i64,
    /// The revisions of all compactions.
    pub compactions: BTreeSet<i64>,
    /// Leases that were granted and not revoked.
    pub leases: BTreeSet<i64>,
    /// The active alarms: member and type.
    pub alarms: BTreeSet<(u64, i32)>,
    /// The watchers of each open stream.
    pub watchers: BTreeMap<usize, Vec<i64>>,
    /// Streams on which no request can follow.
    pub half_closed: BTreeSet<usize>,
    /// The member's id; 0 until the first answer.
    pub member_id: u64,
    /// The duration of all restarts.
    pub restarts_s: u64,
}

impl KnownState {
    /// The state of a new server.
    pub fn new() -> KnownState {
        KnownState {
            revision: 1,
            compacted: 0,
            compactions: BTreeSet::new(),
            leases: BTreeSet::new(),
            alarms: BTreeSet::new(),
            watchers: BTreeMap::new(),
            half_closed: BTreeSet::new(),
            member_id: 0,
            restarts_s: 0,
        }
    }

    /// Both servers have been restarted, and all streams are closed.
    pub fn restart(&mut self, took: Duration) {
        self.restarts_s += took.as_secs() + 1;
        self.watchers.clear();
        self.half_closed.clear();
    }

    /// Updates the state from an answer of etcd.
    pub fn learn(&mut self, call: &Call, answer: &Answer) {
        self.revision = self.revision.max(answer.revision().unwrap_or(0));
        self.member_id = answer.member_id().unwrap_or(self.member_id);
        let Some(request) = call.requests.first().filter(|_| answer.is_ok()) else { return };
        match call.path.as_str() {
            "/etcdserverpb.KV/Compact" => {
                let compacted = decoded::<pb::CompactionRequest>(request).revision;
                self.compacted = self.compacted.max(compacted);
                self.compactions.insert(compacted);
            }
            "/etcdserverpb.Lease/LeaseGrant" => {
                let id = decoded::<pb::LeaseGrantRequest>(request).id;
                if id != 0 {
                    self.leases.insert(id);
                }
            }
            "/etcdserverpb.Lease/LeaseRevoke" => {
                self.leases.remove(&decoded::<pb::LeaseRevokeRequest>(request).id);
            }
            "/etcdserverpb.Maintenance/Alarm" => self.learn_alarm(&decoded(request)),
            _ => {}
        }
    }

    fn learn_alarm(&mut self, request: &pb::AlarmRequest) {
        let alarm = (request.member_id, request.alarm);
        match request.action() {
            pb::alarm_request::AlarmAction::Activate if request.alarm != 0 => {
                self.alarms.insert(alarm);
            }
            pb::alarm_request::AlarmAction::Deactivate => {
                self.alarms.remove(&alarm);
            }
            _ => {}
        }
    }
}

fn decoded<M: Message + Default>(request: &[u8]) -> M {
    M::decode(request).expect("the server has accepted it")
}

impl Default for KnownState {
    fn default() -> KnownState {
        KnownState::new()
    }
}
