//! Writes until the store is full. Then the operator compacts, defragments and disarms the alarms,
//! and writes must succeed again.
//!
//! One write in twenty creates a key that stays, so the survivors are spread over the memory.

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmMember, AlarmRequest, DefragmentRequest};

use super::{QUOTA_BYTES, Run, SMALL_VALUES, put_all};
use crate::client::method;
use crate::containers::dataset::Pairs;
use crate::containers::retrying::{Client, is_no_space, is_transient};

const PREFIX: &str = "objects/";
const KEYS: usize = 240;
const SURVIVOR_INTERVAL: usize = 20;
/// The rounds after the cleanup write an eighth of the container.
const LATER_ROUNDS: usize = SMALL_VALUES / 8 / KEYS;
/// Filling the quota takes long, so smaller containers stop when they have exceeded their memory.
const QUOTA_CONTAINER_BYTES_MIN: usize = 1 << 30;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let fills_quota = run.container_bytes >= QUOTA_CONTAINER_BYTES_MIN;
    let full_bytes = if fills_quota { QUOTA_BYTES } else { run.container_bytes };
    let rounds_max = full_bytes / 8 * 9 / (run.container_bytes / SMALL_VALUES * KEYS);

    let mut expected = Pairs::new();
    let mut pairs = Pairs::new();
    for round in 0..rounds_max {
        pairs = pairs_of_round(run, round);
        expected.extend(pairs.clone());
        match put_all(client, &pairs).await {
            Err(error) if is_no_space(&error) || is_transient(&error) => break,
            result => result?,
        }
    }
    run.probe.check_during_load().await;

    clean_up(run, client).await?;

    // The last round may have been written only in part.
    put_all(client, &pairs).await.context("after the cleanup")?;
    for round in 0..LATER_ROUNDS {
        let pairs = pairs_of_round(run, rounds_max + round);
        put_all(client, &pairs).await.context("after the cleanup")?;
        expected.extend(pairs);
    }
    run.verify(PREFIX, &expected).await
}

fn pairs_of_round(run: &Run<'_>, round: usize) -> Pairs {
    let suffix = format!("/{round}");
    let pairs = run.small_pairs(PREFIX, KEYS).into_iter().enumerate();
    let pairs = pairs.map(|(index, (key, value))| match index % SURVIVOR_INTERVAL {
        0 => ([&key[..], suffix.as_bytes()].concat().into(), value),
        _ => (key, value),
    });
    pairs.collect()
}

async fn clean_up(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    client.compact(client.revision().await?).await?;

    for member in 0..run.target.addresses.len() {
        let client = run.target.connect(member).await?;
        client.call::<()>(method::DEFRAGMENT, &DefragmentRequest {}).await.context("defragment")?;
    }

    for AlarmMember { member_id, alarm } in client.alarms().await? {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        client.call::<()>(method::ALARM, &request).await.context("disarm an alarm")?;
    }
    Ok(())
}
