//! Asks the members for their format levels, and starts a new cluster at the highest one. [`replication::upgrade`] decides.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use replication::upgrade::{Levels, NotFinalizable};
use state::FormatLevel;
use state::command::Operation;
use storage::data_dir::DataDir;
use thread_group::Local;
use thread_group::task;
use tokio::sync::Semaphore;

use crate::handle::MemberHandle;

/// The active level as this member has applied it, and what each member reads now.
pub fn levels(handle: &MemberHandle) -> BoxFuture<'_, Levels> {
    Box::pin(async move {
        // Each round opens a connection to every member, so clients must not start any number of them.
        static ROUND: Local<Arc<Semaphore>> = Local::new(|| Arc::new(Semaphore::new(1)));
        let _permit = ROUND.with(Arc::clone).acquire_owned().await.expect("it is never closed");
        let own = handle.own_report();
        let members = own.members.iter().map(|member| member.member_id()).map(async |member| {
            let highest = match member == handle.member_id() {
                true => Some(FormatLevel::HIGHEST),
                false => handle.peers.report_of(member).await.map(|report| report.highest_level),
            };
            (member, highest)
        });
        Levels { active: own.active_level, members: join_all(members).await.into_iter().collect() }
    })
}

/// Raises the level of a cluster that this member has seen new. If some of its members have not started yet, a task goes on trying, and
/// so does the next run. A cluster that is created with an older member stays at that one's level until the operator finalizes.
///
/// `is_unanimous` says that all members have consented to the bootstrap, which only releases with [`FormatLevel::REPAIR`] can do.
pub(crate) async fn start_at_highest_level(
    handle: &MemberHandle,
    data_dir: &Arc<DataDir>,
    is_unanimous: bool,
) {
    let is_done = try_raise_level(handle, is_unanimous).await;
    let (handle, data_dir) = (handle.clone(), Arc::downgrade(data_dir));
    task::spawn(async move {
        while !is_done && !handle.has_stopped() && !try_raise_level(&handle, is_unanimous).await {
            let pause = handle.config().raft.election;
            tokio::time::sleep(pause).await;
        }
        if let Some(data_dir) = data_dir.upgrade().filter(|_| !handle.has_stopped()) {
            // After a failure, the next run finds out again that nothing is left to do.
            let _ = data_dir.set_founder(false);
        }
    });
}

/// Tries once; returns whether another attempt is pointless.
async fn try_raise_level(handle: &MemberHandle, is_unanimous: bool) -> bool {
    let mut levels = levels(handle).await;
    let is_complete = levels.members.values().all(Option::is_some);
    if is_unanimous && levels.active < FormatLevel::REPAIR {
        for highest in levels.members.values_mut() {
            highest.get_or_insert(FormatLevel::REPAIR);
        }
    }
    match levels.finalize() {
        Ok(None) | Err(NotFinalizable::Older { .. }) => true,
        Err(NotFinalizable::Silent(_)) => false,
        Ok(Some(raise)) => {
            let applied = handle.propose(Operation::RaiseLevel(raise)).await;
            applied.is_ok() && is_complete
        }
    }
}
