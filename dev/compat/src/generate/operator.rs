//! Requests of the `Maintenance`, `Cluster` and health services.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::grpc::health::v1 as health;
use testkit::grpc::Call;

use super::{Generator, choose};
use crate::known_state::KnownState;
use crate::step::{Step, call};

impl Generator {
    /// Requests that change state or cannot run concurrently with others.
    pub(super) fn operator(&mut self, state: &KnownState) -> Step {
        choose! { self.rng;
            6 => self.alarm(state),
            1 => Step::call("/etcdserverpb.Maintenance/Defragment", &pb::DefragmentRequest {}),
            1 => Step::call("/etcdserverpb.Maintenance/Snapshot", &pb::SnapshotRequest {}),
            1 => Step::call("/etcdserverpb.Maintenance/MoveLeader", &pb::MoveLeaderRequest {
                target_id: choose! { self.rng; 1 => self.rng.u64(0..3), 1 => state.member_id },
            }),
            12 => Step::call("/etcdserverpb.Maintenance/HashKV", &pb::HashKvRequest {
                revision: self.revision(state),
            }),
        }
    }

    fn alarm(&mut self, state: &KnownState) -> Step {
        // etcd crashes on an unknown action.
        let action = self.rng.i32(0..3);
        let alarm = choose! { self.rng; 3 => 0, 3 => 1, 1 => 2, 2 => 7, 1 => 300, 1 => -1 };
        let member_id = choose! { self.rng;
            2 => 0,
            4 => self.rng.u64(1..3),
            1 => u64::MAX,
            2 => state.member_id,
        };
        Step::call(
            "/etcdserverpb.Maintenance/Alarm",
            &pb::AlarmRequest { action, member_id, alarm },
        )
    }

    /// Clears an alarm, because alarms refuse all writes.
    pub(super) fn disarm(&mut self, state: &KnownState) -> Step {
        let alarms: Vec<_> = state.alarms.iter().copied().collect();
        let (member_id, alarm) = alarms[self.rng.usize(..alarms.len())];
        let action = pb::alarm_request::AlarmAction::Deactivate.into();
        Step::call(
            "/etcdserverpb.Maintenance/Alarm",
            &pb::AlarmRequest { action, member_id, alarm },
        )
    }

    /// Requests that change nothing.
    pub(super) fn status(&mut self) -> Call {
        let service = choose! { self.rng; 3 => String::new(), 1 => "etcdserverpb.KV".to_owned() };
        choose! { self.rng;
            3 => call("/etcdserverpb.Maintenance/Status", &pb::StatusRequest {}),
            1 => call("/etcdserverpb.Maintenance/Hash", &pb::HashRequest {}),
            3 => call("/etcdserverpb.Cluster/MemberList", &pb::MemberListRequest {
                linearizable: self.rng.bool(),
            }),
            1 => call("/grpc.health.v1.Health/List", &health::HealthListRequest {}),
            2 => call("/grpc.health.v1.Health/Check", &health::HealthCheckRequest { service }),
            1 => Call {
                responses_max: 1,
                ..call("/grpc.health.v1.Health/Watch", &health::HealthCheckRequest { service })
            },
        }
    }
}
