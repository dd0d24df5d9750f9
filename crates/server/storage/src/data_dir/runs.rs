//! Tells a backup that was copied over a member from a member that was copied over its backup.
//!
//! ```text
//!                                        files          BORN lists
//! the member                             RUN-7          3 7
//! an older backup, unpacked over it      RUN-3  RUN-7   3            rejected
//! a mirror, refreshed without --delete   RUN-3  RUN-7   3 7          accepted
//! ```
//!
//! Either copy leaves the files that its source lacks. Older segments and snapshots do no harm, but the member would serve newer ones
//! as if nothing had been restored. So each startup renames an empty file, whose other names survive a copy, and adds its number to
//! `BORN`, which every copy overwrites, also one from an earlier release. The numbers are times, so that they do not repeat in a
//! member that has begun again.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::marks::RESTORED;
use super::{DataDir, DataDirError, LOG_CREATED};
use crate::files::{
    FileError, create_truncated, names_in, remove_durably, sync_dir, write_atomically,
};
use crate::log_disk::segment_files::FileName;

pub(super) const PREFIX: &str = "RUN-";

/// Earlier releases count their runs from 1, and list none. Every time is above this.
const COUNTED_RUN_MAX: u64 = 1 << 32;
/// Bounds the list of a member that restarts again and again. A mirror with an older run is rejected.
const LISTED_RUNS_MAX: usize = 10_000;

impl DataDir {
    /// To be called at each startup, when the log exists and is not written yet.
    ///
    /// # Errors
    /// The files cannot be changed.
    pub fn count_run(&self) -> Result<(), FileError> {
        // The flat layout is that of older releases.
        if self.is_flat() {
            return Ok(());
        }
        let (last, mut listed) = (runs(&self.home)?.pop(), listed_runs(&self.home));
        let now = u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(0);
        let run = now.max(last.unwrap_or(0).saturating_add(1));
        let next = file(&self.home, run);
        match last {
            Some(last) => fs::rename(file(&self.home, last), &next)
                .map_err(FileError::new("rename to", &next))?,
            None => drop(create_truncated(&next)?),
        }
        sync_dir(&self.home)?;
        listed.extend(last.into_iter().chain([run]));
        listed.dedup();
        let kept = &listed[listed.len().saturating_sub(LISTED_RUNS_MAX)..];
        let lines: Vec<String> = kept.iter().map(u64::to_string).collect();
        write_atomically(&self.home.join(LOG_CREATED), lines.join("\n").as_bytes())
    }

    /// Removes what a mirror has kept of earlier runs. To be called at each startup, before any mark is read.
    ///
    /// # Errors
    /// A file cannot be removed. The next call continues.
    pub fn clean_mirror(&self) -> Result<(), FileError> {
        let mut older_runs = runs(&self.home)?;
        older_runs.pop();
        if older_runs.is_empty() || self.is_flat() {
            return Ok(());
        }
        // `SET_ASIDE` and `FORCED` end only together with `BORN`, so a mirror that has kept them is rejected.
        self.marks().forget_plans()?;
        // With hard links, a spare may be the same file as an old segment.
        for name in names_in(&self.log)? {
            if matches!(FileName::parse(&name), FileName::Spare(_)) {
                remove_durably(&self.log.join(name))?;
            }
        }
        older_runs.iter().try_for_each(|run| remove_durably(&file(&self.home, *run)))
    }
}

/// A restored member has a number that no startup gives.
pub(super) fn mark_restored(home: &Path) -> Result<(), FileError> {
    create_truncated(&file(home, 0))?;
    create_truncated(&home.join(RESTORED))?;
    sync_dir(home)
}

fn file(home: &Path, run: u64) -> PathBuf {
    home.join(format!("{PREFIX}{run}"))
}

pub(super) fn reject_overlay(home: &Path) -> Result<(), DataDirError> {
    let (runs, listed) = (runs(home)?, listed_runs(home));
    let counted = listed.iter().filter(|run| **run <= COUNTED_RUN_MAX).max();
    if runs.len() < 2 || runs.iter().all(|run| listed.contains(run) || Some(run) <= counted) {
        return Ok(());
    }
    Err(DataDirError::Overlaid { home: home.to_path_buf() })
}

/// Whether the last run, if there was one, was that of a release that lists its runs.
pub(super) fn is_last_listed(home: &Path) -> Result<bool, FileError> {
    Ok(runs(home)?.pop().is_none_or(|last| last == 0 || listed_runs(home).contains(&last)))
}

/// A list that cannot be read proves nothing.
fn listed_runs(home: &Path) -> Vec<u64> {
    let text = fs::read_to_string(home.join(LOG_CREATED)).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// In ascending order.
fn runs(home: &Path) -> Result<Vec<u64>, FileError> {
    let names = names_in(home)?;
    let mut runs: Vec<u64> =
        names.iter().filter_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).collect();
    runs.sort_unstable();
    Ok(runs)
}

#[test]
fn marks_that_discard_the_state_do_not_count_in_a_mirror_of_several_runs() {
    let folder = tempfile::tempdir().expect("a directory");
    let stamp = super::Stamp::new("memory", state::ClusterId(1), state::MemberId(2));
    let member = DataDir::open(folder.path(), &stamp).expect("open");
    for (run, counts) in [(3, true), (7, false), (7, true)] {
        member.marks().set_giving_up_state(true).expect("mark");
        member.marks().set_state_damaged().expect("mark");
        fs::write(file(&member.home, run), "").expect("write");
        member.clean_mirror().expect("clean");
        assert_eq!(
            [member.marks().is_giving_up_state(), member.marks().is_state_damaged()],
            [counts; 2]
        );
    }
}

#[test]
fn several_runs_are_accepted_only_if_the_last_copy_descends_from_all() {
    for (found, listed, is_accepted) in [
        (&[7][..], "", true),
        (&[5_000_000_000, 6_000_000_000], "5000000000\n6000000000", true),
        (&[5_000_000_000, 6_000_000_000], "5000000000", false),
        // The member has begun again.
        (&[5_000_000_000, 6_000_000_000], "6000000000", false),
        // The mirror is older than the upgrade.
        (&[2, 3, 6_000_000_000], "4\n6000000000", true),
        // The backup is older than the upgrade.
        (&[3, 6_000_000_000], "", false),
    ] {
        let home = tempfile::tempdir().expect("a directory");
        found.iter().for_each(|run| fs::write(file(home.path(), *run), "").expect("write"));
        fs::write(home.path().join(LOG_CREATED), listed).expect("write");
        assert_eq!(reject_overlay(home.path()).is_ok(), is_accepted, "{found:?} {listed:?}");
    }
}
