//! Fails the Nth file operation of a short life with `EIO`, by the library in `io_errors.c`.
//!
//! A life is a startup, writes, a snapshot, a compaction and a stop. Several threads use files, so
//! a number does not always mean the same operation. The member's log names the one that failed.

use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context as _, Result, ensure};
use tonic::{Code, Status};

use crate::client::PADDING_BYTES;
use crate::fixture::Fixture;
use crate::history::EMPTY_REVISION;
use crate::image::Image;
use crate::offline;
use crate::paths::is_snapshot;
use crate::preload::IO_ERRORS;
use crate::process::{Process, State, poll};
use crate::promises::{self, Expected};
use crate::report::Report;
use crate::settings::Past;

/// The beginning of the line that the library adds to the log.
const INJECTED: &str = "injected EIO";
const COUNTER: &str = "operations";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Failure {
    number: u64,
    /// Whether all later operations fail too.
    is_permanent: bool,
}

/// Counts the operations of a life without a failure, and returns both failures for each.
pub(crate) fn list(fixture: &Fixture) -> Result<Vec<Failure>> {
    let folder = fixture.subject().folder.path();

    let life = live(fixture, Failure { number: u64::MAX, is_permanent: false })?;
    ensure!(life.is_complete, "a life without a failure ends early");

    // After its bootstrap, a new member does the same as a used one.
    let is_new = fixture.settings.past == Past::New;
    let count = if is_new { life.startup_operations_count } else { operations_count(folder)? };
    ensure!(count > 0, "the library sees no operation: is the server linked statically?");

    let both = |number| [false, true].map(|is_permanent| Failure { number, is_permanent });
    Ok((1..=count).flat_map(both).collect())
}

pub(crate) fn run(fixture: &Fixture, failure: Failure, report: &Report<'_>) {
    let machine = fixture.subject();
    let before = &fixture.versions.current;

    report.run(fixture, &failure.to_string(), before, |findings| {
        let life = live(fixture, failure)?;
        let left = machine.image()?;
        if left == *before {
            return Ok("EIO ends the startup, which changes nothing");
        }

        if !life.has_run_consensus {
            findings.note(promises::keeps_in_place(&needed_snapshots(before, &left), &left));
        }
        if life.acknowledged > EMPTY_REVISION {
            offline::check(machine)?;
            let checked = machine.image()?;
            findings
                .note(promises::changes_nothing(&left, &checked).context("check changes files"));
            findings.note(offline::repair(machine, &checked, Expected::all(life.acknowledged)));
        }

        let keys = machine.start()?.serve().context("the member does not serve after EIO")?;
        promises::has_every_write(&keys, life.acknowledged)?;

        Ok(match life {
            Life { has_met_failure: false, .. } => "EIO is not reached",
            Life { is_complete: true, .. } => "EIO fails no request",
            Life { .. } => "EIO ends the service until a restart",
        })
    });
}

/// A new snapshot replaces the oldest. A member can save one before its log says that it runs.
fn needed_snapshots(before: &Image, left: &Image) -> Image {
    let has_saved = left.paths().any(|path| is_snapshot(path) && before.get(path).is_none());
    let replaced = before.paths().find(|path| has_saved && is_snapshot(path));

    before.filter(|path| is_snapshot(path) && Some(path) != replaced)
}

struct Life {
    acknowledged: i64,
    startup_operations_count: u64,
    has_run_consensus: bool,
    has_met_failure: bool,
    /// Whether all requests have succeeded.
    is_complete: bool,
}

fn live(fixture: &Fixture, failure: Failure) -> Result<Life> {
    let machine = fixture.subject();
    machine.install(&fixture.versions.current)?;
    let variables = failure.arm(machine.folder.path(), &machine.root())?;
    let mut member = machine.start_with(|command| command.envs(variables))?;
    let state = member.settle()?;
    let startup_operations_count = operations_count(machine.folder.path())?;

    let mut acknowledged = fixture.revision;
    let mut is_complete = false;
    if let State::Serves(keys) = state {
        promises::has_every_write(&keys, acknowledged)?;
        is_complete = send_requests(&mut member, &mut acknowledged)?;

        if let Ok(keys) = member.client.read() {
            promises::has_every_write(&keys, acknowledged)?;
        }
    }
    member.stop()?;

    Ok(Life {
        acknowledged,
        startup_operations_count,
        has_run_consensus: member.has_run_consensus(),
        has_met_failure: member.log().contains(INJECTED),
        is_complete,
    })
}

/// Returns `false` after the first request that fails.
fn send_requests(member: &mut Process, acknowledged: &mut i64) -> Result<bool> {
    let client = member.client;
    let first = *acknowledged + 1;
    let mut write = |padding_bytes| {
        let is_written = succeeds(client.write(*acknowledged + 1, padding_bytes))?;
        *acknowledged += i64::from(is_written);
        anyhow::Ok(is_written)
    };

    for _ in 0..4 {
        if !write(PADDING_BYTES)? {
            return Ok(false);
        }
    }

    let saved = poll(|| {
        let is_over = member.status()?.is_some() || member.log().contains(INJECTED);
        Ok((is_over || member.snapshots_count() > 0).then_some(()))
    })?;
    saved.context("the member saves no snapshot")?;

    Ok(succeeds(client.compact(first + 1))? && write(0)?)
}

fn succeeds(response: Result<(), Status>) -> Result<bool> {
    let code = response.err().map(|status| status.code());
    ensure!(code != Some(Code::DeadlineExceeded), "a request hangs");
    Ok(code.is_none())
}

fn operations_count(folder: &Path) -> Result<u64> {
    let counter = fs::read(folder.join(COUNTER))?;
    Ok(u64::from_ne_bytes(*counter.first_chunk().context("the counter is short")?))
}

impl Failure {
    /// Resets the counter in `folder`, and returns the variables for a process that fails below
    /// `root`.
    fn arm(self, folder: &Path, root: &Path) -> Result<[(&'static str, String); 5]> {
        fs::write(folder.join(COUNTER), 0_u64.to_ne_bytes())?;
        let last = if self.is_permanent { u64::MAX } else { self.number };

        Ok([
            ("LD_PRELOAD", IO_ERRORS.path()?.display().to_string()),
            ("EIO_COUNTER", folder.join(COUNTER).display().to_string()),
            ("EIO_BELOW", format!("{}/", root.display())),
            ("EIO_FIRST", self.number.to_string()),
            ("EIO_LAST", last.to_string()),
        ])
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let duration = if self.is_permanent { "permanently" } else { "once" };
        write!(formatter, "{}:{duration}", self.number)
    }
}

#[test]
fn only_a_new_snapshot_may_replace_the_oldest() {
    let image = |names: &[&str]| names.iter().fold(Image::default(), |it, name| it.with(name, ""));
    let before = image(&["1.snap", "2.snap"]);
    let is_kept = |left| promises::keeps_in_place(&needed_snapshots(&before, &left), &left).is_ok();

    assert!(is_kept(image(&["2.snap", "3.snap"])));
    assert!(!is_kept(image(&["2.snap", "3.tmp"])));
    assert!(!is_kept(image(&["1.snap", "3.snap"])));
}

#[test]
fn the_library_fails_one_operation_or_all_later_ones() -> Result<()> {
    IO_ERRORS.build()?;

    for (is_permanent, expected) in [(false, [true, false, true]), (true, [true, false, false])] {
        let folder = tempfile::tempdir()?;
        let root = folder.path().canonicalize()?;
        let variables = Failure { number: 2, is_permanent }.arm(&root, &root)?;
        let paths = ["a", "b", "c"].map(|name| root.join(name));

        std::process::Command::new("mkdir").args(&paths).envs(variables).output()?;
        assert_eq!(paths.map(|path| path.exists()), expected);
    }
    Ok(())
}
