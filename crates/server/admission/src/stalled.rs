//! Finds the connections whose clients have stopped reading, when their memory is needed.
//!
//! What a client has not read is in the buffers of the HTTP library, and only the end of its
//! connection frees those. Otherwise enough frozen clients would fill any budget.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Budget;
use crate::holds::CLIENT_IDLE_MAX;

/// The least time between two visits of all connections.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the client of one connection has not read.
#[derive(Debug)]
pub struct UnreadAccounts {
    pub streams: Budget,
    pub lists: Budget,
    has_progressed: AtomicBool,
}

/// All connections, each with the `T` that closes it.
#[derive(Debug)]
pub struct StalledClients<T>(Mutex<Table<T>>);

#[derive(Debug)]
struct Table<T> {
    entries: Vec<Entry<T>>,
    checked: Option<Instant>,
}

#[derive(Debug)]
struct Entry<T> {
    connection: Weak<T>,
    accounts: Arc<UnreadAccounts>,
    idle_since: Option<Instant>,
}

impl UnreadAccounts {
    pub fn new(streams: Budget, lists: Budget) -> Arc<UnreadAccounts> {
        Arc::new(UnreadAccounts { streams, lists, has_progressed: AtomicBool::new(false) })
    }

    /// The connection has taken some bytes.
    pub fn note_progress(&self) {
        self.has_progressed.store(true, Ordering::Relaxed);
    }
}

impl<T> StalledClients<T> {
    pub(crate) fn new() -> StalledClients<T> {
        StalledClients(Mutex::new(Table { entries: Vec::new(), checked: None }))
    }

    pub fn add(&self, connection: &Arc<T>, accounts: Arc<UnreadAccounts>) {
        let entries = &mut self.0.lock().entries;
        if entries.len() == entries.capacity() {
            entries.retain(|entry| entry.connection.strong_count() > 0);
            entries.reserve(entries.len());
        }
        entries.push(Entry { connection: Arc::downgrade(connection), accounts, idle_since: None });
    }

    /// Removes the connections that hold a part of a short budget, and have long taken nothing.
    pub(crate) fn take(&self, now: Instant) -> Vec<Arc<T>> {
        let Table { entries, checked } = &mut *self.0.lock();
        if checked.is_some_and(|checked| now < checked + CHECK_INTERVAL) {
            return Vec::new();
        }
        *checked = Some(now);

        let is_stalled = |entry: &mut Entry<T>| {
            let UnreadAccounts { streams, lists, has_progressed } = &*entry.accounts;
            let is_in_the_way =
                [streams, lists].iter().any(|it| it.taken() > 0 && is_short(it.root()));
            if has_progressed.swap(false, Ordering::Relaxed) || !is_in_the_way {
                entry.idle_since = None;
                return false;
            }
            now >= *entry.idle_since.get_or_insert(now) + CLIENT_IDLE_MAX
        };
        entries.extract_if(.., is_stalled).filter_map(|entry| entry.connection.upgrade()).collect()
    }
}

/// Whether the largest response would not fit.
pub(crate) fn is_short(root: &Budget) -> bool {
    root.taken() > root.max() / 2
}

#[test]
fn only_a_client_that_holds_a_short_budget_and_does_not_read_is_stalled() {
    let clients = StalledClients::new();
    let lists = Budget::new(100);
    let connect = |name, bytes| {
        let accounts = UnreadAccounts::new(Budget::new(100).child(), lists.child());
        let connection = Arc::new(name);
        clients.add(&connection, Arc::clone(&accounts));
        (accounts.lists.take(bytes).expect("it fits"), accounts, connection)
    };
    let _others = [connect("idle", 0), connect("frozen", 20)];
    let slow = connect("slow", 20);

    let begun = Instant::now();
    let stalled_at = |second| {
        slow.1.note_progress();
        clients.take(begun + Duration::from_secs(second))
    };
    assert!((0..20).all(|second| stalled_at(second).is_empty()), "there is enough room");

    lists.set_max(60);
    assert!((20..25).all(|second| stalled_at(second).is_empty()));
    assert_eq!(stalled_at(25), [Arc::new("frozen")]);
}
