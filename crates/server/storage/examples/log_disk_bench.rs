//! Measures log writes on a disk, alone and while a large snapshot is written.
//!
//! ```text
//!   cargo run --release -p storage --example log_disk_bench -- [folder] [writes]
//! ```
//!
//! The folder must be on the disk that is measured; the default is the current folder. Run it
//! twice, on an idle machine.

#![allow(clippy::disallowed_methods, reason = "this program has threads of its own")]

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use replication::messages::{LogWrite, SegmentId};
use state::{LogIndex, Term};
use storage::log_disk::{LogDir, LogDisk, LogEvent, LogOptions};
use storage::snapshots::{SnapshotFiles, SnapshotName};

type Failure = Box<dyn std::error::Error>;

const SNAPSHOT_BYTES: usize = 512 << 20;

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let folder = arguments.next().unwrap_or_else(|| ".".to_owned());
    let writes: u64 = arguments.next().map_or(Ok(5_000), |text| text.parse())?;
    let mut out = std::io::stdout().lock();
    use std::io::Write as _;

    for segment_mib in [1, 16, 64] {
        let options = LogOptions { segment_bytes: segment_mib << 20, ..LogOptions::default() };
        let start_time = with_log(&folder, &options, |log| Ok(log.start_time))?;
        writeln!(out, "start of a new log, segments of {segment_mib} MiB: {start_time:.1?}")?;
    }
    for size in [512, 4 << 10, 64 << 10] {
        writeln!(out, "\nwrites of {size} bytes")?;
        for depth in [1, 2, 4] {
            let options = LogOptions { writers: depth, ..LogOptions::default() };
            let line = with_log(&folder, &options, |log| log.write_many(size, writes, depth))?;
            writeln!(out, "  {depth} in flight, {depth} writers    {line}")?;
        }
        let options = LogOptions::default();
        let line = with_log(&folder, &options, |log| log.write_many(size, writes, 16))?;
        writeln!(out, "  16 in flight, 2 writers   {line}")?;
        let options = LogOptions { durable: false, ..LogOptions::default() };
        let line = with_log(&folder, &options, |log| log.write_many(size, writes, 1))?;
        writeln!(out, "  1 in flight, without sync {line}")?;
    }
    writeln!(out, "\nwrites of 4096 bytes, 2 in flight, while a snapshot of 512 MiB is written")?;
    for sync_kib in [256, 1 << 10, 4 << 10, 16 << 10, 64 << 10, u64::MAX >> 10] {
        let (took, line) = write_during_snapshot(&folder, sync_kib << 10)?;
        writeln!(out, "  snapshot synced every {sync_kib} KiB: {line}; written in {took:.2?}")?;
    }
    Ok(())
}

/// A log in a folder of its own.
struct MeasuredLog {
    disk: LogDisk,
    events: Receiver<u64>,
    start_time: Duration,
    segment_bytes: u64,
    /// Without its bytes.
    next: LogWrite,
}

fn with_log<T>(
    folder: &str,
    options: &LogOptions,
    run: impl FnOnce(&mut MeasuredLog) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let folder = tempfile::tempdir_in(folder)?;
    let mut log = MeasuredLog::start(folder.path(), options)?;
    run(&mut log)
}

impl MeasuredLog {
    fn start(path: &Path, options: &LogOptions) -> Result<MeasuredLog, Failure> {
        let (sender, events) = channel();
        let begin = Instant::now();
        let disk = LogDir::new(path, options.clone()).start(move |event| {
            if let LogEvent::Persisted { number, .. } = event {
                // Sending fails when the measurement has ended.
                let _ = sender.send(number);
            }
        })?;
        let next = LogWrite { number: 1, segment: SegmentId(1), offset: 0, bytes: Bytes::new() };
        let segment_bytes = options.segment_bytes;
        Ok(MeasuredLog { disk, events, start_time: begin.elapsed(), segment_bytes, next })
    }

    fn write(&mut self, bytes: &Bytes) -> LogWrite {
        let mut write = self.next.clone();
        if write.offset + bytes.len() as u64 > self.segment_bytes {
            write.segment.0 += 1;
            write.offset = 0;
            // A member releases old segments as well, and they are recycled.
            self.disk.release(SegmentId(write.segment.0.saturating_sub(3)));
        }
        write.bytes = bytes.clone();
        self.next = write.clone();
        self.next.number += 1;
        self.next.offset += bytes.len() as u64;
        write
    }

    /// Keeps `depth` writes in flight, until this many are durable.
    fn write_many(&mut self, size: usize, writes: u64, depth: usize) -> Result<Summary, Failure> {
        self.write_while(size, depth, |done| done < writes)
    }

    fn write_while(
        &mut self,
        size: usize,
        depth: usize,
        continues: impl Fn(u64) -> bool,
    ) -> Result<Summary, Failure> {
        let bytes = Bytes::from(vec![0x5a; size]);
        let mut summary = Summary::begin();
        let mut begun = std::collections::VecDeque::new();
        let mut done = 0;
        while continues(done) {
            while begun.len() < depth {
                let write = self.write(&bytes);
                begun.push_back(Instant::now());
                self.disk.append(write)?;
            }
            self.events.recv()?;
            done += 1;
            summary.add(begun.pop_front().ok_or("an event without a write")?);
        }
        Ok(summary.end())
    }
}

/// Latencies and the rate of one run.
struct Summary {
    begin: Instant,
    wall: Duration,
    times: Vec<Duration>,
}

impl Summary {
    fn begin() -> Summary {
        Summary { begin: Instant::now(), wall: Duration::ZERO, times: Vec::new() }
    }

    fn add(&mut self, begin: Instant) {
        self.times.push(begin.elapsed());
    }

    fn end(mut self) -> Summary {
        self.wall = self.begin.elapsed();
        self.times.sort_unstable();
        self
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let at = |per_mille: usize| {
            let last = self.times.len().saturating_sub(1);
            self.times.get(last * per_mille / 1000).copied().unwrap_or_default()
        };
        let rate = self.times.len() as f64 / self.wall.as_secs_f64();
        let (p50, p99, max) = (at(500), at(990), at(1000));
        write!(f, "p50 {p50:9.1?}  p99 {p99:9.1?}  max {max:9.1?}  {rate:8.0}/s")
    }
}

/// Measures log writes while a large snapshot is written to the same file system.
fn write_during_snapshot(folder: &str, sync_bytes: u64) -> Result<(Duration, Summary), Failure> {
    let folder = tempfile::tempdir_in(folder)?;
    let snapshots = SnapshotFiles::open(folder.path())?.with_sync_bytes(sync_bytes);
    let log = folder.path().join("log");
    std::fs::create_dir(&log)?;
    let mut log = MeasuredLog::start(&log, &LogOptions::default())?;
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let begin = Instant::now();
            let chunk = Bytes::from(vec![0xa5; 256 << 10]);
            let mut left = SNAPSHOT_BYTES;
            let name = SnapshotName { index: LogIndex(1), term: Term(1) };
            let written = snapshots.write(name, || {
                let more = left > 0;
                left = left.saturating_sub(chunk.len());
                Ok::<_, std::io::Error>(more.then(|| chunk.clone()))
            });
            ended.store(true, Ordering::Release);
            written.map(|_| begin.elapsed())
        });
        let summary = log.write_while(4096, 2, |_| !ended.load(Ordering::Acquire));
        let took = writer.join().map_err(|_| "the snapshot writer panicked")??;
        Ok((took, summary?))
    })
}
