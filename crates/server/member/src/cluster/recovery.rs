//! Asks all members for their progress, and carries out a recovery with those that respond. [`replication::recovery`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, join_all};
use replication::recovery::{Failed, Procedure};
use state::MemberId;
use state::recovery::Recovery;
use thread_group::Local;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::progress::{Progress, contacts_of, progress_of, send};
use crate::handle::MemberHandle;

/// The pause between two rounds of a recovery. Each opens a connection to every survivor.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The members that have responded.
pub type Survey = BTreeMap<MemberId, Progress>;

/// The survey for a recovery never waits for those of other callers.
pub fn survey(handle: &MemberHandle, is_for_recovery: bool) -> BoxFuture<'_, Survey> {
    Box::pin(async move {
        // Each round opens a connection to every member, so clients must not start any number of them.
        static ROUNDS: Local<Arc<[Semaphore; 2]>> =
            Local::new(|| Arc::new([4; 2].map(Semaphore::new)));
        let rounds = ROUNDS.with(Arc::clone);
        let _permit =
            rounds[usize::from(is_for_recovery)].acquire().await.expect("it is never closed");
        let members = handle.peers.others().into_iter().chain([handle.member_id()]);
        let responses = members.map(async |member| {
            let progress = progress_of(handle, member).await;
            let progress = progress.inspect_err(
                |error| tracing::debug!(%member, "no progress of a member: {error:#}"),
            );
            let progress = progress.ok()?;
            if is_for_recovery && !progress.position.hears_leader {
                // It does not count as lost if this fails. The plan rejects a survivor without contacts.
                return Some((member, contacts_of(handle, member).await.unwrap_or(progress)));
            }
            Some((member, progress))
        });
        join_all(responses).await.into_iter().flatten().collect()
    })
}

/// Carries out a plan whose survey has begun at `surveyed`. If the caller leaves during the rehearsal, nothing
/// changes. After it, the survivors go on by themselves.
///
/// # Errors
/// See [`Failed`]. It is safe to plan and recover again.
pub fn recover<'a>(
    handle: &'a MemberHandle,
    recovery: &'a Recovery,
    surveyed: Instant,
) -> BoxFuture<'a, Result<(), Failed>> {
    Box::pin(async move {
        let in_ms = |time: Duration| u64::try_from(time.as_millis()).expect("below 2^64 ms");
        let mut procedure = Procedure::new(recovery, in_ms(handle.config().raft.election));
        loop {
            let round = procedure.requests().into_iter().map(async |(member, step)| match step {
                Some(step) => send(handle, member, step, recovery).await,
                None => progress_of(handle, member).await,
            });
            let responses: Vec<_> =
                join_all(round).await.into_iter().flatten().map(|it| it.position).collect();
            let was_rehearsing = procedure.is_rehearsing();
            if let Some(outcome) = procedure.take(in_ms(surveyed.elapsed()), &responses) {
                return outcome;
            }
            // The source begins while the rehearsal is fresh.
            if procedure.is_rehearsing() == was_rehearsing {
                sleep(ROUND_PAUSE).await;
            }
        }
    })
}
