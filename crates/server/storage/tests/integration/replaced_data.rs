//! The directories of RocksDB when snapshots replace its data.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::path::Path;

use state::{ClusterId, LogIndex, MemberId};
use storage::data_dir::{DataDir, Stamp};
use storage::files::FileError;

fn open(path: &Path) -> DataDir {
    DataDir::open(path, &Stamp::new("rocksdb", ClusterId(1), MemberId(2))).unwrap()
}

fn fill(folder: &Path) -> Result<(), FileError> {
    fs::create_dir(folder).unwrap();
    fs::write(folder.join("table"), "data").unwrap();
    Ok(())
}

#[test]
fn the_same_state_can_be_installed_again() {
    let folder = tempfile::tempdir().unwrap();
    let data_dir = open(folder.path());
    let first = data_dir.new_rocksdb(LogIndex(7), fill).unwrap();
    let second = data_dir.new_rocksdb(LogIndex(7), fill).unwrap();
    assert_ne!(first, second);
    assert_eq!(data_dir.rocksdb().unwrap(), second);
}

#[test]
fn a_failed_installation_leaves_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let data_dir = open(folder.path());
    let before = folder.path().read_dir().unwrap().count();
    let failed = data_dir.new_rocksdb(LogIndex(7), |folder| {
        fill(folder)?;
        Err::<(), Box<dyn std::error::Error>>("the disk is full".into())
    });
    failed.unwrap_err();
    assert_eq!(folder.path().read_dir().unwrap().count(), before);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_discarded_engine_keeps_its_files_until_its_last_view_is_dropped() {
    use state::engine::Engine as _;
    use storage::rocks::{Owner, RocksEngine, RocksOptions};

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("rocksdb");
    let owner = Owner { cluster: ClusterId(1), member: MemberId(2) };
    let engine = RocksEngine::open(&path, &RocksOptions::default(), owner).unwrap();
    let view = engine.view();
    engine.flusher().discard();
    drop(engine);
    assert!(path.join("CURRENT").exists());
    drop(view);
    assert!(!path.exists());
}
