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
use state::catalog::DEFAULT_NAME;
use storage::archive::{BackupName, Origin};

use super::choice::{Candidate, Share, Wanted};
use super::reading::Reading;

/// Follows the first of the `named` branches that the flag's branch of `default` has a share in.
pub(super) fn follow<'a>(
    reading: &Reading<'_>,
    wanted: &Wanted,
    named: &'a [Candidate],
    all: &mut [Candidate],
) -> Result<Option<&'a Candidate>> {
    let has_histories = all.iter().filter(|it| it.keyspace == DEFAULT_NAME).count() > 1;
    let is_ruled_out = |it: &Candidate| {
        it.keyspace == DEFAULT_NAME && has_histories && Some(it.end.branch) != wanted.history
    };

    for branch in named {
        let following = all.iter_mut().filter(|it| !wanted.names_tenant(&it.keyspace));
        assign_shares(reading, branch, following)?;
        all.iter_mut().filter(|it| is_ruled_out(it)).for_each(|it| it.share = Some(Share::Nothing));

        let fits = |it: &Candidate| it.keyspace == DEFAULT_NAME && it.share != Some(Share::Nothing);
        if !wanted.names_tenant(&branch.keyspace) || all.iter().any(fits) {
            return Ok(Some(branch));
        }
        all.iter_mut().for_each(|it| it.share = None);
    }
    Ok(None)
}

/// A warning unless the `chosen` backups have the history of `named`.
pub(super) fn doubt(
    reading: &Reading<'_>,
    named: &Candidate,
    chosen: &[Candidate],
) -> Result<Option<String>> {
    let branch = format!("branch {} of keyspace {}", named.end.branch.0, named.keyspace);
    let Some(checked) = reading.inspect(named.directory, &named.end)? else {
        return Ok(Some(format!(
            "the last backup in {branch} cannot be read, so other keyspaces may be of another history: --time chooses an earlier state"
        )));
    };
    let Some(history) = &checked.origin else { return Ok(None) };

    for other in chosen {
        let backups = Backups { reading, directory: other.directory, history };
        if backups.belongs(&other.last())? == Some(false) {
            return Ok(Some(format!(
                "keyspace {} is of another history than {branch}",
                other.keyspace
            )));
        }
    }
    Ok(None)
}

/// Sets the [`Share`] of each candidate in the history of `named`, if that has an origin.
fn assign_shares<'a>(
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

        if branches.iter().any(|branch| branch.share == Some(Share::All)) {
            continue;
        }

        let names = reading.list(directory)?;
        let shares = branches.iter().map(|it| backups.beginning(it.end.branch.select(&names)));
        let shares = shares.collect::<Result<Vec<_>>>()?;

        // A last backup that cannot be read may belong to the history. Then the numbers decide.
        if branches.iter().all(|branch| !shares.contains(&Share::Through(branch.end))) {
            for (branch, share) in branches.into_iter().zip(shares) {
                branch.share = Some(share);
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
