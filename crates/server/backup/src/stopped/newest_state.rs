//! The newest state of a stopped member: its saved state, and the entries of its log up to the first damaged one.

use anyhow::{Context as _, Result, ensure};
use member::startup::{SavedState, engine_state};
use replication::consensus::{self, Restart};
use replication::messages::EntryId;
use replication::replay::ReplayedState;
use replication::wal::CheckedLog;
use replication::wal::replay::Place;
use state::State;
use state::alarms::Quota;
use storage::data_dir::Stamp;

use super::StoppedMember;
use super::log_files::{LogFiles, damaged_place};

/// Applies the log of `member` to the saved state of `copy`, and also returns where it is damaged.
/// That includes the last entries, which are not known to be committed but were perhaps acknowledged.
pub(crate) fn newest_state(
    member: &StoppedMember,
    copy: &StoppedMember,
) -> Result<(State, Option<Place>)> {
    let (log, damage) = readable_log(member)?;
    let mark = log.as_ref().map_or(Ok(None), CheckedLog::snapshot).context("read the log")?;
    let SavedState { mut state, older, missing, .. } =
        SavedState::open(&copy.config, &copy.data_dir, Quota(None), mark, &mut |_| {})?;
    ensure!(missing.is_none(), "the snapshot that the log continues after is missing or damaged");
    ensure!(
        state.applied().0 > 0 || !member.data_dir.marks().has_given_up_state(),
        "this member has deleted its data to make room for that of the leader: use another member"
    );
    if let Some(log) = log {
        state = replay(member, log, state, older)?;
    }
    Ok((state, damage))
}

/// The log up to the first damage, and where that is.
fn readable_log(member: &StoppedMember) -> Result<(Option<CheckedLog<LogFiles>>, Option<Place>)> {
    let mut end: Option<Place> = None;
    loop {
        let files = member.log_files();
        let files = match end {
            Some(end) => files.until(end),
            None => files,
        };
        let error = match member.check_log(files) {
            Ok(log) => return Ok((log, end)),
            Err(error) => error,
        };
        // Each attempt reads less, so that they come to an end.
        let order = |place: Place| (place.segment.0, place.offset);
        match damaged_place(&error) {
            Some(place) if end.is_none_or(|end| order(place) < order(end)) => end = Some(place),
            _ => return Err(error).context("read the log"),
        }
    }
}

/// Applies what the state lacks.
fn replay(
    member: &StoppedMember,
    log: CheckedLog<LogFiles>,
    state: State,
    older: Option<EntryId>,
) -> Result<State> {
    let Stamp { cluster, member: id, .. } = *member.stamp();
    let config = consensus::Config::new(cluster, id, 0);
    let mut restart = Restart::new(config, log, engine_state(&state)?, older);
    let mut replayed = ReplayedState::new(state);
    while let Some(entry) = restart.next_committed().context("replay the log")? {
        replayed.apply(entry).context("replay the log")?;
    }
    for entry in restart.rest().context("replay the log")? {
        replayed.apply(entry).context("replay the log")?;
    }
    replayed.finish().context("replay the log")
}
