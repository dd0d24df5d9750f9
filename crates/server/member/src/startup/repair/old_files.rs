//! Deletes the files that were set aside, once they are proved to be behind: after the member has caught up, or earlier if the disk
//! has no room for both copies. Without a proof they stay.

use std::time::Duration;

use config::Config;
use peer_dial::Dialer;
use replication::repair::Wait;
use replication::wal::LogEnd;
use start_plan::{Ask, Purpose, Round};
use storage::data_dir::{DataDir, OldFiles};
use thread_group::task;

use super::urls_of_others;
use crate::cluster::ask::Asker;
use crate::handle::MemberHandle;

/// How often a member with such files checks whether it has caught up.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The segments that a new log takes before it has any data.
const NEW_LOG_SEGMENTS: u64 = 4;

/// Before the member runs: without room, it could not even create its log.
pub(crate) async fn make_room(config: &Config, data_dir: &DataDir) {
    for files in data_dir.old_files().iter().filter(|files| !leave_room(config, files)) {
        if has_cluster_all(config, data_dir, files.end).await {
            remove(files);
        }
    }
}

/// Whether a member with a quorum has this entry. Only one history has the random id of its term.
async fn has_cluster_all(config: &Config, data_dir: &DataDir, end: LogEnd) -> bool {
    let Ok(dialer) = Dialer::new(config) else { return false };
    let mut ask = Ask::new(Purpose::Place, &urls_of_others(data_dir));
    ask.question.committed = end;
    let is_proved = |round: &Round| round.members().any(|it| it.has_quorum && it.has_entry);
    end != LogEnd::EMPTY
        && is_proved(&Asker::new(config, &dialer).ask_until(&ask, is_proved).await.0)
}

/// Ends when the member has caught up.
pub(super) async fn watch(handle: &MemberHandle, data_dir: &DataDir) {
    let (config, mut kept) = (Config::clone(&handle.config()), data_dir.old_files());
    while !kept.is_empty() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let status = handle.status.repair.borrow().clone();
        let has_caught_up = status.cause.is_none() && handle.read_barrier().await.is_ok();
        for files in std::mem::take(&mut kept) {
            let is_urgent = matches!(status.wait, Some(Wait::CatchUp | Wait::Room))
                && !leave_room(&config, &files);
            let is_proved = match files.end {
                LogEnd::EMPTY => has_caught_up,
                end if has_caught_up => {
                    handle.inspect(|it| end.is_within(&it.tables.terms, it.applied))
                }
                end => is_urgent && has_cluster_all(&config, data_dir, end).await,
            };
            if is_proved {
                task::spawn_blocking(move || remove(&files));
            } else if !has_caught_up {
                kept.push(files);
            }
        }
    }
}

fn leave_room(config: &Config, files: &OldFiles) -> bool {
    files.leave_room(NEW_LOG_SEGMENTS * config.log.segment_bytes)
}

fn remove(files: &OldFiles) {
    let path = files.path.display();
    match files.remove().map_err(anyhow::Error::new) {
        Ok(()) => {
            tracing::info!(%path, "removed old files, because the cluster has all their data")
        }
        Err(error) => tracing::warn!(%path, "failed to remove old files: {error:#}"),
    }
}
