//! The tasks of a member in a cluster across regions: it publishes its region, and as a standby measures the age of its data.

use std::time::Duration;

use state::FormatLevel;
use state::command::Operation;
use state::placement::Placement;
use tokio::time::{Instant, sleep, sleep_until};

use crate::coarse_clock;
use crate::handle::MemberHandle;

/// The time between two read barriers of a standby. Each costs the leader a round of heartbeats.
const DATA_AGE_INTERVAL: Duration = Duration::from_millis(250);

/// Puts `--region` into the table of members, as soon as the format level allows it.
pub async fn publish(handle: MemberHandle) {
    let (id, region) = (handle.member_id(), handle.config().region.clone());
    loop {
        if handle.own_row().is_some_and(|own| own.region == region) {
            return;
        }
        let level = handle.inspect(|published| published.tables.format_level);
        let placement =
            Operation::Placement(Placement { member: Some(id.0), region: region.clone() });
        if level < FormatLevel::REGIONS || handle.propose(placement).await.is_err() {
            let pause = handle.config().raft.heartbeat;
            sleep(pause).await;
        }
    }
}

/// After a read barrier, the data has every write that was acknowledged before it began. So the time since then bounds the age of
/// the data, whatever the reason of a lag, and without comparing the clocks of two machines.
pub async fn measure_data_age(handle: MemberHandle) {
    loop {
        handle.status.until_standby().await;
        let (begun, next) = (coarse_clock::now(), Instant::now() + DATA_AGE_INTERVAL);
        if handle.read_barrier().await.is_ok() {
            handle.status.set_current_at(begun);
        }
        sleep_until(next).await;
    }
}
