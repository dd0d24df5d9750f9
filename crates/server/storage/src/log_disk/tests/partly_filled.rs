//! Spares that were not filled, or only in part, when their process ended; on a real file system.
//!
//! ```text
//! allocated │ renamed │ filled: ▓▓░░  ▓▓▓░   the process ends at any of these points
//! ░░░░ .tmp │ .spare  │ .spare               the next process uses the spares as they are
//! ```
//!
//! A block that is allocated and not written reads as zeros. So does a block that was written and
//! not synced when the power failed, because the file system marks it as unwritten. The log cannot
//! tell the two apart, and need not.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::*;
use crate::files::preallocate;
use crate::folder::{Folder, Names};
use crate::log_disk::segment_files::{SegmentFiles, segment_name, spare_name, temporary_name};
use crate::log_disk::segment_path;

/// Several blocks of the file system.
const BYTES: u64 = 64 << 10;
const STEP_BYTES: u64 = BYTES / 4;
/// Several writes fit into a segment, and none ends at the end of a block.
const WRITE_BYTES: usize = 9_001;

fn options() -> LogOptions {
    LogOptions { segment_bytes: BYTES, ..LogOptions::default() }
}

/// A log in a folder, and all writes that it must contain.
struct Log {
    folder: tempfile::TempDir,
    written: Vec<LogWrite>,
    /// Where the next write goes.
    segment: SegmentId,
    offset: u64,
}

/// How a run of the log appends its writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Appends {
    /// All at once, so that they share syncs.
    Together,
    /// Each after the one before is durable.
    OneByOne,
}
use Appends::{OneByOne, Together};

impl Log {
    fn new() -> Log {
        let folder = tempfile::tempdir().expect("temporary folder");
        Log { folder, written: Vec::new(), segment: SegmentId(1), offset: 0 }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn files(&self) -> Folder {
        Folder { path: crate::pinned::PinnedDir::new(self.path()), durable: true }
    }

    /// Starts the log, appends this many writes, ends it, and checks its contents.
    fn run(&mut self, fill_interval: Duration, writes: u64, appends: Appends) {
        let (sender, events) = channel();
        let report = move |event| match event {
            LogEvent::Persisted { number, .. } => sender.send(number).expect("the test receives"),
            event => panic!("{event:?}"),
        };
        let timing = Timing { space_retry: NEVER, fill_interval, fill_step_bytes: STEP_BYTES };
        let dir = LogDir::new(self.path(), options());
        let mut disk = dir.start_with(timing, Box::new(report)).expect("start");
        for number in 1..=writes {
            disk.append(self.next_write(number)).expect("append");
            if appends == OneByOne {
                assert_eq!(events.recv_timeout(TIMEOUT), Ok(number));
            }
        }
        drop(disk);
        if appends == Together {
            assert_eq!(events.try_iter().collect::<Vec<_>>(), (1..=writes).collect::<Vec<_>>());
        }
        self.check();
    }

    fn next_write(&mut self, number: u64) -> LogWrite {
        let (segment, offset) = (self.segment, self.offset);
        let count = self.written.len() as u64;
        let bytes: Bytes = (0..WRITE_BYTES).map(|at| fill_byte(count, at)).collect();
        let write = LogWrite { number, segment, offset, bytes };
        self.offset += WRITE_BYTES as u64;
        if self.offset + WRITE_BYTES as u64 > BYTES {
            self.segment.0 += 1;
            self.offset = 0;
        }
        self.written.push(write.clone());
        write
    }

    /// Checks that the segments contain all writes, and zeros behind them.
    fn check(&self) {
        let mut expected: BTreeMap<SegmentId, Vec<u8>> = BTreeMap::new();
        for write in &self.written {
            let segment = expected.entry(write.segment).or_default();
            assert_eq!(segment.len() as u64, write.offset);
            segment.extend_from_slice(&write.bytes);
        }
        let dir = LogDir::new(self.path(), options());
        let segments = dir.segments().expect("list");
        assert_eq!(segments, expected.keys().copied().collect::<Vec<_>>());
        for (segment, mut bytes) in expected {
            bytes.resize(usize::try_from(BYTES).expect("small"), 0);
            assert!(
                dir.read(segment).expect("read") == bytes,
                "{segment:?} differs from what was written"
            );
        }
    }
}

/// Whether the file system of this folder can allocate blocks without writing them.
fn can_preallocate(folder: &Path) -> bool {
    let probe = File::create(folder.join("probe")).expect("create");
    let can_preallocate = preallocate(&probe, BYTES).expect("there is space");
    fs::remove_file(folder.join("probe")).expect("remove");
    can_preallocate
}

#[test]
fn a_spare_can_be_used_after_every_step_of_its_preparation() {
    // `None` is a file that was allocated and not renamed.
    for steps in [None, Some(0), Some(1), Some(2), Some(3), Some(4)] {
        let mut log = Log::new();
        log.run(NEVER, 3, OneByOne);
        let files = log.files();
        let (temporary, spare) = (temporary_name(90), spare_name(90));
        let filled = files.allocate(&temporary, BYTES).expect("allocate");
        let metadata = fs::metadata(log.path().join(&temporary)).expect("the file exists");
        assert_eq!(metadata.len(), BYTES);
        if can_preallocate(log.path()) {
            assert_eq!(filled, 0, "its blocks are allocated and not written");
            assert!(metadata.blocks() * 512 >= BYTES, "{} blocks", metadata.blocks());
        }
        if let Some(steps) = steps {
            files.rename(&temporary, &spare).expect("rename");
            files.sync_names().expect("sync");
            for step in 0..steps {
                files.fill(&spare, step * STEP_BYTES, STEP_BYTES).expect("fill");
            }
            let bytes = fs::read(log.path().join(&spare)).expect("read");
            assert!(bytes == vec![0; bytes.len()] && bytes.len() as u64 == BYTES, "{steps} steps");
        }
        // Enough writes to use every spare, without filling and with it.
        log.run(NEVER, 30, Together);
        log.run(Duration::ZERO, 30, OneByOne);
        log.run(NEVER, 5, OneByOne);
        assert!(!log.path().join(&temporary).exists());
    }
}

#[test]
fn a_log_that_often_stops_while_its_spares_are_filled_loses_nothing() {
    let mut log = Log::new();
    for run in 0..12 {
        // A stop does not wait until a spare is full. It can come after any step.
        log.run(Duration::ZERO, run % 5, if run % 2 == 0 { Together } else { OneByOne });
    }
    assert!(log.segment > SegmentId(3), "several spares were used");
}

#[test]
fn a_spare_without_allocated_blocks_can_be_used() {
    let mut log = Log::new();
    for number in 0..4 {
        let spare = File::create(log.path().join(spare_name(number))).expect("create");
        spare.set_len(BYTES).expect("set the size");
    }
    log.run(NEVER, 20, OneByOne);
    log.run(Duration::ZERO, 20, Together);
}

#[test]
fn unsynced_writes_that_a_power_cut_removed_can_be_repeated() {
    let mut log = Log::new();
    log.run(NEVER, 1, OneByOne);
    let segment = log.segment;
    let file = OpenOptions::new().write(true).open(segment_path(log.path(), segment));
    let file = file.expect("open the segment");
    // A write that crosses a block boundary and is never synced.
    let end = log.offset;
    file.write_all_at(&[7; WRITE_BYTES], end).expect("write");
    // After a power cut, the file system returns the old contents: the first block keeps the
    // earlier write, and the others are unwritten.
    let block = end.next_multiple_of(4096);
    let rest = usize::try_from(block - end).expect("small");
    file.write_all_at(&vec![0; rest], end).expect("write");
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match fallocate(&file, hole, block, BYTES - block) {
        // A file system without holes has no unwritten blocks either.
        Err(Errno::OPNOTSUPP) => {
            let zeros = vec![0; usize::try_from(BYTES - block).expect("small")];
            file.write_all_at(&zeros, block).expect("write");
        }
        punched => punched.expect("punch a hole"),
    }
    drop(file);
    log.check();
    log.run(NEVER, 3, OneByOne);
    log.run(Duration::ZERO, 20, Together);
    assert!(log.path().join(segment_name(segment)).exists());
}
