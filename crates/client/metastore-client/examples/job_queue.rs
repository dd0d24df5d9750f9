//! A queue whose jobs are not lost if a worker fails: the job stays until it is done.
//!
//! ```text
//! jobs/waiting/7   the job
//! jobs/taken/7     exists as long as the session of the worker that does it
//! ```
//!
//! For values that may be lost with their worker, `concurrency::Queue` is simpler.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::concurrency::Session;
use metastore_client::{Client, Compare, Delete, Error, KeyRange, Put, Txn};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    for job in ["a", "b"] {
        client.put(format!("jobs/waiting/{job}"), format!("resize {job}.png")).await?;
    }

    // The first worker takes a job, and fails.
    let failing = Session::start(&client).await?;
    if let Some(job) = take(&failing).await? {
        println!("the first worker begins: {}", job.work);
    }
    failing.close().await?;

    let worker = Session::start(&client).await?;
    while let Some(job) = take(&worker).await? {
        println!("the second worker does: {}", job.work);
        finish(&worker, &job).await?;
    }
    println!("{} jobs are left", client.get(KeyRange::prefix("jobs/")).await?.count);
    worker.close().await
}

struct Job {
    name: String,
    work: String,
    /// The revision in which this worker took it.
    taken_revision: i64,
}

/// Takes the first job that no living worker has.
async fn take(worker: &Session) -> Result<Option<Job>, Error> {
    let waiting = worker.client().get(KeyRange::prefix("jobs/waiting/")).await?;
    for kv in waiting.kvs {
        let name = kv.key_str().trim_start_matches("jobs/waiting/").to_owned();
        let taken = format!("jobs/taken/{name}");
        let take = Txn::new()
            .when(Compare::mod_revision(kv.key.clone()).equals(kv.mod_revision))
            .when(Compare::version(taken.as_str()).equals(0))
            .then(Put::new(taken, "").lease(worker.lease()));
        let answer = worker.client().txn(take).await?;
        if answer.succeeded {
            let work = kv.value_str().into_owned();
            return Ok(Some(Job { name, work, taken_revision: answer.revision }));
        }
    }
    Ok(None)
}

/// Removes a job, unless the session has expired and another worker has it now.
async fn finish(worker: &Session, job: &Job) -> Result<(), Error> {
    let (waiting, taken) =
        (format!("jobs/waiting/{}", job.name), format!("jobs/taken/{}", job.name));
    let finish = Txn::new()
        .when(Compare::create_revision(taken.as_str()).equals(job.taken_revision))
        .then(Delete::key(waiting))
        .then(Delete::key(taken));
    worker.client().txn(finish).await.map(drop)
}
