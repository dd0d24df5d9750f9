//! A compaction that meets a damaged file.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::*;

const VALUES: i64 = 500;

fn value(index: i64) -> String {
    let mut rng = fastrand::Rng::with_seed(index.unsigned_abs());
    (0..1000).map(|_| rng.alphanumeric()).collect()
}

/// A closed engine whose only file of values has a flipped bit in its middle.
fn damaged_folder() -> TestFolder {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    (1..=VALUES).for_each(|index| commit_put(&mut engine, index, &value(index)));
    engine.flusher().flush().expect("no fault");
    drop(engine);

    let file = folder.file("sst");
    let mut bytes = fs::read(&file).expect("read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&file, bytes).expect("write");
    folder
}

/// Each round flushes a file that overlaps the damaged one, so that RocksDB wants to merge them.
fn add_files(engine: &mut RocksEngine, rounds: RangeInclusive<i64>) {
    for round in rounds {
        commit(engine, vec![forget(&put(round, 0, "k", &value(round)))]);
        commit_put(engine, VALUES + round, "new");
        engine.flusher().flush().expect("the flush does not depend on the damaged file");
    }
}

fn wait_for_damage(engine: &RocksEngine) -> Damage {
    let poll = |_| {
        std::thread::sleep(Duration::from_millis(10));
        engine.flusher().damage().cloned()
    };
    (0..6000).find_map(poll).expect("a compaction reports the damage")
}

#[test]
fn the_engine_reports_the_damage_and_keeps_taking_writes() {
    let folder = damaged_folder();
    let mut engine = folder.open();

    add_files(&mut engine, 1..=8);
    let damage = wait_for_damage(&engine);
    assert!(damage.finding.contains("checksum mismatch"), "{damage:?}");

    // With so many files, RocksDB would stop the writes, also right after a restart.
    add_files(&mut engine, 9..=100);
    drop(engine);
    let mut engine = folder.open();
    engine.flusher().flush().expect("it waits only until the compaction has failed");
    add_files(&mut engine, 101..=110);
    assert!(engine.flusher().damage().is_some());

    let view = engine.view();
    let read = |main| view.record(Version { main: Revision(main), sub: 0 });
    assert!((VALUES..=VALUES + 110).all(|main| read(main).expect("it is sound").is_some()));
    assert!((111..VALUES).any(|main| read(main).is_err()), "the damaged value is not dropped");
}
