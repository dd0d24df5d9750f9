//! Locks, elections, barriers and queues that are shared with the Go client: `etcdctl` uses its package `concurrency`, and
//! `compat/recipes` the others.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use metastore_client::Client;
use metastore_client::concurrency::{
    Barrier, DoubleBarrier, Election, Mutex, PriorityQueue, Queue, RwMutex, Session,
};
use testkit::{Follow, PATIENCE, Running};
use tokio::time::timeout;

use crate::locks::wait_for_keys;
use testkit::Cluster;
use testkit::programs::go_program;

fn start(etcdctl: &Path, cluster: &Cluster, arguments: &[&str]) -> Running {
    let mut command = Command::new(etcdctl);
    command.args(["--endpoints", &cluster.endpoint(0)]).args(arguments);
    Running::start(&mut command, Follow::Stdout).expect("etcdctl starts")
}

fn next_line(running: &Running) -> String {
    running.next_line(Instant::now() + PATIENCE).expect("a line of etcdctl")
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn a_lock_is_shared_with_the_go_client() {
    let Some(etcdctl) = go_program("etcdctl") else { return };
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let session = Session::start(&client).await.unwrap();
    let mutex = Mutex::new(&session, "shared");

    let mut go = start(&etcdctl, &cluster, &["lock", "shared"]);
    assert!(next_line(&go).starts_with("shared/"), "it has the lock");
    assert!(mutex.try_lock().await.unwrap().is_none());
    go.terminate().expect("it releases the lock and ends");
    let lock = timeout(PATIENCE, mutex.lock()).await.expect("in time").unwrap();

    let go = start(&etcdctl, &cluster, &["lock", "shared"]);
    wait_for_keys(&client, "shared/", 2).await;
    assert_eq!(client.get(lock.key()).await.unwrap().count, 1, "the own key is the older one");
    lock.unlock().await.unwrap();
    assert!(next_line(&go).starts_with("shared/"), "it waited for the lock");
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn an_election_is_shared_with_the_go_client() {
    let Some(etcdctl) = go_program("etcdctl") else { return };
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let session = Session::start(&client).await.unwrap();
    let mut observer = Election::observe(&client, "shared");

    let mut go = start(&etcdctl, &cluster, &["elect", "shared", "go"]);
    assert!(next_line(&go).starts_with("shared/"));
    assert_eq!(next_line(&go), "go");
    assert_eq!(observer.next().await.unwrap().value, "go");
    let candidate = Election::new(&session, "shared");
    let waiting = tokio::spawn(async move { candidate.campaign("rust").await });
    wait_for_keys(&client, "shared/", 2).await;

    let listening = start(&etcdctl, &cluster, &["elect", "--listen", "shared"]);
    assert!(next_line(&listening).starts_with("shared/"));
    assert_eq!(next_line(&listening), "go");
    go.terminate().expect("it resigns and ends");
    let leadership = timeout(PATIENCE, waiting).await.expect("in time").unwrap().unwrap();
    assert_eq!(next_line(&listening), leadership.key());
    assert_eq!(next_line(&listening), "rust");
}

/// `compat/recipes`, connected to the cluster.
struct Recipes(Running);

impl Recipes {
    fn start(cluster: &Cluster) -> Option<Recipes> {
        let mut command = Command::new(go_program("recipes")?);
        command.arg(cluster.endpoint(0));
        Some(Recipes(Running::start(&mut command, Follow::Stdout).expect("it starts")))
    }

    fn begin(&mut self, command: &str) {
        self.0.send_line(command);
    }

    /// Waits for the result of the last command.
    fn result(&self) -> String {
        next_line(&self.0)
    }

    fn run(&mut self, command: &str) -> String {
        self.begin(command);
        self.result()
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, metastore_client::Error>>) -> T {
    timeout(PATIENCE, work).await.expect("in time").expect("no error")
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn queues_are_shared_with_the_go_client() {
    let cluster = Cluster::single(&[]);
    let Some(mut go) = Recipes::start(&cluster) else { return };
    let client = cluster.client().await;
    let (queue, ranked) = (Queue::new(&client, "queue"), PriorityQueue::new(&client, "ranked"));
    assert_eq!(go.run("enqueue queue go"), "ok");
    queue.enqueue("rust").await.unwrap();
    assert_eq!(in_time(queue.dequeue()).await, "go");
    assert_eq!(go.run("dequeue queue"), "ok rust");

    assert_eq!(go.run("enqueue-by-priority ranked go1 7"), "ok");
    ranked.enqueue("rust1", 7).await.unwrap();
    assert_eq!(go.run("enqueue-by-priority ranked go2 7"), "ok");
    ranked.enqueue("rust2", 3).await.unwrap();
    assert_eq!(go.run("dequeue-by-priority ranked"), "ok rust2");
    for expected in ["go1", "rust1", "go2"] {
        assert_eq!(in_time(ranked.dequeue()).await, expected);
    }
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn read_write_locks_are_shared_with_the_go_client() {
    let cluster = Cluster::single(&[]);
    let Some(mut go) = Recipes::start(&cluster) else { return };
    let client = cluster.client().await;
    let session = Session::start(&client).await.unwrap();
    let mutex = RwMutex::new(&session, "rw");
    assert_eq!(go.run("read rw"), "ok");
    in_time(mutex.read()).await.unlock().await.unwrap();
    let writing = tokio::spawn(async move { mutex.write().await });
    wait_for_keys(&client, "rw/", 2).await;
    assert!(!writing.is_finished());
    assert_eq!(go.run("unlock rw"), "ok");
    let lock = in_time(async { writing.await.expect("no panic") }).await;
    go.begin("write rw");
    wait_for_keys(&client, "rw/", 2).await;
    lock.unlock().await.unwrap();
    assert_eq!(go.result(), "ok");
}

#[tokio::test]
#[ignore = "make test-full runs it: it needs Go"]
async fn barriers_are_shared_with_the_go_client() {
    let cluster = Cluster::single(&[]);
    let Some(mut go) = Recipes::start(&cluster) else { return };
    let client = cluster.client().await;
    let barrier = Barrier::new(&client, "barrier");
    assert_eq!(go.run("hold barrier"), "ok");
    assert!(!barrier.hold().await.unwrap());
    let waiting = tokio::spawn({
        let barrier = barrier.clone();
        async move { barrier.wait().await }
    });
    assert_eq!(go.run("release barrier"), "ok");
    in_time(async { waiting.await.expect("no panic") }).await;
    barrier.hold().await.unwrap();
    go.begin("wait barrier");
    barrier.release().await.unwrap();
    assert_eq!(go.result(), "ok");
    group(&client, &mut go).await;
}

/// A group of one Go and one Rust program.
async fn group(client: &Client, go: &mut Recipes) {
    let session = Session::start(client).await.unwrap();
    let barrier = DoubleBarrier::new(&session, "group", 2);
    for go_is_first in [true, false] {
        let entering = tokio::spawn({
            let (barrier, client) = (barrier.clone(), client.clone());
            async move {
                if go_is_first {
                    wait_for_keys(&client, "group/waiters/", 1).await;
                }
                barrier.enter().await
            }
        });
        if !go_is_first {
            wait_for_keys(client, "group/waiters/", 1).await;
        }
        go.begin("enter group");
        let participant = in_time(async { entering.await.expect("no panic") }).await;
        assert_eq!(go.result(), "ok");
        go.begin("leave group");
        in_time(participant.leave()).await;
        assert_eq!(go.result(), "ok");
    }
}
