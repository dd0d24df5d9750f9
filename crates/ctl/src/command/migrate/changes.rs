//! The changes of a cluster, in their order.
//!
//! A task of its own reads them: after a lost connection, nothing that happens meanwhile keeps it from opening another one.

use metastore_client::{Client, Error, Event, KeyRange, Watch};
use tokio::sync::mpsc::{self, Receiver};

use super::NEW_SNAPSHOT;
use crate::failure::Failure;

/// Answers of the watch that wait to be copied.
const ANSWERS_WAITING_MAX: usize = 16;

pub(crate) struct Changes(Receiver<Result<Vec<Event>, Error>>);

impl Changes {
    /// Begins with the first change after this revision.
    pub(crate) async fn after(client: &Client, revision: i64) -> Result<Changes, Failure> {
        let watcher = client.watch(Watch::range(KeyRange::all()).after(revision)).await;
        let mut watcher = watcher.map_err(failure)?;
        let (sender, receiver) = mpsc::channel(ANSWERS_WAITING_MAX);
        tokio::spawn(async move {
            loop {
                let events = watcher.next().await;
                let is_end = events.is_err();
                // Without a receiver the command has ended.
                if sender.send(events).await.is_err() || is_end {
                    return;
                }
            }
        });
        Ok(Changes(receiver))
    }

    /// Waits for the next events, with all events of each revision. Nothing is lost if it is cancelled.
    pub(crate) async fn next(&mut self) -> Result<Vec<Event>, Failure> {
        match self.0.recv().await {
            Some(events) => events.map_err(failure),
            None => Err(Failure::error("the watch of the source has ended")),
        }
    }
}

fn failure(error: Error) -> Failure {
    let is_compacted = matches!(error, Error::Compacted { .. });
    let failure = Failure::from(error);
    if is_compacted { failure.advise(NEW_SNAPSHOT) } else { failure }
}
