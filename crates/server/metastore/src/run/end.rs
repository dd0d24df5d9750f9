//! How a run of a member ends, and whether another one follows.

use std::time::Duration;

use anyhow::{Result, ensure};
use config::Config;
use member::capacity::TooLarge;
use storage::data_dir::DataDir;

/// A fault that returns more often is not cured by a restart.
const RESTARTS_MAX: u32 = 3;

/// After a run of this length, the count begins anew.
const HEALTHY_RUN: Duration = Duration::from_secs(24 * 60 * 60);

/// How a member has ended.
#[derive(Debug)]
pub(crate) enum End {
    Stopped,
    /// It has left work for its next startup.
    Restart(Restart),
    Failed(anyhow::Error),
}

#[derive(Debug)]
pub(crate) enum Restart {
    /// The next startup repairs the cause of this error.
    Repair(anyhow::Error),
    /// The data needs RocksDB.
    Outgrown(anyhow::Error),
    /// A write has failed for lack of disk space, and there is some again.
    NoRoom(anyhow::Error),
    /// The member has left its cluster, and its process is to wait for a new place.
    PlaceLost,
}

/// What a run knows about those before it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Restarts {
    /// The restarts in a row.
    pub(crate) count: u32,
    pub(crate) has_outgrown_memory: bool,
}

impl Restarts {
    /// Counts a restart after a run of `run_time`, unless there were too many.
    pub(crate) fn next(self, reason: &Restart, run_time: Duration) -> Result<Restarts> {
        // A removal or a full disk is no fault of the member, so it may happen any number of times.
        let is_fault = matches!(reason, Restart::Repair(_) | Restart::Outgrown(_));
        let count = if is_fault && run_time < HEALTHY_RUN { self.count } else { 0 };
        ensure!(
            count < RESTARTS_MAX,
            "this process has already started again {count} times: check its disk"
        );
        let has_outgrown_memory =
            self.has_outgrown_memory || matches!(reason, Restart::Outgrown(_));
        Ok(Restarts { count: count + 1, has_outgrown_memory })
    }
}

/// The member has recorded in its directory what its next startup must do.
pub(super) fn end_of(config: &Config, data_dir: &DataDir, ended: Result<()>) -> End {
    let marks = data_dir.marks();
    let has_left = marks.left_over().is_some() || matches!(marks.superseded_by(), Ok(Some(_)));
    let has_plan =
        data_dir.is_setting_aside() || marks.is_state_damaged() || marks.is_giving_up_state();
    match ended {
        _ if has_left && config.waits_for_place() => End::Restart(Restart::PlaceLost),
        Ok(()) => End::Stopped,
        Err(error) if TooLarge::asks_for_rocksdb(&error) => End::Restart(Restart::Outgrown(error)),
        Err(error) if has_plan => End::Restart(Restart::Repair(error)),
        Err(error) => End::Failed(error),
    }
}

/// Logs the reason for a restart, or tidies the directory of a stopped member.
pub(crate) fn conclude(config: &Config, end: &End) {
    match end {
        // Scripts that run after a shutdown find the files in their new place. Otherwise the next startup moves them.
        End::Stopped => {
            if let Err(error) = DataDir::relocate(&config.data_dir) {
                tracing::debug!("the files stay where they are: {:#}", anyhow::Error::new(error));
            }
        }
        End::Restart(Restart::Outgrown(error)) => tracing::warn!("{}", error.root_cause()),
        End::Restart(Restart::PlaceLost) => tracing::warn!(
            "this member has left its cluster, and its process starts again to wait for a place"
        ),
        End::Restart(Restart::Repair(error)) => {
            tracing::error!("this member must start again to repair itself: {error:#}")
        }
        End::Restart(Restart::NoRoom(_)) => {
            tracing::warn!("the disk has room: this member starts again")
        }
        End::Failed(_) => {}
    }
}

#[test]
fn only_faults_that_return_soon_use_up_the_restarts() {
    let (fault, soon) = (Restart::Repair(anyhow::anyhow!("damage")), Duration::ZERO);
    let next = |restarts: Restarts, _| restarts.next(&fault, soon);
    let used_up = (0..RESTARTS_MAX).try_fold(Restarts::default(), next).expect("they are allowed");
    assert!(used_up.next(&fault, soon).is_err());
    assert_eq!(used_up.next(&fault, HEALTHY_RUN).expect("it was healthy").count, 1);
    assert_eq!(used_up.next(&Restart::PlaceLost, soon).expect("no fault").count, 1);
}
