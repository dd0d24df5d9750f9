//! Backups of several histories with one cluster id.

use state::checkpoint::CheckpointWriter;
use state::engine::{Engine as _, EngineBatch, Write};
use state::repair::Cause;
use state::schema::{Table, meta};
use storage::archive::ArchiveError;
use storage::restore::{Backup, Digest, LayeredEngine};

use super::*;

#[tokio::test]
async fn backups_of_an_earlier_cluster_are_not_continued() {
    let mut archived = Archived::start(|settings| settings.interval = Duration::ZERO).await;
    archived.write().await;
    archived.write().await;
    let archiver = archived.archiver();
    archiver.write_full_if_due().await.expect("written");
    archiver.write_increment(&mut None).await.expect("written");
    let names = archived.names().await;

    // A member with the same flags and an empty data directory has the same ids.
    archived.member = TestMember::start().await;
    let archiver = archived.archiver();
    let is_refused = |error: anyhow::Error| {
        assert!(error.to_string().contains("are not those of this data"), "{error}");
    };
    is_refused(archiver.write_increment(&mut None).await.expect_err("it is empty"));
    is_refused(archiver.write_full_if_due().await.expect_err("it is empty"));
    assert_eq!(archived.names().await, names);

    // It makes the same changes, so that only the ids of the terms differ.
    archived.seen.clear();
    for _ in 0..2 {
        archived.write().await;
    }
    archiver.write_full_if_due().await.expect("written");
    archived.write().await;
    archiver.write_increment(&mut None).await.expect("written");
    let all = archived.names().await;
    assert_eq!(Branch::FIRST.select(&all), names);
    let mut plan = Plan::new(&all, Moment::Newest).expect("it has a full backup");
    assert_eq!(plan.history, Branch(1).select(&all));

    plan.history[0] = names[0];
    let path = |name: &_| archived.folder.file(name).expect("a directory");
    let mixed = ArchivedState::open(&plan, &path, None, &mut |_| {});
    assert!(matches!(mixed, Err(ArchiveError::OtherHistory { .. })));
}

#[tokio::test]
async fn backups_without_an_origin_are_compared_by_their_data_after_a_compaction() {
    // The earlier cluster has written `key0`, `key1` and `key2`, with the values `value 0` and so on.
    for (first_writes, is_own) in [
        ([("other", "1"), ("other", "2"), ("other", "3")], false),
        ([("key0", "another value"), ("key1", "value 1"), ("key2", "value 2")], false),
        ([("key0", "value 0"), ("key2", "created earlier"), ("key2", "value 2")], false),
        ([("key0", "value 0"), ("key1", "value 1"), ("key2", "value 2")], true),
    ] {
        let mut archived = Archived::start(|settings| {
            settings.interval = Duration::ZERO;
            settings.fulls_max = Some(1);
        })
        .await;
        let archiver = archived.archiver();
        archived.write().await;
        archiver.write_full_if_due().await.expect("written");
        archived.write().await;
        let last = archived.write().await;
        archiver.write_increment(&mut None).await.expect("written");
        remove_origins(&archived.folder).await;
        let names = archived.names().await;

        archived.member = TestMember::start().await;
        // All but `key0` change again, so that the compaction removes the newest change of the backups.
        let again = first_writes.into_iter().filter(|(key, _)| *key != "key0");
        for (key, value) in first_writes.into_iter().chain(again) {
            put(&archived.member, key.to_owned(), value.to_owned()).await;
        }
        let reader = archived.member.handle.reader();
        let revision = reader.revision().0;
        archived.member.propose(Operation::Compact(Compact { revision })).await;
        let deadline = Instant::now() + PATIENCE;
        while reader.engine_view().record(Version::first_of(last)).expect("readable").is_some() {
            assert!(Instant::now() < deadline, "{last} is not removed");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }

        let archiver = archived.archiver();
        archiver.write_full_if_due().await.expect("written");
        assert_eq!(archiver.branch.get() == Some(Branch::FIRST), is_own, "{first_writes:?}");
        let are_kept = Branch::FIRST.select(&archived.names().await) == names;
        assert_eq!(are_kept, !is_own, "only its own backups expire: {first_writes:?}");
    }
}

/// Leaves the backups as a cluster below format level 4 writes them.
async fn remove_origins(folder: &BackupFolder) {
    for name in folder.list().await.expect("a list") {
        let backup = Backup::open(&folder.file(&name).expect("a directory"), Digest::Required);
        let mut engine = LayeredEngine::new(backup.expect("sound").view).expect("sound");
        let writes = vec![Write::Delete(Table::Meta, meta::TERMS.into())];
        engine.commit(EngineBatch { writes }).expect("memory");
        let checkpoint = CheckpointWriter::new(engine.view(), folder.cluster()).expect("sound");
        folder.write(&name, checkpoint, None).await.expect("written");
    }
}

#[tokio::test]
async fn a_member_that_needs_a_repair_writes_no_backups() {
    let mut archived = Archived::start(|settings| {
        settings.interval = Duration::ZERO;
        settings.writes_always = true;
    })
    .await;
    let archiver = archived.archiver();
    archiver.poll_full().await;
    archived.write().await;
    archived.member.need_repair(Cause::Outdated);
    archiver.poll_increment(Duration::ZERO).await;
    archiver.poll_full().await;
    assert_eq!(archived.names().await.len(), 1);
}
