//! Backups of a real member.

mod chains;
mod histories;
mod tenants;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use config::{BackupSettings, Config, Engine, KeyCommand, KeySource, StoreTimeouts};
use member::testing::TestMember;
use state::command::{Compact, Operation, Put};
use state::engine::EngineView;
use state::{ClusterId, Revision, Version};
use storage::archive::{ArchivedState, BackupName, Branch, Moment, Plan, restorable};
use storage::encryption::MasterKeys;
use tokio_util::sync::CancellationToken;

use super::store::{BackupFolder, BackupStore};
use super::{Archiver, start};
use crate::archive::store::BACKUP_ABANDONED;

const PATIENCE: Duration = Duration::from_secs(60);

fn settings(store: &Path) -> BackupSettings {
    BackupSettings {
        failure_pause: Duration::from_secs(60),
        store: store.to_str().expect("a text").to_owned(),
        interval: Duration::from_millis(500),
        increment_interval: Some(Duration::from_millis(50)),
        fulls_max: None,
        age_max: None,
        compaction_delay_max: PATIENCE,
        writes_always: false,
        timeouts: StoreTimeouts { answer: PATIENCE, retry: PATIENCE },
    }
}

async fn put(member: &TestMember, key: String, value: String) {
    let (key, value) = (key.into(), value.into());
    member.propose(Operation::Put(Put { key, value, ..Put::default() })).await;
}

/// The newest values at the end of this history.
fn values(view: &dyn EngineView, revision: Revision) -> BTreeMap<Bytes, Bytes> {
    let mut values = BTreeMap::new();
    let end = Version::first_of(revision.next());
    let read = view.scan_history(Version::default(), end, &mut |record| {
        let copy = Bytes::copy_from_slice;
        match record.is_put() {
            true => values.insert(copy(record.key()), copy(record.value())),
            false => values.remove(record.key()),
        };
        ControlFlow::Continue(())
    });
    read.expect("a sound history");
    values
}

async fn wait_for(folder: &BackupFolder, revision: Revision) {
    let deadline = Instant::now() + PATIENCE;
    while folder.list().await.expect("a list").iter().all(|name| name.revision < revision) {
        assert!(Instant::now() < deadline, "no backup with {revision}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A member with a store for its backups.
struct Archived {
    member: TestMember,
    settings: BackupSettings,
    folder: BackupFolder,
    _directory: tempfile::TempDir,
    /// What clients have seen, by revision.
    seen: BTreeMap<Revision, BTreeMap<Bytes, Bytes>>,
    /// The keys for a restore.
    master: Option<MasterKeys>,
}

impl Archived {
    async fn start(change: impl FnOnce(&mut BackupSettings)) -> Archived {
        Archived::with_member(|_| {}, change).await
    }

    async fn with_member(
        configure: impl FnOnce(&mut Config),
        change: impl FnOnce(&mut BackupSettings),
    ) -> Archived {
        let directory = tempfile::tempdir().expect("a directory");
        let member = TestMember::with(configure).await;
        let mut settings = settings(directory.path());
        change(&mut settings);
        let store = BackupStore::create(&settings.store, settings.timeouts).expect("created");
        let folder = store.folder(ClusterId(member.handle.header().cluster_id));
        let (seen, master) = (BTreeMap::new(), None);
        Archived { member, settings, folder, _directory: directory, seen, master }
    }

    /// Writes backups until the result is cancelled. Waits for the first one.
    async fn write_backups(&self) -> CancellationToken {
        let stop = CancellationToken::new();
        let (handle, data_dir) = (self.member.handle.clone(), self.member.data_dir());
        start(&self.settings, handle, data_dir, stop.clone()).expect("started");
        wait_for(&self.folder, Revision(1)).await;
        stop
    }

    /// What a member has after its start. It writes when the test says so.
    fn archiver(&self) -> Archiver {
        let store =
            BackupStore::open(&self.settings.store, self.settings.timeouts).expect("it exists");
        let (handle, data_dir) = (self.member.handle.clone(), self.member.data_dir());
        Archiver::new(self.settings.clone(), handle, data_dir, &store)
    }

    async fn names(&self) -> Vec<BackupName> {
        let mut names = self.folder.list().await.expect("a list");
        names.sort();
        names
    }

    async fn write(&mut self) -> Revision {
        let number = self.seen.len();
        put(&self.member, format!("key{}", number % 7), format!("value {number}")).await;
        let reader = self.member.handle.reader();
        let revision = reader.revision();
        self.seen.insert(revision, values(&*reader.engine_view(), revision));
        revision
    }

    /// Writes a key, and compacts everything before: nothing older can be read from now on.
    async fn write_and_compact(&mut self) {
        let revision = self.write().await;
        self.member.propose(Operation::Compact(Compact { revision: revision.0 })).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    /// Restores some of the revisions that were seen, and compares them. Each restore reads all backups that it needs.
    async fn compare(&self, restores_max: usize) {
        let names = self.names().await;
        for (revision, values_then) in self.seen.iter().step_by(self.seen.len() / restores_max + 1)
        {
            let plan = Plan::new(&names, Moment::Revision(*revision));
            let plan = plan.unwrap_or_else(|error| panic!("{error}: {names:?}"));
            let path = |name: &_| self.folder.file(name).expect("a directory");
            let state = ArchivedState::open(&plan, &path, self.master.as_ref(), &mut |_| {});
            let state = state.expect("sound backups");
            assert_eq!(values(&state, Revision(i64::MAX - 1)), *values_then, "{revision}");
        }
    }
}

#[tokio::test]
async fn a_revision_that_is_compacted_at_once_can_be_restored() {
    let mut archived = Archived::start(|_| {}).await;
    let stop = archived.write_backups().await;
    let deadline = Instant::now() + PATIENCE;
    // A later full backup contains nothing that was compacted before.
    while archived.seen.len() < 200
        || archived.names().await.iter().filter(|name| name.is_full()).count() < 3
    {
        assert!(Instant::now() < deadline, "no further full backup");
        archived.write_and_compact().await;
    }
    let last = *archived.seen.keys().max().expect("at least 200");
    while archived.names().await.iter().all(|name| name.is_full() || name.revision < last) {
        assert!(Instant::now() < deadline, "no increment up to {last}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stop.cancel();
    archived.compare(100).await;
}

#[tokio::test]
async fn members_that_take_turns_continue_each_other() {
    take_turns(Engine::Memory).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn members_with_rocksdb_that_take_turns_continue_each_other() {
    take_turns(Engine::RocksDb).await;
}

async fn take_turns(engine: Engine) {
    let interval = |settings: &mut BackupSettings| settings.interval = Duration::ZERO;
    let mut archived = Archived::with_member(|config| config.engine = engine, interval).await;
    let mut archivers = [archived.archiver(), archived.archiver(), archived.archiver()];
    archivers[0].write_full_if_due().await.expect("written");
    // A fixed sequence: with others, the crashes can lose more than half of the revisions.
    let mut rng = fastrand::Rng::with_seed(1);
    for turn in 0..150 {
        archived.write_and_compact().await;
        let archiver = &archivers[rng.usize(..archivers.len())];
        match rng.usize(..20) {
            0..2 => drop(archiver.write_full_if_due().await.expect("written")),
            // It has crashed.
            2 => archivers[turn % 3] = archived.archiver(),
            _ => archiver.write_increment(&mut None).await.expect("written"),
        }
    }
    archivers[0].write_full_if_due().await.expect("written");
    archivers[0].write_increment(&mut None).await.expect("written");
    // A member that has crashed holds nothing back. What was compacted meanwhile is lost, and only that.
    let names = archived.names().await;
    let ranges = restorable(&names);
    let is_known = |revision: Revision| {
        ranges.iter().any(|range| range.first <= revision && revision <= range.last)
    };
    archived.seen.retain(|revision, _| is_known(*revision));
    assert!(archived.seen.len() > 75, "{names:?}");
    archived.compare(50).await;
}

#[tokio::test]
async fn a_new_history_begins_if_compaction_does_not_wait() {
    let mut archived = Archived::start(|settings| {
        settings.interval = Duration::from_secs(3600);
        settings.compaction_delay_max = Duration::ZERO;
    })
    .await;
    let _stop = archived.write_backups().await.drop_guard();
    let deadline = Instant::now() + PATIENCE;
    while restorable(&archived.names().await).len() < 2 {
        assert!(Instant::now() < deadline, "no gap: {:?}", archived.names().await);
        archived.write_and_compact().await;
    }
}

#[tokio::test]
async fn an_increment_does_not_claim_what_was_given_up_while_the_last_one_was_read() {
    let mut archived =
        Archived::start(|settings| settings.interval = Duration::from_secs(3600)).await;
    archived.write().await;
    archived.archiver().write_full_if_due().await.expect("written");
    archived.write().await;
    // It reads the last backup first.
    let (archiver, mut last) = (archived.archiver(), None);
    archiver.branch.set(Some(Branch::FIRST));
    let mut increment = std::pin::pin!(archiver.write_increment(&mut last));
    while archiver.history.borrow().hold().is_none() {
        let poll_once = std::future::poll_fn(|context| {
            std::task::Poll::Ready(increment.as_mut().poll(context).is_ready())
        });
        assert!(!poll_once.await, "it has not waited for the store");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    archiver.history.borrow_mut().require_full_backup();
    for _ in 0..50 {
        archived.write_and_compact().await;
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    archiver.write_full_if_due().await.expect("written");
    archived.write().await;
    increment.await.expect("written");
    let ranges = restorable(&archived.names().await);
    let is_known = |revision: Revision| {
        ranges.iter().any(|range| range.first <= revision && revision <= range.last)
    };
    archived.seen.retain(|revision, _| is_known(*revision));
    archived.compare(100).await;
}

#[tokio::test]
async fn a_backup_that_is_cut_off_is_replaced_by_the_next_writer() {
    let mut archived = Archived::start(|_| {}).await;
    let archiver = archived.archiver();
    archiver.write_full_if_due().await.expect("written");
    for _ in 0..3 {
        archived.write().await;
        archiver.write_increment(&mut None).await.expect("written");
    }
    let last = *archived.names().await.last().expect("three increments");
    let file = archived.folder.file(&last).expect("a directory");
    let bytes = std::fs::read(&file).expect("it exists");
    std::fs::write(&file, &bytes[..bytes.len() - 100]).expect("written");

    archived.write().await;
    let archiver = archived.archiver();
    let error = archiver.write_increment(&mut None).await.expect_err("it is damaged");
    assert!(error.to_string().ends_with("was damaged, and is deleted"), "{error}");
    archiver.write_increment(&mut None).await.expect("it continues the one before");
    assert_eq!(archived.names().await.len(), 4);
    archived.compare(10).await;
}

#[tokio::test]
async fn a_backup_of_a_newer_release_is_kept_and_a_full_one_follows() {
    // After the eight bytes that every backup begins with.
    const VERSION: std::ops::Range<usize> = 8..12;
    let mut archived = Archived::start(|settings| settings.age_max = Some(Duration::ZERO)).await;
    archived.archiver().write_full_if_due().await.expect("written");
    let names = archived.names().await;
    let file = archived.folder.file(&names[0]).expect("a directory");
    let mut bytes = std::fs::read(&file).expect("it exists");
    bytes[VERSION].copy_from_slice(&u32::MAX.to_be_bytes());
    std::fs::write(&file, bytes).expect("written");

    archived.write().await;
    let archiver = archived.archiver();
    archiver.write_increment(&mut None).await.expect("it asks for a full backup");
    assert_eq!(archived.names().await, names);
    archiver.write_full_if_due().await.expect("written");
    let after = archived.names().await;
    assert_eq!((after.len(), after[0]), (2, names[0]));
}

#[tokio::test]
async fn a_clock_that_was_ahead_does_not_stop_full_backups() {
    let archived = Archived::start(|settings| settings.interval = Duration::from_secs(3600)).await;
    let archiver = archived.archiver();
    archiver.write_full_if_due().await.expect("written");
    let [first] = archived.names().await[..] else { panic!("one backup") };
    let late = BackupName { time_ms: first.time_ms + 86_400_000, ..first };
    let path = |name| archived.folder.file(name).expect("a directory");
    std::fs::rename(path(&first), path(&late)).expect("renamed");
    for _ in 0..2 {
        archiver.write_full_if_due().await.expect("written");
        assert_eq!(archived.names().await.len(), 2, "one is new, and the next is not due");
    }
}

#[tokio::test]
async fn what_a_killed_member_has_not_finished_is_deleted_later() {
    let archived = Archived::start(|settings| settings.interval = Duration::ZERO).await;
    let archiver = archived.archiver();
    archiver.write_full_if_due().await.expect("written");
    let name = archived.names().await[0];
    let file = archived.folder.file(&name).expect("a directory");
    let unfinished = ["#1", "#2"].map(|end| file.with_extension(format!("full{end}")));
    let hours_ago = std::time::SystemTime::now() - 2 * BACKUP_ABANDONED;
    for (path, written) in unfinished.iter().zip([hours_ago, std::time::SystemTime::now()]) {
        let file = std::fs::File::create(path).expect("a new file");
        file.set_modified(written).expect("a time");
    }
    archiver.write_full_if_due().await.expect("written");
    assert_eq!(unfinished.map(|path| path.exists()), [false, true]);
    let names = archived.names().await;
    assert_eq!(names.len(), 2, "unfinished files are no backups: {names:?}");
}

/// A key from each of these numbers.
fn keys(numbers: &[u8]) -> MasterKeys {
    let lines: Vec<String> = numbers.iter().map(|number| format!("{number:064}")).collect();
    MasterKeys::parse(&lines.join("\n")).expect("keys")
}

/// Encrypts with the key from the number 1.
fn encrypt(config: &mut Config) {
    let line = "printf %064d 1".to_owned();
    let command = KeyCommand { line, timeout: PATIENCE, interval: PATIENCE };
    config.encryption_key = Some(KeySource::Command(command));
}

#[tokio::test]
async fn backups_go_on_after_a_key_was_replaced_and_removed() {
    let mut archived =
        Archived::with_member(encrypt, |settings| settings.interval = Duration::from_secs(3600))
            .await;
    let data_dir = archived.member.data_dir();
    let first = archived.archiver();
    archived.write().await;
    first.write_full_if_due().await.expect("written");
    archived.write().await;
    first.write_increment(&mut None).await.expect("written");
    assert!(data_dir.rotate(&keys(&[2])).expect("written"), "a new key");
    archived.write().await;
    // It knows what it has written itself.
    first.write_increment(&mut None).await.expect("written");

    assert!(data_dir.rotate(&keys(&[3])).expect("written"), "a new key");
    archived.write().await;
    let names = archived.names().await;
    // After a restart, or on the next leader, nobody can read the last increment.
    let second = archived.archiver();
    second.write_increment(&mut None).await.expect("a full backup must come first");
    assert_eq!(archived.names().await, names, "and nothing was deleted");
    for _ in 0..2 {
        second.write_full_if_due().await.expect("written");
        archived.write().await;
        second.write_increment(&mut None).await.expect("written");
    }
    assert_eq!(archived.names().await.len(), names.len() + 3, "one full backup, two increments");

    archived.master = Some(keys(&[3, 2, 1]));
    archived.compare(10).await;
    for name in archived.names().await {
        let bytes = std::fs::read(archived.folder.file(&name).expect("a directory"));
        let bytes = bytes.expect("it exists");
        assert!(!bytes.windows(5).any(|part| part == b"value"), "{name}");
    }
}
