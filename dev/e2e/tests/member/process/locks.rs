//! Many clients that wait for one lock.

use std::time::Instant;

use metastore_proto::v3lockpb::lock_client::LockClient;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use testkit::Member;
use testkit::PATIENCE;
use tokio::task::JoinSet;

const WAITING: u64 = 1000;
/// A request reads whether its own key still exists, and which one is before it.
const READS_OF_QUEUE: u64 = 2;
/// A waiting request also reads whether the key before its own still exists.
const READS_BEFORE_WAITING: u64 = READS_OF_QUEUE + 1;
/// A request that was woken reads whether the key before its own is gone, and then the queue again.
const READS_WHEN_WOKEN: u64 = 1 + READS_OF_QUEUE;

/// The number of reads that the member has answered.
fn reads(member: &Member) -> u64 {
    testkit::metrics::count(member.client_port, "etcd_mvcc_range_total")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_lock_wakes_one_of_a_thousand_waiting_clients() {
    let member = Member::start(&["--unsafe-no-fsync"]);
    let mut locks = LockClient::new(member.channel().await);
    let lock = || {
        let mut locks = locks.clone();
        async move {
            let request = LockRequest { name: "l".into(), lease: 0 };
            let LockResponse { key, .. } = locks.lock(request).await.expect("locked").into_inner();
            key
        }
    };
    let mut key = lock().await;
    let mut waiting: JoinSet<_> = (0..WAITING).map(|_| lock()).collect();
    let deadline = Instant::now() + PATIENCE;
    while reads(&member) < READS_OF_QUEUE + WAITING * READS_BEFORE_WAITING {
        assert!(Instant::now() < deadline, "{} reads", reads(&member));
        tokio::task::yield_now().await;
    }
    let before = reads(&member);
    for _ in 0..5 {
        locks.unlock(UnlockRequest { key }).await.expect("released");
        key = waiting.join_next().await.expect("one of them").expect("no panic");
    }
    assert_eq!(reads(&member) - before, 5 * READS_WHEN_WOKEN);
}
