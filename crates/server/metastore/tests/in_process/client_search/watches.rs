//! Readers get everything, once and in order.

use std::collections::BTreeMap;

use metastore_client::concurrency::{Election, Session};
use metastore_client::{BatchPut, Error, KeyRange, Put, Reason, Update, Watch};
use tokio::time::sleep;

use super::cancel::EveryWait;
use super::{Run, STEP_PAUSE, persist, tolerate};

/// More than one page.
const KEYS: usize = 1200;

pub(super) async fn watch(run: Run) {
    let start = run.direct.put("key", "").await.unwrap().revision;
    let writer = write_until_healed(&run, "key");
    let open = |revision| {
        let client = &run.client;
        persist(move || client.watch(Watch::key("key").start_revision(revision)))
    };

    let mut watcher = open(start).await;
    let mut version = Some(0);
    let mut cancel = EveryWait::default();
    loop {
        let events = match cancel.run_briefly(watcher.next()).await {
            None => continue,
            Some(Err(Error::Compacted { compact_revision })) => {
                assert!(watcher.revision() + 1 < compact_revision);
                watcher = open(compact_revision).await;
                version = None;
                continue;
            }
            Some(events) => events.unwrap(),
        };

        for event in events {
            let last = version.replace(event.kv.version);
            assert!(last.is_none_or(|last| last + 1 == event.kv.version), "{last:?}, {event:?}");
            if event.kv.value == "last" {
                return writer.abort();
            }
        }
    }
}

pub(super) async fn mirror(run: Run) {
    fill(&run).await;
    let writer = write_until_healed(&run, "0000");

    let mut mirror = run.client.mirror(KeyRange::all());
    let mut copy = BTreeMap::<_, metastore_client::KeyValue>::new();
    let mut cancel = EveryWait::default();
    while copy.values().next().is_none_or(|kv| kv.value != "last") {
        match cancel.run_briefly(mirror.next()).await.map(Result::unwrap) {
            None => {}
            Some(Update::State { kvs, .. }) => {
                assert_eq!(kvs.len(), KEYS);
                copy = kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
            }
            Some(Update::Changes(events)) => {
                for event in events {
                    let old = copy.insert(event.kv.key.clone(), event.kv.clone()).unwrap();
                    assert_eq!(old.version + 1, event.kv.version);
                }
            }
        }
    }
    writer.abort();
}

pub(super) async fn observer(run: Run) {
    let session = Session::start(&run.direct).await.unwrap();
    let mut observer = Election::observe(&run.client, "leader");
    let mut cancel = EveryWait::default();

    while !run.is_healed() {
        let leadership = Election::new(&session, "leader").campaign("").await.unwrap();
        let leader = loop {
            if let Some(leader) = cancel.run_briefly(observer.next()).await {
                break leader.unwrap();
            }
        };

        assert_eq!(leader.create_revision, leadership.revision());
        leadership.resign().await.unwrap();
    }
}

pub(super) async fn streamed_range(run: Run) {
    let keys = fill(&run).await;
    let mut cancel = EveryWait::default();

    'lists: while !run.is_healed() {
        let mut pages = run.client.get_stream(KeyRange::all());
        let mut read = Vec::new();
        loop {
            match cancel.run_briefly(pages.next()).await {
                Some(Ok(Some(page))) => read.extend(page),
                Some(Ok(None)) => break,
                Some(Err(Error::Refused { reason: Reason::Compacted, .. })) => continue 'lists,
                failed => {
                    failed.and_then(tolerate);
                    continue;
                }
            }
            run.direct.put(keys[KEYS - 1].clone(), "later").await.unwrap();
        }

        assert!(read.iter().map(|kv| &kv.key).eq(&keys), "{} keys", read.len());
        assert!(read.iter().all(|kv| kv.mod_revision <= pages.revision()));
    }
}

async fn fill(run: &Run) -> Vec<String> {
    let keys: Vec<_> = (0..KEYS).map(|number| format!("{number:04}")).collect();
    for part in keys.chunks(KEYS / 4) {
        let puts = part.iter().map(|key| Put::new(key.clone(), [0; 2000]));
        run.direct.batch_put(BatchPut::new(puts).atomic()).await.unwrap();
    }
    keys
}

/// Changes the key all the time. Once the network is back, its value is `last`.
fn write_until_healed(run: &Run, key: &'static str) -> tokio::task::JoinHandle<()> {
    let direct = run.direct.clone();
    let healed = run.healed;

    tokio::spawn(async move {
        while healed.elapsed() < 3 * testkit::PATIENCE {
            let value = if healed.elapsed().is_zero() { "" } else { "last" };
            direct.put(key, value).await.unwrap();
            sleep(STEP_PAUSE).await;
        }
    })
}
