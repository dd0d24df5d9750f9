//! The state of a range and all its changes, also over pauses of any length.

use futures_util::stream::{BoxStream, try_unfold};

use super::{Event, Watch, Watcher};
use crate::client::Client;
use crate::connection::{Pause, Resumable, until_answered};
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
    reading: Resumable<Result<(Update, Watcher), Error>>,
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
        Mirror {
            client: self.clone(),
            range: range.into(),
            watcher: None,
            reading: Resumable::new(),
        }
    }
}

impl Mirror {
    /// Waits for the next update. If no member can be reached, it waits for one.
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
    ///
    /// # Cancel safety
    /// It is cancel safe. No update is lost, and a state that is being read is read to its end in
    /// the background.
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

    /// The results of [`Mirror::next`] as a `Stream`, which ends after an error.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use futures_util::TryStreamExt;
    ///
    /// let mut updates = client.mirror("log-level").into_stream();
    /// while let Some(update) = updates.try_next().await? {
    ///     println!("{update:?}");
    /// }
    /// # });
    /// ```
    pub fn into_stream(self) -> BoxStream<'static, Result<Update, Error>> {
        let next = |mut it: Mirror| async move { Ok(Some((it.next().await?, it))) };
        Box::pin(try_unfold(self, next))
    }

    async fn read(&mut self) -> Result<Update, Error> {
        let read = || read_and_watch(self.client.clone(), self.range.clone());
        let (state, watcher) = self.reading.finish(read).await?;

        self.watcher = Some(watcher);
        Ok(state)
    }
}

/// A failure repeats only its own page: otherwise a bad network would let no large range through.
async fn read_and_watch(client: Client, range: KeyRange) -> Result<(Update, Watcher), Error> {
    let mut pages = client.pages(range.clone());
    let mut kvs = Vec::new();
    let mut pause = Pause::new();
    loop {
        match pages.next().await {
            Ok(Some(page)) => kvs.extend(page),
            Ok(None) => break,
            Err(error) if error.is_temporary() => pause.wait().await,
            Err(error) => return Err(error),
        }
    }

    let revision = pages.revision();
    let watch = Watch::range(range).after(revision);
    let watcher = until_answered(|| client.watch(watch.clone())).await?;
    Ok((Update::State { revision, kvs }, watcher))
}
