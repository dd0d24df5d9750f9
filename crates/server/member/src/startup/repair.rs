//! What a running member does about its files. The consensus does the rest of a repair, see [`replication::repair`].
//!
//! | file | job |
//! |---|---|
//! | `second_bootstrap` | ends a member that has bootstrapped although its cluster exists |
//! | [`no_room`] | deletes a state that is in the way of a snapshot |
//! | `old_files` | deletes the files that were set aside, once they are proved to be behind |
//!
//! A running member moves no files. It records what it has found and ends, and its process starts again.

pub mod no_room;
pub(super) mod old_files;
mod second_bootstrap;

use std::sync::Arc;

use anyhow::Result;
use config::Config;
use futures_util::future::BoxFuture;
use replication::identity::has_no_writes;
use replication::known_peers::KnownPeers;
use replication::messages::Fatal;
use replication::repair::Directory;
use replication::wal::LogEnd;
use start_plan::Log;
use state::members::Member;
use state::repair::{Cause, DirectoryId};
use state::view::Reader;
use storage::data_dir::DataDir;
use storage::files::FileError;

use super::inspection;
use crate::error::CoreError;
use crate::handle::MemberHandle;

/// Runs alongside a member from its startup on, whether it is ready or not.
pub fn run(handle: MemberHandle, data_dir: Arc<DataDir>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if handle.config().auto_repair {
            tokio::join!(
                second_bootstrap::watch(&handle, &data_dir),
                old_files::watch(&handle, &data_dir)
            );
        }
    })
}

/// Whether the member waits for a repair, or for a person. Another startup would not shorten that.
pub fn is_waiting(handle: &MemberHandle) -> bool {
    handle.status.repair.borrow().wait.is_some()
}

/// Records for the next startup why the core thread has ended.
pub(super) fn record_failure(
    config: &Config,
    data_dir: &DataDir,
    data: &Reader,
    error: &CoreError,
) {
    remember(match error {
        CoreError::Fatal(Fatal::Outdated(proof)) => {
            mark_outdated(config, data_dir, &proof.to_string())
        }
        CoreError::Fatal(Fatal::Superseded(proof)) => data_dir.marks().set_superseded(proof),
        CoreError::Fatal(Fatal::Engine(error))
            if inspection::is_damage_of_engine(error) && may_repair(config, data_dir) =>
        {
            data_dir.marks().set_state_damaged()
        }
        // The applier has ended, so no write can follow this check.
        CoreError::BootstrappedAgain(members) if has_no_writes(data) => {
            data_dir.save_peers(&KnownPeers::new(members)).and_then(|()| {
                data_dir.plan_set_aside(Cause::Empty, Some(LogEnd::EMPTY), DirectoryId::MISSING)
            })
        }
        CoreError::Fatal(Fatal::StartOver(directory)) => data_dir
            .save_peers(&KnownPeers::new(data.published().tables.members.iter()))
            .and_then(|()| data_dir.plan_set_aside(Cause::Empty, None, *directory)),
        _ => Ok(()),
    });
}

/// The mark keeps a member from starting again: while the others are down, it could serve its outdated data.
pub(super) fn mark_outdated(
    config: &Config,
    data_dir: &DataDir,
    reason: &str,
) -> Result<(), FileError> {
    data_dir.marks().set_outdated(reason)?;
    if config.auto_repair {
        return Ok(());
    }
    // This tells a later startup that the flag has prevented the repair, and not the format level.
    data_dir.save_directory(Directory::fenced(Cause::Outdated))
}

pub(super) fn remember(recorded: Result<(), FileError>) {
    if let Err(error) = recorded {
        let error = anyhow::Error::new(error);
        tracing::error!("failed to mark the data directory as outdated or damaged: {error:#}");
    }
}

/// Whether the next startup would repair damage.
fn may_repair(config: &Config, data_dir: &DataDir) -> bool {
    let (flags, files) = (
        inspection::flags(config, &config.initial_cluster, false),
        inspection::describe(data_dir, Log::Sound),
    );
    flags.is_ok_and(|flags| files.is_ok_and(|files| start_plan::may_repair(&flags, &files)))
}

pub(super) fn finish_set_aside(data_dir: &DataDir) -> Result<()> {
    if let Some(place) = data_dir.finish_set_aside()? {
        tracing::warn!(path = %place.display(), "set the files of this member aside");
    }
    Ok(())
}

/// The other members, as the directory has last known them.
pub(super) fn known_others(data_dir: &DataDir) -> impl Iterator<Item = Member> {
    let own = data_dir.stamp().member;
    data_dir.known_peers().members.into_iter().filter(move |member| member.member_id() != own)
}

fn urls_of_others(data_dir: &DataDir) -> Vec<String> {
    known_others(data_dir).flat_map(|member| member.peer_urls).collect()
}
