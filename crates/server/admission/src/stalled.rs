//! Finds the connections whose clients have stopped reading, when their memory is needed.
//!
//! What a client has not read is in the buffers of the HTTP library, and only the end of its
//! connection frees those. Otherwise enough frozen clients would fill any budget.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Budget;

/// A client that has taken no byte for so long has stalled. On a slow link, its socket still has
/// space for a write every few seconds.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Below one of so many parts of a budget, even the largest response fits.
const CROWDED_PARTS: u64 = 4;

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

    /// Removes the connections that have long taken nothing, if they hold a part of a budget that
    /// has refused a request since the last check. A request that waits asks again and again.
    pub(crate) fn take(&self, now: Instant, streams: &Budget, lists: &Budget) -> Vec<Arc<T>> {
        let Table { entries, checked } = &mut *self.0.lock();
        if checked.is_some_and(|checked| now < checked + CHECK_INTERVAL) {
            return Vec::new();
        }
        *checked = Some(now);

        let are_wanted = [streams, lists].map(Budget::take_refused);
        let is_crowded = |root: &Budget| root.taken() > root.max() / CROWDED_PARTS;
        if !is_crowded(streams) && !is_crowded(lists) {
            return Vec::new();
        }

        let is_stalled = |entry: &mut Entry<T>| {
            let UnreadAccounts { streams, lists, has_progressed } = &*entry.accounts;
            let has_taken = [streams, lists].map(|account| account.taken() > 0);
            if has_progressed.swap(false, Ordering::Relaxed) || has_taken == [false; 2] {
                entry.idle_since = None;
                return false;
            }

            let is_in_the_way =
                has_taken.into_iter().zip(are_wanted).any(|both| both == (true, true));
            now >= *entry.idle_since.get_or_insert(now) + IDLE_MAX && is_in_the_way
        };
        entries.extract_if(.., is_stalled).filter_map(|entry| entry.connection.upgrade()).collect()
    }
}

#[test]
fn only_a_client_that_does_not_read_is_stalled_and_only_if_its_memory_is_wanted() {
    let clients = StalledClients::new();
    let streams = Budget::new(100);
    let lists = Budget::new(100);
    let connect = |name, bytes| {
        let accounts = UnreadAccounts::new(streams.child(), lists.child());
        let connection = Arc::new(name);
        clients.add(&connection, Arc::clone(&accounts));
        (accounts.lists.take(bytes).expect("it fits"), accounts, connection)
    };
    let _others = [connect("idle", 0), connect("frozen", 40)];
    let slow = connect("slow", 20);

    let begun = Instant::now();
    let stalled_at = |second, wanted: Option<&Budget>| {
        assert!(wanted.is_none_or(|budget| budget.take(101).is_none()));
        if second % 25 == 0 {
            slow.1.note_progress();
        }
        clients.take(begun + Duration::from_secs(second), &streams, &lists)
    };
    assert!((0..30).all(|second| stalled_at(second, Some(&lists)).is_empty()));
    assert!((30..90).all(|second| stalled_at(second, None).is_empty()));
    assert!(stalled_at(90, Some(&streams)).is_empty());
    assert_eq!(stalled_at(91, Some(&lists)), [Arc::new("frozen")]);
}
