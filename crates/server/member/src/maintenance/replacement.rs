//! The steps that replace the data of a running member by that of the leader.
//!
//! ```text
//! outvoted ─▶ keep a copy ─┐
//! --rebuild ───────────────┼▶ the leader admits it ─▶ install its state ─▶ compare ─▶ clear the alarm, serve
//! damaged ─────────────────┘
//! ```
//!
//! A member with damaged files has no alarm and keeps serving, so it skips the last two steps. The member keeps its identity, its
//! vote and its log throughout; see [`ConsensusInput::ReplaceState`].

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use replication::messages::ConsensusInput;
use state::FormatLevel;
use state::checkpoint::CheckpointWriter;
use state::command::{Alarm, Operation};
use state::outcome::AlarmType;
use state::repair::Cause;
use storage::archive::{BackupContent, BackupName, Branch};
use storage::data_dir::DataDir;
use thread_group::task;
use tokio::time::{sleep, timeout};

use crate::handle::MemberHandle;
use crate::requests::messages::CoreInput;

/// The pause between two attempts to clear the alarm.
const CLEAR_PAUSE: Duration = Duration::from_millis(20);

/// The values of [`Alarm::action`].
#[derive(Clone, Copy)]
pub(super) enum AlarmAction {
    List = 0,
    Raise = 1,
    Clear = 2,
}

pub(super) fn corrupt_alarm(action: AlarmAction, member: state::MemberId) -> Operation {
    let alarm = AlarmType::CORRUPT.number();
    Operation::Alarm(Alarm {
        action: action as i32,
        member: member.0,
        alarm,
        is_member_full: false,
    })
}

/// Whether this member repairs itself without a person.
pub(super) fn is_automatic(handle: &MemberHandle) -> bool {
    handle.config().auto_repair
        && handle.inspect_cluster(|it| it.tables.format_level) >= FormatLevel::REPAIR
}

/// Whether another member can lead, and so send its state.
pub(crate) fn has_source(handle: &MemberHandle) -> bool {
    handle.members().iter().any(|it| !it.is_learner && it.member_id() != handle.member_id())
}

/// Keeps the data of an outvoted member.
pub(super) async fn keep_copy(handle: &MemberHandle, data_dir: &Arc<DataDir>) -> Result<()> {
    let (view, data_dir) = (handle.reader().engine_view(), Arc::clone(data_dir));
    let write = move || {
        let checkpoint = CheckpointWriter::new(view, data_dir.stamp().cluster)?;
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let name =
            BackupName::full(checkpoint.header(), Branch::FIRST, u64::try_from(time.as_millis())?);
        let content = BackupContent::new(&name, checkpoint, data_dir.master_keys().as_ref())?;
        anyhow::Ok(data_dir.keep_outvoted_data(content)?)
    };
    let path = task::spawn_blocking(write).await?.context("keep a copy of the outvoted data")?;
    let file = path.display().to_string();
    tracing::warn!(file, "kept the outvoted data of this member; it stays until you delete it");
    Ok(())
}

/// Waits until the leader's state is installed. Beyond the budget for repairs, that needs a person.
pub(crate) async fn replace(handle: &MemberHandle, cause: Cause) -> Result<()> {
    let mut installations = handle.status.installations.subscribe();
    let election = handle.config().raft.election;
    let request = ConsensusInput::ReplaceState(cause);
    handle.send(CoreInput::Consensus([request].into())).context("replace the data")?;
    while timeout(election, installations.changed()).await.is_err() {
        ensure!(!handle.has_stopped(), "the member stopped while its data was replaced");
    }
    Ok(())
}

/// Clears the alarm of this member and lets it serve, after a comparison has found no difference.
pub(crate) async fn finish(handle: &MemberHandle, data_dir: &DataDir) -> Result<()> {
    handle.show_data();
    let patience = 2 * handle.config().raft.election;
    let clear = corrupt_alarm(AlarmAction::Clear, handle.member_id());
    while handle.has_corrupt_alarm() {
        ensure!(!handle.has_stopped(), "the member stopped before it cleared its alarm CORRUPT");
        // An election can hide the outcome of an attempt.
        if !matches!(timeout(patience, handle.propose(clear.clone())).await, Ok(Ok(_))) {
            tracing::debug!("the alarm CORRUPT is not cleared yet");
        }
        sleep(CLEAR_PAUSE).await;
    }
    Ok(data_dir.end_outvoted_repair()?)
}
