//! Asks all members for their progress, and carries out a recovery with those that respond. [`node::recovery`] decides.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use state::recovery::Recovery;
use state::{MemberId, Term};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::progress::{Progress, progress_of, send};
use crate::handle::{LEADER_POLL, MemberHandle};

/// Election timeouts in which the survivors must elect a leader, and this member must catch up with it.
const RECOVERY_ELECTIONS_MAX: u32 = 30;

/// The members that have responded.
pub type Survey = BTreeMap<MemberId, Progress>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryFailed {
    #[error("{0} has not begun it: run the command again")]
    NotBegun(MemberId),
    #[error(
        "it has begun, but the survivors have not confirmed it in time: if `metastorectl region status` shows no leader, run the \
         command again"
    )]
    NotConfirmed,
}

/// The survey for a recovery never waits for those of other callers.
pub async fn survey(handle: &MemberHandle, is_for_recovery: bool) -> Survey {
    // Each round opens a connection to every member, so clients must not start any number of them.
    static ROUNDS: [Semaphore; 2] = [const { Semaphore::const_new(4) }; 2];
    let _permit = ROUNDS[usize::from(is_for_recovery)].acquire().await.expect("it is never closed");
    let members = handle.peers.others().into_iter().chain([handle.member_id()]);
    let responses = members.map(async |member| {
        let progress = progress_of(handle, member).await;
        let progress = progress
            .inspect_err(|error| tracing::debug!(%member, "no progress of a member: {error:#}"));
        Some((member, progress.ok()?))
    });
    join_all(responses).await.into_iter().flatten().collect()
}

/// Returns when the source has applied an entry of a leader of the new epoch, and so has this member if it survives.
///
/// # Errors
/// See [`RecoveryFailed`]. It is safe to plan and recover again.
pub async fn recover(handle: &MemberHandle, recovery: &Recovery) -> Result<(), RecoveryFailed> {
    let source = MemberId(recovery.source);
    // The source comes first: without its entry, the others could neither vote in the old epoch nor in the new one.
    let begun = send(handle, source, recovery).await;
    if !begun.is_ok_and(|progress| progress.position.last_term() >= Term(recovery.term)) {
        return Err(RecoveryFailed::NotBegun(source));
    }
    // One that misses the request finds the recovery in the next report of the source.
    let others = recovery.survivors.keys().map(|id| MemberId(*id)).filter(|id| *id != source);
    join_all(others.map(|member| send(handle, member, recovery))).await;
    let patience = RECOVERY_ELECTIONS_MAX * handle.config().raft.election;
    timeout(patience, until_confirmed(handle, recovery))
        .await
        .map_err(|_| RecoveryFailed::NotConfirmed)
}

async fn until_confirmed(handle: &MemberHandle, recovery: &Recovery) {
    if recovery.agreed_index(handle.member_id()).is_some() {
        while handle.published().term <= Term(recovery.term) {
            sleep(LEADER_POLL).await;
        }
        return;
    }
    let pause = handle.config().raft.heartbeat;
    let is_led =
        |it: Progress| it.position.term_at(it.position.committed) > Some(Term(recovery.term));
    while !progress_of(handle, MemberId(recovery.source)).await.is_ok_and(is_led) {
        sleep(pause).await;
    }
}
