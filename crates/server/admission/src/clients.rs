//! The table of clients: users, and addresses for what happens before a user is known.
//!
//! Each client has one token bucket, and everything that takes CPU time has a cost in it:
//!
//! | client | cost | free debt | above it |
//! |---|---|---|---|
//! | user | a request | 1 s | the request is rejected |
//! | user | the bytes of a list, while another user is active | 50 ms | the list pauses |
//! | [tenant](crate::TenantAccount) | the same two, for all its clients together | the same | the same |
//! | address | an abusive HTTP/2 frame | 100 s | its connection pauses |
//!
//! TLS handshakes cost nothing: otherwise one attacker could keep out all clients behind the same load balancer.

pub(crate) mod tenant;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::Limits;
use parking_lot::RwLock;
use thread_local::ThreadLocal;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::Budget;
use crate::bucket::Bucket;

const SECOND: Duration = Duration::from_secs(1);

const LIST_BURST: Duration = Duration::from_millis(50);
/// Less than a second, so that lists alone never get the requests of their user rejected.
const LIST_DEBT_MAX: Duration = Duration::from_millis(500);
/// Shorter than the timeouts of clients.
const LIST_PAUSE_MAX: Duration = Duration::from_secs(4);
/// Users count as active together for so long after their requests have alternated.
const USERS_ACTIVE: Duration = Duration::from_millis(500);

/// A client that gives up cancels all its requests together.
const ADDRESS_BURST: Duration = Duration::from_secs(100);
/// Short, because another client at the same address may have caused the debt.
const ADDRESS_PAUSE_MAX: Duration = SECOND;

/// Clients without a connection whose debt is remembered: a few hundred bytes each.
const REMEMBERED_MAX: usize = 10_000;
/// Users that a thread finds without the lock of the table.
const THREAD_USERS_MAX: usize = 64;

type ByName = HashMap<Name<'static>, Arc<Client>>;

#[derive(Debug)]
pub struct Clients {
    table: RwLock<Table>,
    /// Users of the table whom a thread has served lately.
    recent_users: ThreadLocal<RecentUsers>,
    /// The parents of the accounts of each client.
    requests: Budget,
    streams: Budget,
    lists: Budget,
    /// For the requests of all clients together.
    all: Bucket,
    /// Identifies the user of the last request. Races between threads change a pause at most.
    last_user: AtomicUsize,
    /// In debt while several users are active.
    alternations: Bucket,
    password_threads: usize,
}

/// Each thread has its own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct RecentUsers(RefCell<ByName>);

#[derive(Debug, Default)]
struct Table {
    clients: ByName,
    prune_at: usize,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Name<'a> {
    /// With the id of its keyspace.
    User(u32, Cow<'a, str>),
    /// A flood at the ports for clients does not keep its machine from the others. Unix sockets have no network.
    Address { endpoint: usize, network: Option<IpAddr> },
}

/// What one client has used. It stays in the table while somebody holds it.
#[derive(Debug)]
pub struct Client {
    pub requests: Budget,
    pub streams: Budget,
    pub lists: Budget,
    pub(crate) connections: Budget,
    /// One permit for each thread that checks passwords, so that addresses take turns.
    pub logins: Arc<Semaphore>,
    bucket: Bucket,
}

impl Clients {
    pub(crate) fn new(requests: Budget, streams: Budget, lists: Budget, cores: usize) -> Clients {
        Clients {
            table: RwLock::default(),
            recent_users: ThreadLocal::new(),
            requests,
            streams,
            lists,
            all: Bucket::default(),
            last_user: 0.into(),
            alternations: Bucket::default(),
            password_threads: cores.div_ceil(2),
        }
    }

    /// How many passwords are checked at the same time: on half of the cores.
    pub fn password_threads(&self) -> usize {
        self.password_threads
    }

    /// What counts as one machine: an address, or with IPv6 all addresses with the same first half.
    pub fn network(address: IpAddr) -> IpAddr {
        // A dual-stack socket maps all IPv4 clients into one network of IPv6.
        match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        }
    }

    /// The client that connects to an endpoint from this address.
    pub fn at(&self, endpoint: usize, address: Option<IpAddr>) -> Arc<Client> {
        let name = || Name::Address { endpoint, network: address.map(Clients::network) };
        self.find(&name(), name)
    }

    /// Charges a request. Returns `false` if it exceeds the rate of its user, or of all clients.
    pub fn admit_request(&self, user: Option<&str>, limits: &Limits) -> bool {
        let now = Instant::now();
        let admits_user = |user: &Arc<Client>| {
            self.note_active(user, now);
            admits(&user.bucket, now, limits.user_request_rate)
        };

        // A user that exceeds its own rate does not use up that of all.
        user.is_none_or(|name| self.with_user(0, name, admits_user))
            && admits(&self.all, now, limits.request_rate)
    }

    /// Charges a part of a list, and returns the pause before the next one. A user who is alone lists at full speed.
    pub fn list_pause(&self, user: &str, bytes: u64, bytes_per_second: NonZeroU64) -> Duration {
        self.with_user(0, user, |user| self.list_pause_of(user, bytes, bytes_per_second))
    }

    /// The same for a user or a tenant.
    pub fn list_pause_of(
        &self,
        user: &Arc<Client>,
        bytes: u64,
        bytes_per_second: NonZeroU64,
    ) -> Duration {
        let now = Instant::now();
        self.note_active(user, now);
        if self.alternations.debt(now).is_zero() {
            return Duration::ZERO;
        }
        let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / bytes_per_second);
        user.bucket.charge(now, cost, LIST_DEBT_MAX).saturating_sub(LIST_BURST).min(LIST_PAUSE_MAX)
    }

    /// Lends the user, whose reference count all threads would write.
    fn with_user<T>(&self, keyspace: u32, name: &str, charge: impl FnOnce(&Arc<Client>) -> T) -> T {
        let mut recent = self.recent_users.get_or_default().0.borrow_mut();
        let borrowed = Name::User(keyspace, name.into());
        let users: &HashMap<Name<'_>, _> = &recent;
        if let Some(user) = users.get(&borrowed) {
            return charge(user);
        }

        if recent.len() == THREAD_USERS_MAX {
            // The order of a hash table is random.
            recent.extract_if(|_, _| true).next();
        }
        let owned = || Name::User(keyspace, name.to_owned().into());
        charge(recent.entry(owned()).or_insert(self.find(&borrowed, owned)))
    }

    fn note_active(&self, user: &Arc<Client>, now: Instant) {
        let id = Arc::as_ptr(user).addr();
        // The threads share this memory, so the requests of a single user only read it.
        if self.last_user.load(Ordering::Relaxed) != id
            && self.last_user.swap(id, Ordering::Relaxed) != 0
            && self.alternations.debt(now) < USERS_ACTIVE * 9 / 10
        {
            self.alternations.charge(now, USERS_ACTIVE, USERS_ACTIVE);
        }
    }

    fn find(&self, name: &Name<'_>, owned: impl FnOnce() -> Name<'static>) -> Arc<Client> {
        let table = self.table.read();
        let clients: &HashMap<Name<'_>, _> = &table.clients;
        if let Some(client) = clients.get(name) {
            return Arc::clone(client);
        }
        drop(table);
        let mut table = self.table.write();
        table.prune();
        Arc::clone(
            table
                .clients
                .entry(owned())
                .or_insert_with(|| self.new_client(|budget| budget.large_child(u64::MAX))),
        )
    }

    pub(crate) fn new_client(&self, child: fn(&Budget) -> Budget) -> Arc<Client> {
        Arc::new(Client {
            requests: child(&self.requests),
            streams: child(&self.streams),
            lists: child(&self.lists),
            connections: Budget::new(u64::MAX),
            logins: Arc::new(Semaphore::new(self.password_threads)),
            bucket: Bucket::default(),
        })
    }
}

fn admits(bucket: &Bucket, now: Instant, rate: Option<NonZeroU32>) -> bool {
    rate.is_none_or(|rate| bucket.try_charge(now, SECOND / rate.get(), SECOND).is_some())
}

impl Table {
    /// Forgets clients that nobody holds, first those without debt. It runs when the table has doubled.
    fn prune(&mut self) {
        if self.clients.len() < self.prune_at.max(REMEMBERED_MAX) {
            return;
        }
        let (now, is_held) = (Instant::now(), |client: &Arc<Client>| Arc::strong_count(client) > 1);
        self.clients.retain(|_, client| is_held(client) || !client.bucket.debt(now).is_zero());
        if self.clients.len() > REMEMBERED_MAX {
            self.clients.retain(|_, client| is_held(client));
        }
        self.prune_at = 2 * self.clients.len();
    }
}

impl Client {
    /// Charges abusive frames, and returns the pause before their connection is read again.
    pub fn frames_pause(&self, count: u32, per_second: NonZeroU32) -> Duration {
        let cost = SECOND * count / per_second.get();
        let debt = self.bucket.charge(Instant::now(), cost, ADDRESS_BURST + ADDRESS_PAUSE_MAX);
        debt.saturating_sub(ADDRESS_BURST).min(ADDRESS_PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients() -> Clients {
        Clients::new(Budget::new(0), Budget::new(0), Budget::new(0), 2)
    }

    fn limits(flags: &[&str]) -> Limits {
        config::Config::from_flags(flags).expect("valid").config.limits
    }

    #[tokio::test(start_paused = true)]
    async fn users_have_rates_of_their_own_below_the_rate_of_all() {
        let clients = clients();
        let limits = limits(&["--max-requests-per-second=5", "--max-user-requests-per-second=3"]);
        let served = |user| (0..10).filter(|_| clients.admit_request(user, &limits)).count();
        assert_eq!([Some("alice"), Some("bob"), None].map(served), [3, 2, 0]);
        tokio::time::sleep(SECOND).await;
        assert_eq!(served(None), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_pauses_only_while_another_user_is_active() {
        let (clients, limits) = (clients(), limits(&[]));
        let pause_s =
            || clients.list_pause("ada", 3500, NonZeroU64::new(1000).expect("not 0")).as_secs();
        assert!(
            clients.admit_request(Some("ada"), &limits) && clients.admit_request(None, &limits)
        );
        assert_eq!(pause_s(), 0);
        assert!(clients.admit_request(Some("bob"), &limits));
        assert_eq!([pause_s(), pause_s(), pause_s()], [3; 3]);
        assert!(clients.admit_request(Some("ada"), &limits), "lists get no request rejected");
        tokio::time::sleep(USERS_ACTIVE).await;
        assert_eq!(pause_s(), 0, "bob is gone");
    }

    #[test]
    fn a_machine_is_one_client_with_all_its_addresses() {
        let clients = clients();
        let at = |text: &str| clients.at(0, Some(text.parse().expect("an address")));
        let is_same = |one, other| Arc::ptr_eq(&at(one), &at(other));
        assert!(is_same("2001:db8::1", "2001:db8::2") && is_same("::ffff:10.0.0.7", "10.0.0.7"));
        assert!(!is_same("2001:db8::1", "2001:db8:0:1::1"));
        assert!(!is_same("::ffff:10.0.0.7", "::ffff:10.0.0.8"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_table_is_bounded_and_keeps_clients_that_are_connected_or_in_debt() {
        let clients = clients();
        let at = |number: u32| clients.at(0, Some(IpAddr::from(number.to_be_bytes())));
        let connected = at(0);
        at(1).frames_pause(1, NonZeroU32::MIN);
        (2..50_000).for_each(|number| drop(at(number)));
        assert_eq!(at(1).bucket.debt(Instant::now()), SECOND);
        for number in 2..50_000 {
            at(number).frames_pause(1, NonZeroU32::MIN);
        }
        assert!(clients.table.read().clients.len() <= 2 * REMEMBERED_MAX);
        assert!(Arc::ptr_eq(&connected, &at(0)));
    }
}
