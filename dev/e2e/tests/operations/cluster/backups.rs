//! Scheduled backups while clients write, old revisions are compacted, and leaders are killed.
//!
//! A thread reads all keys and their hash again and again. For some of these revisions, `metastore snapshot restore` creates a
//! member, which must have the same keys and the same hash.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::mvccpb::KeyValue;
use state::Revision;
use testkit::PATIENCE;
use testkit::block_on;
use testkit::finished::run;
use testkit::programs::metastore;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::clients::{Clients, Pace};
use crate::cluster::members::{Cluster, Endpoints, Settings, single};

/// The revisions whose hashes are compared.
const RESTORES_COUNT: usize = 50;
/// Those of them that are restored in each phase of the load. The others follow when the processors are free.
const RESTORES_PER_PHASE: usize = 2;

/// What a member has answered for one revision.
#[derive(Debug, PartialEq)]
struct Photo {
    revision: i64,
    keys: Vec<KeyValue>,
    hash: u32,
    /// The hash depends on it.
    compact_revision: i64,
}

/// The folder in which the members store their backups.
struct Backups(PathBuf);

impl Backups {
    /// The folder of the only cluster. It exists when the first backup is begun.
    fn folder(&self) -> Option<PathBuf> {
        let entries = std::fs::read_dir(&self.0).ok()?;

        // The store also has a file with its id.
        entries.map(|it| it.expect("read the folder").path()).find(|path| path.is_dir())
    }

    /// The names of the complete backups. Each begins with its revision.
    fn names(&self) -> Vec<String> {
        let files = self.folder().and_then(|folder| std::fs::read_dir(folder).ok());
        let names = files.into_iter().flatten().filter_map(|file| {
            let name = file.expect("read the folder").file_name();
            let name = name.into_string().expect("a text");
            (name.ends_with(".full") || name.ends_with(".increment")).then_some(name)
        });
        names.collect()
    }

    fn newest(&self) -> Revision {
        let revision = |name: &String| name.split('-').next()?.parse().ok();
        let revisions = self.names().into_iter().map(|name| revision(&name).expect("a revision"));
        Revision(revisions.max().unwrap_or(0))
    }

    fn wait_for(&self, revision: Revision) {
        let deadline = Instant::now() + PATIENCE;
        while self.newest() < revision {
            assert!(Instant::now() < deadline, "no backup with {revision}: {:?}", self.names());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Restores the revision of a photo, starts a member with it, and compacts as far as the cluster had.
    fn restore(&self, photo: &Photo) -> Photo {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        let data_dir = folder.path().join("data");
        let mut restore = Command::new(metastore());
        restore.args(["snapshot", "restore"]).arg(&self.0).arg("--data-dir").arg(&data_dir);
        restore.arg("--bump-revision=0");
        let restored = run(restore.arg(format!("--revision={}", photo.revision)), b"");
        let restored = restored.expect("it can be run");
        assert_eq!(restored.code, Some(0), "{}", String::from_utf8_lossy(&restored.stderr));

        let member = single(&data_dir).flags(["--unsafe-no-fsync"]).start();
        let address = member.client;
        until("the restored keys", async || {
            let channel = connect(&address.to_string()).await?;
            let revision = photo.compact_revision;
            // It is refused if the backups were compacted so far already.
            let compact = pb::CompactionRequest { revision, physical: false };
            drop(KvClient::new(channel.clone()).compact(compact).await);
            read_photo(channel).await
        })
    }
}

/// The photos that have not been restored yet, by revision.
type Photos = Arc<Mutex<BTreeMap<i64, Photo>>>;

async fn connect(address: &str) -> Option<Channel> {
    Endpoint::from_shared(format!("http://{address}")).expect("a valid URL").connect().await.ok()
}

/// Reads the newest revision.
async fn read_photo(channel: Channel) -> Option<Photo> {
    let all = pb::RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..pb::RangeRequest::default()
    };
    let answer = KvClient::new(channel.clone()).range(all).await.ok()?.into_inner();
    let revision = answer.header?.revision;
    let hash = MaintenanceClient::new(channel).hash_kv(pb::HashKvRequest { revision }).await;
    let pb::HashKvResponse { hash, compact_revision, .. } = hash.ok()?.into_inner();
    Some(Photo { revision, keys: answer.kvs, hash, compact_revision })
}

/// Takes a photo of any member, and compacts what is in the backups.
async fn take_photo(endpoints: &Endpoints, backups: &Path, photos: &Photos) -> Option<()> {
    let members = endpoints.lock().expect("nobody panics with it").clone();
    let channel = connect(&members[fastrand::usize(..members.len())].to_string()).await?;
    let photo = read_photo(channel.clone()).await?;
    photos.lock().expect("nobody panics with it").insert(photo.revision, photo);
    let revision = Backups(backups.to_owned()).newest().0;
    let compact = pb::CompactionRequest { revision, physical: false };
    KvClient::new(channel).compact(compact).await.ok().map(drop)
}

/// Restores random revisions that clients have seen, until so many hashes were compared.
fn restore_some(backups: &Backups, photos: &Photos, mut count: usize) {
    while count > 0 {
        let seen = until("a photo", async || {
            let mut photos = photos.lock().expect("nobody panics with it");
            let revision = fastrand::choice(photos.keys().copied())?;
            photos.remove(&revision)
        });
        backups.wait_for(Revision(seen.revision));
        let restored = backups.restore(&seen);
        assert_eq!((restored.revision, &restored.keys), (seen.revision, &seen.keys));
        // Rarely, a compaction came between the photo and the backup of its revision. Then the hashes are of different things.
        if restored.compact_revision == seen.compact_revision {
            assert_eq!(restored.hash, seen.hash, "revision {}", seen.revision);
            count -= 1;
        }
    }
}

#[test]
fn any_moment_can_be_restored_while_clients_write_and_leaders_are_killed() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let backups = Backups(folder.path().to_owned());
    let mut settings = Settings::quick();
    // The flags of all members live as long as the test.
    let store = format!("--backup-store={}", folder.path().display()).leak();
    settings.flags.extend([
        &*store,
        "--backup-increment-interval=200ms",
        "--backup-interval=3s",
        "--backup-keep=0",
    ]);
    let mut cluster = Cluster::start(settings);
    backups.wait_for(Revision(1));

    let clients = Clients::start(&cluster.endpoints, 14, Pace::Fast);
    let (photos, is_done) = (Photos::default(), Arc::new(AtomicBool::new(false)));
    let photographer = std::thread::spawn({
        let (endpoints, photos) = (Arc::clone(&cluster.endpoints), Arc::clone(&photos));
        let (backups, is_done) = (backups.0.clone(), Arc::clone(&is_done));
        move || {
            while !is_done.load(Ordering::Relaxed) {
                let photo = take_photo(&endpoints, &backups, &photos);
                // A member that was killed does not answer.
                block_on(async { timeout(Duration::from_secs(2), photo).await.ok() });
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    });
    for _ in 0..2 {
        clients.wait_for_writes(150);
        restore_some(&backups, &photos, RESTORES_PER_PHASE);
        let leader = cluster.wait_for_leader();
        cluster.member(leader).kill();
        clients.wait_for_writes(100);
        restore_some(&backups, &photos, RESTORES_PER_PHASE);
        cluster.start_again(&[leader]);
    }
    clients.wait_for_writes(100);
    until("enough photos", async || {
        (photos.lock().expect("nobody panics with it").len() >= 2 * RESTORES_COUNT).then_some(())
    });
    is_done.store(true, Ordering::Relaxed);
    photographer.join().expect("it does not panic");
    clients.stop();
    restore_some(&backups, &photos, RESTORES_COUNT - 4 * RESTORES_PER_PHASE);
}
