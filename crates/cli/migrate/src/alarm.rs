//! Alarms, which decide whether a cluster takes writes.

use ctl_core::calls::Call as _;
use metastore_client::{Client, Error};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;

/// MetaStore takes only the changes of another cluster. etcd does not have this alarm.
pub const FOLLOWING: i32 = 1000;

/// MetaStore rejects the renewal of leases. etcd does not have this alarm.
pub(super) const MOVED: i32 = 1001;

/// Raises or clears an alarm of no certain member.
pub(super) async fn set_alarm(
    client: &Client,
    action: AlarmAction,
    alarm: i32,
) -> Result<(), Error> {
    pb::AlarmRequest { action: action.into(), member_id: 0, alarm }.send_to(client).await.map(drop)
}

/// Clears an alarm, whichever members it names.
pub(super) async fn disarm(client: &Client, alarm: i32) -> Result<(), Error> {
    let active = pb::AlarmRequest { alarm, ..pb::AlarmRequest::default() }.send_to(client).await?;
    for pb::AlarmMember { member_id, alarm } in active.alarms {
        pb::AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm }
            .send_to(client)
            .await?;
    }
    Ok(())
}

/// Whether an alarm is active.
pub async fn has_alarm(client: &Client, alarm: i32) -> Result<bool, Error> {
    let answer = pb::AlarmRequest::default().send_to(client).await?;
    Ok(answer.alarms.iter().any(|active| active.alarm == alarm))
}
