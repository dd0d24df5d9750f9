//! The newest state of a stopped member. What keeps a startup from reading the working copy is
//! removed from that copy, and reported as a [`Loss`].

use std::iter;

use anyhow::{Context as _, Result, ensure};
use config::Engine;
use member::applier::engines;
use member::startup::{LogFault, SavedState, log, read_log};
use replication::consensus::OpenError;
use replication::wal::replay::Place;
use replication::wal::{CheckedLog, ReplayError};
use state::{LogIndex, State};
use storage::log_start::{LogStartError, Segments};

use super::{StoppedMember, consensus_config};

/// Why a state may lack acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Loss {
    #[error("The log is damaged: {0}. Later changes are lost.")]
    Damage(Place),
    #[error("The log is cut off: {0}. Later changes are lost.")]
    Short(Place),
    #[error("The last write is unfinished or damaged: {0}. If it was acknowledged, it is lost.")]
    TornEnd(Place),
    #[error("The log is lost. The changes after the saved state are missing.")]
    NoLog,
    #[error("The log does not continue the saved state. Later changes are lost.")]
    Gap,
    #[error(
        "The log was read from its copy, which is not synced. The last changes may be missing."
    )]
    CopiedLog,
}

impl Loss {
    pub(crate) fn place(self) -> Option<Place> {
        match self {
            Loss::Damage(place) | Loss::Short(place) | Loss::TornEnd(place) => Some(place),
            Loss::NoLog | Loss::Gap | Loss::CopiedLog => None,
        }
    }
}

/// Applies the log to the saved state. That includes the last entries, which are not known to be
/// committed but were perhaps acknowledged.
pub(crate) fn newest_state(member: &mut StoppedMember) -> Result<(State, Option<Loss>)> {
    member.copy.rebuild_current(&member.data_dir)?;
    let (log, loss) = readable_log(member)?;
    let saved = saved_state(member, log.as_ref())?;

    let has_data = saved.state.applied() > LogIndex(0);
    ensure!(
        has_data || saved.missing.is_none(),
        "the snapshot that the log continues after is missing or damaged"
    );
    ensure!(
        has_data || !member.data_dir.marks().has_given_up_state(),
        "this member has deleted its data to make room for that of the leader: use another member"
    );
    let Some(log) = log else { return Ok((saved.state, loss.or(Some(Loss::NoLog)))) };
    if saved.missing.is_some() {
        return Ok((saved.state, Some(Loss::Gap)));
    }

    let (state, has_gap) = replay(member, saved, log)?;
    Ok((state, has_gap.then_some(Loss::Gap).or(loss)))
}

/// Cuts the log until it can be read.
fn readable_log(
    member: &mut StoppedMember,
) -> Result<(Option<CheckedLog<Segments>>, Option<Loss>)> {
    let mut loss = member.copy.has_copied_log.then_some(Loss::CopiedLog);
    loop {
        let LogFault { error, last } = match read_log(&member.config, &mut member.data_dir) {
            Ok(log) => {
                let torn_end = log.as_ref().and_then(CheckedLog::cut).map(Loss::TornEnd);
                return Ok((log, loss.or(torn_end)));
            }
            Err(fault) => fault,
        };
        let found = match error {
            LogStartError::Short(place) => Some(Loss::Short(place)),
            LogStartError::Read(ReplayError::Record { place, .. }) => Some(Loss::Damage(place)),
            LogStartError::Read(ReplayError::Read { segment, .. }) => {
                Some(Loss::Damage(Place { segment, offset: 0 }))
            }
            _ => last.map(Loss::Damage),
        };

        // Each attempt reads less, so that they come to an end.
        let order = |place: Place| (place.segment, place.offset);
        let is_earlier =
            |place: &Place| loss.and_then(Loss::place).is_none_or(|end| order(*place) < order(end));
        let end = found.and_then(Loss::place).filter(is_earlier).ok_or(error);
        member.copy.cut_log(&member.data_dir, end?)?;
        loss = found;
    }
}

fn saved_state(member: &StoppedMember, log: Option<&CheckedLog<Segments>>) -> Result<SavedState> {
    let StoppedMember { config, data_dir, .. } = member;
    // The memory engine does without a damaged snapshot by itself.
    let can_rebuild = config.engine != Engine::Memory && log::is_whole(config, data_dir);
    if can_rebuild && !engines::verify(config, data_dir).is_ok_and(|_| has_data(member)) {
        data_dir.remove_rocksdb()?;
    }

    let mark = log.map_or(Ok(None), CheckedLog::snapshot).context("read the log")?;
    SavedState::read(config, data_dir)?.install(config, data_dir, mark, &mut |_| {})
}

fn has_data(member: &StoppedMember) -> bool {
    SavedState::read(&member.config, &member.data_dir).is_ok_and(|it| it.state.applied().0 > 0)
}

/// Also returns whether entries are missing between the state and the log.
fn replay(
    member: &StoppedMember,
    saved: SavedState,
    log: CheckedLog<Segments>,
) -> Result<(State, bool)> {
    let applied = saved.state.applied();
    let mut restart = Some(saved.restart(consensus_config(&member.data_dir), log)?);
    let mut rest = Vec::new().into_iter();
    let mut next = || -> Result<_, OpenError> {
        if let Some(entry) = restart.as_mut().map_or(Ok(None), |it| it.next_committed())? {
            return Ok(Some(entry));
        }
        if let Some(restart) = restart.take() {
            rest = restart.rest()?.into_iter();
        }
        Ok(rest.next())
    };

    let first = match next() {
        Err(OpenError::LogAhead { .. }) if applied > LogIndex(0) => return Ok((saved.state, true)),
        first => first.context("replay the log")?,
    };

    let later = iter::from_fn(|| next().context("replay the log").transpose());
    let saved = saved.open_for_writing(&member.config, &member.data_dir)?;
    Ok((saved.apply(&mut first.map(Ok).into_iter().chain(later))?, false))
}
