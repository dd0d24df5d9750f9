//! Each checker finds a planted fault, and no exception is wider than its reason.

use super::exceptions::{is_torn_end, is_wholly_lost_or_older, needs_person};
use super::*;
use crate::fault::{Fault, Kind, Versions};
use crate::paths::{DATA, DIRECTORY, MANIFEST, is_snapshot};
use crate::settings::Past;

fn files() -> Image {
    let paths = [MANIFEST, DIRECTORY, "data/1.snap", "data/1.wal", "data/2.wal"];
    paths.iter().fold(Image::default(), |image, path| image.with(path, "present"))
}

fn versions() -> Versions {
    let old = files().with("data/2.wal", "earlier").with(DIRECTORY, "earlier");
    Versions { current: files(), recent: old.clone(), old }
}

#[test]
fn a_lost_write_a_wrong_value_and_a_missing_key_are_found() {
    let mut keys = Keys::at(5);
    assert!(has_every_write(&keys, 5).is_ok());
    assert!(has_every_write(&keys, 6).is_err());

    keys.values.insert("key-3".into(), "wrong".into());
    assert!(has_every_write(&keys, 5).is_err());

    keys.values.remove("key-3");
    assert!(has_every_write(&keys, 5).is_err());
}

#[test]
fn a_salvage_that_is_short_silent_wrong_or_refused_is_found() {
    let expected = Expected { rebuilt_min: 5, ..Expected::all(7) };
    let passes = |keys, text| saves_what_is_left(Some(&keys), text, expected).is_ok();

    assert!(passes(Keys::at(7), "saved"));
    assert!(passes(Keys::at(5), "later writes are lost"));
    assert!(!passes(Keys::at(4), "later writes are lost"));
    assert!(!passes(Keys::at(6), "saved"));
    assert!(!passes(Keys { revision: 7, ..Keys::at(6) }, "saved"));
    assert!(saves_what_is_left(None, "Permission denied", expected).is_err());
}

#[test]
fn a_check_that_passes_unreadable_data_or_sets_a_mark_is_found() {
    assert!(check_agrees(false, false).is_ok());
    assert!(check_agrees(true, false).is_err());
    assert!(changes_nothing(&files(), &files().with(DIRECTORY, "marked")).is_err());
}

#[test]
fn a_changed_new_or_deleted_file_is_found_unless_it_is_a_mark() {
    let passes = |after| changes_only_marks(&files(), &after).is_ok();

    assert!(passes(files().with(DIRECTORY, "marked").with("data/new/3.spare", "")));
    assert!(!passes(files().with("data/2.wal", "trimmed")));
    assert!(!passes(files().with("data/3.wal", "")));
    assert!(!passes(files().filter(|path| !is_snapshot(path))));
}

#[test]
fn a_state_that_was_set_aside_is_found() {
    let state = files().filter(is_snapshot);
    let moved = files().filter(|path| !is_snapshot(path)).with("data/aside/1.snap", "present");

    assert!(keeps_in_place(&state, &files().with("data/2.wal", "longer")).is_ok());
    assert!(keeps_in_place(&state, &moved).is_err());
}

#[test]
fn a_panic_and_an_abort_are_found() {
    assert!(ends_in_order(Some(1), "the log is damaged").is_ok());
    assert!(ends_in_order(Some(1), "thread 'core' panicked").is_err());
    assert!(ends_in_order(None, "").is_err());
}

#[test]
fn only_the_last_records_after_a_kill_are_a_torn_end() {
    let is_torn = |past, path, kind| {
        is_torn_end(past, kind, &files(), &Fault::new(path, kind, "").apply(&versions()))
    };

    assert!(is_torn(Past::Killed, "data/2.wal", Kind::End));
    assert!(is_torn(Past::Killed, "data/2.wal", Kind::Recent));
    assert!(!is_torn(Past::Stopped, "data/2.wal", Kind::End));
    assert!(!is_torn(Past::Rested, "data/2.wal", Kind::LastBlock));
    assert!(!is_torn(Past::Killed, "data/1.wal", Kind::End));
    for kind in [Kind::Deleted, Kind::Emptied, Kind::Halved, Kind::Start, Kind::Middle] {
        assert!(!is_torn(Past::Killed, "data/2.wal", kind), "{kind:?}");
    }
}

#[test]
fn a_part_of_a_directory_is_not_the_whole() {
    for kind in [Kind::Deleted, Kind::Old] {
        let damaged = |path| Fault::new(path, kind, "").apply(&versions());

        assert!(is_wholly_lost_or_older(&versions(), &damaged(DATA)));
        assert!(!is_wholly_lost_or_older(&versions(), &damaged("data/2.wal")));
    }
}

#[test]
fn lost_data_needs_no_person() {
    for path in [MANIFEST, DATA, DIRECTORY, "data/1.snap", "data/2.wal"] {
        let fault = Fault::new(path, Kind::Deleted, "");
        assert_eq!(needs_person(&fault, &files(), &fault.apply(&versions())), path == MANIFEST);
    }
}
