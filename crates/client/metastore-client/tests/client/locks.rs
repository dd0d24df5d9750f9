//! Locks: one owner at a time, in the order of the calls, whatever happens to the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use metastore_client::concurrency::{Lock, Mutex, RwMutex, Session};
use metastore_client::{Client, Error, KeyRange, Put, Txn};
use testkit::Cluster;
use testkit::PATIENCE;
use testkit::metrics;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

async fn session(client: &Client) -> Session {
    in_time(Session::start(client)).await
}

/// Waits until this number of keys exists.
pub(crate) async fn wait_for_keys(client: &Client, prefix: &str, count: i64) {
    let wait = async {
        while client.get(KeyRange::prefix(prefix)).await.unwrap().count != count {
            tokio::task::yield_now().await;
        }
    };
    timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("not {count} keys with {prefix:?}"));
}

async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> T {
    timeout(PATIENCE, work).await.expect("in time").expect("no error")
}

#[tokio::test]
async fn waiting_sessions_get_the_lock_in_their_order() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let first = Mutex::new(&session(&client).await, "lock").lock().await.unwrap();
    let mut waiting = Vec::new();
    for place in 1..=5 {
        let mutex = Mutex::new(&session(&client).await, "lock");
        assert!(mutex.try_lock().await.unwrap().is_none());
        waiting.push(tokio::spawn(async move { mutex.lock().await }));
        wait_for_keys(&client, "lock/", place + 1).await;
    }
    let mut fencing_revision = first.revision();
    first.unlock().await.unwrap();
    for waiting in waiting {
        let lock: Lock = in_time(async { waiting.await.expect("no panic") }).await;
        assert!(lock.revision() > fencing_revision);
        fencing_revision = lock.revision();
        assert!(client.txn(Txn::new().when(lock.is_held())).await.unwrap().succeeded);
        lock.unlock().await.unwrap();
    }
    wait_for_keys(&client, "lock/", 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_lock_wakes_one_of_a_thousand_waiting_sessions() {
    const WAITING: u64 = 1000;
    const GROUP: u64 = 50;
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mut lock = Mutex::new(&session(&client).await, "lock").lock().await.unwrap();
    let mut waiting = JoinSet::new();
    // In groups, so that the deadline of each wait holds on a busy machine.
    for count in (GROUP..=WAITING).step_by(usize::try_from(GROUP).unwrap()) {
        for _ in 0..GROUP {
            let client = client.clone();
            waiting.spawn(async move { Mutex::new(&session(&client).await, "lock").lock().await });
        }
        // Each watches the key before its own.
        let all_wait = async {
            // A scrape is expensive for etcd.
            let mut pause = interval(Duration::from_millis(100));
            pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while metrics::count(cluster[0].client_port, "etcd_debugging_mvcc_watcher_total")
                < count
            {
                pause.tick().await;
            }
        };
        timeout(PATIENCE, all_wait).await.unwrap_or_else(|_| panic!("fewer than {count} wait"));
    }
    let reads = "etcd_mvcc_range_total";
    let before = metrics::count(cluster[0].client_port, reads);
    for _ in 0..5 {
        lock.unlock().await.unwrap();
        lock = in_time(async { waiting.join_next().await.unwrap().expect("no panic") }).await;
    }
    let reads = metrics::count(cluster[0].client_port, reads) - before;
    assert!(reads < 50, "{reads} reads for five releases");
}

#[tokio::test]
async fn a_cancelled_call_leaves_the_queue() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let owner = Mutex::new(&session(&client).await, "lock");
    let other = Mutex::new(&session(&client).await, "lock");
    let lock = owner.lock().await.unwrap();
    assert!(other.lock_within(Duration::from_millis(50)).await.unwrap().is_none());
    wait_for_keys(&client, "lock/", 1).await;
    let third = Mutex::new(&session(&client).await, "lock");
    lock.unlock().await.unwrap();
    in_time(third.lock()).await.unlock().await.unwrap();
}

#[tokio::test]
async fn a_call_that_is_cancelled_without_an_answer_leaves_no_key() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let cancelled = Mutex::new(&session(&client).await, "lock");
    let other = Mutex::new(&session(&client).await, "lock");
    // The request reaches the member after the call was cancelled.
    cluster[0].pause();
    assert!(cancelled.lock_within(Duration::from_millis(50)).await.unwrap().is_none());
    cluster[0].resume();
    in_time(other.lock()).await.unlock().await.unwrap();
    let again = in_time(cancelled.lock()).await;
    assert!(client.txn(Txn::new().when(again.is_held())).await.unwrap().succeeded);
    again.unlock().await.unwrap();
    wait_for_keys(&client, "lock/", 0).await;
}

#[tokio::test]
async fn the_key_of_a_cancelled_call_is_deleted_after_a_long_stall() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let cancelled = session(&client).await;
    cluster[0].pause();
    let mutex = Mutex::new(&cancelled, "lock");
    assert!(mutex.lock_within(Duration::from_millis(50)).await.unwrap().is_none());
    // Longer than a member that runs takes for a request.
    timeout(Duration::from_secs(9), client.get("lock")).await.expect_err("it is paused");
    cluster[0].resume();
    wait_for_keys(&client, "lock/", 0).await;
    let late = Put::new(format!("lock/{}", cancelled.lease()), "").lease(cancelled.lease());
    client.put_with(late).await.unwrap();
    wait_for_keys(&client, "lock/", 0).await;
}

#[tokio::test]
async fn a_dropped_lock_is_released_although_the_rate_limit_is_reached() {
    let cluster = Cluster::single(&["--max-requests-per-second=10"]);
    let client = cluster.client().await;
    let mut changes = client.watch(KeyRange::prefix("lock/")).await.unwrap();
    let owner = session(&client).await;
    let lock = Mutex::new(&owner, "lock").lock().await.unwrap();
    changes.next().await.unwrap();
    let use_up = async { while client.get("a").await.is_ok() {} };
    timeout(PATIENCE, use_up).await.expect("the limit is reached");
    drop(lock);
    timeout(PATIENCE, changes.next()).await.expect("the key is deleted").unwrap();
}

#[tokio::test]
async fn a_dropped_lock_is_released() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let mutex = Mutex::new(&session(&client).await, "lock");
    let other = Mutex::new(&session(&client).await, "lock");
    drop(mutex.lock().await.unwrap());
    // The same session does not take over the key that is about to be deleted.
    let again = in_time(mutex.lock()).await;
    assert!(client.txn(Txn::new().when(again.is_held())).await.unwrap().succeeded);
    let error = mutex.lock().await.unwrap_err();
    assert!(matches!(&error, Error::HeldBySession { key } if key == again.key()), "{error:?}");
    drop(again);
    in_time(other.lock()).await.unlock().await.unwrap();
}

#[tokio::test]
async fn a_waiting_session_keeps_its_place_while_there_is_no_member() {
    let mut cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let lock = Mutex::new(&session(&client).await, "lock").lock().await.unwrap();
    // The requests of the waiting session give up before the member is back.
    let config = cluster.config().request_timeout(Duration::from_secs(1));
    let impatient = Client::connect(config).await.unwrap();
    let waiting = Mutex::new(&session(&impatient).await, "lock");
    let next = tokio::spawn(async move { waiting.lock().await });
    wait_for_keys(&client, "lock/", 2).await;
    // The answers arrive in their order: now the session knows that it has a key.
    impatient.get("lock").await.unwrap();
    cluster[0].kill();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!next.is_finished());
    cluster[0].serve();
    lock.unlock().await.unwrap();
    in_time(async { next.await.expect("no panic") }).await.unlock().await.unwrap();
}

#[tokio::test]
async fn the_end_of_a_session_releases_its_locks() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let (ending, waiting) = (session(&client).await, session(&client).await);
    let lock = Mutex::new(&ending, "lock").lock().await.unwrap();
    let mutex = Mutex::new(&waiting, "lock");
    let next = tokio::spawn(async move { mutex.lock().await });
    wait_for_keys(&client, "lock/", 2).await;
    // Another program deletes the lease, as if it had expired.
    client.revoke(ending.lease()).await.unwrap();
    let next = in_time(async { next.await.expect("no panic") }).await;
    assert!(next.revision() > lock.revision());
    assert!(!client.txn(Txn::new().when(lock.is_held())).await.unwrap().succeeded);
    waiting.close().await.unwrap();
    wait_for_keys(&client, "lock/", 0).await;
}

#[tokio::test]
async fn a_dropped_session_releases_its_locks_and_an_orphan_keeps_them() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let other = Mutex::new(&session(&client).await, "lock");
    let lock = Mutex::new(&session(&client).await, "lock").lock().await.unwrap();
    drop(lock);
    // Long before the end of its time to live.
    let lock = timeout(PATIENCE / 4, other.lock()).await.expect("in time").unwrap();
    lock.unlock().await.unwrap();

    let first = session(&client).await;
    let key = Mutex::new(&first, "lock").lock().await.unwrap();
    drop(Mutex::new(&first, "dropped").lock().await.unwrap());
    let lease = first.orphan().await.unwrap();
    assert_eq!(client.get(KeyRange::prefix("dropped/")).await.unwrap().count, 0);
    drop(key);
    assert!(other.try_lock().await.unwrap().is_none());
    let continued = Session::with_lease(&client, lease).await.unwrap();
    in_time(Mutex::new(&continued, "lock").lock()).await.unlock().await.unwrap();
    in_time(other.lock()).await.unlock().await.unwrap();
}

#[tokio::test]
async fn a_session_that_expires_stops_waiting() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let lock = Mutex::new(&session(&client).await, "lock").lock().await.unwrap();
    let short = Session::with_ttl(&client, Duration::from_secs(10)).await.unwrap();
    let waiting = tokio::spawn({
        let mutex = Mutex::new(&short, "lock");
        async move { mutex.lock().await }
    });
    wait_for_keys(&client, "lock/", 2).await;
    client.revoke(short.lease()).await.unwrap();
    let result = timeout(PATIENCE, waiting).await.expect("in time").expect("no panic");
    assert!(matches!(result, Err(Error::SessionExpired)), "{result:?}");
    assert!(!short.is_alive());
    lock.unlock().await.unwrap();
}

#[tokio::test]
async fn readers_share_a_lock_and_writers_do_not() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let sessions = [session(&client).await, session(&client).await, session(&client).await];
    let [first, second, third] = sessions.each_ref().map(|one| RwMutex::new(one, "rw"));
    let reads = [in_time(first.read()).await, in_time(second.read()).await];
    let writing = tokio::spawn(async move { third.write().await });
    wait_for_keys(&client, "rw/", 3).await;
    let late = tokio::spawn(async move { first.read().await });
    wait_for_keys(&client, "rw/", 4).await;
    for read in reads {
        assert!(!writing.is_finished());
        read.unlock().await.unwrap();
    }
    let writing = in_time(async { writing.await.expect("no panic") }).await;
    assert!(!late.is_finished(), "the writer was first");
    writing.unlock().await.unwrap();
    in_time(async { late.await.expect("no panic") }).await.unlock().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_two_sessions_have_the_lock_while_members_fail() {
    let mut cluster = Cluster::three();
    let client = cluster.client().await;
    let is_locked = Arc::new(AtomicBool::new(false));
    let mut workers = Vec::new();
    for _ in 0..4 {
        let mutex = Mutex::new(&session(&client).await, "lock");
        let is_locked = Arc::clone(&is_locked);
        workers.push(tokio::spawn(async move {
            let mut fencing_revisions = Vec::new();
            while fencing_revisions.len() < 12 {
                let lock =
                    match mutex.lock_within(Duration::from_millis(fastrand::u64(..500))).await {
                        Ok(Some(lock)) => lock,
                        Ok(None) => continue,
                        Err(error) => {
                            assert!(error.is_temporary(), "{error:?}");
                            continue;
                        }
                    };
                assert!(!is_locked.swap(true, Ordering::SeqCst), "there is another owner");
                tokio::task::yield_now().await;
                fencing_revisions.push(lock.revision());
                is_locked.store(false, Ordering::SeqCst);
                match fastrand::bool() {
                    true => drop(lock),
                    false => lock.unlock().await.unwrap(),
                }
            }
            assert!(fencing_revisions.is_sorted());
        }));
    }
    while workers.iter().any(|worker| !worker.is_finished()) {
        let member = fastrand::usize(..3);
        match fastrand::bool() {
            true => {
                cluster[member].kill();
                cluster[member].serve();
            }
            false => {
                cluster[member].pause();
                tokio::time::sleep(Duration::from_millis(fastrand::u64(..3000))).await;
                cluster[member].resume();
            }
        }
    }
    for worker in workers {
        worker.await.unwrap();
    }
}
