//! The log disk on a simulated disk with faults, and on a real folder.
//!
//! Every event is checked when it is reported: the write must survive a power cut at that moment,
//! the numbers must be consecutive, and nothing may follow a failure. The tests named `planted_…`
//! show that each of these checks can fail.

mod events;
mod faulty_disk;
mod folder;
mod inline_writer;
mod partly_filled;
mod segments;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use replication::messages::{LogWrite, SegmentId};

use super::shared::Timing;
use super::{LogDir, LogDisk, LogError, LogEvent, LogOptions};
use crate::tests::error_chain::chain;
use faulty_disk::FaultyDisk;

const SEGMENT_BYTES: u64 = 4096;
const TIMEOUT: Duration = Duration::from_secs(20);
/// For intervals that must not elapse during a test.
const NEVER: Duration = Duration::from_secs(3600);

/// A [`LogEvent`] that can be compared.
#[derive(Debug, PartialEq, Eq, Clone)]
enum Event {
    Persisted(u64),
    Full,
    SpaceAgain,
    Failed(String),
}

/// Checks every event against the disk.
#[derive(Default)]
struct Checker {
    writes: BTreeMap<u64, LogWrite>,
    persisted: u64,
    has_failed: bool,
    violations: Vec<String>,
}

impl Checker {
    fn check(&mut self, disk: &FaultyDisk, event: &LogEvent) -> Event {
        if self.has_failed {
            self.violations.push(format!("{event:?} follows a failure"));
        }
        match event {
            LogEvent::Persisted { number, .. } => {
                if *number != self.persisted + 1 {
                    self.violations.push(format!("{number} follows {}", self.persisted));
                }
                self.persisted = *number;
                if !disk.is_durable(&self.writes[number]) {
                    self.violations.push(format!("{number} is acknowledged and not durable"));
                }
                Event::Persisted(*number)
            }
            LogEvent::Full => Event::Full,
            LogEvent::SpaceAgain => Event::SpaceAgain,
            LogEvent::Failed(error) => {
                self.has_failed = true;
                Event::Failed(chain(error))
            }
        }
    }
}

/// A log on a faulty disk.
struct TestLog {
    disk: FaultyDisk,
    log: LogDisk,
    checker: Arc<Mutex<Checker>>,
    events: Receiver<Event>,
    /// The last write.
    number: u64,
    /// Where the next write goes.
    segment: SegmentId,
    offset: u64,
}

/// What is left when a log has ended.
#[derive(Debug, PartialEq, Eq)]
struct End {
    /// Events that the test has not received.
    events: Vec<Event>,
    violations: Vec<String>,
}

impl End {
    /// The log has reported everything that the test expected, and nothing else.
    fn clean() -> End {
        End { events: Vec::new(), violations: Vec::new() }
    }
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: SEGMENT_BYTES, ..LogOptions::default() }
}

impl TestLog {
    fn new() -> TestLog {
        TestLog::on(FaultyDisk::default())
    }

    fn on(disk: FaultyDisk) -> TestLog {
        TestLog::with(disk, options()).expect("the log starts")
    }

    fn with(disk: FaultyDisk, options: LogOptions) -> Result<TestLog, LogError> {
        let timing = Timing { space_retry: NEVER, fill_interval: NEVER, fill_step_bytes: 0 };
        TestLog::with_timing(timing, disk, options)
    }

    /// A log that fills its spares without a pause between the steps.
    fn filling(disk: FaultyDisk, fill_step_bytes: u64) -> TestLog {
        let timing = Timing { space_retry: NEVER, fill_interval: Duration::ZERO, fill_step_bytes };
        TestLog::with_timing(timing, disk, options()).expect("the log starts")
    }

    fn with_timing(
        timing: Timing,
        disk: FaultyDisk,
        options: LogOptions,
    ) -> Result<TestLog, LogError> {
        let dir = LogDir { files: Box::new(disk.clone()), path: PathBuf::from("log"), options };
        let checker: Arc<Mutex<Checker>> = Arc::default();
        let (sender, events) = channel();
        let (reporter, its_disk) = (Arc::clone(&checker), disk.clone());
        let report = move |event: LogEvent| {
            let event = lock(&reporter).check(&its_disk, &event);
            // Sending fails if the test has ended.
            let _ = sender.send(event);
        };
        let log = dir.start_with(timing, Box::new(report))?;
        Ok(TestLog { disk, log, checker, events, number: 0, segment: SegmentId(1), offset: 0 })
    }

    /// Creates the next write. It goes into the next segment if it does not fit into this one.
    fn next_write(&mut self, size: usize) -> LogWrite {
        self.number += 1;
        let end = self.offset + size as u64;
        if end > SEGMENT_BYTES && self.offset > 0 {
            self.next_segment();
        }
        let bytes: Bytes = (0..size).map(|at| fill_byte(self.number, at)).collect();
        let write =
            LogWrite { number: self.number, segment: self.segment, offset: self.offset, bytes };
        self.offset += size as u64;
        lock(&self.checker).writes.insert(self.number, write.clone());
        write
    }

    fn next_segment(&mut self) {
        self.segment.0 += 1;
        self.offset = 0;
    }

    fn append(&mut self, size: usize) -> Result<(), LogError> {
        let write = self.next_write(size);
        self.log.append(write)
    }

    fn event(&self) -> Event {
        self.events.recv_timeout(TIMEOUT).expect("an event follows")
    }

    fn next_events(&self, count: usize) -> Vec<Event> {
        (0..count).map(|_| self.event()).collect()
    }

    /// Closes the log.
    fn end(self) -> End {
        drop(self.log);
        let events = self.events.try_iter().collect();
        let mut violations = std::mem::take(&mut lock(&self.checker).violations);
        violations.append(&mut self.disk.lock().violations);
        End { events, violations }
    }
}

fn lock(checker: &Mutex<Checker>) -> MutexGuard<'_, Checker> {
    checker.lock().expect("no thread panics while it reports")
}

/// A byte that depends on the write and the position, and is never zero.
fn fill_byte(number: u64, at: usize) -> u8 {
    u8::try_from((number * 31 + at as u64) % 255 + 1).expect("at most 255")
}

fn persisted(numbers: impl IntoIterator<Item = u64>) -> Vec<Event> {
    numbers.into_iter().map(Event::Persisted).collect()
}
