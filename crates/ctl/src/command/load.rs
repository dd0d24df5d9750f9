//! Requests of several clients at the same time, and how they were answered: for `bench` and `check`.

use std::time::{Duration, Instant};

use metastore_client::{Client, Error};

use crate::failure::{Exit, Failure};

/// The answers to some requests.
#[derive(Default)]
pub(super) struct Answers {
    /// How long the successful ones took.
    pub(super) times: Vec<Duration>,
    pub(super) errors: Vec<String>,
}

impl Answers {
    /// Waits for the answer to a request, and notes it.
    pub(super) async fn add<T>(&mut self, request: impl Future<Output = Result<T, Error>>) {
        self.add_since(Instant::now(), request).await;
    }

    /// The same for a request whose latency has begun earlier.
    pub(super) async fn add_since<T>(
        &mut self,
        sent: Instant,
        request: impl Future<Output = Result<T, Error>>,
    ) {
        match request.await {
            Ok(_) => self.times.push(sent.elapsed()),
            Err(error) => self.errors.push(error.to_string()),
        }
    }
}

/// Lets each client `send` its requests, and returns all answers.
pub(super) async fn send_all<F>(
    clients: Vec<Client>,
    send: impl Fn(Client) -> F,
) -> Result<Answers, Failure>
where
    F: Future<Output = Answers> + Send + 'static,
{
    let senders: Vec<_> = clients.into_iter().map(|client| tokio::spawn(send(client))).collect();
    let mut all = Answers::default();
    for sender in senders {
        let one = sender.await.map_err(|error| Failure::new(Exit::Error, error.to_string()))?;
        all.times.extend(one.times);
        all.errors.extend(one.errors);
    }
    Ok(all)
}

/// A key of so many random bytes after the prefix.
pub(super) fn random_key(prefix: &str, bytes: usize) -> Vec<u8> {
    let random = std::iter::repeat_with(|| fastrand::u8(..)).take(bytes);
    prefix.bytes().chain(random).collect()
}
