//! Finds the backups of each keyspace that belong to the history that `--branch` names.
//!
//! ```text
//! shop   branch 0   a ─ b ─ c            written before an old volume was put back
//!        branch 1             x ─ y
//! blog   branch 0   a ─────── x ─ y      idle in the first history, so the second continues it
//! ```
//!
//! `--branch 0` restores `c` of `shop`, and `a` of `blog`. The origins of the backups tell that.

use std::collections::BTreeMap;

use anyhow::Result;
use state::ClusterId;
use storage::archive::{BackupName, Origin};

use super::choice::{Candidate, Share};
use super::reading::Reading;

/// Sets the [`Share`] of each candidate in the history of `named`, if that has an origin.
pub(super) fn assign_shares<'a>(
    reading: &Reading<'_>,
    named: &Candidate,
    all: impl Iterator<Item = &'a mut Candidate>,
) -> Result<()> {
    let Some(history) = reading.inspect(named.directory, &named.end)?.and_then(|it| it.origin)
    else {
        return Ok(());
    };

    let mut directories = BTreeMap::<ClusterId, Vec<&mut Candidate>>::new();
    for candidate in all {
        directories.entry(candidate.directory).or_default().push(candidate);
    }

    for (directory, mut branches) in directories {
        let backups = Backups { reading, directory, history: &history };
        for branch in &mut branches {
            let belongs = match directory == named.directory {
                true => Some(branch.end == named.end),
                false => backups.belongs(&branch.end)?,
            };
            branch.share = belongs.map(|belongs| if belongs { Share::All } else { Share::Nothing });
        }

        if branches.iter().all(|branch| branch.share == Some(Share::Nothing)) {
            let names = reading.list(directory)?;
            for branch in branches {
                branch.share = Some(backups.beginning(branch.end.branch.select(&names))?);
            }
        }
    }
    Ok(())
}

/// The backups of one directory.
struct Backups<'a> {
    reading: &'a Reading<'a>,
    directory: ClusterId,
    history: &'a Origin,
}

impl Backups<'_> {
    /// `None` if the backup cannot be read, or has no origin.
    fn belongs(&self, name: &BackupName) -> Result<Option<bool>> {
        let origin = self.reading.inspect(self.directory, name)?.and_then(|it| it.origin);
        Ok(origin.map(|origin| origin.is_same_history(self.history)))
    }

    /// Bisects a branch for the place at which another history has continued it.
    fn beginning(&self, mut branch: Vec<BackupName>) -> Result<Share> {
        branch.sort_by_key(|name| (name.revision, name.time_ms));

        let mut share = Share::Nothing;
        let mut unknown = &branch[..];
        while let (before, [middle, after @ ..]) = unknown.split_at(unknown.len() / 2) {
            // If the restore needs a damaged backup, it must fail instead of taking an older one.
            if self.belongs(middle)?.unwrap_or(true) {
                share = Share::Through(*middle);
                unknown = after;
            } else {
                unknown = before;
            }
        }
        Ok(share)
    }
}
