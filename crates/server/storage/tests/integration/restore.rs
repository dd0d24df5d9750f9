//! Backups of both formats, and the data directories that are made of them.

mod tenants;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use prost::Message;
use state::alarms::Quota;
use state::auth::{RoleRow, UserRow};
use state::checkpoint::CheckpointWriter;
use state::command::auth::Permission;
use state::engine::memory::MemoryEngine;
use state::engine::{Engine, EngineBatch, EngineError, EngineView, Write};
use state::lease::LeaseRow;
use state::members::Member;
use state::mvcc::hash::hash_kv;
use state::mvcc::record::{PutFields, Record};
use state::outcome::{AlarmMember, AlarmType};
use state::schema::{Table, meta};
use state::testing::samples::{applied, dump, put, tombstone};
use state::view::Tables;
use state::{ClusterId, LeaseId, MemberId, Revision, State, Version, alarms, lease, members};
use storage::data_dir::{DataDir, DataDirError, Location, Stamp};
use storage::encryption::MasterKeys;
use storage::etcd::{EtcdDatabase, EtcdError, EtcdImage};
use storage::restore::{
    Backup, BackupError, BackupFormat, Digest, NewMember, Progress, RestoreError, RestoredState,
    RevisionBump, restore,
};
use storage::snapshots::SnapshotFiles;
use tempfile::TempDir;

/// A state with a row of every kind.
fn everything() -> MemoryEngine {
    let row = |table, key: &[u8], value: Vec<u8>| {
        Write::Put(table, Bytes::copy_from_slice(key), value.into())
    };
    let fields = PutFields {
        create_revision: Revision(4),
        mod_revision: Revision(4),
        version: 1,
        lease: LeaseId(7),
    };
    let user = UserRow {
        password_hash: "$2a$".into(),
        roles: vec!["reader".into()],
        ..UserRow::default()
    };
    let permission = Permission { kind: 2, key: "a".into(), range_end: "b".into() };
    let alarm = AlarmMember { member: MemberId(300), alarm: AlarmType::CORRUPT };
    let disk = AlarmMember { member: MemberId(300), alarm: AlarmType::NO_SPACE };
    let old_member = Member { id: 300, peer_urls: vec!["http://old".into()], ..Member::default() };
    let lease_row = LeaseRow { ttl_s: 60, deadline_ms: 100_500, ..LeaseRow::default() };
    let writes = vec![
        Write::Append(put(2, 0, "a", "1")),
        Write::Append(put(3, 0, "b", &"x".repeat(100_000))),
        Write::Append(Record::put(0, b"c", fields, b"leased")),
        Write::Append(tombstone(5, 0, "a")),
        Write::Append(put(5, 1, "d", "")),
        applied(40, 3),
        row(Table::Meta, meta::COMPACTED, vec![0, 0, 0, 0, 0, 0, 0, 2]),
        row(Table::Meta, meta::REVISION, vec![0, 0, 0, 0, 0, 0, 0, 5]),
        row(Table::Meta, meta::CLUSTER_TIME, 100_000_u64.to_be_bytes().to_vec()),
        row(Table::Meta, meta::AUTH, meta::encode_auth(true, 9).to_vec()),
        row(Table::User, b"ada", user.encode_to_vec()),
        row(Table::Role, b"reader", RoleRow { permissions: vec![permission] }.encode_to_vec()),
        row(Table::Lease, &lease::row_key(LeaseId(7)), lease_row.encode_to_vec()),
        row(Table::Alarm, &alarms::row_key(alarm), Vec::new()),
        row(Table::Alarm, &alarms::row_key(disk), b"disk".to_vec()),
        row(Table::Member, &members::row_key(MemberId(300)), old_member.encode_to_vec()),
        row(Table::Token, b"digest", b"token".to_vec()),
    ];
    let mut engine = MemoryEngine::new();
    engine.commit(EngineBatch { writes }).expect("memory");
    engine
}

fn image_of(view: Arc<dyn EngineView>) -> Vec<u8> {
    let mut image = EtcdImage::new(view).expect("memory");
    let all = all_chunks(|| image.next_chunk());
    assert_eq!(all.len() as u64, image.total_bytes());
    all
}

#[test]
fn many_leases_and_large_values_are_measured_in_steps() {
    let step_count = |writes: Vec<Write>| {
        let mut engine = everything();
        engine.commit(EngineBatch { writes }).expect("memory");
        let mut count = 0;
        let count_step = || {
            count += 1;
            Ok(())
        };
        let mut image = EtcdImage::in_steps(engine.view(), None, count_step).expect("memory");
        assert_eq!(all_chunks(|| image.next_chunk()).len() as u64, image.total_bytes());
        count
    };
    let lease = |id| {
        let row = LeaseRow { ttl_s: 60, deadline_ms: 1, ..LeaseRow::default() }.encode_to_vec();
        Write::Put(Table::Lease, Bytes::copy_from_slice(&lease::row_key(LeaseId(id))), row.into())
    };
    let large = |revision| Write::Append(put(revision, 0, "large", &"x".repeat(1 << 20)));
    let bucket_count = step_count(Vec::new());
    assert!(step_count((10..6000).map(lease).collect()) >= bucket_count + 5);
    assert!(step_count((6..11).map(large).collect()) >= bucket_count + 5);
    let given_up = EtcdImage::in_steps(everything().view(), None, || Err(EngineError::Interrupted));
    assert!(matches!(given_up, Err(EngineError::Interrupted)));
}

fn checkpoint_of(view: Arc<dyn EngineView>) -> Vec<u8> {
    let mut checkpoint = CheckpointWriter::new(view, ClusterId(1)).expect("memory");
    all_chunks(|| checkpoint.next_chunk())
}

fn all_chunks(mut next: impl FnMut() -> Result<Option<Bytes>, EngineError>) -> Vec<u8> {
    let mut all = Vec::new();
    while let Some(chunk) = next().expect("memory") {
        all.extend(chunk);
    }
    all
}

/// A file as `etcdctl snapshot save` writes it.
fn save(folder: &TempDir, content: &[u8]) -> std::path::PathBuf {
    let path = folder.path().join("backup.db");
    let digest = digest::digest(&SHA256, content);
    fs::write(&path, [content, digest.as_ref()].concat()).expect("write a backup");
    path
}

fn new_members() -> [Member; 2] {
    [11, 12].map(|id| Member { id, peer_urls: vec![format!("http://{id}")], ..Member::default() })
}

fn restore_into(data_dir: &Path, state: &RestoredState) -> Result<(), RestoreError> {
    let member = NewMember {
        location: Location::new(data_dir),
        stamp: Stamp::new("memory", ClusterId(5), MemberId(11)),
        members: &new_members(),
        master: None,
        log_segment_bytes: 1 << 20,
        salt: 3,
    };
    restore(state, &member, &mut |_| {})
}

#[test]
fn both_formats_restore_to_the_same_data() {
    let folder = tempfile::tempdir().expect("a folder");
    let source = everything().view();
    let contents = [
        (BackupFormat::Etcd, image_of(Arc::clone(&source))),
        (BackupFormat::MetaStore, checkpoint_of(Arc::clone(&source))),
    ];
    let restored = contents.map(|(format, content)| {
        let backup = Backup::open(&save(&folder, &content), Digest::Required).expect("sound");
        assert_eq!((backup.format, backup.size_bytes), (format, content.len() as u64));
        let state = RestoredState::new(backup.view, &new_members(), RevisionBump::default());
        dump(&*state.expect("sound").view())
    });
    let [from_etcd, from_checkpoint] = restored;
    // A database of etcd has no time, and leases begin anew in both.
    let is_timeless = |line: &&String| !line.contains("cluster-time") && !line.starts_with("Lease");
    let lines = |dump: &[String]| dump.iter().filter(is_timeless).cloned().collect::<Vec<_>>();
    assert_eq!(lines(&from_etcd), lines(&from_checkpoint));
    let has = |text: &str| from_etcd.iter().any(|line| line.contains(text));
    assert!(has("User ada") && has("Role reader") && has("Member") && has("auth ="));
    assert!(!has("Token") && !has("old") && !has("disk"), "{from_etcd:#?}");
}

/// etcd takes over the page size of its machine, which is 16 KiB or 64 KiB on some. This gives a file larger pages: each begins at
/// its number times the size, and contains the offsets within itself.
fn with_page_bytes(file: &[u8], page_bytes: usize) -> Vec<u8> {
    const SMALL: usize = 4096;
    let mut large = vec![0; file.len() / SMALL * page_bytes];
    for (number, page) in file.as_chunks::<SMALL>().0.iter().enumerate() {
        // The pages that continue another one do not begin with their number.
        if page[..8] == number.to_le_bytes() {
            let more = u32::from_le_bytes(page[12..16].try_into().expect("4 bytes")) as usize;
            let whole = &file[number * SMALL..(number + 1 + more) * SMALL];
            large[number * page_bytes..][..whole.len()].copy_from_slice(whole);
        }
    }
    for meta in large.chunks_exact_mut(page_bytes).take(2) {
        meta[24..28].copy_from_slice(&u32::try_from(page_bytes).expect("small").to_le_bytes());
        let sum = meta[16..72].iter().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
            (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        });
        meta[72..80].copy_from_slice(&sum.to_le_bytes());
    }
    large
}

#[test]
fn files_of_etcd_with_larger_pages_have_the_same_data() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files_of_etcd/3.6.db");
    let file = fs::read(path).expect("a file of etcd");
    for file in [file, image_of(everything().view())] {
        let content = |file: Vec<u8>| dump(&EtcdDatabase::open(file).expect("sound"));
        let expected = content(file.clone());
        assert!(expected.iter().any(|line| line.starts_with("User")), "{expected:?}");
        for page_bytes in [16 << 10, 64 << 10] {
            assert_eq!(content(with_page_bytes(&file, page_bytes)), expected, "{page_bytes}");
        }
    }
}

#[test]
fn large_backups_are_read_in_parts() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut engine = MemoryEngine::new();
    let value = "x".repeat(1000);
    let writes = (2..5000).map(|main| Write::Append(put(main, 0, &format!("key{main}"), &value)));
    engine.commit(EngineBatch { writes: writes.collect() }).expect("memory");
    let source = engine.view();
    for content in [image_of(Arc::clone(&source)), checkpoint_of(Arc::clone(&source))] {
        let mut reported = Vec::new();
        let mut report = |progress: Progress| {
            assert!(progress.done_bytes <= progress.total_bytes, "{progress:?}");
            reported.push(progress.step);
        };
        let path = save(&folder, &content);
        let backup = Backup::open_with(&path, Digest::Required, None, &mut report).expect("sound");
        reported.dedup();
        assert_eq!(reported, ["check", "read"]);
        let history = |view: &dyn EngineView| {
            dump(view).into_iter().filter(|line| !line.starts_with("Meta")).collect::<Vec<_>>()
        };
        // The second time it begins anew.
        for _ in 0..2 {
            assert!(history(&*backup.view) == history(&*source), "the history differs");
        }
        for main in [4999, 2, 3000, 3001] {
            let version = Version { main: Revision(main), sub: 0 };
            let record = backup.view.record(version).expect("sound").expect("it exists");
            assert_eq!(record.key(), format!("key{main}").as_bytes());
        }
        let missing = Version { main: Revision(3000), sub: 1 };
        assert!(backup.view.record(missing).expect("sound").is_none());
    }
}

#[test]
fn a_restored_state_has_new_members_and_whole_leases() {
    let members = new_members();
    let state = RestoredState::new(everything().view(), &members, RevisionBump::default());
    let view = state.expect("sound").view();
    let mut engine = MemoryEngine::new();
    let mut checkpoint = CheckpointWriter::new(view, ClusterId(5)).expect("sound");
    state::checkpoint::restore(&mut || checkpoint.next_chunk(), &mut engine).expect("sound");
    let state = State::open(Box::new(engine), Quota(None)).expect("sound");
    assert_eq!(state.revision(), Revision(5));
    assert_eq!(state.reader().compacted(), Some(Revision(2)));
    let ids: Vec<u64> = state.tables().members.iter().map(|member| member.id).collect();
    assert_eq!(ids, [11, 12]);
    let row = state.reader().engine_view().get(Table::Lease, &lease::row_key(LeaseId(7)));
    let lease = LeaseRow::decode(row.expect("memory").expect("it exists")).expect("a lease");
    assert_eq!(lease, LeaseRow { ttl_s: 60, deadline_ms: 160_000, ..LeaseRow::default() });
    assert!(state.tables().auth.is_enabled && state.tables().auth.user("ada").is_some());
}

#[test]
fn a_bumped_revision_compacts_all_before_it() {
    let bump = RevisionBump(std::num::NonZeroU64::new(1000));
    let state = RestoredState::new(everything().view(), &new_members(), bump).expect("sound");
    assert_eq!(state.revision(), Revision(1005));
    // The revision survives another backup, although no change has it.
    let database = EtcdDatabase::open(image_of(state.view())).expect("sound");
    let again = RestoredState::new(Arc::new(database), &[], RevisionBump::default());
    assert_eq!(again.expect("sound").revision(), Revision(1005));
}

#[test]
fn a_data_directory_appears_as_a_whole_or_not_at_all() {
    let folder = tempfile::tempdir().expect("a folder");
    let data_dir = folder.path().join("data");
    let members = new_members();
    let bump = RevisionBump::default();
    let state = RestoredState::new(everything().view(), &members, bump).expect("sound");
    restore_into(&data_dir, &state).expect("restored");
    let mut names: Vec<String> = fs::read_dir(data_dir.join("member/snap/db"))
        .expect("a folder")
        .map(|entry| entry.expect("an entry").file_name().into_string().expect("plain"))
        .collect();
    names.sort();
    assert_eq!(names, ["BORN", "LOCK", "MANIFEST", "RESTORED", "RUN-0", "log-copy", "snap"]);
    let stamp = Stamp::new("memory", ClusterId(5), MemberId(11));
    assert_eq!(DataDir::stamp_of(&data_dir).expect("sound"), Some(stamp.clone()));

    let error = restore_into(&data_dir, &state).expect_err("it exists");
    assert!(matches!(error, RestoreError::DataDir(DataDirError::NotEmpty { .. })), "{error}");

    // Before its home is in place, nobody uses the directory, and nobody restores into it.
    let interrupted = data_dir;
    let snap = interrupted.join("member/snap");
    fs::rename(snap.join("db"), snap.join("restoring")).expect("a restore has not ended");
    let error = DataDir::open(&interrupted, &stamp).expect_err("not whole");
    assert!(matches!(error, DataDirError::Unfinished { .. }), "{error}");
    let error = restore_into(&interrupted, &state).expect_err("not empty");
    assert!(matches!(error, RestoreError::DataDir(DataDirError::Unfinished { .. })), "{error}");
    DataDir::remove_unfinished(&interrupted).expect("removed");
    assert!(!interrupted.join("member").exists(), "scripts would take it for data");
    fs::write(interrupted.join("config"), "").expect("a file of the user");
    restore_into(&interrupted, &state).expect("it begins again");
    DataDir::remove_unfinished(&interrupted).expect("nothing to do");
    DataDir::open(&interrupted, &stamp).expect("whole");
}

#[test]
fn a_restored_directory_can_be_encrypted() {
    let folder = tempfile::tempdir().expect("a folder");
    let data_dir = folder.path().join("data");
    let members = new_members();
    let bump = RevisionBump::default();
    let state = RestoredState::new(everything().view(), &members, bump).expect("sound");
    let master = MasterKeys::parse(&"5a".repeat(32)).expect("a key");
    let stamp = Stamp::new("memory", ClusterId(5), MemberId(11));
    let member = NewMember {
        location: Location::new(&data_dir),
        stamp: stamp.clone(),
        members: &members,
        master: Some(&master),
        log_segment_bytes: 1 << 20,
        salt: 3,
    };
    restore(&state, &member, &mut |_| {}).expect("restored");
    DataDir::open(&data_dir, &stamp).expect_err("it needs the key");
    let opened = DataDir::open_with(&data_dir, &stamp, Some(&master)).expect("it has the key");
    let files = SnapshotFiles::of(&opened).expect("a folder");
    let mut file = files.read(files.list().expect("a list")[0]).expect("a snapshot");
    let mut engine = MemoryEngine::new();
    state::checkpoint::restore(&mut || file.chunk(1 << 20), &mut engine).expect("sound");
    assert_eq!(dump(&*engine.view()), dump(&*state.view()));
}

#[test]
fn damaged_and_foreign_files_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let image = image_of(everything().view());
    let path = save(&folder, &image);
    let open = |content: &[u8], digest| {
        fs::write(&path, content).expect("write a backup");
        match Backup::open(&path, digest) {
            Ok(_) => panic!("it was opened"),
            Err(error) => error,
        }
    };
    let whole = fs::read(&path).expect("a backup");
    let mut damaged = whole.clone();
    damaged[9000] ^= 1;
    assert!(matches!(open(&damaged, Digest::Required), BackupError::Digest { .. }));
    assert!(matches!(open(&image, Digest::Required), BackupError::NoDigest { .. }));
    assert!(matches!(open(b"text", Digest::Ignored), BackupError::Etcd { .. }));
    assert!(matches!(open(b"METACKPTtext", Digest::Ignored), BackupError::Checkpoint { .. }));
    let mut cut = image.clone();
    cut.truncate(5 * 4096);
    let BackupError::Etcd { source, .. } = open(&cut, Digest::Ignored) else { panic!("not etcd") };
    let source = std::error::Error::source(&source).expect("a page").to_string();
    assert!(source.contains("is damaged: it lies outside of the file"), "{source}");
}

#[test]
fn the_error_of_a_damaged_page_says_what_can_be_read() {
    const PAGE_BYTES: usize = 4096;
    let mut engine = MemoryEngine::new();
    let puts = (2..200).map(|revision| Write::Append(put(revision, 0, "a", &"x".repeat(500))));
    let rows = [
        applied(40, 3),
        Write::Put(
            Table::Meta,
            Bytes::from_static(meta::REVISION),
            vec![0, 0, 0, 0, 0, 0, 0, 199].into(),
        ),
    ];
    engine.commit(EngineBatch { writes: puts.chain(rows).collect() }).expect("memory");
    let image = image_of(engine.view());
    let mut readable_revisions = BTreeSet::new();
    // Each page begins with its number. The first two are metas.
    for page in 2..image.len() / PAGE_BYTES {
        let mut damaged = image.clone();
        damaged[page * PAGE_BYTES] ^= 1;
        let opened = EtcdDatabase::open(damaged);
        if let Err(EtcdError::Schema(etcd_files::schema::Error::History { readable, source })) =
            opened
        {
            assert!(source.to_string().starts_with(&format!("page {page} is damaged")), "{source}");
            readable_revisions.insert(readable);
        }
    }
    assert!(readable_revisions.len() > 10, "{readable_revisions:?}");
    assert!(readable_revisions.iter().all(|revision| (1..199).contains(revision)));

    let folder = tempfile::tempdir().expect("a folder");
    let path = save(&folder, &image);
    let whole = fs::read(&path).expect("a backup");
    let names_its_page = |page: usize| {
        let mut damaged = whole.clone();
        damaged[page * PAGE_BYTES] ^= 1;
        fs::write(&path, damaged).expect("write a backup");
        let opened = Backup::open(&path, Digest::Required);
        matches!(opened, Err(BackupError::Digest { source: Some(_), .. }))
    };
    assert!((2..image.len() / PAGE_BYTES).any(names_its_page), "also beside a wrong SHA-256");
}

/// Each server had the same requests: a lease, puts, deletions, a compaction, users and roles.
#[test]
fn files_of_older_versions_have_the_hash_that_etcd_has_computed() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/files_of_etcd");
    for (file, hash) in
        [("3.4.db", 1_834_038_014), ("3.5.db", 2_681_728_035), ("3.6.db", 2_144_611_226)]
    {
        let backup = Backup::open(&files.join(file), Digest::Required).expect("sound");
        let members = new_members();
        let state = RestoredState::new(backup.view, &members, RevisionBump::default());
        let mut checkpoint = CheckpointWriter::new(state.expect("sound").view(), ClusterId(5))
            .expect("the rows are ours");
        let mut engine = MemoryEngine::new();
        state::checkpoint::restore(&mut || checkpoint.next_chunk(), &mut engine).expect("sound");
        let state = State::open(Box::new(engine), Quota(None)).expect("sound");
        assert_eq!(hash_kv(state.reader(), 0).expect("it exists").hash, hash, "{file}");
        let Tables { auth, .. } = &**state.tables();
        assert!(auth.is_enabled && auth.user("bob").is_some_and(|bob| bob.row.has_no_password));
        assert_eq!(state.leases().len(), 1);
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(20 * state::testing::search_scale()))]

    #[test]
    fn a_damaged_database_is_refused_or_read_to_its_end(
        damage in proptest::collection::vec((proptest::prelude::any::<proptest::sample::Index>(), 0_u8..), 1..4)
    ) {
        let mut image = image_of(everything().view());
        for (place, byte) in damage {
            let at = place.index(image.len());
            // Most of the large value is left alone.
            image[at & !0xf00] = byte;
        }
        if let Ok(database) = EtcdDatabase::open(image) {
            checkpoint_of(Arc::new(database));
        }
    }

    /// The rows of random batches are not those of etcd, so only the history is compared.
    #[test]
    fn every_history_survives_the_way_to_etcd_and_back(batches in state::sample_batches!()) {
        let mut engine = MemoryEngine::new();
        for mut batch in batches {
            batch.writes.retain(|write| !matches!(write, Write::Delete(..) | Write::In(..) | Write::Put(Table::Keyspace, ..)
                | Write::Put(Table::User | Table::Role | Table::Lease | Table::Member | Table::Alarm, ..)));
            engine.commit(batch).expect("memory");
        }
        let database = EtcdDatabase::open(image_of(engine.view())).expect("sound");
        let history = |view: &dyn EngineView| -> Vec<String> {
            dump(view).into_iter().filter(|line| line.starts_with(char::is_numeric)).collect()
        };
        proptest::prop_assert_eq!(history(&database), history(&*engine.view()));
    }
}

#[test]
fn a_state_of_a_higher_format_level_is_neither_restored_nor_opened() {
    let mut newer = everything();
    let level = Bytes::copy_from_slice(&(state::FormatLevel::HIGHEST.0 + 1).to_be_bytes());
    let writes = vec![Write::Put(Table::Meta, Bytes::from_static(meta::FORMAT_LEVEL), level)];
    newer.commit(EngineBatch { writes }).expect("memory");
    let restored = RestoredState::new(newer.view(), &new_members(), RevisionBump::default());
    for error in [restored.err(), State::open(Box::new(newer), Quota(None)).err()] {
        let error = error.expect("its rows may mean something else").to_string();
        assert!(error.ends_with("use a newer version of MetaStore"), "{error}");
    }
}
