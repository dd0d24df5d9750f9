//! Asks the leader which members are alive, before a change of the membership. [`replication::quorum`] decides.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use replication::quorum::{QuorumCheck, Risk};
use state::MemberId;
use state::members::MemberChange;
use tokio::time::{Instant, sleep, timeout_at};

use super::progress::progress_of;
use crate::handle::MemberHandle;

/// How long a change waits for the members that it needs, in addition to two heartbeats. The rejection must come before the
/// timeout of the client, which is 5 s for etcdctl.
const RESPONSE_WAIT: Duration = Duration::from_millis(1500);
/// The pause between two requests to the leader.
const ASK_PAUSE: Duration = Duration::from_millis(50);

/// Returns as soon as enough members have responded to the leader.
///
/// # Errors
/// The change could cost the quorum.
pub fn check_change<'a>(
    handle: &'a MemberHandle,
    change: &'a MemberChange,
) -> BoxFuture<'a, Result<(), Risk>> {
    Box::pin(async move {
        let deadline = Instant::now() + RESPONSE_WAIT + 2 * handle.config().raft.heartbeat;
        until_safe(handle, change, deadline).await?;
        let MemberChange::Promote(id) = change else { return Ok(()) };
        // A learner whose data differs raises no alarm, so only it knows.
        match timeout_at(deadline, progress_of(handle, *id)).await {
            Ok(Ok(progress)) if progress.is_corrupt => Err(Risk::LearnerNotReady),
            _ => Ok(()),
        }
    })
}

async fn until_safe(
    handle: &MemberHandle,
    change: &MemberChange,
    deadline: Instant,
) -> Result<(), Risk> {
    let mut check = QuorumCheck::default();
    loop {
        let leader = MemberId(handle.status().leader);
        let progress =
            timeout_at(deadline, progress_of(handle, leader)).await.ok().and_then(Result::ok);
        if let Some(progress) = &progress {
            check.observe(&progress.position);
        }
        check.connected_ms = connected_ms(handle);
        let verdict = check.check(&handle.published().tables, change);
        let is_final = match verdict {
            Ok(()) => progress.is_some(),
            Err(risk) => risk == Risk::NotEnoughStarted,
        };
        if is_final || Instant::now() >= deadline {
            return verdict;
        }
        sleep(ASK_PAUSE).await;
    }
}

fn connected_ms(handle: &MemberHandle) -> BTreeMap<MemberId, u64> {
    let others = handle.peers.others().into_iter().filter_map(|member| {
        Some((member, u64::try_from(handle.connected_for(member)?.as_millis()).ok()?))
    });
    others.chain([(handle.member_id(), u64::MAX)]).collect()
}
