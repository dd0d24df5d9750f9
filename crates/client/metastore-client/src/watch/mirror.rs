//! The state of a range and all its changes, also over pauses of any length.

use super::{Event, Watch, Watcher};
use crate::client::Client;
use crate::connection::Pause;
use crate::error::{Error, Reason};
use crate::kv::{KeyRange, KeyValue};

/// Keeps a copy of a range current. See [`Client::mirror`].
///
/// ```
/// # testkit::example!(run_until_it_waits, mirror => {
/// use metastore_client::Update;
///
/// loop {
///     match mirror.next().await? {
///         Update::State { kvs, .. } => println!("{} services", kvs.len()),
///         Update::Changes(events) => println!("{} changes", events.len()),
///     }
/// }
/// # });
/// ```
#[derive(Debug)]
pub struct Mirror {
    client: Client,
    range: KeyRange,
    /// `None` before the state was read, and after a compaction.
    watcher: Option<Watcher>,
}

/// What a copy of a range must do to be current.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::Update;
///
/// match client.mirror("log-level").next().await? {
///     Update::State { kvs, .. } => println!("it is {:?}", kvs.first().map(|kv| kv.value_str())),
///     Update::Changes(events) => println!("it has changed {} times", events.len()),
/// }
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Replace everything by these keys. It is the first update, and comes again if the changes since the last update were
    /// deleted by a compaction.
    State {
        /// The revision of this state.
        revision: i64,
        /// All keys of the range.
        kvs: Vec<KeyValue>,
    },
    /// Apply these changes.
    Changes(Vec<Event>),
}

impl Client {
    /// Returns the state of a range, and then all its changes. In contrast to a [`Watcher`], it continues after a compaction.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use std::collections::HashMap;
    ///
    /// use metastore_client::{EventKind, KeyRange, Update};
    ///
    /// let mut copy = HashMap::new();
    /// let mut mirror = client.mirror(KeyRange::prefix("settings/"));
    /// loop {
    ///     match mirror.next().await? {
    ///         Update::State { kvs, .. } => {
    ///             copy = kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
    ///         }
    ///         Update::Changes(events) => {
    ///             for event in events {
    ///                 match event.kind {
    ///                     EventKind::Put => copy.insert(event.kv.key, event.kv.value),
    ///                     EventKind::Delete => copy.remove(&event.kv.key),
    ///                 };
    ///             }
    ///         }
    ///     }
    /// }
    /// # });
    /// ```
    pub fn mirror(&self, range: impl Into<KeyRange>) -> Mirror {
        Mirror { client: self.clone(), range: range.into(), watcher: None }
    }
}

impl Mirror {
    /// Waits for the next update. If no member can be reached, it waits for one. Nothing is lost when it is cancelled.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// // Each update is a reason to read the file again, whatever it contains.
    /// let mut mirror = client.mirror("settings/version");
    /// loop {
    ///     mirror.next().await?;
    ///     println!("reload the settings");
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Refused`] without the permission to read the range.
    pub async fn next(&mut self) -> Result<Update, Error> {
        let mut pause = Pause::new();
        loop {
            let update = match &mut self.watcher {
                Some(watcher) => watcher.next().await.map(Update::Changes),
                None => self.read().await,
            };
            match update {
                Err(Error::Compacted { compact_revision }) => {
                    tracing::info!(compact_revision, "the state of a mirror is read again");
                    self.watcher = None;
                }
                // While the state was read.
                Err(Error::Refused { reason: Reason::Compacted, .. }) => {}
                Err(error) if error.is_temporary() => pause.wait().await,
                result => return result,
            }
        }
    }

    async fn read(&mut self) -> Result<Update, Error> {
        let mut pages = self.client.pages(self.range.clone());
        let mut kvs = Vec::new();
        while let Some(page) = pages.next().await? {
            kvs.extend(page);
        }
        let revision = pages.revision();
        let watch = Watch::range(self.range.clone()).after(revision);
        self.watcher = Some(self.client.watch(watch).await?);
        Ok(Update::State { revision, kvs })
    }
}
