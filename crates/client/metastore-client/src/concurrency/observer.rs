//! Follows the leaders of an election.

use super::election::oldest;
use crate::client::Client;
use crate::connection::Pause;
use crate::error::Error;
use crate::kv::{KeyRange, KeyValue};
use crate::watch::{EventKind, Watch, Watcher};

/// Returns each leader, and each value that a leader proclaims. See [`Election::observe`](super::Election::observe).
///
/// ```
/// # testkit::example!(run_until_it_waits, client => {
/// use metastore_client::concurrency::Election;
///
/// let mut observer = Election::observe(&client, "scheduler");
/// loop {
///     println!("the leader is {}", observer.next().await?.value_str());
/// }
/// # });
/// ```
#[derive(Debug)]
pub struct Observer {
    client: Client,
    name: String,
    /// The key of the leader, or all candidates while there is none. `None` before the leader was read.
    watcher: Option<Watcher>,
    /// The last value that was returned.
    returned: Option<KeyValue>,
}

impl Observer {
    pub(super) fn new(client: &Client, name: &str) -> Observer {
        let (client, name) = (client.clone(), name.to_owned());
        Observer { client, name, watcher: None, returned: None }
    }

    /// The current leader at first, then the next change. It waits while there is no leader. Of several changes in a short
    /// time, only the last may be returned. Nothing is lost when it is cancelled.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use metastore_client::concurrency::Election;
    ///
    /// let mut observer = Election::observe(&client, "billing");
    /// let first = observer.next().await?;
    /// let second = observer.next().await?;
    /// println!("{} has replaced {}", second.value_str(), first.value_str());
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] without the permission to read the candidates.
    pub async fn next(&mut self) -> Result<KeyValue, Error> {
        let mut pause = Pause::new();
        loop {
            let leader = match &mut self.watcher {
                Some(watcher) => changed_leader(watcher).await,
                None => self.read().await,
            };
            match leader {
                // The value of a new leader may be older than the last one of its predecessor.
                Ok(Some(leader)) if self.returned.as_ref() != Some(&leader) => {
                    self.returned = Some(leader.clone());
                    return Ok(leader);
                }
                Ok(Some(_)) => {}
                // There may be another leader now.
                Ok(None) | Err(Error::Compacted { .. }) => self.watcher = None,
                Err(error) if error.is_temporary() => pause.wait().await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the leader and watches its key. Without a leader, it waits for a candidate.
    async fn read(&mut self) -> Result<Option<KeyValue>, Error> {
        let answer = self.client.get(oldest(&self.name)).await?;
        let watched = match answer.first() {
            Some(leader) => KeyRange::key(leader.key.clone()),
            None => KeyRange::prefix(format!("{}/", self.name)),
        };
        let watch = Watch::range(watched).after(answer.revision);
        let mut watcher = self.client.watch(watch).await?;
        let Some(leader) = answer.kvs.into_iter().next() else {
            watcher.next().await?;
            return Ok(None);
        };
        self.watcher = Some(watcher);
        Ok(Some(leader))
    }
}

/// The new value of the leader; `None` if it does not lead any more.
async fn changed_leader(watcher: &mut Watcher) -> Result<Option<KeyValue>, Error> {
    let events = watcher.next().await?;
    let has_resigned = events.iter().any(|event| event.kind == EventKind::Delete);
    let last = events.into_iter().next_back().map(|event| event.kv);
    Ok(last.filter(|_| !has_resigned))
}
