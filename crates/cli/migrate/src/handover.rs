//! The leases after a cut-over.
//!
//! A source under the alarm `CORRUPT` still renews leases. A client that stays there would keep its lock, while the lease expires in the
//! new cluster and another client gets the lock. There are three ways to prevent that. Unless `--keep-leases` decides, the
//! second is used if the source can, and otherwise the first.
//!
//! | way | works with |
//! |---|---|
//! | [`keep_leases`]: the new cluster keeps each lease as long as the source does | every source, while the command runs |
//! | [`stop_renewals`]: the source rejects renewals | MetaStore |
//! | the operator stops the source | every source |

use std::collections::BTreeSet;
use std::time::Duration;

use conventions::signals;
use ctl_core::calls::Call as _;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use metastore_client::{Client, Error, LeaseId, Reason};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::alarm::{MOVED, set_alarm};
use super::ends::is_current_metastore;
use super::report::Report;
use super::target::renew;

/// Renewals during one lifetime of a lease, as in etcd's client.
const RENEWALS_PER_TTL: u32 = 3;

/// The time before a failed renewal is repeated, and between two checks whether the source runs.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A source that is down for longer counts as stopped. systemd usually restarts a service after 5 seconds.
const RESTART_TIME_MAX: Duration = Duration::from_secs(10);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// What the operator must do if the source goes on renewing leases.
pub(super) const STOP_THE_SOURCE: &str = "stop the source now, or run the command with --keep-leases instead of --cutover: the source \
     still renews leases that expire in the new cluster, so a lock could get two holders";

/// Lets the source reject renewals. Returns whether it can.
pub(super) async fn stop_renewals(source: &Client) -> Result<bool, Failure> {
    let can_stop = is_current_metastore(source).await?;
    if can_stop {
        set_alarm(source, AlarmAction::Activate, MOVED).await?;
    }
    Ok(can_stop)
}

/// Renews the leases of the source in the target, until they have expired in the source or the source is stopped. Returns
/// what has ended it.
pub(super) async fn keep_leases(
    source: &Client,
    target: &Client,
    report: Report,
) -> Result<&'static str, Failure> {
    let mut alive: BTreeSet<LeaseId> = source.leases().await?.into_iter().collect();
    let count = alive.len();
    report.note(format_args!(
        "keeping {count} leases alive: move the clients, then stop the source"
    ))?;
    let mut kept: FuturesUnordered<_> = alive.iter().map(|id| keep(source, target, *id)).collect();
    let all_ended = async {
        while let Some(id) = kept.next().await {
            alive.remove(&id?);
        }
        Ok::<_, Error>(())
    };
    let end = tokio::select! {
        ended = all_ended => {
            ended.map_err(|error| Failure::from(error).advise("Stop the source now."))?;
            "the source renews no leases any more"
        }
        () = until_stopped(source) => "the source accepts no connections any more",
        _ = signals::ctrl_c() => match stop_renewals(source).await {
            Ok(true) => "the source renews no leases any more",
            Ok(false) | Err(_) => STOP_THE_SOURCE,
        },
    };
    // Their owners may have renewed them a moment ago.
    renew(target, &Vec::from_iter(alive)).await?;
    Ok(end)
}

/// Returns when the lease has ended in one of the clusters.
async fn keep(source: &Client, target: &Client, id: LeaseId) -> Result<LeaseId, Error> {
    loop {
        let renewed = Instant::now();
        let interval = match target.keep_alive_once(id).await {
            Ok(ttl) => ttl / RENEWALS_PER_TTL,
            // Its owner has moved, and has revoked it.
            Err(Error::Refused { reason: Reason::LeaseNotFound, .. }) => return Ok(id),
            Err(error) if error.is_temporary() => RETRY_PAUSE,
            Err(error) => return Err(error),
        };
        sleep_until(renewed + interval).await;
        // Without a response in time, the lease counts as alive.
        let request = pb::LeaseTimeToLiveRequest { id: id.0, keys: false };
        let remaining = timeout_at(Instant::now() + interval / 2, request.send_to(source)).await;
        if matches!(remaining, Ok(Ok(lease)) if lease.ttl < 0) {
            return Ok(id);
        }
    }
}

/// Returns when the keyspace is deleted, or no member has accepted a connection for a while. One that is only slow, has no leader,
/// or restarts may renew leases again, and so may members that `--from` does not name.
async fn until_stopped(source: &Client) {
    let (mut urls, mut last_seen) = (Vec::new(), Instant::now());
    while last_seen.elapsed() < RESTART_TIME_MAX {
        let listed = pb::MemberListRequest { linearizable: false }.send_to(source).await;
        if listed.as_ref().is_err_and(|error| error.reason() == Some(Reason::KeyspaceNotFound)) {
            return;
        }
        let is_unreachable = matches!(listed, Err(Error::Unreachable { .. }));
        if let Ok(listed) = listed {
            urls = listed.members.into_iter().flat_map(|member| member.client_ur_ls).collect();
        }
        if !is_unreachable || join_all(urls.iter().map(|url| accepts(url))).await.contains(&true) {
            last_seen = Instant::now();
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn accepts(url: &str) -> bool {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    matches!(timeout(CONNECT_TIME_MAX, metastore_dial::connect(address)).await, Ok(Ok(_)))
}
