//! A mirror under random faults: at the end, its copy equals the range.

use std::collections::BTreeMap;
use std::time::Duration;

use metastore_client::{Client, Error, EventKind, KeyRange, Mirror, Update};
use testkit::Cluster;
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};

const CHANGES: u32 = 200;
const RANGE: &str = "k/";

type Copy = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// Changes random keys, compacts the history now and then, and says at the end that it was the last change.
async fn write(client: Client, mut random: fastrand::Rng) {
    for number in 0..CHANGES {
        let key = format!("{RANGE}{}", random.u8(..30));
        let result = match random.u8(..10) {
            0..3 => client.delete(key).await.map(|answer| answer.revision),
            _ => client.put(key, number.to_string()).await.map(|answer| answer.revision),
        };
        if let (Ok(revision), 0) = (&result, number % 25) {
            // Another compaction may have been faster, if this one was interrupted.
            let _ = client.compact(*revision).await;
        }
        assert!(result.as_ref().err().is_none_or(Error::is_temporary), "{result:?}");
    }
    while client.put(format!("{RANGE}end"), "").await.is_err() {}
}

/// Keeps a copy until it contains the last change. Pauses, so that history is compacted in the meantime.
async fn copy(mut mirror: Mirror, mut random: fastrand::Rng) -> Copy {
    let (mut copy, mut revision) = (Copy::new(), 0);
    while !copy.contains_key(format!("{RANGE}end").as_bytes()) {
        match timeout(PATIENCE, mirror.next()).await.expect("an update in time").unwrap() {
            Update::State { revision: current, kvs } => {
                assert!(current >= revision, "the past comes back");
                revision = current;
                let entry = |kv: metastore_client::KeyValue| {
                    (kv.key.to_vec(), (kv.value.to_vec(), kv.mod_revision))
                };
                copy = kvs.into_iter().map(entry).collect();
            }
            Update::Changes(events) => {
                for event in events {
                    let kv = event.kv;
                    assert!(kv.mod_revision > revision, "{} after {revision}", kv.mod_revision);
                    revision = kv.mod_revision;
                    let is_known = match event.kind {
                        EventKind::Put => {
                            let before =
                                copy.insert(kv.key.to_vec(), (kv.value.to_vec(), revision));
                            before.is_some() == (kv.version > 1)
                        }
                        EventKind::Delete => copy.remove(&kv.key[..]).is_some(),
                    };
                    assert!(is_known, "a change before revision {revision} is missing");
                }
            }
        }
        if random.u8(..50) == 0 {
            sleep(Duration::from_millis(random.u64(..1000))).await;
        }
    }
    copy
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_misses_nothing_while_members_fail_and_history_is_compacted() {
    let seed = fastrand::u64(..);
    let mut random = fastrand::Rng::with_seed(seed);
    let mut cluster = Cluster::three();
    let client = cluster.client().await;
    let writing = tokio::spawn(write(client.clone(), random.fork()));
    let copies: Vec<_> = (0..4)
        .map(|_| tokio::spawn(copy(client.mirror(KeyRange::prefix(RANGE)), random.fork())))
        .collect();
    while !writing.is_finished() {
        let member = random.usize(..3);
        match random.bool() {
            true => {
                cluster[member].kill();
                cluster[member].serve();
            }
            false => {
                cluster[member].pause();
                sleep(Duration::from_millis(random.u64(..4000))).await;
                cluster[member].resume();
            }
        }
    }
    writing.await.unwrap();
    let found = client.get(KeyRange::prefix(RANGE)).await.unwrap();
    let expected: Copy = found
        .kvs
        .iter()
        .map(|kv| (kv.key.to_vec(), (kv.value.to_vec(), kv.mod_revision)))
        .collect();
    for copy in copies {
        assert_eq!(copy.await.unwrap(), expected, "seed {seed}");
    }
}
