//! Asks the members for their format levels, and raises the active one as far as that needs no
//! operator. [`replication::upgrade`] decides.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use replication::upgrade::{AUTOMATIC_LEVEL, Levels, Origin, Step};
use state::FormatLevel;
use state::command::{Operation, RaiseLevel};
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

/// Makes the first attempt to raise the level. If a member is missing, a task goes on trying, and
/// so does the next run.
pub(crate) async fn raise_level(handle: &MemberHandle, data_dir: &Arc<DataDir>, origin: Origin) {
    let is_done = try_raise_level(handle, origin).await;

    let handle = handle.clone();
    let data_dir = Arc::downgrade(data_dir);
    task::spawn(async move {
        if !is_done {
            keep_trying(&handle, origin).await;
        }

        if let Some(data_dir) = data_dir.upgrade().filter(|_| !handle.has_stopped()) {
            // After a failure, the next run finds out again that nothing is left to do.
            let _ = data_dir.set_founder(false);
        }
    });
}

/// The same for a member that begins to serve without a leader, and must not wait for an attempt.
pub(crate) fn raise_level_later(handle: &MemberHandle) {
    let handle = handle.clone();
    task::spawn(async move { keep_trying(&handle, Origin::Existing).await });
}

async fn keep_trying(handle: &MemberHandle, origin: Origin) {
    while !handle.has_stopped() && !try_raise_level(handle, origin).await {
        let pause = handle.config().raft.election;
        tokio::time::sleep(pause).await;
    }
}

/// Tries once; returns whether another attempt is pointless.
async fn try_raise_level(handle: &MemberHandle, origin: Origin) -> bool {
    // Most startups end here, and ask no other member.
    if origin == Origin::Existing && handle.own_report().active_level >= AUTOMATIC_LEVEL {
        return true;
    }

    let levels = levels(handle).await;
    let level = match levels.next_step(origin) {
        Step::Raise(level) => level,
        Step::Wait => return false,
        Step::Done => return true,
    };
    if origin == Origin::Existing && !has_asked_all(handle, &levels).await {
        return false;
    }

    let applied = handle.propose(Operation::RaiseLevel(RaiseLevel { level: level.0 })).await;
    applied.is_ok() && Levels { active: level, ..levels }.next_step(origin) == Step::Done
}

/// A member that is behind may not have known all others when it asked them.
async fn has_asked_all(handle: &MemberHandle, levels: &Levels) -> bool {
    if handle.read_barrier().await.is_err() {
        return false;
    }

    let members = handle.own_report().members;
    members.iter().all(|member| levels.members.contains_key(&member.member_id()))
}
