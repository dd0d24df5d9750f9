//! The CPU time of each thread of a member. A thread that has ended is missing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::time::sleep;

/// The threads that rewrite RocksDB's files. Flushes have others, and never end under load.
const REWRITING: &str = "rocksdb:low";
/// `core` and `core-standby` take turns, so they count as one thread.
const CORE: &str = "core";

/// By their directories in `/proc`.
pub(crate) struct Threads(BTreeMap<PathBuf, Thread>);

struct Thread {
    name: String,
    time: Duration,
}

impl Threads {
    pub(crate) fn read(process: u32) -> Result<Threads> {
        let tasks = fs::read_dir(format!("/proc/{process}/task")).context("list the threads")?;
        let read = |task: fs::DirEntry| Some((task.path(), Thread::read(&task.path())?));
        Ok(Threads(tasks.flatten().filter_map(read).collect()))
    }

    pub(crate) fn since(mut self, earlier: &Threads) -> Threads {
        for (path, thread) in &mut self.0 {
            let before = earlier.0.get(path).map_or(Duration::ZERO, |it| it.time);
            thread.time = thread.time.saturating_sub(before);
        }
        self
    }

    /// The sums for each name without its number.
    pub(crate) fn by_name(&self) -> BTreeMap<&str, Duration> {
        let mut sums: BTreeMap<&str, Duration> = BTreeMap::new();
        for Thread { name, time } in self.0.values() {
            let name = name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '-');
            *sums.entry(name).or_default() += *time;
        }
        sums
    }

    /// `None` for etcd, whose work moves freely between its threads.
    pub(crate) fn busiest(&self) -> Option<Duration> {
        let core = self.sum(CORE);
        (!core.is_zero()).then(|| self.0.values().map(|it| it.time).fold(core, Duration::max))
    }

    /// Of the threads whose names begin with `prefix`.
    pub(crate) fn sum(&self, prefix: &str) -> Duration {
        self.0.values().filter(|it| it.name.starts_with(prefix)).map(|it| it.time).sum()
    }
}

impl Thread {
    fn read(task: &Path) -> Option<Thread> {
        let name = fs::read_to_string(task.join("comm")).ok()?.trim().to_owned();
        let times = fs::read_to_string(task.join("schedstat")).ok()?;
        Some(Thread { name, time: Duration::from_nanos(times.split(' ').next()?.parse().ok()?) })
    }
}

/// Waits until no member has rewritten files for the time `idle`, or for `wait_max`. Returns the time until the last rewriting.
pub(crate) async fn wait_for_rewriting(
    processes: &[u32],
    idle: Duration,
    wait_max: Duration,
) -> Result<Duration> {
    let (begin, interval) = (Instant::now(), idle / 10);
    let (mut last_busy, mut before) = (begin, rewriting_time(processes)?);
    while last_busy.elapsed() < idle && begin.elapsed() < wait_max {
        sleep(interval).await;
        let now = rewriting_time(processes)?;
        if now > before + interval / 100 {
            last_busy = Instant::now();
        }
        before = now;
    }
    Ok(last_busy - begin)
}

fn rewriting_time(processes: &[u32]) -> Result<Duration> {
    processes.iter().map(|process| Threads::read(*process).map(|it| it.sum(REWRITING))).sum()
}

#[test]
fn the_core_threads_count_as_one_and_those_of_a_pool_do_not() {
    let threads = [("core", 3), ("core-standby", 2), ("client-0", 4), ("client-1", 4)];
    let threads = Threads(BTreeMap::from(threads.map(|(name, seconds)| {
        (PathBuf::from(name), Thread { name: name.to_owned(), time: Duration::from_secs(seconds) })
    })));
    assert_eq!(threads.busiest(), Some(Duration::from_secs(5)));
    assert_eq!(threads.by_name()["client"], Duration::from_secs(8));
}
