//! Checks the log of a member that starts, and explains its errors.

use std::path::PathBuf;

use anyhow::Result;
use config::Config;
use replication::messages::SegmentId;
use replication::wal::{CheckedLog, ReplayError};
use start_plan::Finding;
use state::LogIndex;
use storage::data_dir::{DataDir, Stamp};
use storage::log_disk::{LogDir, LogOptions, segment_path};
use storage::log_start::{LogStart, LogStartError, Segments};

/// The data directory has had a log, and has none now.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} has lost its log: restore the whole data directory from a copy. If you have only a copy of member/snap/db, use `metastore \
     snapshot restore --skip-hash-check`. Without a copy, save the rest with `metastore repair`",
    .0.display()
)]
struct LostLog(PathBuf);

/// An error in the files, with what the operator can do if the member cannot repair them.
#[derive(Debug, thiserror::Error)]
#[error("{advice}")]
pub(super) struct AdvisedError {
    pub(super) advice: String,
    #[source]
    pub(super) cause: anyhow::Error,
}

/// Calls `work` with the log of this member.
pub(super) fn with_log<T>(
    config: &Config,
    data_dir: &DataDir,
    work: impl FnOnce(&LogStart<'_>) -> T,
) -> T {
    let Stamp { cluster, member, .. } = *data_dir.stamp();
    let log = || folder(config, data_dir);
    work(&LogStart { cluster, member, log: &log, marker: data_dir, floor: data_dir.log_floor() })
}

/// Checks the records of the log; `None` if the member has none. Whether a member may use the log
/// is decided by [`read_log`](super::read_log).
///
/// # Errors
/// It is damaged or cannot be read.
pub fn check(config: &Config, data_dir: &DataDir) -> Result<Option<CheckedLog<Segments>>> {
    with_log(config, data_dir, |log| log.check()).map_err(|error| log_error(error, data_dir))
}

/// Whether the log has every entry from the first one on, so that it needs no saved state.
pub fn is_whole(config: &Config, data_dir: &DataDir) -> bool {
    let Ok(Some(log)) = check(config, data_dir) else { return false };

    log.snapshot().is_ok_and(|mark| mark.is_none_or(|mark| mark.index == 0))
        && log.first_entry() == Some(LogIndex(1))
}

/// Checks that it is the log which the directory was last used with, and all of it.
///
/// # Errors
/// It is not.
pub fn check_recorded(data_dir: &DataDir, log: &CheckedLog<Segments>) -> Result<(), LogStartError> {
    if data_dir.is_other_log(log.salt()) {
        return Err(LogStartError::Other);
    }

    let missing =
        log.ends().pop().map_or(Ok(None), |end| data_dir.missing_log_end(end, log.cut()))?;
    missing.map_or(Ok(()), |place| Err(LogStartError::Short(place)))
}

/// Keeps the first write within the size of a segment, which fits the disk.
pub(super) fn confirm_large_tail(
    config: &Config,
    data_dir: &DataDir,
    log: &mut CheckedLog<Segments>,
) {
    let folder = folder(config, data_dir);
    if let Err(error) =
        log.confirm_large_tail(config.log.segment_bytes, |tail| folder.write_again(tail))
    {
        tracing::warn!(
            error = &error as &dyn std::error::Error,
            "failed to sync the end of the log; copying it instead"
        );
    }
}

/// Adds the path of the file that an error of the log is about.
pub(super) fn log_error(error: LogStartError, data_dir: &DataDir) -> anyhow::Error {
    let (segment, cause) = match error {
        LogStartError::Read(error) => (segment_of(&error), error.into()),
        LogStartError::Short(place) | LogStartError::Unreadable { place, .. } => {
            (Some(place.segment), error.into())
        }
        LogStartError::Lost => return LostLog(data_dir.path().to_owned()).into(),
        error => return error.into(),
    };

    let place = segment.map_or(data_dir.log(), |id| segment_path(&data_dir.log(), id));
    let advice = format!(
        "read the log in {}; if it is damaged, restore the whole data directory from a copy, or save the rest with `metastore repair`",
        place.display()
    );
    AdvisedError { advice, cause }.into()
}

/// Separates the cause of an error from its advice.
pub(super) fn finding(error: &anyhow::Error) -> Finding {
    let with_advice = format!("{error:#}");
    let cause = if error.is::<LostLog>() {
        "the log is lost".to_owned()
    } else if let Some(AdvisedError { cause, .. }) = error.downcast_ref() {
        format!("{cause:#}")
    } else {
        with_advice.clone()
    };

    Finding { cause, with_advice }
}

pub(super) fn folder(config: &Config, data_dir: &DataDir) -> LogDir {
    let options = LogOptions {
        segment_bytes: config.log.segment_bytes,
        durable: config.log.sync,
        keys: data_dir.keys(),
        changes: data_dir.log_changes(),
        ..LogOptions::default()
    };
    LogDir::new(&data_dir.log(), options)
}

fn segment_of(error: &ReplayError) -> Option<SegmentId> {
    match error {
        ReplayError::List(_) => None,
        ReplayError::Read { segment, .. }
        | ReplayError::Missing(segment)
        | ReplayError::Foreign { segment, .. }
        | ReplayError::Newer { segment, .. }
        | ReplayError::NoName(segment) => Some(*segment),
        ReplayError::Rot(place)
        | ReplayError::Record { place, .. }
        | ReplayError::Gap { place, .. } => Some(place.segment),
    }
}

#[test]
fn the_cause_of_a_finding_has_no_advice() {
    let missing = || ReplayError::Missing(SegmentId::default());
    let unreadable =
        anyhow::Error::new(AdvisedError { advice: "restore".to_owned(), cause: missing().into() });
    assert_eq!(super::inspection::fault_of(&unreadable), Some(start_plan::Fault::LogDamaged));

    let cases = [
        (unreadable, missing().to_string()),
        (LostLog("data".into()).into(), "the log is lost".to_owned()),
        (anyhow::anyhow!("a checksum fails"), "load: a checksum fails".to_owned()),
    ];

    for (error, cause) in cases {
        let error = error.context("load");
        assert_eq!(finding(&error), Finding { cause, with_advice: format!("{error:#}") });
    }
}
