//! The changes of a cluster, in their order.
//!
//! A task of its own reads them: after a lost connection, nothing that happens meanwhile keeps it from opening another one.
//! It reads ahead, because the source may compact what a slow watcher has not received.
//!
//! If the clients of the source use up its limit on watches, every change counts as a gap, which a snapshot fills.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ctl_core::failure::Failure;
use metastore_client::{Client, Error, Event, KeyRange, Watch, Watcher};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::change::revision_of;
use super::{NEW_SNAPSHOT, newest_revision};

/// The memory of the events that wait to be copied. It bounds the channel.
const WAITING_BYTES_MAX: u32 = 256 << 20;

/// Waiting responses are joined until they have this many events, so that several changes can be sent at once.
const JOINED_EVENTS_MAX: usize = 1000;

/// etcd does not have this limit.
const TOO_MANY_WATCHES: &str = "etcdserver: too many watches";

/// The interval in which a quiet watch is checked for skipped revisions.
const QUIET_INTERVAL: Duration = Duration::from_secs(10);

/// The interval in which a source without a free watch is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Changes {
    /// The first event comes after this revision.
    start: i64,
    waiting: UnboundedReceiver<Waiting>,
    /// Set before the channel closes.
    end: Arc<OnceLock<WatchEnd>>,
}

struct Waiting {
    events: Vec<Event>,
    _memory: OwnedSemaphorePermit,
}

/// Why there are no more events.
#[derive(Clone)]
pub struct WatchEnd {
    /// The source no longer has the next ones.
    pub(super) is_gap: bool,
    /// The gap is there because the source has rejected the watch.
    pub(super) is_unwatched: bool,
    failure: Failure,
}

impl Changes {
    /// Begins with the first change after this revision.
    pub async fn after(client: &Client, revision: i64) -> Result<Changes, Failure> {
        Ok(Changes::read(client, unless_limited(watch_after(client, revision).await)?, revision))
    }

    /// Begins with the next change.
    pub(super) async fn from_now(client: &Client) -> Result<Changes, Failure> {
        let watcher = unless_limited(client.watch(Watch::range(KeyRange::all())).await)?;
        let revision = match &watcher {
            Some(watcher) => watcher.revision(),
            None => newest_revision(client).await?,
        };
        Ok(Changes::read(client, watcher, revision))
    }

    /// Begins again if the first change after this revision precedes the start.
    pub(super) async fn include(&mut self, client: &Client, revision: i64) -> Result<(), Failure> {
        if self.start > revision {
            *self = Changes::after(client, revision).await?;
        }
        Ok(())
    }

    /// Waits for the next events, with all events of each revision. Nothing is lost if it is cancelled.
    pub async fn next(&mut self) -> Result<Vec<Event>, WatchEnd> {
        let Some(Waiting { mut events, .. }) = self.waiting.recv().await else {
            let failure = Failure::error("the watch of the source has ended");
            return Err(self.end.get().cloned().unwrap_or(WatchEnd::new(false, failure)));
        };
        while events.len() < JOINED_EVENTS_MAX
            && let Ok(more) = self.waiting.try_recv()
        {
            events.extend(more.events);
        }
        Ok(events)
    }

    fn read(client: &Client, watcher: Option<Watcher>, start: i64) -> Changes {
        let (sender, waiting) = mpsc::unbounded_channel();
        let end = Arc::new(OnceLock::new());
        let (client, task_end) = (client.clone(), Arc::clone(&end));
        tokio::spawn(async move {
            let read = async {
                match watcher {
                    Some(watcher) => forward(&client, watcher, start, &sender).await,
                    None => poll(&client, start).await,
                }
            };
            tokio::select! {
                end = read => {
                    task_end.get_or_init(|| end);
                }
                () = sender.closed() => {}
            }
        });
        Changes { start, waiting, end }
    }
}

/// Sends the events after `revision`.
///
/// In old releases of etcd, progress notifications can overtake events, which the watcher then skips. Every revision has an
/// event here, so that shows, and the watch begins again.
async fn forward(
    client: &Client,
    mut watcher: Watcher,
    mut revision: i64,
    sender: &UnboundedSender<Waiting>,
) -> WatchEnd {
    let memory = Arc::new(Semaphore::new(WAITING_BYTES_MAX as usize));
    let mut restarted_at = None;
    loop {
        let mut events = match timeout(QUIET_INTERVAL, watcher.next()).await {
            Ok(Ok(events)) => events,
            Ok(Err(error)) => return error.into(),
            Err(_) => Vec::new(),
        };
        events.retain(|event| event.kv.mod_revision > revision);
        if revision_of(&events) == revision + 1 {
            revision = watcher.revision();
            let size =
                |event: &Event| size_of::<Event>() + event.kv.key.len() + event.kv.value.len();
            let bytes = u32::try_from(events.iter().map(size).sum::<usize>()).unwrap_or(u32::MAX);
            let permit = Arc::clone(&memory).acquire_many_owned(bytes.min(WAITING_BYTES_MAX)).await;
            // Without a receiver, the task ends.
            let _ = sender.send(Waiting { events, _memory: permit.expect("it is never closed") });
        } else if watcher.revision() > revision {
            if restarted_at.replace(revision) == Some(revision) {
                let message = format!("the source has no event of revision {}", revision + 1);
                return WatchEnd::new(true, Failure::error(message));
            }
            watcher = match watch_after(client, revision).await {
                Ok(watcher) => watcher,
                Err(error) => return error.into(),
            };
        }
    }
}

/// Waits for a change after `revision`, without a watch.
async fn poll(client: &Client, revision: i64) -> WatchEnd {
    loop {
        sleep(POLL_INTERVAL).await;
        match newest_revision(client).await {
            Ok(newest) if newest <= revision => {}
            Ok(_) => {
                let failure = Failure::error(TOO_MANY_WATCHES);
                return WatchEnd { is_gap: true, is_unwatched: true, failure };
            }
            Err(failure) => return WatchEnd::new(false, failure),
        }
    }
}

/// `None` if the source has no free watch.
fn unless_limited(watcher: Result<Watcher, Error>) -> Result<Option<Watcher>, Error> {
    match watcher {
        Err(error) if is_watch_limit(&error) => Ok(None),
        watcher => watcher.map(Some),
    }
}

fn is_watch_limit(error: &Error) -> bool {
    matches!(error, Error::Refused { message, .. } if message == TOO_MANY_WATCHES)
}

/// It begins one revision early: a watch may begin at the compacted revision, but some of its events can be gone.
async fn watch_after(client: &Client, revision: i64) -> Result<Watcher, Error> {
    client.watch(Watch::range(KeyRange::all()).start_revision(revision)).await
}

impl WatchEnd {
    fn new(is_gap: bool, failure: Failure) -> WatchEnd {
        WatchEnd { is_gap, is_unwatched: false, failure }
    }
}

impl From<Error> for WatchEnd {
    fn from(error: Error) -> WatchEnd {
        let is_unwatched = is_watch_limit(&error);
        let is_gap = is_unwatched || matches!(error, Error::Compacted { .. });
        WatchEnd { is_gap, is_unwatched, failure: error.into() }
    }
}

impl From<WatchEnd> for Failure {
    fn from(WatchEnd { is_gap, is_unwatched, failure }: WatchEnd) -> Failure {
        if is_gap && !is_unwatched { failure.advise(NEW_SNAPSHOT) } else { failure }
    }
}
