//! What the files keep of removed history, and of what values have in common.

use super::*;

/// Cleans the files if that is due, and waits for RocksDB's own compactions. Returns the number of slices.
fn settle(engine: &RocksEngine) -> usize {
    let (flusher, mut slices) = (engine.flusher(), 0);
    let wait = || {
        engine
            .shared
            .db
            .wait_for_compact(&rocksdb::WaitForCompactOptions::default())
            .expect("no fault")
    };
    wait();
    while flusher.is_cleaning_due(engine.size().in_use_bytes) {
        flusher.clean_slice().expect("no fault");
        slices += 1;
        assert!(slices < 100);
        wait();
    }
    engine.shared.query_file_bytes();
    slices
}

#[test]
fn removed_history_disappears_from_the_files_after_a_flush() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    for index in 1..=2000 {
        commit_put(&mut engine, index, "value");
        if index % 500 == 0 {
            engine.flusher().flush().expect("no fault");
        }
    }
    let in_use = engine.size().in_use_bytes;
    let removed = (1..=1990).map(|index| forget(&put(index, 0, "k", "value"))).collect();
    commit(&mut engine, removed);
    assert!(engine.size().in_use_bytes < in_use / 3);
    assert_eq!(engine.flusher().unflushed_deletions(), 1990);
    engine.flusher().flush().expect("no fault");
    assert_eq!(engine.flusher().unflushed_deletions(), 0);
    settle(&engine);
    let entries = |name| {
        let property = rocksdb::properties::ESTIMATE_NUM_KEYS;
        let count = engine.shared.db.property_int_value_cf(engine.shared.family(name), property);
        count.expect("no fault").expect("the property exists")
    };
    assert_eq!((entries(HISTORY), entries(CHANGES)), (10, 10));
    assert_eq!(revisions(&engine), (1991..=2000).collect::<Vec<_>>());
}

#[test]
fn the_size_includes_garbage_in_files_until_rocksdb_compacts_them() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    let mut random = fastrand::Rng::with_seed(7);
    let mut records = Vec::new();
    for index in 1..=300 {
        let value: String = (0..4000).map(|_| random.alphanumeric()).collect();
        let record = put(index, 0, "k", &value);
        records.push(record.clone());
        commit(&mut engine, vec![Write::Append(record), applied(index.unsigned_abs(), 1)]);
    }
    engine.flusher().flush().expect("no fault");
    let full = engine.size();
    commit(&mut engine, records[..290].iter().map(forget).collect());
    let swept = engine.size();
    assert!(swept.in_use_bytes < full.in_use_bytes / 10, "{swept:?} after {full:?}");
    assert!(swept.total_bytes > full.total_bytes / 2, "{swept:?} after {full:?}");
    engine.flusher().flush().expect("no fault");
    settle(&engine);
    let compacted = engine.size();
    assert!(compacted.total_bytes < full.total_bytes / 10, "{compacted:?} after {full:?}");
}

/// Commits and flushes values of 4 kB that have their first `common_bytes` in common.
fn fill(engine: &mut RocksEngine, count: i64, common_bytes: usize) -> Vec<Record> {
    let mut random = fastrand::Rng::with_seed(7);
    let mut text = |bytes| -> String { (0..bytes).map(|_| random.alphanumeric()).collect() };
    let common = text(common_bytes);
    let record = |index| put(index, 0, "k", &(common.clone() + &text(4000 - common_bytes)));
    let records: Vec<Record> = (1..=count).map(record).collect();
    records.iter().for_each(|it| commit(engine, vec![Write::Append(it.clone())]));
    engine.flusher().flush().expect("no fault");
    settle(engine);
    records
}

#[test]
fn files_are_rewritten_only_for_much_garbage_that_no_view_keeps() {
    let mut folder = TestFolder::new();
    folder.options = RocksOptions::default();
    let mut engine = folder.open();
    let records = fill(&mut engine, 1000, 0);
    let (first_file, full_bytes) = (folder.file("sst"), engine.flusher().file_bytes());
    let tenths = |engine: &RocksEngine| {
        settle(engine);
        (10 * engine.flusher().file_bytes() + full_bytes / 2) / full_bytes
    };
    let remove = |engine: &mut RocksEngine, rests: std::ops::Range<i64>| {
        let removed = records.iter().filter(|it| rests.contains(&(it.revision().0 % 10)));
        commit(engine, removed.map(forget).collect());
        engine.flusher().flush().expect("no fault");
    };
    drop(engine.view());
    remove(&mut engine, 0..1);
    assert_eq!((tenths(&engine), folder.file("sst")), (10, first_file));
    let view = engine.view();
    remove(&mut engine, 1..7);
    assert_eq!(tenths(&engine), 10);
    drop(view);
    assert_eq!(tenths(&engine), 3);
}

#[test]
fn much_garbage_is_freed_in_slices() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    let records = fill(&mut engine, 5000, 0);
    let full_bytes = engine.flusher().file_bytes();
    let manual = [("disable_auto_compactions", "true")];
    engine.shared.db.set_options_cf(engine.shared.family(HISTORY), &manual).expect("no fault");
    commit(&mut engine, records.iter().filter(|it| it.revision().0 % 4 > 0).map(forget).collect());
    engine.flusher().flush().expect("no fault");
    assert!(settle(&engine) > 1);
    assert!(engine.flusher().file_bytes() < full_bytes / 3);
}

#[test]
fn what_values_have_in_common_is_stored_once_for_a_file() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    fill(&mut engine, 400, 3800);
    let (file_bytes, data_bytes) = (engine.flusher().file_bytes(), engine.size().in_use_bytes);
    assert!(file_bytes < data_bytes / 6, "{file_bytes} of {data_bytes}");
}

#[test]
fn little_garbage_is_freed_on_request_and_after_a_restart() {
    for restarts in [false, true] {
        let mut folder = TestFolder::new();
        folder.options = RocksOptions::default();
        let mut engine = folder.open();
        let records = fill(&mut engine, 500, 0);
        let full_bytes = engine.flusher().file_bytes();
        commit(&mut engine, records.iter().step_by(5).map(forget).collect());
        engine.flusher().flush().expect("no fault");
        assert_eq!(settle(&engine), 0);
        if restarts {
            drop(engine);
            engine = folder.open();
        } else {
            engine.flusher().request_cleaning();
        }
        assert_eq!(settle(&engine), 1);
        assert!(engine.flusher().file_bytes() < full_bytes * 9 / 10);
    }
}

#[test]
fn a_closed_engine_leaves_no_trash_unless_it_was_only_read() {
    let folder = TestFolder::new();
    let trash = folder.path().join("000001.sst.trash");
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "value");
    engine.flusher().flush().expect("no fault");

    fs::write(&trash, "old").expect("write a file");
    drop(engine);
    assert!(!trash.exists());

    let read = RocksEngine::read(&folder.path(), &folder.options, OWNER, None);
    let engine = read.expect("no fault").expect("it has data");
    fs::write(&trash, "old").expect("write a file");
    drop(engine);
    assert!(trash.exists());
}
