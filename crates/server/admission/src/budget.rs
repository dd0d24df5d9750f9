//! A tree of accounts for bytes or connections.
//!
//! ```text
//! requests: 64 ─┬ 10.0.0.7: at most 56 ─┬ connection: at most 49
//!               │                       └ connection
//!               └ a tenant: at most 32
//! ```
//!
//! An account may hold a part of what the others leave free in its parent. So whoever takes all it
//! can leaves something, and no account needs to know how many others there are.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

/// A few accounts that take all they can leave nothing. So one that holds at most one of so many
/// parts of the root is *modest*, and may exceed its share.
const MODEST_DIVISOR: u64 = 1024;
/// A modest address may fill so many sixteenths of the root.
const MODEST_ADDRESS_SIXTEENTHS: u64 = 18;
/// The same for a modest connection, whatever its address holds.
const MODEST_CONNECTION_SIXTEENTHS: u64 = 15;

/// An account. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Account>);

#[derive(Debug)]
struct Account {
    /// Includes what the children hold.
    taken: AtomicU64,
    max: AtomicU64,
    parent: Option<Budget>,
    /// Its share of what the others leave free in the parent.
    eighths: u64,
    /// Only in a root: an account of the tree has refused an amount since the last look.
    has_refused: AtomicBool,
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
        Budget::below(None, 8, max)
    }

    /// A child that may take half of what is free.
    pub fn child(&self) -> Budget {
        Budget::below(Some(self.clone()), 4, u64::MAX)
    }

    /// A child that may take seven eighths of what is free, up to `max`. One address or connection
    /// may carry all the traffic of a cluster.
    pub fn large_child(&self, max: u64) -> Budget {
        Budget::below(Some(self.clone()), 7, max)
    }

    fn below(parent: Option<Budget>, eighths: u64, max: u64) -> Budget {
        let has_refused = false.into();
        Budget(Arc::new(Account { taken: 0.into(), max: max.into(), parent, eighths, has_refused }))
    }

    /// Records that somebody lacks space, so that stalled clients are closed.
    pub fn note_wanted(&self) {
        self.root().0.has_refused.store(true, Ordering::Relaxed);
    }

    /// Whether an account of this tree has refused an amount since the last call.
    pub(crate) fn take_refused(&self) -> bool {
        self.root().0.has_refused.swap(false, Ordering::Relaxed)
    }

    /// Reservations above the new size stay valid.
    pub fn set_max(&self, max: u64) {
        self.0.max.store(max, Ordering::Relaxed);
    }

    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// What it may still take within its share.
    pub fn available(&self) -> u64 {
        self.free(0).unwrap_or(0)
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
    fn overdraw(&self, amount: u64) -> Option<Reservation> {
        let mut reservation = self.empty();
        reservation.force(amount);
        self.is_within_limits(amount).then_some(reservation)
    }

    /// Whether no account up to the root is exceeded, apart from the amount `ignored`.
    fn is_within_limits(&self, ignored: u64) -> bool {
        self.free(ignored).is_some() || self.is_modest(ignored)
    }

    fn free(&self, ignored: u64) -> Option<u64> {
        let taken = self.taken() - ignored;
        let Some(parent) = &self.0.parent else { return self.max().checked_sub(taken) };

        let share =
            (parent.free(ignored)?.saturating_add(taken)).saturating_mul(self.0.eighths) / 8;
        share.min(self.max()).checked_sub(taken)
    }

    fn is_modest(&self, ignored: u64) -> bool {
        let Some(parent) = &self.0.parent else { return false };
        let root = self.root();
        let taken = self.taken() - ignored;

        let is_address = parent.0.parent.is_none();
        let sixteenths =
            if is_address { MODEST_ADDRESS_SIXTEENTHS } else { MODEST_CONNECTION_SIXTEENTHS };
        let is_modest = taken <= root.max() / MODEST_DIVISOR
            && root.taken() - ignored <= (root.max() / 16).saturating_mul(sixteenths);

        taken <= self.max() && (is_modest || parent.is_modest(ignored))
    }

    pub fn root(&self) -> &Budget {
        self.0.parent.as_ref().map_or(self, Budget::root)
    }

    pub fn max(&self) -> u64 {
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
        let fits = self.budget.is_within_limits(0);
        if !fits {
            self.budget.note_wanted();
            self.release(amount);
        }
        fits
    }

    /// Grows or shrinks to `amount`, as [`Reservation::grow`] does.
    #[must_use]
    pub fn resize(&mut self, amount: u64) -> bool {
        self.release(self.amount.saturating_sub(amount));
        amount == self.amount || self.grow(amount - self.amount)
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
pub fn with_reservation(bytes: Bytes, reservation: impl Send + 'static) -> Bytes {
    Bytes::from_owner(ReservedBytes { bytes, _reservation: reservation })
}

struct ReservedBytes<R> {
    bytes: Bytes,
    _reservation: R,
}

impl<R> AsRef<[u8]> for ReservedBytes<R> {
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
    fn each_level_leaves_a_part_to_the_others() {
        let root = Budget::new(512);
        let address = root.large_child(u64::MAX);
        assert_eq!(take_all(&root).amount(), 512);
        assert_eq!(take_all(&root.child()).amount(), 256);
        assert_eq!(take_all(&address).amount(), 448);

        let greedy = take_all(&address.large_child(u64::MAX));
        assert_eq!(greedy.amount(), 392);
        assert_eq!(take_all(&address.large_child(u64::MAX)).amount(), 49, "another connection");
        assert_eq!(take_all(&root.large_child(u64::MAX)).amount(), 105, "another address");

        drop(greedy);
        assert_eq!((root.taken(), address.taken()), (0, 0));
    }

    #[test]
    fn greedy_connections_leave_space_for_a_modest_one_and_for_other_addresses() {
        let root = Budget::new(16 << 20);
        let address = root.large_child(u64::MAX);
        let greedy = |_| take_all(&address.large_child(u64::MAX));

        let mut reserved: Vec<_> = (0..50).map(greedy).collect();
        assert!(address.large_child(u64::MAX).take(8192).is_some());

        reserved.extend((0..1000).map(greedy));
        assert_eq!(root.taken(), 15 << 20);
    }

    #[test]
    fn many_greedy_addresses_leave_space_for_a_modest_one_and_stay_bounded() {
        let root = Budget::new(100 << 20);
        let mut reserved: Vec<_> = (0..40).map(|_| take_all(&root.child())).collect();
        assert!(root.child().child().take(4096).is_some());
        assert!(root.child().child().take(1 << 20).is_none());
        reserved.extend((0..1000).map(|_| take_all(&root.child())));
        assert_eq!(root.taken(), (100 << 20) / 8 * 9);
    }

    #[test]
    fn a_child_can_have_a_smaller_size_and_a_root_another_one() {
        let root = Budget::new(1 << 30);
        assert_eq!(take_all(&root.child().large_child(7)).amount(), 7);
        let mut reserved = root.take(100).expect("it fits");
        root.set_max(50);
        assert!(root.take(1).is_none());
        assert_eq!(reserved.release(51), 51);
        assert!(root.take(1).is_some() && !reserved.grow(2));
        assert_eq!(reserved.release(1000), 49);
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
            with_reservation("ab".into(), root.overdraw(2000).expect("nothing else is reserved"))
                .slice(1..);
        assert!(root.overdraw(1).is_none());
        drop(large);
        assert!(root.overdraw(1).is_some());
    }
}
