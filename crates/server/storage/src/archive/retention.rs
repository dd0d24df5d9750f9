//! Which backups are kept.
//!
//! ```text
//! now ─ age_max ───▼
//! ──┤ full ├──┤ full ├──┤ full ├──▶        the first one is still needed: for the moments up to the second
//! ```

use std::time::Duration;

use super::name::BackupName;

/// How many full backups are kept and for how long. Increments are kept as long as the full backup before them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `None` means all.
    pub fulls_max: Option<usize>,
    /// Every moment since then can be restored. `None` means for ever.
    pub age_max: Option<Duration>,
    /// The time between two full backups. A clock that jumps ahead makes all of them look old. So none is too old before
    /// as many have followed it as belong to its age.
    pub interval: Duration,
}

impl Retention {
    /// The backups of one branch that are no longer needed. The newest full backup always is, whatever its age.
    pub fn expired(&self, backups: &[BackupName], now_ms: u64) -> Vec<BackupName> {
        let mut fulls: Vec<&BackupName> = backups.iter().filter(|name| name.is_full()).collect();
        fulls.sort_by_key(|full| std::cmp::Reverse((full.revision, full.time_ms)));
        fulls.truncate(self.fulls_max.unwrap_or(usize::MAX).max(1));
        let is_kept = |position: usize| match position.checked_sub(1) {
            Some(next) => !self.is_old(fulls[next].time_ms, now_ms) || !self.is_followed(next),
            None => true,
        };
        // Those between two that are kept are kept, too: a clock may have been wrong.
        let Some(oldest) = (0..fulls.len()).rfind(|position| is_kept(*position)) else {
            return Vec::new();
        };
        let oldest = (fulls[oldest].revision, fulls[oldest].time_ms);
        let is_older = |name: &&BackupName| (name.revision, name.time_ms) < oldest;
        backups.iter().filter(is_older).copied().collect()
    }

    fn is_old(&self, time_ms: u64, now_ms: u64) -> bool {
        let age = Duration::from_millis(now_ms.saturating_sub(time_ms));
        self.age_max.is_some_and(|age_max| age >= age_max)
    }

    /// Whether backups are kept for no longer than it takes to write this number of full ones.
    fn is_followed(&self, count: usize) -> bool {
        let covered = self.interval.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX));
        self.age_max.is_some_and(|age_max| covered >= age_max)
    }
}

#[cfg(test)]
mod tests {
    use state::Revision;

    use super::super::name::{BackupKind, Branch};
    use super::super::plan::restorable;
    use super::*;

    const FULL: BackupKind = BackupKind::Full;
    const INCREMENT: BackupKind = BackupKind::Increment;
    const NOTHING: [i64; 0] = [];

    /// The revisions that are deleted of backups with the revisions 1, 2, 3, …, each written at one of these times.
    fn deleted(retention: Retention, backups: &[(BackupKind, u64)], now_s: u64) -> Vec<i64> {
        let backup = |(revision, (kind, time_s)): (i64, &(BackupKind, u64))| BackupName {
            revision: Revision(revision),
            after: Revision(revision - 1),
            time_ms: 1000 * time_s,
            kind: *kind,
            branch: Branch::FIRST,
        };
        let backups: Vec<BackupName> = (1..).zip(backups).map(backup).collect();
        let expired = retention.expired(&backups, 1000 * now_s);
        let kept: Vec<BackupName> =
            backups.iter().filter(|name| !expired.contains(name)).copied().collect();
        let ranges = restorable(&kept);
        assert_eq!(ranges.len(), 1, "what is kept can be restored: {kept:?}");
        assert_eq!(ranges[0].last, backups[backups.len() - 1].revision);
        expired.iter().map(|name| name.revision.0).collect()
    }

    fn keep(fulls_max: usize) -> Retention {
        let interval = Duration::from_secs(10);
        Retention { fulls_max: Some(fulls_max), age_max: None, interval }
    }

    fn keep_for(age_s: u64) -> Retention {
        Retention { fulls_max: None, age_max: Some(Duration::from_secs(age_s)), ..keep(0) }
    }

    #[test]
    fn increments_go_with_the_full_backup_before_them() {
        let backups = [
            (FULL, 10),
            (INCREMENT, 15),
            (FULL, 20),
            (INCREMENT, 24),
            (INCREMENT, 28),
            (FULL, 30),
            (INCREMENT, 35),
        ];
        assert_eq!(deleted(keep(3), &backups, 35), NOTHING);
        assert_eq!(deleted(keep(2), &backups, 35), [1, 2]);
        assert_eq!(deleted(keep(1), &backups, 35), [1, 2, 3, 4, 5]);
        assert_eq!(deleted(keep(0), &backups, 35), [1, 2, 3, 4, 5], "the newest one stays");
    }

    #[test]
    fn every_moment_can_be_restored_as_long_as_the_policy_says() {
        let backups = [(FULL, 10), (INCREMENT, 15), (FULL, 20), (INCREMENT, 25), (FULL, 30)];
        // The second 11 needs the full backup of the second 10.
        assert_eq!(deleted(keep_for(19), &backups, 30), NOTHING);
        assert_eq!(deleted(keep_for(10), &backups, 30), [1, 2]);
        assert_eq!(deleted(keep_for(1), &backups, 30), [1, 2]);
    }

    #[test]
    fn a_wrong_clock_deletes_nothing_that_is_needed() {
        // It has jumped ahead for the last one.
        let backups = [(FULL, 10), (FULL, 20), (FULL, 30), (FULL, 9_999_999)];
        assert_eq!(deleted(keep_for(30), &backups, 9_999_999), NOTHING);
        // It was behind for the third one.
        let backups = [(FULL, 1010), (FULL, 1020), (FULL, 0), (FULL, 1040)];
        assert_eq!(deleted(keep_for(30), &backups, 1040), NOTHING);
        assert_eq!(deleted(keep_for(30), &backups, 0), NOTHING);
    }
}
