//! Kills an import, and a member that adopts or takes over the data of etcd, at every step, and runs the same command again.
//!
//! ```text
//! empty folder ─▶ command, killed before step 1, 2, … n ─▶ the same command ─▶ the data of etcd
//! ```
//!
//! `kill_at.c` says what a step is.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat::process::{End, Server};
use e2e::binaries;
use e2e::kill_at::build_library;
use e2e::shell;
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::{PATIENCE, Running, Setup};

use crate::migration::killed::LATE_COMMITS;
use crate::migration::{Tools, data_dir};

/// More steps than a start needs.
const STEPS_MAX: usize = 500;
/// Fewer than an import has: otherwise the library has no effect.
const STEPS_MIN: usize = 15;
/// After the adoption comes an ordinary first start with more than a hundred steps. To try all of them takes too long.
const START_STRIDE: usize = 16;

const FENCE: &str = "member/wal/ffffffffffffffff-ffffffffffffffff.wal";

#[test]
fn an_import_that_is_killed_at_any_step_can_be_repeated() {
    at_every_step(|trial, step| {
        let import = || {
            let mut command = Command::new(&trial.tools.binaries.subject);
            command.args(["import", "--from-data-dir"]).arg(&trial.source);
            command.arg("--data-dir").arg(&trial.data_dir);
            command
        };
        let first = run(trial.kill_at(step, &mut import()), b"").expect("it can be run");
        if first.code.is_some() {
            assert_eq!(first.code, Some(0), "{}", String::from_utf8_lossy(&first.stderr));
            return None;
        }
        let was_whole = trial.data_dir.join(testkit::files::MANIFEST).exists();
        let second = run(&mut import(), b"").expect("it can be run");
        let errors = String::from_utf8_lossy(&second.stderr);
        assert_eq!(second.code == Some(0), !was_whole, "step {step}: {errors}");
        // Nobody is told to remove a directory with which a member may have run.
        assert!(!errors.contains("interrupted"), "step {step}: {errors}");
        trial.check(step, &mut trial.member());
        Some(step + 1)
    });
}

#[test]
fn an_adoption_that_is_killed_at_any_step_continues() {
    at_every_step(|trial, step| {
        let adopt = || {
            let mut command = trial.member();
            command.arg("--adopt-etcd-data").arg(&trial.source);
            command.args(trial.tools.binaries.engines().last().expect("an engine"));
            command
        };
        let is_killed = Running::serve(trial.kill_at(step, &mut adopt()), PATIENCE).is_err();
        let is_adopted = trial.source.join(FENCE).join("README").exists();
        trial.check(step, &mut adopt());
        fs::remove_dir_all(trial.source.join(FENCE)).expect("etcd cannot start again");
        is_killed.then_some(step + if is_adopted { START_STRIDE } else { 1 })
    });
}

#[test]
fn a_takeover_that_is_killed_at_any_step_continues_and_keeps_etcd_from_starting() {
    at_every_step(|trial, step| {
        let (source, copy) = (trial.source.display(), trial.data_dir.display());
        shell(trial.tools.folder, &format!("cp -r {source} {copy}"));
        let is_killed = Running::serve(trial.kill_at(step, &mut trial.member()), PATIENCE).is_err();
        let has = |path: &str| trial.data_dir.join(path).exists();
        let is_complete = has(testkit::files::MANIFEST) && !has(FENCE);
        if has("member/snap/converted") || has(testkit::files::MANIFEST) {
            let mut etcd = trial.setup(&trial.tools.binaries.etcd).build();
            assert!(etcd.try_serve().is_err(), "step {step}: etcd starts");
        }
        trial.check(step, &mut trial.member());
        let kept = |root: &Path, file: &str| fs::read(root.join(file)).expect("etcd's file").len();
        let original = kept(&trial.data_dir, "member/etcd-original/snap/db");
        assert_eq!(original, kept(&trial.source, "member/snap/db"), "step {step}");
        (is_killed && !is_complete).then_some(step + 1)
    });
}

/// The directory of an etcd that was killed, and the place of its copy.
struct Trial<'a> {
    tools: Tools<'a>,
    source: PathBuf,
    data_dir: PathBuf,
    library: PathBuf,
    ports: PortBlock,
    /// Of etcd's keys.
    hash: String,
}

/// `kill` returns the next step, or `None` if the command has ended before this one.
fn at_every_step(kill: impl Fn(&Trial<'_>, usize) -> Option<usize>) {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let flags = LATE_COMMITS.map(str::to_owned);
    let mut etcd = Server::start(&binaries.etcd, &flags).expect("it starts");
    for line in ["put a 1", "put a 2", "compaction 3 --physical", "put b 1", "del a"] {
        let output = tools.etcdctl(&etcd, line);
        assert!(!output.starts_with("failed"), "{line}: {output}");
    }
    let hash = tools.hash_at(etcd.address);
    etcd.stop(End::Killed).expect("it is killed");
    let trial = Trial {
        tools,
        source: data_dir(&etcd),
        data_dir: folder.path().join("data"),
        library: build_library(folder.path()),
        ports: PortBlock::reserve(),
        hash,
    };
    // Without the zeros at the end of etcd's log, each of the many runs has less to copy and read.
    shell(&trial.source, "truncate -s 64K member/wal/*");
    let before = checksums(&trial.source);
    let mut step = 1;
    while let Some(next) = kill(&trial, step) {
        fs::remove_dir_all(&trial.data_dir).expect("the copy exists");
        assert!(next < STEPS_MAX, "it never gets to its end");
        step = next;
    }
    assert!(step > STEPS_MIN, "it has ended before step {step}");
    assert_eq!(checksums(&trial.source), before, "the directory of etcd was changed");
}

impl Trial<'_> {
    fn kill_at<'a>(&self, step: usize, command: &'a mut Command) -> &'a mut Command {
        command.env("LD_PRELOAD", &self.library).env("KILL_AT", step.to_string())
    }

    fn setup(&self, program: &Path) -> Setup {
        let setup = Setup::of(program).folder(self.tools.folder).constant_ids();
        setup.data_dir(&self.data_dir).ports(self.ports.port(0), self.ports.port(1))
    }

    fn member(&self) -> Command {
        // Each of the many startups fills four segments with zeros.
        let setup = self.setup(&self.tools.binaries.subject).flags(["--log-segment-bytes=1048576"]);
        setup.build().command()
    }

    /// Starts a member, which must have the data of etcd.
    fn check(&self, step: usize, member: &mut Command) {
        let started = Running::serve(member, PATIENCE);
        let _running = started.unwrap_or_else(|error| panic!("step {step}: {error}"));
        assert_eq!(self.tools.hash_at(self.ports.address(0)), self.hash, "step {step}");
    }
}

/// Of all files in and below a folder.
fn checksums(folder: &Path) -> BTreeMap<PathBuf, u32> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(checksums(&path));
        } else {
            let mut checksum = flate2::Crc::new();
            checksum.update(&fs::read(&path).expect("a file"));
            all.insert(path, checksum.sum());
        }
    }
    all
}
