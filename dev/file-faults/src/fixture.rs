//! Used members, whose files every run copies.
//!
//! ```text
//! first run    snapshot ─▶ copy `old` ─▶ writes ─▶ kill
//! second run   snapshot ─▶ new log file ─▶ copy `recent` ─▶ BEHIND stops ─▶ writes ─▶ stop or kill
//! ```

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use testkit::ports::PortBlock;

use crate::client::PADDING_BYTES;
use crate::fault::Versions;
use crate::history::EMPTY_REVISION;
use crate::image::Image;
use crate::machine::{Machine, Ports};
use crate::offline;
use crate::paths::{DIRECTORY, file_name, is_segment, is_snapshot};
use crate::process::{Process, poll};
use crate::rebuild::SavedState;
use crate::segment;
use crate::settings::{Past, Scenario, Settings};

/// The index of the member whose files get the faults.
pub(crate) const SUBJECT: usize = 0;
/// The index of the sound member that has every write.
pub(crate) const COMPLETE: usize = 1;
/// The index of the sound member that lacks the last writes.
pub(crate) const BEHIND: usize = 2;

/// Each write must be in the log exactly once, so a preparation starts over if an election fails
/// one. So it does if its ports are unusable.
const ATTEMPTS_MAX: usize = 4;

pub(crate) struct Fixture {
    pub(crate) settings: Settings,
    pub(crate) machines: Vec<Machine>,
    /// The files of [`SUBJECT`].
    pub(crate) versions: Versions,
    /// The last files of each machine.
    images: Vec<Image>,
    pub(crate) saved_states: Vec<SavedState>,
    /// The newest acknowledged revision.
    pub(crate) revision: i64,
    _ports: PortBlock,
}

impl Fixture {
    pub(crate) fn prepare(server: &Path, settings: Settings) -> Result<Fixture> {
        let attempt = || Fixture::try_prepare(server, settings);
        (1..ATTEMPTS_MAX).find_map(|_| attempt().ok()).map_or_else(attempt, Ok)
    }

    pub(crate) fn subject(&self) -> &Machine {
        &self.machines[SUBJECT]
    }

    /// Starts a member on a new copy of its files.
    pub(crate) fn start_sound(&self, index: usize) -> Result<Process> {
        self.machines[index].install(&self.images[index])?;
        self.machines[index].start()
    }

    fn try_prepare(server: &Path, settings: Settings) -> Result<Fixture> {
        let count = if settings.scenario == Scenario::Three { 3 } else { 1 };
        let block = PortBlock::of(2 * count);
        let ports = |index| Ports { client: block.port(index), peer: block.port(count + index) };
        let cluster: Vec<_> = (0..count).map(ports).collect();
        let machines = (0..cluster.len()).map(|at| Machine::new(server, settings, &cluster, at));

        let mut fixture = Fixture {
            settings,
            machines: machines.collect::<Result<_>>()?,
            versions: Versions::default(),
            images: Vec::new(),
            saved_states: Vec::new(),
            revision: EMPTY_REVISION,
            _ports: block,
        };
        if settings.past == Past::New {
            fixture.versions.current = fixture.subject().image()?;
            return Ok(fixture);
        }

        fixture.run_first().context("the first run")?;
        fixture.run_second().context("the second run")?;
        fixture.images = fixture.machines.iter().map(Machine::image).collect::<Result<_>>()?;
        fixture.versions.current = fixture.images[SUBJECT].clone();
        fixture.find_saved_states()?;
        Ok(fixture)
    }

    fn run_first(&mut self) -> Result<()> {
        let mut members = self.start_all()?;
        self.write(&members, 2, 0)?;
        self.save_snapshot(&members)?;

        // The others learn how long the log is at the next startup, and so can expose this copy.
        self.versions.old = members[SUBJECT].while_paused(|| self.subject().image())?;
        self.write(&members, 2, 0)?;

        // After a stop, RocksDB would have three more files to enumerate.
        members.iter_mut().for_each(Process::kill);
        Ok(())
    }

    fn run_second(&mut self) -> Result<()> {
        let mut members = self.start_all()?;
        members[SUBJECT].client.compact(self.revision)?;
        self.save_snapshot(&members)?;

        // The last of these writes begins a log file, which the saved state knows nothing of.
        self.write(&members, 3, PADDING_BYTES)?;
        self.write(&members, 3, 0)?;

        let is_first = |path: &Path| is_segment(path) && file_name(path).ends_with("001.wal");
        let recent = poll(|| {
            let image = members[SUBJECT].while_paused(|| self.subject().image())?;
            Ok(Some(image).filter(|image| !image.paths().any(is_first)))
        })?;
        self.versions.recent = recent.context("the log keeps its first file")?;

        if let Some(behind) = members.get_mut(BEHIND) {
            behind.stop()?;
            members.truncate(BEHIND);
            members[SUBJECT].serve()?;
        }
        self.write(&members, 4, 0)?;

        match self.settings.past {
            Past::Stopped => ensure!(members[SUBJECT].stop()?.success(), "the stop has failed"),
            Past::Rested => self.wait_for_rest(&members[SUBJECT])?,
            Past::New | Past::Killed => {}
        }
        Ok(())
    }

    /// Waits until `DIRECTORY` names the end of the last write. If it never does, the runs fail.
    fn wait_for_rest(&self, subject: &Process) -> Result<()> {
        let is_named = |image: &Image| {
            let log = image.bytes(image.paths().rfind(|path| is_segment(path))?)?;
            segment::names_last_write(image.bytes(DIRECTORY)?, log).then_some(())
        };

        poll(|| Ok(is_named(&subject.while_paused(|| self.subject().image())?))).map(drop)
    }

    /// All fixtures are prepared at once, so the timeout is longer than in the runs.
    fn start_all(&self) -> Result<Vec<Process>> {
        let start = |it: &Machine| it.start_with(|command| command.arg("--election-timeout=1500"));
        let mut members = self.machines.iter().map(start).collect::<Result<Vec<_>>>()?;

        for member in &mut members {
            member.serve().with_context(|| member.log())?;
        }
        Ok(members)
    }

    fn save_snapshot(&mut self, members: &[Process]) -> Result<()> {
        self.write(members, 4, PADDING_BYTES)?;

        let saved = poll(|| Ok(members.iter().all(|it| it.snapshots_count() > 0).then_some(())))?;
        saved.context("a member saves no snapshot")
    }

    /// The subject applies each write before the next, so each has a record of its own there.
    fn write(&mut self, members: &[Process], count: usize, padding_bytes: usize) -> Result<()> {
        for _ in 0..count {
            self.revision += 1;
            members[SUBJECT].client.write(self.revision, padding_bytes)?;
        }
        Ok(())
    }

    fn find_saved_states(&mut self) -> Result<()> {
        let Versions { current, recent, old } = &self.versions;
        let snapshots_count = current.paths().filter(|path| is_snapshot(path)).count();
        ensure!(self.settings.engine != "memory" || snapshots_count == 2, "a snapshot is missing");

        for image in [current, recent, old] {
            self.subject().install(image)?;
            let revision = offline::saved_revision(self.subject())?;
            self.saved_states.push(SavedState::newest_of(image, revision));
        }
        Ok(())
    }
}
