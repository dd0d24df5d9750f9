//! The runs for one fault of a file: `check`, `repair`, and the startups.
//!
//! | run | who else runs | if the member does not serve |
//! |---|---|---|
//! | `alone` | | The file is put back. |
//! | `converting` | | It has asked for the other engine. The file is put back. |
//! | `up` | both others, which serve first | They must heal it. |
//! | `behind` | the member that lacks the last writes | The third starts, and they must heal it. |
//! | `down` | the member that has every write | The file is put back, and the two must serve. |
//!
//! The file is also put back if a person must act.

use std::collections::btree_map::{BTreeMap, Entry};

use anyhow::{Context as _, Result};
use testkit::READY;

use crate::fault::{Fault, Kind};
use crate::fixture::{BEHIND, COMPLETE, Fixture};
use crate::history::{EMPTY_REVISION, Keys};
use crate::image::Image;
use crate::paths::{
    DIRECTORY, LOG_COPY, MANIFEST, ROCKSDB, SNAPSHOTS, file_name, is_snapshot, is_table,
};
use crate::process::{Process, State};
use crate::promises::{self, Expected, exceptions};
use crate::report::{Findings, Report};
use crate::settings::{ENGINES, Scenario};
use crate::{offline, rebuild};

/// The message of a member that has replaced its state with the leader's.
const REPLACED: &str = "installed the snapshot of another member";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Others {
    Alone,
    Converting,
    Up,
    Behind,
    Down,
}

pub(crate) fn run_all(fixture: &Fixture, fault: &Fault, report: &Report<'_>) {
    let machine = fixture.subject();
    let damaged = &fault.apply(&fixture.versions);
    let expected = expect(fixture, fault, damaged);
    let mut check_passes = false;

    // The startups need the verdict of `check`, so this run is made whenever one of them is.
    report.run(fixture, &format!("{fault}:offline"), damaged, |findings| {
        machine.set_bad_blocks(fault.kind == Kind::BadBlock)?;
        machine.install(damaged)?;
        check_passes = offline::check(machine)?;

        let unchanged = promises::changes_nothing(damaged, &machine.image()?);
        if unchanged.is_err() {
            machine.install(damaged)?;
        }
        findings.note(unchanged.context("check changes files"));

        offline::repair(machine, damaged, expected)
    });

    let all_others: &[Others] = match fixture.settings.scenario {
        Scenario::Three => &[Others::Up, Others::Behind, Others::Down],
        Scenario::Single if fault.kind == Kind::Deleted && ENGINES.len() > 1 => {
            &[Others::Alone, Others::Converting]
        }
        Scenario::Single | Scenario::Eio => &[Others::Alone],
    };
    for &others in all_others {
        let name = format!("{fault}:{}", format!("{others:?}").to_lowercase());
        if !report.selection.includes(&format!("{}:{name}", fixture.settings)) {
            continue;
        }

        report.run(fixture, &name, damaged, |findings| {
            let sound = BTreeMap::new();
            Run { fixture, fault, damaged, expected, check_passes, others, sound, findings }.start()
        });
    }
}

fn expect(fixture: &Fixture, fault: &Fault, damaged: &Image) -> Expected {
    let sound = &fixture.versions.current;
    let acknowledged = fixture.revision;
    let rebuilt = |image| rebuild::revision_min(sound, acknowledged, &fixture.saved_states, image);

    let without_copy = damaged.filter(|path| !path.starts_with(LOG_COPY));
    let is_excepted = exceptions::is_wholly_lost_or_older(&fixture.versions, damaged)
        || exceptions::is_torn_end(fixture.settings.past, fault.kind, sound, damaged);

    // The manifest has the only copy of the key that encrypts the files.
    let lacks_key =
        fixture.settings.layout.is_encrypted && sound.bytes(MANIFEST) != damaged.bytes(MANIFEST);

    Expected {
        acknowledged,
        silent_min: if is_excepted { rebuilt(&without_copy) } else { acknowledged },
        rebuilt_min: if lacks_key { EMPTY_REVISION } else { rebuilt(damaged) },
        is_unreadable: fault.kind == Kind::Unreadable,
    }
}

struct Run<'a> {
    fixture: &'a Fixture,
    fault: &'a Fault,
    damaged: &'a Image,
    expected: Expected,
    check_passes: bool,
    others: Others,
    /// The sound members that run, by their indexes.
    sound: BTreeMap<usize, Process>,
    findings: &'a mut Findings,
}

impl Run<'_> {
    fn start(mut self) -> Result<&'static str> {
        match self.others {
            Others::Alone | Others::Converting => {}
            Others::Up => self.serve_with_both()?,
            Others::Behind => self.start_sound(BEHIND)?,
            Others::Down => self.start_sound(COMPLETE)?,
        }
        self.sound.values().try_for_each(Process::listen)?;

        self.fixture.subject().install(self.damaged)?;
        let mut subject = self.start_subject()?;
        if self.others == Others::Up && !self.needs_person() {
            return self.heal(subject).map(|()| "serves beside two sound members");
        }

        match subject.settle()? {
            State::Serves(keys) => self.judge_served(&keys),
            State::Waits(reason) => self.judge_unserved(subject, Some(&reason)),
            State::Ended => self.judge_unserved(subject, None),
        }
    }

    fn start_subject(&self) -> Result<Process> {
        let own = self.fixture.settings.engine;
        let other = ENGINES.iter().find(|it| **it != own && self.others == Others::Converting);

        // The last flag counts.
        let flag = other.map(|engine| format!("--engine={engine}"));
        self.fixture.subject().start_with(|command| command.args(flag))
    }

    fn judge_served(&mut self, keys: &Keys) -> Result<&'static str> {
        // The member that is behind knows the last run of the subject, but not its last writes.
        let is_exposed = match self.others {
            Others::Alone | Others::Converting => false,
            Others::Behind => {
                self.fault.kind == Kind::Old || self.expected.silent_min == EMPTY_REVISION
            }
            Others::Up | Others::Down => true,
        };
        let Expected { acknowledged, silent_min, .. } = self.expected;
        promises::has_every_write(keys, if is_exposed { acknowledged } else { silent_min })?;

        if self.others == Others::Up {
            self.serve_with_both()?;
        }
        Ok(if keys.revision < acknowledged { "serves less, by an exception" } else { "serves" })
    }

    /// `reason` is `None` if the member has ended.
    fn judge_unserved(
        &mut self,
        mut subject: Process,
        reason: Option<&str>,
    ) -> Result<&'static str> {
        let machine = self.fixture.subject();
        let left = match subject.status()? {
            Some(_) => machine.image()?,
            None => subject.while_paused(|| machine.image())?,
        };
        self.findings.note(self.judge_files(&subject, &left));
        self.findings.note(promises::check_agrees(self.check_passes, self.can_read(reason)));

        // A member that does not serve may still have voted for one that lacks writes.
        for member in self.sound.values().filter(|member| member.log().contains(READY)) {
            if let Ok(keys) = member.client.read() {
                self.findings.note(promises::has_every_write(&keys, self.expected.silent_min));
            }
        }

        let is_outdated = self.others == Others::Down && is_outdated(&subject, &left);
        if is_outdated || matches!(self.others, Others::Up | Others::Behind) {
            self.serve_with_both()?;
            if !self.needs_person() {
                return self.heal(subject).map(|()| "waits, and two sound members heal it");
            }
        }

        // A file of the old state does not belong into the leader's.
        subject.kill();
        if self.fault.is_of_permissions() || !subject.log().contains(REPLACED) {
            machine.install(&self.fault.put_back(&self.fixture.versions, machine.image()?))?;
        }

        let keys = self.start_subject()?.serve().context("putting the file back does not heal")?;
        promises::has_every_write(&keys, self.expected.acknowledged)?;

        Ok(if reason.is_some() {
            "waits until the file is back"
        } else {
            "refuses until the file is back"
        })
    }

    fn judge_files(&self, subject: &Process, left: &Image) -> Result<()> {
        // Two sound members may have admitted it already.
        let has_set_aside = left.paths().any(|path| file_name(path).starts_with("set-aside"));
        if self.others == Others::Up && has_set_aside {
            return Ok(());
        }
        if !subject.has_run_consensus() {
            return promises::changes_only_marks(self.damaged, left);
        }

        let log = subject.log();
        let is_in_state = [SNAPSHOTS, ROCKSDB].iter().any(|it| self.fault.path.starts_with(it));
        if !is_in_state || self.fault.is_of_permissions() || log.contains(REPLACED) {
            return Ok(());
        }

        // An engine that has served may have rewritten its sound files.
        let has_served = log.contains(READY);
        let state = self.damaged.filter(|path| {
            (is_snapshot(path) || is_table(path)) && (!has_served || path == self.fault.path)
        });
        promises::keeps_in_place(&state, left)
    }

    /// Whether a member that does not serve has another reason than data that it cannot read.
    fn can_read(&self, reason: Option<&str>) -> bool {
        let names_damage = |text: &str| text.contains("damaged") || text.contains("a read fails");

        self.fault.kind == Kind::Unwritable
            || (!self.sound.is_empty() && !reason.is_none_or(names_damage))
    }

    fn needs_person(&self) -> bool {
        exceptions::needs_person(self.fault, &self.fixture.versions.current, self.damaged)
    }

    fn heal(&mut self, mut subject: Process) -> Result<()> {
        let keys = subject.serve().context("two sound members do not heal the third")?;
        promises::has_every_write(&keys, self.expected.acknowledged)?;
        self.serve_with_both()
    }

    fn serve_with_both(&mut self) -> Result<()> {
        self.start_sound(COMPLETE)?;
        self.start_sound(BEHIND)?;

        for member in self.sound.values_mut() {
            let keys = member.serve().context("two sound members do not serve")?;
            promises::has_every_write(&keys, self.expected.acknowledged)?;
        }
        Ok(())
    }

    fn start_sound(&mut self, index: usize) -> Result<()> {
        if let Entry::Vacant(entry) = self.sound.entry(index) {
            entry.insert(self.fixture.start_sound(index)?);
        }
        Ok(())
    }
}

/// A member replaces the mark with a fence, and then only its log tells.
fn is_outdated(subject: &Process, files: &Image) -> bool {
    let marks = files.bytes(DIRECTORY).map(|bytes| String::from_utf8_lossy(bytes));
    marks.is_some_and(|marks| marks.contains("OUTDATED")) || subject.log().contains("older copy")
}
