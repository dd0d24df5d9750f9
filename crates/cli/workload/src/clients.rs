//! The clients of a load, from the preparation to the cleanup.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::keys::Keys;
use crate::kubernetes::{self, WatchCaches};
use crate::schedule::run_until;
use crate::sender::Sender;
use crate::{Answers, Connection, Error, Load, Pace, Values, Workload};

/// The clients of a load, ready to run.
pub struct Clients<C: Connection> {
    senders: Vec<Sender<C>>,
    caches: Option<WatchCaches>,
}

impl<C: Connection> Clients<C> {
    /// Writes the keys that the workload reads, and opens its streams.
    ///
    /// # Errors
    /// A request has failed.
    ///
    /// # Panics
    /// Without a connection.
    pub async fn prepare(load: &Load, connections: &[C]) -> Result<Clients<C>, Error> {
        use Workload::{Batch, Grant, KeepAlive, Kubernetes, NewWatcher, Put, Watch};
        let keys = Keys::new(&load.prefix, load.keys, Values::like_objects(load.value_bytes));
        if !matches!(
            load.workload,
            Put | Batch | Watch | NewWatcher | Grant | KeepAlive | Kubernetes
        ) {
            keys.write_all(&connections[0]).await?;
        }
        let shared: Arc<[C]> = connections.into();
        let preparations = (0..load.clients).map(|client| {
            let mut sender = Sender::new(load, keys.clone(), Arc::clone(&shared), client);
            tokio::spawn(async move { (sender.prepare().await, sender) })
        });
        let (mut clients, mut failure) = (Clients { senders: Vec::new(), caches: None }, None);
        for preparation in preparations.collect::<Vec<_>>() {
            let (prepared, sender) = preparation.await.expect("a client does not panic");
            clients.senders.push(sender);
            failure = failure.or(prepared.err());
        }
        if failure.is_none() && load.workload == Kubernetes {
            match kubernetes::watch(&load.prefix, connections).await {
                Ok(caches) => clients.caches = Some(caches),
                Err(error) => failure = Some(error),
            }
        }
        let Some(failure) = failure else { return Ok(clients) };
        // The first error says more.
        let _ = clients.finish().await;
        Err(failure)
    }

    /// Sends requests until the end, and waits for the events that they have caused.
    pub async fn run(&mut self, pace: Pace) -> Answers {
        self.run_until(pace, std::future::pending()).await
    }

    /// The same, but no request begins after `stop`.
    pub async fn run_until(&mut self, pace: Pace, stop: impl Future<Output = ()>) -> Answers {
        let mut answers = run_until(&mut self.senders, pace, stop).await;
        if let Some(caches) = &mut self.caches {
            answers.errors.extend(caches.receive(answers.samples.len() as u64).await.err());
        }
        answers
    }

    /// Revokes the leases that the clients have kept. The keys stay.
    ///
    /// # Errors
    /// A request has failed. The other leases are still revoked.
    pub async fn finish(self) -> Result<(), Error> {
        // Sequential revocations could take longer than an interrupted command waits.
        let revocations: JoinSet<_> = self.senders.into_iter().map(Sender::finish).collect();

        revocations.join_all().await.into_iter().collect()
    }
}
