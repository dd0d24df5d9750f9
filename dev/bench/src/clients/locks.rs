//! How long it takes to get a free lock, and to hand a lock over to a client that waits.
//!
//! One client is at the leader and one at a follower. They use the Lock service.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use testkit::PATIENCE;
use tokio::time::sleep;

use super::{Figure, Options, THREE_MEMBERS, ratio_max};
use crate::client::{Connection, method};
use crate::process::Program;

const REPETITIONS: usize = 40;
/// Longer than the measurement takes.
const TTL_S: i64 = 600;
/// The time that a waiter gets to start its watch. etcd serves a watch that starts in the past only
/// every 100 ms, which must not count.
const LOCK_TIME: Duration = Duration::from_millis(120);

struct Client {
    connection: Connection,
    lease: i64,
}

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Vec<Figure>> {
    let deployment = options.start(program, THREE_MEMBERS).await?;
    let mut holder = Client::new(deployment.endpoint(0).connect().await?).await?;
    let mut waiter = Client::new(deployment.endpoint(1).connect().await?).await?;
    options.settle(&deployment).await?;

    let mut takes = Vec::new();
    let mut handovers = Vec::new();
    for _ in 0..options.sized(REPETITIONS) {
        let begin = Instant::now();
        let lock = holder.lock().await?;
        takes.push(begin.elapsed());

        handovers.push(hand_over(lock, &holder, &waiter).await?);
        std::mem::swap(&mut holder, &mut waiter);
    }

    let figure = |what: &str, mut times: Vec<Duration>| {
        times.sort();
        Figure::microseconds(format!("{what}: median time"), times[times.len() / 2], ratio_max(1.0))
    };
    Ok(vec![figure("taking a free lock", takes), figure("handing a lock over", handovers)])
}

/// Returns the time from the holder's call until the waiter has the lock, and leaves the lock free.
async fn hand_over(lock: LockResponse, holder: &Client, waiter: &Client) -> Result<Duration> {
    let waiting = async { anyhow::Ok((waiter.lock().await?, Instant::now())) };
    let releasing = async {
        holder.wait_for_waiter().await?;
        sleep(LOCK_TIME).await;

        let released = Instant::now();
        holder.unlock(lock).await?;
        Ok(released)
    };

    let ((lock, taken), released) = tokio::try_join!(waiting, releasing)?;
    ensure!(taken > released, "two clients have held the lock");

    waiter.unlock(lock).await?;
    Ok(taken - released)
}

impl Client {
    async fn new(connection: Connection) -> Result<Client> {
        let grant = pb::LeaseGrantRequest { ttl: TTL_S, id: 0 };
        let granted: pb::LeaseGrantResponse = connection.call(method::LEASE_GRANT, &grant).await?;

        Ok(Client { connection, lease: granted.id })
    }

    async fn lock(&self) -> Result<LockResponse> {
        self.connection
            .call(method::LOCK, &LockRequest { name: "job".into(), lease: self.lease })
            .await
    }

    async fn unlock(&self, lock: LockResponse) -> Result<()> {
        self.connection.call(method::UNLOCK, &UnlockRequest { key: lock.key }).await
    }

    async fn wait_for_waiter(&self) -> Result<()> {
        let begin = Instant::now();
        let queue =
            pb::RangeRequest { key: "job/".into(), range_end: "job0".into(), ..Default::default() };

        while self.connection.call::<pb::RangeResponse>(method::RANGE, &queue).await?.count < 2 {
            ensure!(begin.elapsed() < PATIENCE, "nobody waits for the lock");
        }

        Ok(())
    }
}
