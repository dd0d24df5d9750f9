//! The saver with real threads and snapshot files.

use std::path::Path;
use std::sync::mpsc::Receiver;

use bytes::Bytes;
use state::alarms::Quota;
use state::command::{Command, Operation, Put, begin_batch, push_command};
use state::engine::memory::MemoryEngine;
use state::{ClusterId, ClusterTime, RequestId, Term};
use storage::snapshots::{SnapshotFiles, SnapshotName};

use super::*;
use crate::applier::snapshot_method::SnapshotMethod;
use crate::requests::messages::{ApplierMessage, CoreInput};

const LOG_BYTES_MIN: u64 = 100_000;

struct World {
    state: State,
    state_saver: StateSaver,
    reports: Receiver<CoreInput>,
}

impl World {
    fn new(folder: &Path) -> World {
        let state = State::open(Box::new(MemoryEngine::new()), Quota(None)).expect("empty");
        let (core, reports) = crate::requests::inbox::channel();
        let files = Arc::new(SnapshotFiles::open(folder).expect("a folder"));
        let method = SnapshotMethod::new(files, ClusterId(1), LOG_BYTES_MIN);
        let state_saver = StateSaver::new(
            core,
            EngineControls::of(Arc::new(method)),
            0,
            DiskMeter::new(folder.into(), folder.into(), 1 << 20, 0),
        );
        World { state, state_saver, reports }
    }

    /// One entry with a put of this size, and the look for a snapshot that follows each turn.
    fn put(&mut self, bytes: usize) {
        let (key, value) = (Bytes::from_static(b"k"), Bytes::from(vec![b'x'; bytes]));
        let put = Operation::Put(Put { key, value, ..Put::default() });
        let mut batch = begin_batch(ClusterTime(1));
        let command = Command::new(RequestId(1), put);
        push_command(&mut batch, &prost::Message::encode_to_vec(&command));
        let (index, term) = (LogIndex(self.state.applied().0 + 1), Term(1));
        let entry = CommittedEntry { index, term, payload: Payload::Batch(batch.freeze()) };
        // The log is larger than the data, as if most of it were superseded.
        self.state_saver.count(&[entry.clone(), entry.clone(), entry.clone()]);
        let applied = self.state.apply_entry(entry);
        applied.expect("the memory engine does not fail");
        self.state.publish();
        self.state_saver.maybe_begin(&self.state, Garbage::None);
    }

    fn report(&mut self) -> Option<SavedState> {
        match self.reports.recv_timeout(Duration::from_secs(60)).expect("a report") {
            CoreInput::Applier(ApplierMessage::StateSaved(job, done)) => {
                self.state_saver.finished(job, done)
            }
            _ => panic!("only snapshots are reported here"),
        }
    }

    fn is_writing(&self) -> bool {
        self.state_saver.job.is_some()
    }
}

#[test]
fn a_snapshot_is_written_when_the_log_has_outgrown_the_data_and_the_minimum() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut world = World::new(folder.path());
    world.put(10_000);
    assert!(!world.is_writing(), "the log is below the minimum");
    world.put(200_000);
    let applied = world.state.applied();
    let saved = SavedState { index: applied, log_kept_after: LogIndex(0) };
    assert_eq!(world.report(), Some(saved), "there is no older one, so all of the log is kept");
    let names = SnapshotFiles::open(folder.path()).expect("a folder").list().expect("a list");
    assert_eq!(names, [SnapshotName { index: applied, term: Term(1) }]);
    world.put(10_000);
    assert!(!world.is_writing(), "counting begins anew");
    world.put(600_000);
    let saved = SavedState { index: world.state.applied(), log_kept_after: applied };
    assert_eq!(world.report(), Some(saved));
}

#[test]
fn a_short_disk_loses_the_older_snapshot_only_if_the_newest_is_sound() {
    for is_sound in [true, false] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut world = World::new(folder.path());
        for bytes in [200_000, 600_000] {
            world.put(bytes);
            world.report().expect("a snapshot");
        }
        let files = SnapshotFiles::open(folder.path()).expect("a folder");
        let newest = files.list().expect("a list")[0];
        if !is_sound {
            std::fs::write(files.path_of(newest), "damaged").expect("a file");
        }
        world.state_saver.check_disk(&world.state, &mut DiskPlanner::default(), true);
        assert_eq!(world.report().map(|it| it.log_kept_after), is_sound.then_some(newest.index));
        assert_eq!(files.list().expect("a list").len(), if is_sound { 1 } else { 2 });
    }
}

#[test]
fn a_snapshot_that_fails_is_tried_again_when_the_log_has_grown_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut world = World::new(folder.path());
    let first = SnapshotName { index: LogIndex(1), term: Term(1) };
    let obstacle = SnapshotFiles::open(folder.path())
        .expect("a folder")
        .path_of(first)
        .with_extension("snap.tmp");
    // The attempt that fails removes it.
    std::fs::create_dir(&obstacle).expect("a folder");
    world.put(200_000);
    assert!(world.is_writing());
    assert_eq!(world.report(), None);
    assert!(!world.is_writing());
    world.put(10_000);
    assert!(!world.is_writing(), "not at once");
    world.put(600_000);
    assert_eq!(world.report().map(|saved| saved.index), Some(world.state.applied()));
}

#[test]
fn a_snapshot_that_has_lost_its_view_leaves_no_file_and_is_tried_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = SnapshotFiles::open(folder.path()).expect("a folder");
    let mut world = World::new(folder.path());

    // The save cannot finish before the test reads the pipe.
    let first = SnapshotName { index: LogIndex(1), term: Term(1) };
    let pipe = files.path_of(first).with_extension("snap.tmp");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());

    world.put(40_000_000);
    let mut pipe = std::fs::File::open(pipe).expect("the save opens it too");
    world.state_saver.release_view();
    std::io::copy(&mut pipe, &mut std::io::sink()).expect("read the pipe");

    let report = world.reports.recv_timeout(Duration::from_secs(60)).expect("a report");
    let CoreInput::Applier(ApplierMessage::StateSaved(job, saved)) = report else {
        panic!("no save")
    };
    assert!(saved.as_ref().is_err_and(|it| it.contains("need the memory")), "{saved:?}");
    assert_eq!(world.state_saver.finished(job, saved), None);
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 0);

    // The log need not grow again.
    world.state_saver.started -= Duration::from_secs(3600);
    world.state_saver.maybe_begin(&world.state, Garbage::None);
    assert!(world.is_writing());
    assert_eq!(world.report().map(|saved| saved.index), Some(world.state.applied()));
}

#[test]
fn the_report_of_a_cancelled_save_does_not_end_the_next_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut world = World::new(folder.path());
    world.put(200_000);
    world.state_saver.cancel();
    world.put(600_000);

    assert_eq!(world.report(), None);
    assert!(world.is_writing());
    assert_eq!(world.report().map(|saved| saved.index), Some(world.state.applied()));
}

#[test]
fn no_snapshot_is_written_after_the_member_has_ended() {
    let folder = tempfile::tempdir().expect("a folder");
    for _ in 0..20 {
        let mut world = World::new(folder.path());
        world.put(2_000_000);
        assert!(world.is_writing());
        drop(world.state_saver);
        let left = std::fs::read_dir(folder.path()).expect("a folder");
        for entry in left {
            let name = entry.expect("an entry").file_name();
            assert!(name.to_string_lossy().ends_with(".snap"), "{name:?} is left");
        }
        // Its report, if it came to one, waits for nobody.
        assert!(world.reports.try_iter().count() <= 1);
    }
}
