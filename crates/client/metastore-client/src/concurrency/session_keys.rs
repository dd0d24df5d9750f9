//! The keys that a session uses, and the deletion of those that were dropped.
//!
//! ```text
//! reserve ──▶ held ──┬─ release ─▶ deleting ──┬▶ free
//!              ▲     ├─ forget ───────────────┤
//!              │     └─ search ─▶ searching ──┘
//!              └─── the next lock ────┘
//! ```
//!
//! The request that creates a key may be executed after its call was cancelled. Therefore the session looks for such a key for
//! some seconds, and deletes it. Time in which the cluster does not answer does not count: the request may be waiting as well.
//! A stalled connection can deliver it later still. So the session remembers the name for longer, and
//! now and then compares it with the keys of its lease.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::connection::{Pause, until_answered};
use crate::error::Error;
use crate::kv::Delete;
use crate::lease::LeaseId;
use crate::txn::{Compare, Txn};

/// The time in which a member may still execute a request whose connection was lost or whose call was cancelled. A member gives
/// up after 7 seconds.
const LATE_REQUEST_MAX: Duration = Duration::from_secs(8);

/// The time after which TCP gives up a request that it could not deliver.
const STALLED_REQUEST_MAX: Duration = Duration::from_secs(16 * 60);

/// How often a session looks for the keys of such requests, and of how many at most.
const STALLED_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const STALLED_REQUESTS_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct SessionKeys {
    used: UsedKeys,
    unanswered: UnansweredRequests,
    /// It contains one message for each lock that was dropped. When it closes, the lease is revoked.
    cleaner: mpsc::UnboundedSender<Message>,
}

type UsedKeys = Arc<watch::Sender<HashMap<String, Usage>>>;

/// The oldest first.
type UnansweredRequests = watch::Sender<VecDeque<UnansweredRequest>>;

#[derive(Debug)]
struct UnansweredRequest {
    key: String,
    given_up: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Usage {
    state: State,
    /// Until then, a cancelled request may create the key.
    late_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// By a lock, or by a call that waits for it.
    Held,
    /// The lock was dropped, and its key is being deleted.
    Deleting,
    /// There is no lock, but there may be a key. The next lock takes it over.
    Searching,
}

#[derive(Debug)]
enum Message {
    Clean {
        key: String,
        /// The revision in which it was created; `None` if the call was cancelled before this was known.
        revision: Option<i64>,
    },
    /// The lease is revoked, or belongs to somebody else.
    End,
}

impl SessionKeys {
    pub(super) fn new(client: Client, lease: LeaseId) -> SessionKeys {
        let used = UsedKeys::default();
        let (sender, messages) = mpsc::unbounded_channel();
        let cleaner = Cleaner { client, lease, used: Arc::clone(&used) };
        let unanswered = UnansweredRequests::default();
        // It ends after the last request for this session.
        tokio::spawn(cleaner.run(messages, unanswered.clone()));
        SessionKeys { used, unanswered, cleaner: sender }
    }

    /// The keys need no cleaning any more.
    pub(super) fn end(&self) {
        let _ = self.cleaner.send(Message::End);
    }

    /// Waits until the keys of all dropped locks and cancelled calls are deleted.
    pub(super) async fn cleaned(&self) {
        let mut used = self.used.subscribe();
        tokio::select! {
            _ = used.wait_for(|used| used.values().all(|usage| usage.state == State::Held)) => {}
            () = self.cleaner.closed() => {}
        }
    }

    /// Whether this is the key of a dropped lock or a cancelled call, and is about to be deleted.
    pub(super) fn is_dropped(&self, key: &str) -> bool {
        self.used.borrow().get(key).is_some_and(|usage| usage.state != State::Held)
    }

    /// Reserves a key for one lock. Waits while the key of a dropped lock is deleted.
    pub(super) async fn reserve(&self, key: &str) -> Result<(), Error> {
        let mut used = self.used.subscribe();
        let is_deleting = |used: &HashMap<String, Usage>| {
            used.get(key).is_some_and(|usage| usage.state == State::Deleting)
        };
        loop {
            // The sender lives as long as `self`.
            let _ = used.wait_for(|used| !is_deleting(used)).await;
            let mut before = None;
            self.used.send_modify(|used| {
                before = used.get(key).copied();
                if before.is_none_or(|usage| usage.state == State::Searching) {
                    let late_until = before.and_then(|usage| usage.late_until);
                    used.insert(key.to_owned(), Usage { state: State::Held, late_until });
                }
            });
            match before.map(|usage| usage.state) {
                Some(State::Held) => return Err(Error::HeldBySession { key: key.to_owned() }),
                Some(State::Deleting) => {}
                Some(State::Searching) | None => return Ok(()),
            }
        }
    }

    /// Deletes the key of a dropped lock in the background.
    pub(super) fn release(&self, key: &str, revision: i64) {
        self.leave(key, State::Deleting, None);
        self.clean(key, Some(revision));
    }

    /// Looks for the key of a call that was cancelled while it was created, and deletes it in the background.
    pub(super) fn search(&self, key: &str) {
        self.unanswered.send_modify(|requests| {
            requests.retain(|request| request.key != key);
            if requests.len() == STALLED_REQUESTS_MAX {
                requests.pop_front();
            }
            requests.push_back(UnansweredRequest { key: key.to_owned(), given_up: Instant::now() });
        });

        self.leave(key, State::Searching, Some(Instant::now() + LATE_REQUEST_MAX));
        self.clean(key, None);
    }

    /// The key of the lock is deleted.
    pub(super) fn forget(&self, key: &str) {
        self.leave(key, State::Searching, None);
        self.clean(key, None);
    }

    fn leave(&self, key: &str, state: State, late_until: Option<Instant>) {
        self.used.send_modify(|used| {
            if let Some(usage) = used.get_mut(key) {
                usage.state = state;
                usage.late_until = late_until.or(usage.late_until);
            }
        });
    }

    fn clean(&self, key: &str, revision: Option<i64>) {
        // After the end of the session there is nothing to clean.
        let _ = self.cleaner.send(Message::Clean { key: key.to_owned(), revision });
    }
}

/// Deletes a key that was created in this revision. It does not affect a later key with the same name, so that a late or
/// repeated request is harmless.
pub(super) async fn delete(client: &Client, key: &str, revision: i64) -> Result<(), Error> {
    let is_same = Compare::create_revision(key).equals(revision);
    client.repeatable_txn(Txn::new().when(is_same).then(Delete::key(key))).await.map(drop)
}

#[derive(Clone)]
struct Cleaner {
    client: Client,
    lease: LeaseId,
    used: UsedKeys,
}

impl Cleaner {
    async fn run(
        self,
        mut messages: mpsc::UnboundedReceiver<Message>,
        unanswered: UnansweredRequests,
    ) {
        // They end with this task.
        let mut deletions = JoinSet::new();
        deletions.spawn(self.clone().watch_unanswered(unanswered));
        loop {
            tokio::select! {
                message = messages.recv() => {
                    let (key, revision) = match message {
                        Some(Message::Clean { key, revision }) => (key, revision),
                        Some(Message::End) => return,
                        None => break,
                    };
                    let cleaner = self.clone();
                    deletions.spawn(async move { cleaner.clean_or_warn(&key, revision).await });
                }
                Some(_) = deletions.join_next() => {}
            }
        }
        // The session was dropped. Its keys disappear with the lease.
        if let Err(error) = self.client.revoke(self.lease).await {
            tracing::info!(lease = %self.lease, %error, "a session ends after its time to live");
        }
    }

    /// Deletes the keys that requests create after their search has ended.
    async fn watch_unanswered(self, unanswered: UnansweredRequests) {
        let mut requests = unanswered.subscribe();
        while requests.wait_for(|requests| !requests.is_empty()).await.is_ok() {
            sleep(STALLED_CHECK_INTERVAL).await;
            unanswered
                .send_modify(|all| all.retain(|it| it.given_up.elapsed() < STALLED_REQUEST_MAX));

            let Ok(lease) = self.client.lease_status(self.lease).await else { continue };
            let Some(lease) = lease else { return };
            for key in lease.keys {
                let key = String::from_utf8_lossy(&key);
                let is_expected = requests.borrow().iter().any(|request| request.key == key);
                if is_expected && self.search_again(&key) {
                    self.clean_or_warn(&key, None).await;
                }
            }
        }
    }

    /// Returns `false` if a lock or a search takes care of the key.
    fn search_again(&self, key: &str) -> bool {
        self.used.send_if_modified(|used| {
            let late_until = Some(Instant::now() + STALLED_CHECK_INTERVAL);
            let usage = Usage { state: State::Searching, late_until };
            !used.contains_key(key) && used.insert(key.to_owned(), usage).is_none()
        })
    }

    async fn clean_or_warn(&self, key: &str, revision: Option<i64>) {
        if let Err(error) = self.clean(key, revision).await {
            tracing::warn!(key, %error, "a lock will be released with its session");
            self.used.send_modify(|used| {
                used.retain(|used, usage| *used != key || usage.state == State::Held);
            });
        }
    }

    /// Deletes a key, and looks for it as long as a late request can create it.
    async fn clean(&self, key: &str, mut revision: Option<i64>) -> Result<(), Error> {
        let mut pause = Pause::new();
        loop {
            if let Some(revision) = revision {
                until_answered(|| delete(&self.client, key, revision)).await?;
                self.change(key, State::Deleting, State::Searching);
            }
            if self.is_finished(key) {
                return Ok(());
            }
            let asked = Instant::now();
            let found = until_answered(|| self.client.get(key)).await?;
            self.extend_search(key, asked.elapsed());
            // Another program may have a key with the same name.
            let own = found.kvs.into_iter().find(|kv| kv.lease == Some(self.lease));
            revision = own.map(|kv| kv.create_revision);
            match revision {
                // If there is another lock now, the key belongs to it.
                Some(_) if !self.change(key, State::Searching, State::Deleting) => return Ok(()),
                Some(_) => {}
                None => pause.wait().await,
            }
        }
    }

    fn extend_search(&self, key: &str, by: Duration) {
        self.used.send_modify(|used| {
            if let Some(until) = used.get_mut(key).and_then(|usage| usage.late_until.as_mut()) {
                // Several searches may have waited at the same time.
                *until = (*until + by).min(Instant::now() + LATE_REQUEST_MAX);
            }
        });
    }

    /// Returns whether the key was in the expected state.
    fn change(&self, key: &str, from: State, to: State) -> bool {
        self.used.send_if_modified(|used| {
            let usage = used.get_mut(key).filter(|usage| usage.state == from);
            usage.map(|usage| usage.state = to).is_some()
        })
    }

    /// Whether there is another lock now, or the key can be forgotten.
    fn is_finished(&self, key: &str) -> bool {
        let mut is_finished = true;
        self.used.send_if_modified(|used| {
            let Some(usage) = used.get(key) else { return false };
            let is_over = usage.late_until.is_none_or(|until| until <= Instant::now());
            is_finished = usage.state != State::Searching || is_over;
            is_finished && usage.state == State::Searching && used.remove(key).is_some()
        });
        is_finished
    }
}
