//! The checkers. They only compare what a run has observed, and start no process.
//!
//! An error names the broken promise before its first colon, by which the report counts it.

pub(crate) mod exceptions;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::history::{EMPTY_REVISION, Keys};
use crate::image::Image;
use crate::paths::{FLIGHT, file_name};

/// The revisions that a run demands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    pub(crate) acknowledged: i64,
    /// The oldest revision that may be served or saved without a warning. Only an exception makes
    /// it lower than `acknowledged`.
    pub(crate) silent_min: i64,
    /// The revision that the files still contain.
    pub(crate) rebuilt_min: i64,
    /// Whether `repair` may ask for the permission to read a file, instead of doing without it.
    pub(crate) is_unreadable: bool,
}

impl Expected {
    pub(crate) fn all(acknowledged: i64) -> Expected {
        Expected {
            acknowledged,
            silent_min: acknowledged,
            rebuilt_min: acknowledged,
            is_unreadable: false,
        }
    }
}

pub(crate) fn has_every_write(keys: &Keys, revision_min: i64) -> Result<()> {
    let revision = keys.revision;

    ensure!(
        revision >= revision_min,
        "acknowledged writes are lost: revision {revision} of {revision_min}"
    );
    ensure!(*keys == Keys::at(revision), "values are wrong or missing: revision {revision}");
    Ok(())
}

/// `saved` is `None` if `repair` has refused, and `text` is its output.
pub(crate) fn saves_what_is_left(
    saved: Option<&Keys>,
    text: &str,
    expected: Expected,
) -> Result<()> {
    let Expected { silent_min, rebuilt_min, .. } = expected;
    let Some(keys) = saved else {
        let needs_permission = expected.is_unreadable && text.contains("Permission denied");
        ensure!(
            rebuilt_min == EMPTY_REVISION || needs_permission,
            "repair refuses files that have data: revision {rebuilt_min}: {text}"
        );
        return Ok(());
    };

    has_every_write(keys, EMPTY_REVISION).context("repair saves wrong data")?;
    ensure!(keys.revision >= rebuilt_min, "repair saves too little: not {rebuilt_min}: {text}");

    let warns = text.contains("lost") || text.contains("missing");
    ensure!(keys.revision >= silent_min || warns, "repair hides a loss: not {silent_min}: {text}");
    Ok(())
}

pub(crate) fn check_agrees(check_passes: bool, member_can_read: bool) -> Result<()> {
    ensure!(member_can_read || !check_passes, "check passes data that the member cannot read");
    Ok(())
}

pub(crate) fn changes_only_marks(before: &Image, after: &Image) -> Result<()> {
    let is_compared = |path: &Path| {
        // A kill can leave the temporary file of a mark or of a spare.
        let name = file_name(path).trim_end_matches(".tmp");
        let is_mark = ["DIRECTORY", "OBJECTIONS", "LOCK"].contains(&name);
        let is_spare = name.ends_with(".spare") || name == "startup-space";
        // These two only repeat `--wal-dir`. A member writes them again to read its log.
        let is_new_link = ["log", "LOG_OWNER"].contains(&name) && before.get(path).is_none();
        !is_mark && !is_spare && !is_new_link && !path.starts_with(FLIGHT)
    };

    changes_nothing(&before.files().filter(is_compared), &after.files().filter(is_compared))
        .context("a member that waits or refuses changes files")
}

pub(crate) fn keeps_in_place(state: &Image, after: &Image) -> Result<()> {
    changes_nothing(state, &after.filter(|path| state.get(path).is_some()))
        .context("the state does not stay in place")
}

pub(crate) fn changes_nothing(before: &Image, after: &Image) -> Result<()> {
    let describe = |path| match (before.get(path), after.get(path)) {
        (None, _) => format!("+{}", file_name(path)),
        (_, None) => format!("-{}", file_name(path)),
        _ => format!("~{}", file_name(path)),
    };
    let changes: Vec<_> = before.differences(after).into_iter().map(describe).collect();

    ensure!(changes.is_empty(), "{}", changes.join(" "));
    Ok(())
}

/// `code` is `None` after a signal.
pub(crate) fn ends_in_order(code: Option<i32>, output: &str) -> Result<()> {
    never_panics(output)?;
    ensure!(matches!(code, Some(0 | 1)), "a process crashes or hangs: exit code {code:?}");
    Ok(())
}

pub(crate) fn never_panics(output: &str) -> Result<()> {
    let lines: Vec<_> = output.lines().skip_while(|it| !it.contains("panicked")).take(2).collect();
    ensure!(lines.is_empty(), "a process panics: {}", lines.join(" "));
    Ok(())
}
