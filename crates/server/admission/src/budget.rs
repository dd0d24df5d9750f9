//! A tree of accounts for bytes or connections.
//!
//! ```text
//! requests: 90 ─┬ 10.0.0.7: at most 45 ─┬ connection: at most 30
//!               │                       └ connection
//!               └ 10.0.0.8
//! ```
//!
//! An account may hold as much as remains free in its parent. So whoever takes all it can leaves as much to the others, and no
//! account needs to know how many others there are. Nobody waits for a budget, because a waiting request needs memory too.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// Twenty addresses that take all they can leave nothing. So a child of the root that holds at most one of so many parts of it
/// is *modest*, and may exceed it by one of [`MODEST_EXTRA_DIVISOR`] parts.
const MODEST_DIVISOR: u64 = 1024;
const MODEST_EXTRA_DIVISOR: u64 = 8;

/// An account. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Account>);

#[derive(Debug)]
struct Account {
    /// Includes what the children hold.
    taken: AtomicU64,
    max: AtomicU64,
    parent: Option<Budget>,
}

/// An amount that counts in an account and its ancestors until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    amount: u64,
}

impl Budget {
    /// The root of a tree.
    pub fn new(max: u64) -> Budget {
        Budget(Arc::new(Account { taken: 0.into(), max: max.into(), parent: None }))
    }

    pub fn child(&self) -> Budget {
        self.child_up_to(u64::MAX)
    }

    /// A child that never holds more than `max`, however much is free.
    pub fn child_up_to(&self, max: u64) -> Budget {
        Budget(Arc::new(Account { taken: 0.into(), max: max.into(), parent: Some(self.clone()) }))
    }

    /// Reservations above the new size stay valid.
    pub fn set_max(&self, max: u64) {
        self.0.max.store(max, Ordering::Relaxed);
    }

    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// A reservation that can grow.
    pub fn empty(&self) -> Reservation {
        Reservation { budget: self.clone(), amount: 0 }
    }

    /// `None` if the amount does not fit.
    pub fn take(&self, amount: u64) -> Option<Reservation> {
        let mut reservation = self.empty();
        reservation.grow(amount).then_some(reservation)
    }

    /// Takes an amount of any size, unless the account is full already: for a message that may be larger than its budget.
    pub fn overdraw(&self, amount: u64) -> Option<Reservation> {
        let mut reservation = self.empty();
        reservation.force(amount);
        self.has_room(amount).then_some(reservation)
    }

    /// Whether no account up to the root is exceeded, apart from the amount `ignored`.
    fn has_room(&self, ignored: u64) -> bool {
        self.free(ignored).is_some() || self.is_modest(ignored)
    }

    fn free(&self, ignored: u64) -> Option<u64> {
        let max = match &self.0.parent {
            Some(parent) => self.max().min(parent.free(ignored)?),
            None => self.max(),
        };
        max.checked_sub(self.taken() - ignored)
    }

    fn is_modest(&self, ignored: u64) -> bool {
        let Some(parent) = &self.0.parent else { return false };
        let taken = self.taken() - ignored;
        if parent.0.parent.is_some() {
            return taken <= self.max() && parent.is_modest(ignored);
        }
        let max = parent.max();
        taken <= max / MODEST_DIVISOR
            && parent.taken() - ignored <= max + max / MODEST_EXTRA_DIVISOR
    }

    pub(crate) fn max(&self) -> u64 {
        self.0.max.load(Ordering::Relaxed)
    }

    fn up_to_root(&self) -> impl Iterator<Item = &Account> {
        std::iter::successors(Some(&*self.0), |account| Some(&*account.parent.as_ref()?.0))
    }
}

impl Reservation {
    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// Takes more. Returns `false`, and takes nothing, if that does not fit.
    #[must_use]
    pub fn grow(&mut self, amount: u64) -> bool {
        self.force(amount);
        let fits = self.budget.has_room(0);
        if !fits {
            self.release(amount);
        }
        fits
    }

    /// Counts memory that is in use already, whether it fits or not.
    pub fn force(&mut self, amount: u64) {
        self.amount += amount;
        for account in self.budget.up_to_root() {
            account.taken.fetch_add(amount, Ordering::Relaxed);
        }
    }

    /// Gives back up to `amount`, and returns how much that was.
    pub fn release(&mut self, amount: u64) -> u64 {
        let amount = amount.min(self.amount);
        // Streams ask for their next message again and again, and mostly have nothing to give back.
        if amount > 0 {
            self.amount -= amount;
            for account in self.budget.up_to_root() {
                account.taken.fetch_sub(amount, Ordering::Relaxed);
            }
        }
        amount
    }
}

/// A budget for queued messages. One message of any size always fits, and small ones still fit when large ones have filled it:
/// deletions, compactions, votes and heartbeats are small.
#[derive(Debug)]
pub struct QueueBudget {
    pub all: Budget,
    pub small: Budget,
}

impl QueueBudget {
    const SMALL_BYTES_MAX: u64 = 4 << 10;

    pub fn take(&self, bytes: u64) -> Option<Reservation> {
        let is_small = bytes <= QueueBudget::SMALL_BYTES_MAX;
        self.all.overdraw(bytes).or_else(|| is_small.then(|| self.small.take(bytes))?)
    }
}

/// Bytes that keep a reservation until their last clone is dropped.
pub fn hold(bytes: Bytes, reservation: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Held { bytes, _reservation: reservation })
}

struct Held<R> {
    bytes: Bytes,
    _reservation: R,
}

impl<R> AsRef<[u8]> for Held<R> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(budget: &Budget) -> Reservation {
        let mut reservation = budget.empty();
        for power in (0..32).rev() {
            let _ = reservation.grow(1 << power);
        }
        reservation
    }

    #[test]
    fn each_level_leaves_as_much_as_it_takes() {
        let root = Budget::new(90);
        let address = root.child();
        assert_eq!(take_all(&root).amount(), 90);
        assert_eq!(take_all(&address).amount(), 45);
        let greedy = take_all(&address.child());
        assert_eq!(greedy.amount(), 30);
        assert_eq!(take_all(&address.child()).amount(), 10, "another connection of the address");
        assert_eq!(take_all(&root.child().child()).amount(), 20, "one of another address");
        drop(greedy);
        assert_eq!((root.taken(), address.taken()), (0, 0));
    }

    #[test]
    fn an_address_with_many_connections_leaves_half() {
        let root = Budget::new(1000);
        let address = root.child();
        let _held: Vec<_> = (0..1000).map(|_| take_all(&address.child())).collect();
        assert_eq!(root.taken(), 499);
    }

    #[test]
    fn many_greedy_addresses_leave_room_for_a_modest_one_and_stay_bounded() {
        let root = Budget::new(100 << 20);
        let mut held: Vec<_> = (0..40).map(|_| take_all(&root.child())).collect();
        assert!(root.child().child().take(4096).is_some());
        assert!(root.child().child().take(1 << 20).is_none());
        held.extend((0..1000).map(|_| take_all(&root.child())));
        assert_eq!(root.taken(), (100 << 20) / 8 * 9);
    }

    #[test]
    fn a_child_can_have_a_smaller_size_and_a_root_another_one() {
        let root = Budget::new(1 << 30);
        assert_eq!(take_all(&root.child().child_up_to(7)).amount(), 7);
        let mut held = root.take(100).expect("it fits");
        root.set_max(50);
        assert!(root.take(1).is_none());
        assert_eq!(held.release(51), 51);
        assert!(root.take(1).is_some() && !held.grow(2));
        assert_eq!(held.release(1000), 49);
    }

    #[test]
    fn a_full_queue_takes_a_bounded_number_of_small_messages() {
        let queue = QueueBudget { all: Budget::new(1000), small: Budget::new(1 << 20) };
        let _large = queue.take(1 << 30).expect("it is empty");
        assert!(queue.take(5000).is_none());
        assert_eq!((0..5000).map_while(|_| queue.take(1024)).collect::<Vec<_>>().len(), 1024);
    }

    #[test]
    fn one_message_may_be_larger_than_the_budget() {
        let root = Budget::new(1000);
        let large =
            hold("ab".into(), root.overdraw(2000).expect("nothing else is held")).slice(1..);
        assert!(root.overdraw(1).is_none());
        drop(large);
        assert!(root.overdraw(1).is_some());
    }
}
