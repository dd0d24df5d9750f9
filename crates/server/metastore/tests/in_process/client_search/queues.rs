//! A job is returned at most once, and is lost only with an error that says so.

use std::collections::BTreeSet;

use metastore_client::concurrency::{PriorityQueue, Queue};
use metastore_client::{Client, Error, KeyRange};

use super::Run;
use super::cancel::EveryWait;

pub(super) enum AnyQueue {
    Plain(Queue),
    WithPriorities(PriorityQueue),
}

pub(super) async fn jobs(run: Run, open: fn(&Client) -> AnyQueue) {
    let queue = open(&run.client);
    let [mut enqueuing, mut dequeuing] = <[EveryWait; 2]>::default();
    let mut returned = BTreeSet::new();

    for job in (0..u32::MAX).map(|number| number.to_string()) {
        if !matches!(enqueuing.run(queue.enqueue(&job)).await, Some(Ok(()))) {
            continue;
        }

        while !returned.contains(job.as_bytes()) {
            match dequeuing.run_briefly(queue.dequeue()).await {
                Some(Ok(job)) => assert!(returned.insert(job), "a job is returned twice"),
                // A late request may still take any job that is there.
                Some(Err(error)) if error.may_have_been_executed() => {
                    run.direct.delete(KeyRange::prefix("jobs/")).await.unwrap();
                    break;
                }
                Some(Err(error)) => assert!(error.is_temporary(), "{error:?}"),
                None => {}
            }
        }

        if run.is_healed() && returned.contains(job.as_bytes()) {
            return;
        }
    }
}

impl AnyQueue {
    pub(super) fn plain(client: &Client) -> AnyQueue {
        AnyQueue::Plain(Queue::new(client, "jobs"))
    }

    pub(super) fn with_priorities(client: &Client) -> AnyQueue {
        AnyQueue::WithPriorities(PriorityQueue::new(client, "jobs"))
    }

    pub(super) async fn enqueue(&self, job: &str) -> Result<(), Error> {
        match self {
            AnyQueue::Plain(queue) => queue.enqueue(job).await,
            AnyQueue::WithPriorities(queue) => queue.enqueue(job, 7).await,
        }
    }

    pub(super) async fn dequeue(&self) -> Result<Vec<u8>, Error> {
        match self {
            AnyQueue::Plain(queue) => queue.dequeue().await.map(Vec::from),
            AnyQueue::WithPriorities(queue) => queue.dequeue().await.map(Vec::from),
        }
    }
}
