use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use proptest::prelude::*;
use state::Version;
use state::checkpoint::{CheckpointWriter, restore};
use state::engine::StoredChange;
use state::engine::memory::MemoryEngine;
use state::testing::mirror::Mirror;
use state::testing::samples::{applied, dump, forget, put, tombstone};
use state::{ClusterId, MemberId, Revision};
use tempfile::TempDir;

use super::*;
use crate::encryption::tests::data_keys;
use crate::tests::error_chain::chain;

mod compaction_damage;
mod file_sizes;
mod full_disk;
mod steps;
mod transfers;

const END: Version = Version { main: Revision::MAX, sub: u32::MAX };

const OWNER: Owner = Owner { cluster: ClusterId(0xc1), member: MemberId(0xa1) };

/// A folder for an engine. Dropping the engine without a flush has the effect of a crash.
struct TestFolder {
    folder: TempDir,
    options: RocksOptions,
    is_encrypted: bool,
}

impl TestFolder {
    fn new() -> TestFolder {
        TestFolder::with_encryption(false)
    }

    fn with_encryption(is_encrypted: bool) -> TestFolder {
        let options = RocksOptions {
            cache_bytes: 1 << 20,
            write_buffer_bytes: 1 << 20,
            flush_at_close: false,
            ..RocksOptions::default()
        };
        TestFolder { folder: tempfile::tempdir().expect("create a folder"), options, is_encrypted }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("rocksdb")
    }

    fn try_open(&self) -> Result<RocksEngine, OpenError> {
        // Each time as in a new process.
        let keys = self.is_encrypted.then(data_keys);
        RocksEngine::open_with(&self.path(), &self.options, OWNER, keys)
    }

    fn open(&self) -> RocksEngine {
        self.try_open().unwrap_or_else(|error| panic!("{}", chain(&error)))
    }

    /// The largest file with this extension.
    fn file(&self, extension: &str) -> PathBuf {
        let files = fs::read_dir(self.path()).expect("list the folder");
        let mut files: Vec<PathBuf> = files.map(|file| file.expect("list a file").path()).collect();
        files.retain(|file| file.extension().is_some_and(|found| found == extension));
        files.sort_by_key(|file| fs::metadata(file).expect("the file exists").len());
        files.pop().unwrap_or_else(|| panic!("there is no .{extension} file"))
    }
}

fn commit(engine: &mut RocksEngine, writes: Vec<Write>) {
    engine.commit(EngineBatch { writes }).expect("no fault");
}

/// Commits one log entry with a put.
fn commit_put(engine: &mut RocksEngine, index: i64, value: &str) {
    let record = put(index, 0, "k", value);
    commit(engine, vec![Write::Append(record), applied(index.unsigned_abs(), 1)]);
}

fn revisions(engine: &RocksEngine) -> Vec<i64> {
    let mut revisions = Vec::new();
    let mut visit = |record: &Record| {
        revisions.push(record.revision().0);
        std::ops::ControlFlow::Continue(())
    };
    engine.view().scan_history(Version::default(), END, &mut visit).expect("no fault");
    revisions
}

/// Looks up all versions that may exist, first together and then one by one. Returns those that
/// were found.
fn look_ups(view: &dyn EngineView) -> Vec<String> {
    let versions = (1..65).flat_map(|main| (0..4).map(move |sub| (main, sub)));
    let mut versions: Vec<Version> =
        versions.map(|(main, sub)| Version { main: Revision(main), sub }).collect();
    // The first half in random order, the rest ascending.
    fastrand::Rng::with_seed(7).shuffle(&mut versions[..128]);
    let show = |found: Option<Record>| {
        found.map(|record| {
            format!("{:?} {:?} {:?}", record.version(), record.kind(), record.bytes())
        })
    };
    let together = view.records(&versions).expect("no fault").into_iter();
    let together: Vec<_> = together.map(show).collect();
    let alone = versions.iter().map(|version| view.record(*version).expect("no fault"));
    let alone: Vec<_> = alone.map(show).collect();
    assert_eq!(together, alone);
    alone.into_iter().flatten().collect()
}

/// The changes without their values, from which the index is loaded.
fn changes(view: &dyn EngineView) -> Vec<String> {
    let mut lines = Vec::new();
    let mut visit = |change: StoredChange<'_>| {
        let record = change.record.without_value();
        lines.push(format!("{:?} {:?} {}", record.version(), record.bytes(), change.crc));
        std::ops::ControlFlow::Continue(())
    };
    view.scan_changes(Version::default(), END, &mut visit).expect("no fault");
    let mut crcs = Vec::new();
    view.scan_summaries(Version::default(), END, &mut |_, crc| crcs.push(crc)).expect("no fault");
    assert_eq!(lines.len(), crcs.len());
    assert!(lines.iter().zip(crcs).all(|(line, crc)| line.ends_with(&format!(" {crc}"))));
    lines
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8 * state::testing::search_scale(), ..ProptestConfig::default() })]

    #[test]
    fn both_engines_contain_the_same_after_any_commits(
        batches in state::sample_batches!(),
        flush_each in 1..9_usize,
        is_encrypted: bool,
    ) {
        let folder = TestFolder::with_encryption(is_encrypted);
        let mut mirror = Mirror::new(MemoryEngine::new(), folder.open());
        let mut views = Vec::new();
        for (at, batch) in batches.into_iter().enumerate() {
            mirror.commit(batch).expect("no fault");
            if at % flush_each == 0 {
                mirror.second_mut().flusher().flush().expect("no fault");
            }
            let view = mirror.view();
            views.push((dump(&*view), look_ups(&*view), view));
        }
        for (shown, looked_up, view) in &views {
            prop_assert_eq!(shown, &dump(&**view));
            prop_assert_eq!(looked_up, &look_ups(&**view));
        }
        let (first, second) = mirror.into_parts();
        prop_assert_eq!(first.size().in_use_bytes, second.size().in_use_bytes);
        prop_assert_eq!(changes(&*first.view()), changes(&*second.view()));
    }

    #[test]
    fn after_a_crash_the_engine_contains_the_last_flush(
        batches in state::sample_batches!(),
        flushed in 0..60_usize,
        is_encrypted: bool,
    ) {
        let folder = TestFolder::with_encryption(is_encrypted);
        let mut engine = folder.open();
        let (mut memory, mut expected) = (MemoryEngine::new(), MemoryEngine::new());
        let mut durable = LogIndex(0);
        for (at, batch) in batches.into_iter().enumerate() {
            memory.commit(batch.clone()).expect("memory");
            engine.commit(batch).expect("no fault");
            if at == flushed {
                durable = engine.flusher().flush().expect("no fault");
                expected = memory.clone();
            }
            prop_assert_eq!(engine.durable_index(), durable);
        }
        drop(engine);
        let engine = folder.open();
        prop_assert_eq!(engine.durable_index(), durable);
        prop_assert_eq!(dump(&*engine.view()), dump(&*expected.view()));
        prop_assert_eq!(engine.size().in_use_bytes, expected.size().in_use_bytes);
        prop_assert_eq!(engine.view().content_size(), expected.view().content_size());
    }

    #[test]
    fn a_checkpoint_of_one_engine_restores_into_the_other(
        batches in state::sample_batches!(),
        is_encrypted: bool,
    ) {
        let folder = TestFolder::with_encryption(is_encrypted);
        let mut mirror = Mirror::new(MemoryEngine::new(), folder.open());
        for batch in batches {
            mirror.commit(batch).expect("no fault");
        }
        let (memory, rocks) = mirror.into_parts();
        let streams = [memory.view(), rocks.view()].map(|view| {
            let mut writer = CheckpointWriter::new(view, OWNER.cluster).ok()?;
            let mut bytes = Vec::new();
            while let Some(chunk) = writer.next_chunk().expect("no fault") {
                bytes.extend(chunk);
            }
            Some(bytes)
        });
        prop_assert_eq!(&streams[0], &streams[1]);
        // There is no checkpoint before the row `applied` exists.
        if let Some(bytes) = streams[0].clone() {
            let other = TestFolder::with_encryption(!is_encrypted);
            let mut engine = other.open();
            let mut chunks = vec![Bytes::from(bytes)].into_iter();
            restore(&mut || Ok::<_, std::io::Error>(chunks.next()), &mut engine)
                .expect("the checkpoint is valid");
            prop_assert_eq!(dump(&*engine.view()), dump(&*memory.view()));
        }
    }
}

#[test]
fn the_files_of_an_encrypted_engine_contain_no_name_and_no_value_and_open_with_its_keys_only() {
    const NAMES: [&str; 4] = ["Nk7-key-Qw", "Vx3-value-Zp", "Ua9-user-Lm", "Rb5-row-Tj"];
    let has_clear_text = |folder: &TestFolder| {
        let files = fs::read_dir(folder.path()).expect("list the folder");
        let files = files.map(|file| fs::read(file.expect("a file").path()).expect("read"));
        let files: Vec<Vec<u8>> = files.collect();
        NAMES.map(|name| {
            let has_name =
                |file: &Vec<u8>| file.windows(name.len()).any(|part| part == name.as_bytes());
            files.iter().any(has_name)
        })
    };
    for is_encrypted in [false, true] {
        let folder = TestFolder::with_encryption(is_encrypted);
        let mut engine = folder.open();
        let user = Write::Put(Table::User, NAMES[2].into(), NAMES[3].into());
        // The second value is large enough to be compressed.
        let large = put(2, 0, NAMES[0], &NAMES[1].repeat(100));
        let records = [put(1, 0, NAMES[0], NAMES[1]), large.clone()].map(Write::Append);
        commit(&mut engine, records.into_iter().chain([user, applied(2, 1)]).collect());
        engine.flusher().flush().expect("no fault");
        drop(engine);
        assert_eq!(has_clear_text(&folder), [!is_encrypted; 4]);
        let engine = folder.open();
        let found = engine.view().record(large.version()).expect("no fault").expect("a record");
        assert_eq!(found.bytes(), large.bytes());
        let user = engine.view().get(Table::User, NAMES[2].as_bytes()).expect("no fault");
        assert_eq!(user, Some(NAMES[3].into()));
        drop(engine);
        let other = RocksEngine::open(&folder.path(), &folder.options, OWNER);
        assert_eq!(other.is_err(), is_encrypted);
    }
}

#[test]
fn commits_after_the_last_flush_can_be_repeated() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    for index in 1..=3 {
        commit_put(&mut engine, index, "v");
    }
    assert_eq!(engine.flusher().flush().expect("no fault"), LogIndex(3));
    commit_put(&mut engine, 4, "v");
    assert_eq!(revisions(&engine), [1, 2, 3, 4]);
    drop(engine);

    let mut engine = folder.open();
    assert_eq!((revisions(&engine), engine.durable_index()), (vec![1, 2, 3], LogIndex(3)));
    for index in 4..=5 {
        commit_put(&mut engine, index, "again");
    }
    drop(engine);
    assert_eq!(revisions(&folder.open()), [1, 2, 3]);
}

#[test]
fn closing_flushes_the_engine_if_the_option_is_set() {
    let mut folder = TestFolder::new();
    folder.options.flush_at_close = true;
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "v");
    assert_eq!(engine.durable_index(), LogIndex(0));
    drop(engine);
    assert_eq!(folder.open().durable_index(), LogIndex(1));
}

#[test]
fn a_flush_by_rocksdb_itself_is_atomic() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    let value = "x".repeat(10_000);
    for index in 1..=1000 {
        commit_put(&mut engine, index, &value);
    }
    drop(engine);
    let engine = folder.open();
    let (durable, revisions) = (engine.durable_index().0, revisions(&engine));
    assert!(durable > 500, "{durable}");
    assert_eq!(revisions.len() as u64, durable, "history and row were flushed together");
    assert_eq!(engine.view().content_size().history.entries, durable);
}

#[test]
fn a_view_does_not_change_and_outlives_its_engine() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "v");
    commit_put(&mut engine, 2, "w");
    let before = engine.view();
    commit(&mut engine, vec![forget(&put(1, 0, "k", "v")), Write::Append(tombstone(3, 0, "k"))]);
    engine.flusher().flush().expect("no fault");
    let record = |view: &dyn EngineView, main| {
        view.record(Version::first_of(Revision(main))).expect("no fault").map(|r| r.revision().0)
    };
    let after = engine.view();
    drop(engine);
    assert_eq!([1, 2, 3].map(|main| record(&*before, main)), [Some(1), Some(2), None]);
    assert_eq!([1, 2, 3].map(|main| record(&*after, main)), [None, Some(2), Some(3)]);
    assert_eq!(dump(&*before).len(), 3, "two changes and one row");
    // RocksDB keeps its lock as long as a view exists.
    assert!(folder.try_open().is_err());
    drop((before, after));
    assert_eq!(revisions(&folder.open()), [2, 3]);
}

#[test]
fn runs_of_versions_and_single_ones_are_read_in_the_order_of_the_request() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    (1..=400).for_each(|index| commit_put(&mut engine, index, &index.to_string()));
    engine.flusher().flush().expect("no fault");
    drop(engine);
    // After a startup, the cache has none of them.
    let mains: Vec<i64> = [399, 1, 250].into_iter().chain(100..120).chain([300, 304, 50]).collect();
    let versions: Vec<_> = mains.iter().map(|main| Version::first_of(Revision(*main))).collect();
    let found = folder.open().view().records(&versions).expect("no fault");
    let values = found.iter().map(|record| record.as_ref().expect("it exists").value());
    assert!(values.eq(mains.iter().map(|main| main.to_string().into_bytes())));
}

#[test]
fn many_scattered_versions_are_read_and_absent_ones_are_not_found() {
    for is_encrypted in [false, true] {
        let folder = TestFolder::with_encryption(is_encrypted);
        let mut engine = folder.open();
        (1..=1000).for_each(|index| commit_put(&mut engine, index, &index.to_string()));
        engine.flusher().flush().expect("no fault");
        drop(engine);
        // Each revision has one change, so every second of these does not exist.
        let version = |it: u32| Version { main: Revision(10 * i64::from(it)), sub: it % 2 };
        let versions: Vec<_> = (1..100).rev().map(version).collect();
        let found = folder.open().view().records(&versions).expect("no fault");
        for (version, record) in versions.iter().zip(found) {
            let value = (version.sub == 0).then(|| version.main.0.to_string().into_bytes());
            assert_eq!(record.map(|it| it.value().to_vec()), value, "{version:?}");
        }
    }
}

#[test]
fn a_running_engine_never_begins_another_text_log() {
    let mut folder = TestFolder::new();
    folder.options.write_buffer_bytes = 64 << 10;
    let mut engine = folder.open();
    for index in 1..=100 {
        commit_put(&mut engine, index, "value");
        engine.flusher().flush().expect("no fault");
    }
    let files = fs::read_dir(folder.path()).expect("list the folder").flatten();
    let names = files.map(|file| file.file_name().to_string_lossy().into_owned());
    assert_eq!(names.filter(|name| name.starts_with("LOG")).collect::<Vec<_>>(), ["LOG"]);
}

#[test]
fn the_manifest_and_the_text_log_of_an_engine_with_small_buffers_stay_small() {
    use std::os::unix::fs::MetadataExt as _;

    let folder = TestFolder::new();
    let mut engine = folder.open();
    for index in 1..=300 {
        commit_put(&mut engine, index, "value");
        engine.flusher().flush().expect("no fault");
    }
    let files = fs::read_dir(folder.path()).expect("list the folder").flatten();
    let others = files.filter(|file| file.path().extension().is_none_or(|it| it != "sst"));
    let bytes: u64 = others.filter_map(|file| Some(file.metadata().ok()?.blocks() * 512)).sum();
    assert!(bytes < folder.options.write_buffer_bytes, "{bytes} bytes");
}

#[test]
fn a_compaction_leaves_no_garbage() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    let mut random = fastrand::Rng::with_seed(7);
    let mut records = Vec::new();
    for index in 1..=100 {
        let value: String = (0..4000).map(|_| random.alphanumeric()).collect();
        let record = put(index, 0, "k", &value);
        records.push(record.clone());
        commit(&mut engine, vec![Write::Append(record), applied(index.unsigned_abs(), 1)]);
    }
    engine.flusher().compact().expect("no fault");
    let full = engine.size();
    commit(&mut engine, records[..99].iter().map(forget).collect());
    engine.flusher().compact().expect("no fault");
    let compacted = engine.size();
    assert!(compacted.total_bytes < full.total_bytes / 2, "{compacted:?} after {full:?}");
    assert_eq!(revisions(&engine), [100]);
}

#[test]
fn the_error_about_a_flipped_bit_names_the_file() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    for index in 1..=500 {
        commit_put(&mut engine, index, &format!("value {index}").repeat(20));
    }
    engine.flusher().flush().expect("no fault");
    drop(engine);
    let file = folder.file("sst");
    let mut bytes = fs::read(&file).expect("read");
    bytes[100] ^= 0x10;
    fs::write(&file, bytes).expect("write");
    let name = file.file_name().expect("the path has a name").to_string_lossy().into_owned();
    let error = match folder.try_open() {
        Err(error) => chain(&error),
        Ok(engine) => {
            let view = engine.view();
            let go_on = std::ops::ControlFlow::Continue(());
            let read = view.scan_history(Version::default(), END, &mut |_| go_on);
            let read =
                read.and_then(|()| view.scan_changes(Version::default(), END, &mut |_| go_on));
            chain(&read.expect_err("a block is damaged"))
        }
    };
    assert!(error.contains(&name) && error.contains("mismatch"), "{error}");
}

#[test]
fn the_activity_shows_the_memory_of_both_caches() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    let before = engine.flusher().activity();
    commit_put(&mut engine, 1, &"v".repeat(1000));
    let after = engine.flusher().activity();
    assert!(after.value_cache_bytes >= before.value_cache_bytes + 1000, "{before:?} {after:?}");
    assert!(after.block_cache_bytes > 0 && !after.stops_writes, "{after:?}");
}

#[test]
fn a_folder_with_a_missing_file_is_refused() {
    for (extension, expected) in [("sst", ".sst"), ("", "no CURRENT")] {
        let folder = TestFolder::new();
        let mut engine = folder.open();
        commit_put(&mut engine, 1, "v");
        engine.flusher().flush().expect("no fault");
        drop(engine);
        let missing = match extension {
            "" => folder.path().join("CURRENT"),
            extension => folder.file(extension),
        };
        fs::remove_file(missing).expect("remove");
        let error = chain(&folder.try_open().err().expect("a file is missing"));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_engine_of_another_member_program_or_version_is_refused() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "v");
    engine.flusher().flush().expect("no fault");
    drop(engine);
    let other = Owner { member: MemberId(0xb2), ..OWNER };
    let refused = RocksEngine::open(&folder.path(), &folder.options, other);
    assert!(matches!(refused, Err(OpenError::OtherOwner { .. })));

    let foreign = TestFolder::new();
    drop(rocksdb::DB::open_default(foreign.path()).map(|db| db.put("k", "v")).expect("no fault"));
    assert!(matches!(foreign.try_open(), Err(OpenError::Foreign { .. })));

    let engine = folder.open();
    engine.shared.db.put(layout::FORMAT, 5_u32.to_be_bytes()).expect("no fault");
    engine.flusher().flush().expect("no fault");
    drop(engine);
    assert!(matches!(folder.try_open(), Err(OpenError::Newer { found: 5, .. })));
}

#[test]
fn the_first_tenant_raises_the_format() {
    let folder = TestFolder::new();
    let format = |engine: &RocksEngine| engine.shared.db.get(layout::FORMAT).expect("no fault");
    let mut engine = folder.open();
    commit_put(&mut engine, 1, "value");
    assert_eq!(format(&engine), Some(vec![0, 0, 0, 2]));
    let writes = vec![Write::Append(put(2, 0, "k", "tenant"))];
    commit(&mut engine, vec![Write::In(state::KeyspaceId(1), writes), applied(2, 1)]);
    engine.flusher().flush().expect("no fault");
    let expected = dump(&*engine.view());
    drop(engine);
    let engine = folder.open();
    assert_eq!(format(&engine), Some(vec![0, 0, 0, 3]));
    assert_eq!((revisions(&engine), dump(&*engine.view())), (vec![1], expected));
}

#[test]
fn an_engine_of_format_1_is_read_and_continued() {
    let folder = TestFolder::new();
    let mut engine = folder.open();
    (1..=3).for_each(|index| commit_put(&mut engine, index, "value"));
    let deletion = Write::Append(tombstone(4, 0, "="));
    commit(&mut engine, vec![deletion, applied(4, 1)]);
    let expected = changes(&*engine.view());
    // Removes the CRCs, which format 1 does not have.
    let family = engine.shared.family(layout::CHANGES);
    let rows: Vec<_> = engine.shared.db.iterator_cf(family, rocksdb::IteratorMode::Start).collect();
    for (key, row) in rows.into_iter().map(|row| row.expect("no fault")) {
        let without_crc = layout::parse_change_row(&row).bytes;
        engine.shared.db.put_cf(family, key, without_crc).expect("no fault");
    }
    engine.shared.db.put(layout::FORMAT, 1_u32.to_be_bytes()).expect("no fault");
    engine.flusher().flush().expect("no fault");
    drop(engine);

    let mut engine = folder.open();
    assert_eq!(changes(&*engine.view()), expected);
    commit_put(&mut engine, 5, "value");
    engine.flusher().flush().expect("no fault");
    drop(engine);
    let engine = folder.open();
    assert_eq!(changes(&*engine.view())[..4], expected);
    assert_eq!(engine.shared.db.get(layout::FORMAT).expect("no fault"), Some(vec![0, 0, 0, 2]));
}
