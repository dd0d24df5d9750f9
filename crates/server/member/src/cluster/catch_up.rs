//! Finds out whether this member is catching up, and logs its progress.
//!
//! Raft tells a follower nothing about entries that it lacks. So the member asks the leader: after a startup or another change of
//! the leader, and during a catch-up. It is behind if it has not applied what the leader had committed one interval earlier.

use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use state::MemberId;
use tokio::time::sleep;

use super::progress::progress_of;
use crate::handle::MemberHandle;

const COMPARISON_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two lines in the log about the same phase.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Runs from the startup on, before the member serves clients.
pub fn report(handle: MemberHandle) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut compared_after = None;
        loop {
            sleep(COMPARISON_INTERVAL).await;
            let leader_change = handle.status.leader_changes().last;
            if leader_change != compared_after || is_under_way(&handle) {
                compared_after = leader_change;
                follow(&handle).await;
            }
        }
    })
}

pub fn is_under_way(handle: &MemberHandle) -> bool {
    handle.peers.catch_up().read().is_some()
}

/// Returns when this member is not behind.
async fn follow(handle: &MemberHandle) {
    let (meter, begun) = (handle.peers.catch_up(), Instant::now());
    let (mut logged_phase, mut logged_at, mut committed) = (None, begun, 0);
    loop {
        let status = handle.status();
        // Without a response, the last one still holds.
        if status.leader != 0
            && let Ok(leader) = progress_of(handle, MemberId(status.leader)).await
        {
            committed = leader.position.committed;
        }
        let entries_behind = committed.saturating_sub(status.applied);
        if let Some(it) = meter.read()
            && (logged_phase != Some(it.phase) || logged_at.elapsed() >= LOG_INTERVAL)
        {
            (logged_phase, logged_at) = (Some(it.phase), Instant::now());
            let phase = it.phase().as_str_name().to_lowercase();
            let known = |bytes: u64| (bytes > 0).then_some(bytes);
            let (done_bytes, total_bytes) = (known(it.done_bytes), known(it.total_bytes));
            tracing::info!(
                phase,
                done_bytes,
                total_bytes,
                entries_behind,
                "catching up with the leader"
            );
        }
        sleep(COMPARISON_INTERVAL).await;
        meter.compared(handle.status().applied < committed || handle.reader().is_unloaded());
        if !is_under_way(handle) {
            break;
        }
    }
    if logged_phase.is_some() {
        tracing::info!(took = format!("{:.0?}", begun.elapsed()), "caught up with the leader");
    }
}

/// Logs the bytes of an installation during the startup, when no task runs yet.
pub(crate) fn log_installation() -> impl FnMut(u64) {
    let (mut done_bytes, mut logged_at) = (0_u64, Instant::now());
    move |bytes| {
        done_bytes += bytes;
        if logged_at.elapsed() >= LOG_INTERVAL {
            logged_at = Instant::now();
            tracing::info!(done_bytes, "installing the snapshot that the log continues after");
        }
    }
}
