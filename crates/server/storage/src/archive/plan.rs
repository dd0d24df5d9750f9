//! Which backups a restore needs.
//!
//! ```text
//! full    ├─────────┤ 500                 history up to 500
//! incr.              ├───┤ 540            then up to 540, and the tables
//! incr.                   ├──────┤ 700    then up to the wanted revision, 600
//! ```

use std::fmt;

use state::Revision;

use super::name::{BackupName, branches, newest};

/// The difference between clocks of members, in milliseconds, up to which the order of their backups is that of their times.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 60_000;

/// What is to be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Newest,
    /// The last backup at or before this time, in milliseconds since 1970.
    Time(u64),
    Revision(Revision),
}

/// The backups that contain a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The revision of the restored state.
    pub revision: Revision,
    /// A full backup and its increments, in order. The last one may go beyond the revision.
    pub history: Vec<BackupName>,
    /// The newest backup that does not go beyond the revision has the rows of the tables.
    pub tables: BackupName,
}

/// Revisions that can be restored, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionRange {
    pub first: Revision,
    pub last: Revision,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("the store has no full backup")]
    Empty,
    #[error("the store has no backup from before this time")]
    TooEarly,
    #[error(
        "{newest} was saved before this time, and {earlier} after it: a clock was wrong. Choose with --revision"
    )]
    Clock { newest: Revision, earlier: Revision },
    #[error("the store cannot restore {revision}, but {}", list(ranges))]
    Missing { revision: Revision, ranges: Vec<RevisionRange> },
}

fn list(ranges: &[RevisionRange]) -> String {
    let ranges: Vec<String> = ranges.iter().map(RevisionRange::to_string).collect();
    ranges.join(", ")
}

impl fmt::Display for RevisionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.first.0, self.last.0)
    }
}

impl Moment {
    /// The [`branches`] as they were at this time, or as they are now.
    pub fn branches(self, backups: &[BackupName]) -> Vec<BackupName> {
        let end_ms = if let Moment::Time(time_ms) = self { time_ms } else { u64::MAX };
        branches(backups.iter().filter(|name| name.time_ms <= end_ms))
    }
}

impl Plan {
    /// Chooses among the backups of one cluster, in the branch that was written last of those that have the moment.
    ///
    /// # Errors
    /// They do not contain this moment.
    pub fn new(backups: &[BackupName], moment: Moment) -> Result<Plan, PlanError> {
        let plan = |end: BackupName| Plan::in_branch(&end.branch.select(backups), moment);
        let mut plans = moment.branches(backups).into_iter().map(plan);
        match (plans.next(), moment) {
            (Some(Err(error)), Moment::Revision(_)) => plans.find_map(Result::ok).ok_or(error),
            (Some(plan), _) => plan,
            (None, _) if backups.iter().any(BackupName::is_full) => Err(PlanError::TooEarly),
            (None, _) => Err(PlanError::Empty),
        }
    }

    fn in_branch(backups: &[BackupName], moment: Moment) -> Result<Plan, PlanError> {
        if !backups.iter().any(BackupName::is_full) {
            return Err(PlanError::Empty);
        }
        let is_due = |backup: &&BackupName| match moment {
            Moment::Newest => true,
            Moment::Time(time_ms) => backup.time_ms <= time_ms,
            Moment::Revision(revision) => backup.revision <= revision,
        };
        let newest = newest(backups.iter().filter(is_due));
        if let (Moment::Time(time_ms), Some(newest)) = (moment, newest) {
            refuse_wrong_clock(backups, time_ms, newest.revision)?;
        }
        let revision = match (moment, newest) {
            (Moment::Revision(revision), _) => revision,
            (_, Some(newest)) => newest.revision,
            (_, None) => return Err(PlanError::TooEarly),
        };
        let Some(history) = history(backups, revision) else {
            return Err(PlanError::Missing { revision, ranges: restorable(backups) });
        };
        let tables = newest.unwrap_or(history[0]);
        Ok(Plan { revision, history, tables })
    }
}

/// The state of a time is unknown if a clock has jumped around it. Clocks of members may differ a little.
fn refuse_wrong_clock(
    backups: &[BackupName],
    time_ms: u64,
    newest: Revision,
) -> Result<(), PlanError> {
    let is_later = |name: &&BackupName| {
        name.revision < newest && name.time_ms > time_ms.saturating_add(CLOCK_DIFFERENCE_MS_MAX)
    };
    match backups.iter().find(is_later) {
        Some(BackupName { revision, .. }) => Err(PlanError::Clock { newest, earlier: *revision }),
        None => Ok(()),
    }
}

/// The backups with the history up to `revision`.
fn history(backups: &[BackupName], revision: Revision) -> Option<Vec<BackupName>> {
    let fulls = || backups.iter().filter(|backup| backup.is_full());
    // If it cannot be continued, an older one cannot either: both need the same increments.
    if let Some(full) = fulls().filter(|full| full.revision <= revision).max() {
        let history = continued(*full, backups, revision);
        if history.last().is_some_and(|last| last.revision >= revision) {
            return Some(history);
        }
    }
    // A later one contains older revisions, too.
    let later = fulls().filter(|full| full.after < revision && revision <= full.revision).min();
    later.map(|full| vec![*full])
}

/// The full backup and its increments, until they reach `revision` or end.
fn continued(full: BackupName, backups: &[BackupName], revision: Revision) -> Vec<BackupName> {
    let mut increments: Vec<&BackupName> = backups
        .iter()
        .filter(|backup| !backup.is_full() && backup.revision > full.revision)
        .collect();
    increments.sort_by_key(|increment| increment.after);
    let mut increments = increments.into_iter().peekable();
    let (mut history, mut last) = (vec![full], full);
    while last.revision < revision {
        // Of those that begin in time, the one that reaches furthest.
        let mut furthest = last;
        while let Some(next) = increments.next_if(|next| next.after <= last.revision) {
            if next.revision > furthest.revision {
                furthest = *next;
            }
        }
        if furthest == last {
            break;
        }
        history.push(furthest);
        last = furthest;
    }
    history
}

/// All revisions that the backups of one branch can restore.
pub fn restorable(backups: &[BackupName]) -> Vec<RevisionRange> {
    let mut fulls: Vec<BackupName> =
        backups.iter().filter(|name| name.is_full()).copied().collect();
    fulls.sort();
    let mut ranges: Vec<RevisionRange> = Vec::new();
    for full in fulls {
        let first = full.after.next();
        match ranges.last_mut() {
            // It is in the middle of what is known.
            Some(range) if full.revision <= range.last => range.first = range.first.min(first),
            previous => {
                let history = continued(full, backups, Revision::MAX);
                let last = history.last().map_or(full.revision, |last| last.revision);
                match previous {
                    Some(range) if first.0 <= range.last.0 + 1 => range.last = last,
                    _ => ranges.push(RevisionRange { first, last }),
                }
            }
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::super::name::{BackupKind, Branch};
    use super::*;

    /// A backup that is written at the time of its revision.
    fn backup(kind: BackupKind, after: i64, revision: i64) -> BackupName {
        let time_ms = revision.cast_unsigned();
        BackupName {
            revision: Revision(revision),
            after: Revision(after),
            time_ms,
            kind,
            branch: Branch::FIRST,
        }
    }

    fn full(after: i64, revision: i64) -> BackupName {
        backup(BackupKind::Full, after, revision)
    }

    fn increment(after: i64, revision: i64) -> BackupName {
        backup(BackupKind::Increment, after, revision)
    }

    /// The last revisions of the backups that are needed, and of the one with the tables.
    fn plan(backups: &[BackupName], moment: Moment) -> Result<(Vec<i64>, i64), PlanError> {
        let plan = Plan::new(backups, moment)?;
        let history = plan.history.iter().map(|name| name.revision.0).collect();
        Ok((history, plan.tables.revision.0))
    }

    #[test]
    fn overlapping_increments_of_several_members_are_one_history() {
        let backups = [
            increment(560, 620),
            full(0, 500),
            increment(500, 540),
            increment(530, 700),
            increment(700, 710),
            increment(20, 30),
        ];
        assert_eq!(plan(&backups, Moment::Revision(Revision(500))), Ok((vec![500], 500)));
        assert_eq!(plan(&backups, Moment::Revision(Revision(501))), Ok((vec![500, 540], 500)));
        assert_eq!(plan(&backups, Moment::Revision(Revision(650))), Ok((vec![500, 540, 700], 620)));
        assert_eq!(plan(&backups, Moment::Newest), Ok((vec![500, 540, 700, 710], 710)));
        assert_eq!(plan(&backups, Moment::Time(639)), Ok((vec![500, 540, 700], 620)));
        assert_eq!(plan(&backups, Moment::Revision(Revision(20))), Ok((vec![500], 500)));
        assert_eq!(plan(&backups, Moment::Time(10)), Err(PlanError::TooEarly));
        let all = RevisionRange { first: Revision(1), last: Revision(710) };
        assert_eq!(restorable(&backups), [all]);
    }

    #[test]
    fn a_time_is_refused_if_a_clock_has_jumped_around_it() {
        let day_ms = 86_400_000;
        let at = |revision, time_ms| BackupName { time_ms, ..full(revision - 1, revision) };
        // The clock was ahead by a day for the second backup.
        let backups = [at(1, 1000), at(2, day_ms + 2000), at(3, 3000), at(4, day_ms + 4000)];
        let revision =
            |time_ms| Plan::new(&backups, Moment::Time(time_ms)).map(|plan| plan.revision);
        assert_eq!(revision(1500), Ok(Revision(1)));
        let wrong = PlanError::Clock { newest: Revision(3), earlier: Revision(2) };
        assert_eq!(revision(3500), Err(wrong));
        assert_eq!(revision(day_ms + 3000), Ok(Revision(3)));
        assert_eq!(revision(day_ms + 4000), Ok(Revision(4)));
        // Clocks of members differ by a second.
        let backups = [at(1, 1000), at(2, 3000), at(3, 2500)];
        let plan = Plan::new(&backups, Moment::Time(2700)).map(|plan| plan.revision);
        assert_eq!(plan, Ok(Revision(3)));
    }

    #[test]
    fn a_plan_stays_in_the_branch_that_was_written_last() {
        let later = |name: BackupName| BackupName {
            branch: Branch(1),
            time_ms: 1000 + name.time_ms,
            ..name
        };
        let mut backups =
            vec![full(0, 10), increment(10, 50), later(full(0, 20)), later(increment(20, 30))];
        assert_eq!(plan(&backups, Moment::Newest), Ok((vec![20, 30], 30)));
        assert_eq!(plan(&backups, Moment::Revision(Revision(25))), Ok((vec![20, 30], 20)));
        assert_eq!(plan(&backups, Moment::Revision(Revision(40))), Ok((vec![10, 50], 10)));
        assert_eq!(plan(&backups, Moment::Time(1019)), Ok((vec![10, 50], 50)));
        assert_eq!(plan(&backups, Moment::Time(1020)), Ok((vec![20], 20)));
        backups.push(BackupName { time_ms: 2000, ..increment(50, 51) });
        assert_eq!(plan(&backups, Moment::Newest), Ok((vec![10, 50, 51], 51)));
    }

    #[test]
    fn a_gap_is_never_skipped() {
        let backups = [full(0, 100), increment(100, 200), increment(201, 300), full(349, 400)];
        let ranges = || {
            let ranges = [(1, 200), (350, 400)];
            ranges
                .map(|(first, last)| RevisionRange { first: Revision(first), last: Revision(last) })
        };
        assert_eq!(restorable(&backups), ranges());
        for missing in [201, 300, 349, 401] {
            let revision = Revision(missing);
            let error = PlanError::Missing { revision, ranges: ranges().to_vec() };
            assert_eq!(plan(&backups, Moment::Revision(revision)), Err(error));
        }
        assert_eq!(plan(&backups, Moment::Revision(Revision(350))), Ok((vec![400], 300)));
        assert_eq!(plan(&backups[1..3], Moment::Newest), Err(PlanError::Empty));
    }
}
