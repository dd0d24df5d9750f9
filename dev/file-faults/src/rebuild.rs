//! A lower bound of the revision that damaged files still contain.
//!
//! It compares them with the undamaged files: a saved state counts if it is unchanged, and a record
//! if its log file or the copy of that is unchanged up to its end.

use std::path::Path;

use crate::history::{EMPTY_REVISION, VALUE_BYTES};
use crate::image::Image;
use crate::paths::{self, file_name, is_segment, is_snapshot, is_table};
use crate::segment;

pub(crate) struct SavedState {
    files: Image,
    revision: i64,
}

impl SavedState {
    pub(crate) fn newest_of(image: &Image, revision: i64) -> SavedState {
        let snapshot = image.paths().rfind(|path| is_snapshot(path));
        let is_needed = |path: &Path| {
            let name = file_name(path);
            Some(path) == snapshot
                || is_table(path)
                || name == "CURRENT"
                || name.starts_with("MANIFEST-")
        };

        SavedState { files: image.filter(is_needed), revision }
    }
}

struct Record {
    /// The revision before this record.
    revision: i64,
    is_write: bool,
    is_intact: bool,
}

/// `revision` is the newest one in `sound`.
pub(crate) fn revision_min(
    sound: &Image,
    revision: i64,
    saved_states: &[SavedState],
    damaged: &Image,
) -> i64 {
    let damaged = reachable(damaged);
    let records = records(sound, revision, &damaged);
    let is_intact = |state: &&SavedState| {
        state.files.paths().all(|path| state.files.bytes(path) == damaged.bytes(path))
    };
    let replay = |state: &SavedState| {
        let later = records.iter().skip_while(|record| record.revision != state.revision);
        let last = later.take_while(|record| record.is_intact).last();
        last.map_or(state.revision, |record| record.revision + i64::from(record.is_write))
    };

    saved_states.iter().filter(is_intact).map(replay).max().unwrap_or(EMPTY_REVISION)
}

/// The files that a command can read if it knows only the data directory.
fn reachable(image: &Image) -> Image {
    let is_readable = |path: &Path| image.get(path).is_none_or(|node| node.mode & 0o400 != 0);
    let readable = image.filter(|path| path.ancestors().all(is_readable));

    let has_link = readable.get(paths::LOG_LINK).is_some();
    readable.filter(|path| has_link || !path.starts_with(paths::WAL_DIR))
}

fn records(sound: &Image, mut revision: i64, damaged: &Image) -> Vec<Record> {
    let mut records = Vec::new();

    for path in sound.paths().rev().filter(|path| is_segment(path)) {
        let bytes = sound.bytes(path).expect("a segment is a file");
        let copies = damaged.paths().filter(|it| *it == path || it.starts_with(paths::LOG_COPY));
        let copies: Vec<_> = copies.filter_map(|copy| damaged.bytes(copy)).collect();

        for range in segment::records(bytes).into_iter().rev() {
            let is_write = range.len() > VALUE_BYTES;
            let is_intact = copies.iter().any(|copy| copy.starts_with(&bytes[..range.end]));
            revision -= i64::from(is_write);
            records.push(Record { revision, is_write, is_intact });
        }
    }

    records.reverse();
    records
}

#[test]
fn the_copy_of_the_log_and_the_older_snapshot_count() {
    let log = |revisions| segment::example(revisions, 2 * VALUE_BYTES);
    let copy = format!("{}/2", paths::LOG_COPY);
    let old = Image::default().with("1.snap", "old").with("1.wal", log(3..7));
    let sound = old.clone().with("2.snap", "new").with("2.wal", log(7..10)).with(&copy, log(7..9));
    let states = [SavedState::newest_of(&old, 3), SavedState::newest_of(&sound, 5)];
    let without = |lost: &[&str]| {
        revision_min(&sound, 9, &states, &sound.filter(|path| !lost.contains(&file_name(path))))
    };

    assert_eq!(without(&["2.snap"]), 9);
    assert_eq!(without(&["2.wal"]), 8);
    assert_eq!(without(&["2.wal", "2"]), 6);
    assert_eq!(without(&["1.wal"]), 5);
    assert_eq!(without(&["1.snap", "2.snap"]), EMPTY_REVISION);
}
