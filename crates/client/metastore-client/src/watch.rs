//! Watches: the changes of keys, in their order, each exactly once.
//!
//! ```text
//! Watcher::next ──▶ stream ──▶ events up to revision 7
//!                     │ broken, or its member has no leader
//!                     ▼
//!                another member, from revision 8
//! ```
//!
//! A watcher reads nothing in the background: events wait on the server until the program asks for them.

mod event;
mod mirror;
mod stream;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{BoxStream, try_unfold};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;

pub use event::{Event, EventKind};
pub use mirror::{Mirror, Update};
use stream::WatchStream;

use crate::client::Client;
use crate::connection::{Pause, Resumable};
use crate::error::Error;
use crate::kv::KeyRange;

/// What is watched.
///
/// ```
/// use metastore_client::{KeyRange, Watch};
///
/// let deleted_jobs = Watch::range(KeyRange::prefix("jobs/")).without_puts().return_previous();
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a request does nothing until it is sent"]
pub struct Watch(pb::WatchCreateRequest);

impl Watch {
    /// Watches a single key.
    ///
    /// ```
    /// # use metastore_client::Watch;
    /// let log_level = Watch::key("settings/log-level");
    /// ```
    pub fn key(key: impl Into<Vec<u8>>) -> Watch {
        Watch::range(KeyRange::key(key))
    }

    /// Watches all keys of a range.
    ///
    /// ```
    /// # use metastore_client::{KeyRange, Watch};
    /// let instances = Watch::range(KeyRange::prefix("services/payment/"));
    /// ```
    pub fn range(range: KeyRange) -> Watch {
        let KeyRange { key, end: range_end } = range;
        // Large answers arrive in fragments. Progress shows which revisions had no events.
        let (fragment, progress_notify) = (true, true);
        Watch(pb::WatchCreateRequest {
            key,
            range_end,
            fragment,
            progress_notify,
            ..pb::WatchCreateRequest::default()
        })
    }

    /// Begins with the events of this revision, which may be in the past. Without it, the watch begins now.
    ///
    /// ```
    /// # use metastore_client::{KeyRange, Watch};
    /// // Everything that has happened to the orders since the incident.
    /// let history = Watch::range(KeyRange::prefix("orders/")).start_revision(4711);
    /// ```
    pub fn start_revision(mut self, revision: i64) -> Watch {
        self.0.start_revision = revision;
        self
    }

    /// Begins with the first event after this revision, for example after that of a [`GetResponse`](crate::GetResponse).
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Watch;
    ///
    /// let banner = client.get("website/banner").await?;
    /// let changes = client.watch(Watch::key("website/banner").after(banner.revision)).await?;
    /// # });
    /// ```
    pub fn after(self, revision: i64) -> Watch {
        self.start_revision(revision.saturating_add(1))
    }

    /// Adds the replaced or deleted value to each event.
    ///
    /// ```
    /// # use metastore_client::{KeyRange, Watch};
    /// let audit = Watch::range(KeyRange::prefix("permissions/")).return_previous();
    /// ```
    pub fn return_previous(mut self) -> Watch {
        self.0.prev_kv = true;
        self
    }

    /// Only deletions.
    ///
    /// ```
    /// # use metastore_client::{KeyRange, Watch};
    /// let failed_workers = Watch::range(KeyRange::prefix("workers/")).without_puts();
    /// ```
    pub fn without_puts(mut self) -> Watch {
        self.0.filters.push(FilterType::Noput.into());
        self
    }

    /// Only new values.
    ///
    /// ```
    /// # use metastore_client::{KeyRange, Watch};
    /// let new_emails = Watch::range(KeyRange::prefix("emails/")).without_deletes();
    /// ```
    pub fn without_deletes(mut self) -> Watch {
        self.0.filters.push(FilterType::Nodelete.into());
        self
    }
}

impl<R: Into<KeyRange>> From<R> for Watch {
    fn from(range: R) -> Watch {
        Watch::range(range.into())
    }
}

/// A running watch. See [`Client::watch`].
///
/// ```
/// # testkit::example!(run, watcher => {
/// println!("{} keys have changed", watcher.next().await?.len());
/// # });
/// ```
pub struct Watcher {
    client: Client,
    /// With the revision after the last one whose events were returned.
    request: pb::WatchCreateRequest,
    /// `None` after it was interrupted.
    stream: Option<WatchStream>,
    reopening: Resumable<Result<WatchStream, Error>>,
    pause: Pause,
}

impl Client {
    /// Watches a key or a range. All changes after this call has returned are seen.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use metastore_client::KeyRange;
    ///
    /// let mut watcher = client.watch(KeyRange::prefix("settings/")).await?;
    /// loop {
    ///     for event in watcher.next().await? {
    ///         println!("{:?} {} = {}", event.kind, event.kv.key_str(), event.kv.value_str());
    ///     }
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn watch(&self, watch: impl Into<Watch>) -> Result<Watcher, Error> {
        let (client, mut request) = (self.clone(), watch.into().0);
        if request.key.is_empty() {
            // The server takes it for the smallest key.
            request.key = Bytes::from_static(&[0]);
        }
        self.namespace.enter(&mut request.key, &mut request.range_end);

        let stream = WatchStream::open(&self.connection, &request).await?;
        if request.start_revision == 0 {
            request.start_revision = stream.created_revision.saturating_add(1);
        }

        let reopening = Resumable::new();
        Ok(Watcher { client, request, stream: Some(stream), reopening, pause: Pause::new() })
    }
}

impl Watcher {
    /// Waits for the next events. All events of a revision are returned together. If a member is lost, the watch continues
    /// with another one, and waits as long as there is none.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use metastore_client::EventKind;
    ///
    /// let mut watcher = client.watch("maintenance").await?;
    /// while watcher.next().await?.iter().all(|event| event.kind != EventKind::Delete) {}
    /// println!("the maintenance is over");
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::Compacted`] if the program or the connection has paused for so long that the next events were deleted. Then
    /// the current state must be read; a [`Mirror`] does that.
    /// [`Error::Refused`] if the permission was revoked in the meantime.
    ///
    /// # Cancel safety
    /// It is cancel safe. No event is lost, and the search for another member continues in the
    /// background.
    pub async fn next(&mut self) -> Result<Vec<Event>, Error> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.resume().await?;
                continue;
            };
            let response = match stream.next().await {
                Ok(response) => response,
                Err(error) => {
                    tracing::debug!(%error, revision = self.revision(), "a watch was interrupted");
                    self.stream = None;
                    continue;
                }
            };
            if response.canceled {
                self.stream = None;
                if response.compact_revision != 0 {
                    let compact_revision = response.compact_revision;
                    return Err(Error::Compacted { compact_revision });
                }
                let refusal = Error::refused(&response.cancel_reason);
                // If the login has ended, the next stream renews it.
                if !refusal.wants_login() {
                    return Err(refusal);
                }
                continue;
            }

            self.pause = Pause::new();
            if let Some(events) = self.accept(response) {
                return Ok(events);
            }
        }
    }

    /// The results of [`Watcher::next`] as a `Stream`, which ends after an error.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// use futures_util::TryStreamExt;
    ///
    /// let mut changes = client.watch("log-level").await?.into_stream();
    /// while let Some(events) = changes.try_next().await? {
    ///     println!("it has changed {} times", events.len());
    /// }
    /// # });
    /// ```
    pub fn into_stream(self) -> BoxStream<'static, Result<Vec<Event>, Error>> {
        let next = |mut it: Watcher| async move { Ok(Some((it.next().await?, it))) };
        Box::pin(try_unfold(self, next))
    }

    /// The last revision whose events were all returned. It grows without events, too.
    ///
    /// ```
    /// # testkit::example!(run, client, watcher => {
    /// // A later run of the program continues with `Watch::after`.
    /// client.put("indexer/position", watcher.revision().to_string()).await?;
    /// # });
    /// ```
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.request.start_revision - 1
    }

    /// Returns the events, if there are any, and remembers where to continue.
    fn accept(&mut self, response: pb::WatchResponse) -> Option<Vec<Event>> {
        let next = self.request.start_revision;
        let namespace = &self.client.namespace;
        let events = response.events.into_iter();
        let events = events.filter_map(|event| Event::from_message(event, namespace));
        let events: Vec<Event> = events.filter(|event| event.kv.mod_revision >= next).collect();
        // With events, the revision in the header may be newer than they are.
        let seen = match events.last() {
            Some(last) => last.kv.mod_revision,
            None => response.header.map_or(0, |header| header.revision),
        };
        self.request.start_revision = next.max(seen.saturating_add(1));
        (!events.is_empty()).then_some(events)
    }

    /// Continues with another stream. Waits until a member answers.
    async fn resume(&mut self) -> Result<(), Error> {
        let revision = self.revision();
        let reopen = || {
            let pause = self.pause.wait();
            let connection = Arc::clone(&self.client.connection);
            let request = self.request.clone();
            async move {
                pause.await;
                WatchStream::open(&connection, &request).await
            }
        };

        match self.reopening.finish(reopen).await {
            Err(error) if error.is_temporary() => {
                tracing::info!(%error, revision, "a watch waits for a member");
            }
            opened => self.stream = Some(opened?),
        }
        Ok(())
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("request", &self.request).finish_non_exhaustive()
    }
}
