//! What a member that takes over finds in the store.

use super::*;

const NEVER: Duration = Duration::from_secs(3600);
const INCREMENTS: usize = 3;

/// Writes a full backup, and increments with one revision each. Returns their names.
async fn write_chain(archived: &mut Archived, archiver: &Archiver) -> Vec<BackupName> {
    archiver.poll_full().await;
    for _ in 0..INCREMENTS {
        archived.write().await;
        archiver.poll_increment(Duration::ZERO).await;
    }

    let names = archived.names().await;
    assert_eq!(names.len(), 1 + INCREMENTS);
    names
}

/// The revision of a restore of the newest state, if that works.
async fn restored_revision(archived: &Archived) -> Option<Revision> {
    let plan = Plan::new(&archived.names().await, Moment::Newest).ok()?;
    let path = |name: &_| archived.folder.file(name).expect("a directory");

    ArchivedState::open(&plan, &path, None, &mut |_| {}).ok().map(|_| plan.revision)
}

#[tokio::test]
async fn the_next_writer_makes_up_for_any_bad_backup_before_the_last() {
    /// Gets the bytes of a backup, and those of the last one.
    type Strike = fn(&[u8], &[u8]) -> Option<Vec<u8>>;
    let strikes: [(&str, Strike); 5] = [
        ("deleted", |_, _| None),
        ("emptied", |_, _| Some(Vec::new())),
        ("cut", |own, _| Some(own[..own.len() - 1].to_vec())),
        ("changed", |own, _| Some([&own[..own.len() - 1], &[!own[own.len() - 1]]].concat())),
        ("overwritten", |_, last| Some(last.to_vec())),
    ];

    let mut archived = Archived::start(|settings| settings.interval = NEVER).await;
    let first = archived.archiver();
    let names = write_chain(&mut archived, &first).await;
    let newest = Some(names[INCREMENTS].revision);

    let file = |name: &BackupName| archived.folder.file(name).expect("a directory");
    let sound: Vec<_> =
        names.iter().map(|it| std::fs::read(file(it)).expect("it exists")).collect();

    archived.archiver().write_full_if_due().await.expect("checked");
    assert_eq!(archived.names().await, names, "a sound chain needs no full backup");

    for (what, strike) in strikes {
        for (name, own) in names.iter().zip(&sound).take(INCREMENTS) {
            match strike(own, &sound[INCREMENTS]) {
                Some(bytes) => std::fs::write(file(name), bytes).expect("written"),
                None => std::fs::remove_file(file(name)).expect("it exists"),
            }
            assert_eq!(restored_revision(&archived).await, None, "{name} was {what}");

            let next = archived.archiver();
            next.write_full_if_due().await.expect("written");
            assert_eq!(restored_revision(&archived).await, newest, "{name} was {what}");

            let full = next.written_full.get().expect("it has written one");
            std::fs::remove_file(file(&full)).expect("it exists");

            // Increments without a full backup before them have expired.
            for (name, bytes) in names.iter().zip(&sound) {
                std::fs::write(file(name), bytes).expect("written");
            }
        }
    }
}

#[tokio::test]
async fn a_writer_that_returns_misses_its_last_increment() {
    let mut archived = Archived::start(|settings| settings.interval = NEVER).await;
    let archiver = archived.archiver();
    let last = write_chain(&mut archived, &archiver).await[INCREMENTS];

    archived.folder.delete(&last).await.expect("deleted");
    archiver.fulls.forget();
    archiver.poll_full().await;

    assert_eq!(restored_revision(&archived).await, Some(last.revision));
}

#[tokio::test]
async fn members_agree_on_the_id_of_a_store_only_if_they_share_it() {
    let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let id = async |directory: &Path| {
        let settings = settings(directory);
        let store = BackupStore::open(&settings.store, settings.timeouts).expect("it exists");
        store.id().await.expect("an id")
    };

    let [shared, other] = [directories[0].path(), directories[1].path()];
    tokio::join!(id(shared), id(shared));

    assert_eq!(id(shared).await, id(shared).await);
    assert_ne!(id(shared).await, id(other).await);
}
