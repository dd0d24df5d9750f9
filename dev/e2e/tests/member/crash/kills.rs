//! Kills a member repeatedly while clients write, and checks that no acknowledged write is lost.
//!
//! `METASTORE_CRASH_SEED` repeats a run, apart from the timing of the machine. `METASTORE_CRASH_CYCLES`
//! changes its length.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use state::testing::search_scale;
use testkit::PATIENCE;
use testkit::files::{HOME, LOG, SNAPSHOTS};
use testkit::{Member, block_on};

use crate::crash::encryption::ENCRYPTION;
use crate::crash::load::{self, Plan};
use crate::crash::member::{Client, member_on};
use crate::crash::steps::put;
use crate::crash::verify::{Checked, Checker, Compaction};

const SEED: u64 = 0x5eed_c4a5;
/// Each cycle kills the member at least twice.
const SHORT_CYCLES: u64 = 10;
/// A run of this length has a hundred kills, and meets snapshots, cuts of the log and recycled segments.
const COVERING_CYCLES: u64 = 52;

/// An engine and how the tests observe that it saves its state.
#[derive(Clone, Copy)]
pub(crate) struct Engine {
    pub(crate) flags: &'static [&'static str],
    /// The folder of the files that contain its state, below the data directory.
    folder: &'static str,
    /// The extension of these files.
    extension: &'static str,
    /// The number of such files that a run must write.
    files_min: usize,
}

pub(crate) const MEMORY: Engine =
    Engine { flags: &[], folder: SNAPSHOTS, extension: ".snap", files_min: 6 };

/// With small buffers, so that flushes and compactions happen between the kills.
#[cfg(feature = "rocksdb")]
pub(crate) const ROCKSDB: Engine = Engine {
    flags: &[
        "--engine=rocksdb",
        "--rocksdb-write-buffer-bytes=1048576",
        "--rocksdb-cache-bytes=8388608",
        // The values of the tests would be compressed to almost nothing.
        "--rocksdb-compression=none",
    ],
    folder: testkit::files::ROCKSDB,
    extension: ".sst",
    files_min: 50,
};

/// With small files, so that snapshots, cuts of the log and recycled segments happen between the kills.
pub(crate) const SMALL: [&str; 4] =
    ["--log-segment-bytes", "1048576", "--snapshot-log-bytes", "1048576"];
const LARGE: [&str; 2] = ["--log-segment-bytes", "3145728"];

#[test]
fn repeated_kills_lose_no_acknowledged_write() {
    kill_repeatedly(MEMORY, cycles());
}

#[test]
fn kills_lose_no_acknowledged_write_of_an_encrypted_member() {
    kill_repeatedly(Engine { flags: &[ENCRYPTION], ..MEMORY }, cycles() / 2);
}

#[cfg(feature = "rocksdb")]
#[test]
fn repeated_kills_lose_no_acknowledged_write_with_rocksdb() {
    kill_repeatedly(ROCKSDB, cycles());
}

fn cycles() -> u64 {
    SHORT_CYCLES * u64::from(search_scale())
}

fn kill_repeatedly(engine: Engine, cycles: u64) {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let mut run = Run::new(&folder.path().join("data"), engine, cycles);
    run.print(&format!("seed {:#x}, {} cycles", run.seed, run.cycles));
    for cycle in 0..run.cycles {
        run.cycle(cycle);
    }
    run.check_coverage();
}

#[test]
fn a_member_that_was_killed_during_its_first_start_can_be_started() {
    kill_during_first_start(MEMORY);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_member_with_rocksdb_that_was_killed_during_its_first_start_can_be_started() {
    kill_during_first_start(ROCKSDB);
}

fn kill_during_first_start(engine: Engine) {
    for changes in 1..=10 {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let flags = [engine.flags, &SMALL[..]].concat();
        let mut member = member_on(&folder.path().join("data"), &flags);
        kill_after_changes(&mut member, changes);
        member.serve();
        let mut checker = Checker::default();
        block_on(async {
            let mut client = Client::of(&member).await;
            put(&mut client, &mut checker.oracle, "k", 0, 10).await.expect("put");
            checker.check(&mut client, None).await.expect("no data is lost");
        });
    }
}

struct Run {
    engine: Engine,
    seed: u64,
    cycles: u64,
    rng: fastrand::Rng,
    member: Member,
    checker: Checker,
    kills: u64,
    /// The files of the engine's state.
    saves: BTreeSet<String>,
    first_segments: BTreeSet<String>,
    recycled: usize,
    total: Checked,
    hashes_compared: u64,
}

impl Run {
    fn new(data_dir: &Path, engine: Engine, cycles: u64) -> Run {
        let seed = variable("METASTORE_CRASH_SEED").unwrap_or(SEED);
        Run {
            engine,
            seed,
            cycles: variable("METASTORE_CRASH_CYCLES").unwrap_or(cycles),
            rng: fastrand::Rng::with_seed(seed),
            member: member_on(data_dir, &[]),
            checker: Checker::default(),
            kills: 0,
            saves: BTreeSet::new(),
            first_segments: BTreeSet::new(),
            recycled: 0,
            total: Checked::default(),
            hashes_compared: 0,
        }
    }

    /// Prints a line that a failed test shows.
    fn print(&self, line: &str) {
        let _ = writeln!(std::io::stdout(), "{line}");
    }

    /// Start, write, kill, start, check.
    fn cycle(&mut self, cycle: u64) {
        let is_small = self.rng.bool();
        let sizes = if is_small { &SMALL[..] } else { &LARGE };
        self.member.set_flags(&[self.engine.flags, sizes].concat());
        if self.rng.u8(..4) == 0 {
            self.kill_while_it_starts();
        }
        self.member.serve();
        let plan = self.plan(cycle, is_small);
        let observations = block_on(load::run(&mut self.member, &plan));
        self.kills += 1;
        let written = observations.acknowledged.len();
        let acknowledged = observations.compacted.is_some();
        let compaction = plan.compact_at.map(|revision| Compaction { revision, acknowledged });
        self.count_files();
        self.checker.add(observations).unwrap_or_else(|violation| self.fail(cycle, &violation));

        self.member.serve();
        let checked = self.check(cycle, compaction);
        let Checked { revision, revisions_replayed, writes_read, leases, .. } = checked;
        self.print(&format!(
            "cycle {cycle}: {written} acknowledged, now at {revision}; {revisions_replayed} \
             revisions replayed, {writes_read} writes read back, {leases} leases"
        ));
        if self.rng.u8(..8) == 0 {
            // After a clean stop the hashes of HashKV must be equal as well.
            self.member.stop();
            self.member.serve();
            let again = self.check(cycle, None);
            assert!(again.hash_compared, "there was no compaction in between");
        }
        self.member.kill();
        self.kills += 1;
    }

    fn check(&mut self, cycle: u64, compaction: Option<Compaction>) -> Checked {
        let Run { member, checker, .. } = self;
        let checked = block_on(async {
            let mut client = Client::of(member).await;
            checker.check(&mut client, compaction).await
        });
        let checked = checked.unwrap_or_else(|violation| self.fail(cycle, &violation));
        self.total.writes_read += checked.writes_read;
        self.total.revision = checked.revision;
        self.hashes_compared += u64::from(checked.hash_compared);
        checked
    }

    fn fail(&self, cycle: u64, violation: &dyn std::error::Error) -> ! {
        let (seed, log) = (self.seed, self.member.log());
        panic!("seed {seed:#x}, cycle {cycle}: {violation}\nthe log of the member:\n{log}")
    }

    fn plan(&mut self, cycle: u64, is_small: bool) -> Plan {
        let oracle = &self.checker.oracle;
        let (oldest, newest) = (self.checker.compacted + 1, oracle.revision());
        // Little history means small and therefore frequent snapshots. The last revision is not compacted,
        // so that its hash can be compared.
        let (tenths, from) = if is_small { (9, newest - 20) } else { (1, oldest.midpoint(newest)) };
        let compact = newest > oldest && self.rng.u8(..10) < tenths;
        let compact_at = compact.then(|| self.rng.i64(from.max(oldest)..newest));
        let kill_in =
            (is_small && self.rng.bool()).then(|| self.member.data_dir().join(self.engine.folder));
        Plan {
            cycle,
            seed: self.rng.u64(..),
            answers: self.rng.u64(if is_small { 100..900 } else { 1..400 }),
            kill_in,
            value_bytes: if is_small { 100..8000 } else { 0..200 },
            compact_at,
            keyspace: Arc::clone(oracle.keyspace()),
            revision: newest,
            leases: self.checker.leases.long_lived(),
        }
    }

    fn kill_while_it_starts(&mut self) {
        kill_after_changes(&mut self.member, self.rng.u8(1..6));
        self.kills += 1;
    }

    /// Counts files that show what happened between the kills.
    fn count_files(&mut self) {
        let of = |folder: &str, kind: &str| {
            let mut found = names(&self.member.data_dir().join(folder));
            found.retain(|name| name.ends_with(kind));
            found
        };
        let (snapshots, segments, spares) =
            (of(SNAPSHOTS, ".snap"), of(LOG, ".wal"), of(LOG, ".spare"));
        assert!(snapshots.len() <= 3, "old snapshots are removed: {snapshots:?}");
        self.saves.extend(of(self.engine.folder, self.engine.extension));
        self.first_segments.extend(segments.first().cloned());
        // A new spare segment contains zeros, a recycled one its old bytes.
        let log = self.member.data_dir().join(LOG);
        let used = spares.iter().filter(|name| first_byte(&log.join(name)) != Some(0));
        self.recycled += used.count();
    }

    /// Fails if the run had too few snapshots, cuts of the log and the like.
    fn check_coverage(&self) {
        let (saves, cuts) = (self.saves.len(), self.first_segments.len());
        let Checked { writes_read, revision, .. } = self.total;
        self.print(&format!(
            "{} kills, {revision} revisions, {writes_read} writes read back, {saves} files of the engine's \
             state, {cuts} first log segments, {} segments recycled, {} hashes compared",
            self.kills, self.recycled, self.hashes_compared
        ));
        if self.cycles >= COVERING_CYCLES {
            assert!(self.kills >= 100, "{} kills", self.kills);
            let min = self.engine.files_min;
            assert!(saves >= min, "{saves} files of the engine's state");
            assert!(cuts >= 15, "{cuts} different first log segments");
            assert!(self.recycled >= 5, "{} segments were recycled", self.recycled);
            assert!(self.hashes_compared >= 10, "{} hashes", self.hashes_compared);
        }
    }
}

/// Starts a member and kills it after this number of changes in its data directory, or when it is ready.
fn kill_after_changes(member: &mut Member, changes: u8) {
    let folders = [HOME, LOG, SNAPSHOTS, testkit::files::ROCKSDB]
        .map(|folder| member.data_dir().join(folder));
    let all = || folders.each_ref().map(|folder| names(folder));
    let (mut seen, mut last) = (0, all());
    member.spawn();
    let deadline = Instant::now() + PATIENCE;
    while seen < changes && member.process().count_lines(testkit::READY) == 0 {
        assert!(Instant::now() < deadline, "it is not ready:\n{}", member.log());
        std::thread::yield_now();
        let now = all();
        seen += u8::from(now != last);
        last = now;
    }
    member.kill();
}

/// The sorted names in a folder; none if it does not exist.
fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort_unstable();
    names
}

fn first_byte(path: &Path) -> Option<u8> {
    let mut byte = [0];
    std::fs::File::open(path).ok()?.read_exact(&mut byte).ok()?;
    Some(byte[0])
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let parsed = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    Some(parsed.unwrap_or_else(|error| panic!("{name}={text}: {error}")))
}
