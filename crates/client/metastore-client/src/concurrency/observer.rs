//! Follows the leaders of an election.

use futures_util::FutureExt as _;
use futures_util::stream::{BoxStream, try_unfold};

use super::election::oldest;
use crate::client::Client;
use crate::connection::{Pause, Resumable, until_answered};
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
    /// The key of the leader. `None` before the leader was read.
    watcher: Option<Watcher>,
    reading: Resumable<Result<Option<(KeyValue, Watcher)>, Error>>,
    /// The last value that was returned.
    returned: Option<KeyValue>,
}

impl Observer {
    pub(super) fn new(client: &Client, name: &str) -> Observer {
        let (client, name) = (client.clone(), name.to_owned());
        Observer { client, name, watcher: None, reading: Resumable::new(), returned: None }
    }

    /// The current leader at first, then the next change. It waits while there is no leader. Of several changes in a short
    /// time, only the last may be returned.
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
    ///
    /// # Cancel safety
    /// It is cancel safe. The search for the leader continues in the background, and the next call
    /// returns its result.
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

    /// The results of [`Observer::next`] as a `Stream`, which ends after an error.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use futures_util::TryStreamExt;
    /// use metastore_client::concurrency::Election;
    ///
    /// let mut leaders = Election::observe(&client, "billing").into_stream();
    /// while let Some(leader) = leaders.try_next().await? {
    ///     println!("the leader is {}", leader.value_str());
    /// }
    /// # });
    /// ```
    pub fn into_stream(self) -> BoxStream<'static, Result<KeyValue, Error>> {
        let next = |mut it: Observer| async move { Ok(Some((it.next().await?, it))) };
        Box::pin(try_unfold(self, next))
    }

    async fn read(&mut self) -> Result<Option<KeyValue>, Error> {
        let read = || read_and_watch(self.client.clone(), self.name.clone());
        let Some((mut leader, mut watcher)) = self.reading.finish(read).await? else {
            return Ok(None);
        };

        // The result may have waited for this call.
        while let Some(changed) = changed_leader(&mut watcher).now_or_never() {
            let Some(changed) = changed? else { return Ok(None) };
            leader = changed;
        }

        self.watcher = Some(watcher);
        Ok(Some(leader))
    }
}

/// Reads the leader and watches its key. Without a leader, it waits for a candidate.
async fn read_and_watch(
    client: Client,
    name: String,
) -> Result<Option<(KeyValue, Watcher)>, Error> {
    let answer = until_answered(|| client.get(oldest(&name))).await?;
    let watched = match answer.first() {
        Some(leader) => KeyRange::key(leader.key.clone()),
        None => KeyRange::prefix(format!("{name}/")),
    };

    let watch = Watch::range(watched).after(answer.revision);
    let mut watcher = until_answered(|| client.watch(watch.clone())).await?;
    match answer.kvs.into_iter().next() {
        Some(leader) => Ok(Some((leader, watcher))),
        None => watcher.next().await.map(|_| None),
    }
}

/// The new value of the leader; `None` if it does not lead any more.
async fn changed_leader(watcher: &mut Watcher) -> Result<Option<KeyValue>, Error> {
    let events = watcher.next().await?;
    let has_resigned = events.iter().any(|event| event.kind == EventKind::Delete);
    let last = events.into_iter().next_back().map(|event| event.kv);
    Ok(last.filter(|_| !has_resigned))
}
