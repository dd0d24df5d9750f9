//! Alarms, which decide whether a cluster takes writes.

use metastore_client::{Client, Error, Rpc};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::cluster::send;

/// MetaStore takes only the changes of another cluster. etcd does not have this alarm.
pub(in crate::command) const FOLLOWING: i32 = 1000;

/// Raises or clears an alarm of no certain member.
pub(super) async fn set_alarm(
    client: &Client,
    action: AlarmAction,
    alarm: i32,
) -> Result<(), Error> {
    let request = pb::AlarmRequest { action: action.into(), member_id: 0, alarm };
    let rpc = Rpc::repeatable("Alarm");
    client.call(rpc, request, send!(MaintenanceClient.alarm)).await.map(drop)
}

/// Whether an alarm is active.
pub(in crate::command) async fn has_alarm(client: &Client, alarm: i32) -> Result<bool, Error> {
    let request = pb::AlarmRequest::default();
    let rpc = Rpc::repeatable("Alarm");
    let answer = client.call(rpc, request, send!(MaintenanceClient.alarm)).await?;
    Ok(answer.alarms.iter().any(|active| active.alarm == alarm))
}
