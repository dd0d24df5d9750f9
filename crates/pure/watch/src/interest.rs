//! The subscribers of keys and ranges: single keys in an ordered map, ranges in a tree.
//!
//! The hub has one with streams as subscribers, each stream one with its watchers. A subscriber is a
//! small number; the set of each key or range is sorted, so that the order is deterministic.
//!
//! ```text
//! key "a"       → 3, 7
//! range [a, c)  → 7          change of "b" → 7     changes of "a", "b" → 3, 7 and 7
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::range_tree::RangeTree;
use state::types::KeyRange;

/// Keys and ranges, each with its subscribers and a value.
#[derive(Debug)]
pub(crate) struct Interest<T = ()> {
    keys: BTreeMap<Bytes, Subscribers<T>>,
    ranges: RangeTree<Subscribers<T>>,
    /// Counts the searches.
    last_search: u64,
}

#[derive(Debug)]
struct Subscribers<T> {
    value: T,
    set: SubscriberSet,
    /// The last search that visited this set: many changes of one turn may be in one range, whose
    /// subscribers are to be visited once.
    visited_by: u64,
}

/// A set that is never empty. Most keys have one subscriber, and there may be millions of keys.
#[derive(Debug)]
enum SubscriberSet {
    One(u32),
    /// Ascending.
    Many(Vec<u32>),
}

impl SubscriberSet {
    fn as_slice(&self) -> &[u32] {
        match self {
            SubscriberSet::One(subscriber) => std::slice::from_ref(subscriber),
            SubscriberSet::Many(subscriber) => subscriber,
        }
    }

    fn contains(&self, subscriber: u32) -> bool {
        self.as_slice().binary_search(&subscriber).is_ok()
    }

    /// Returns `false` if it is there already.
    fn insert(&mut self, subscriber: u32) -> bool {
        let Err(at) = self.as_slice().binary_search(&subscriber) else { return false };
        match self {
            SubscriberSet::One(other) => {
                let mut both = vec![*other];
                both.insert(at, subscriber);
                *self = SubscriberSet::Many(both);
            }
            SubscriberSet::Many(all) => all.insert(at, subscriber),
        }
        true
    }
}

impl<T> Interest<T> {
    pub(crate) fn new() -> Interest<T> {
        Interest { keys: BTreeMap::new(), ranges: RangeTree::new(), last_search: 0 }
    }

    /// How many distinct keys and ranges there are.
    pub(crate) fn len(&self) -> usize {
        self.keys.len() + self.ranges.len()
    }

    /// The value of exactly this range.
    pub(crate) fn value_mut(&mut self, range: &KeyRange) -> Option<&mut T> {
        Some(&mut self.find(range)?.value)
    }

    /// Visits each key and range with its value and its subscribers.
    pub(crate) fn for_each(&mut self, mut visit: impl FnMut(&KeyRange, &mut T, &[u32])) {
        for (key, it) in &mut self.keys {
            visit(&KeyRange::single(key.clone()), &mut it.value, it.set.as_slice());
        }
        self.ranges.for_each(&mut |range, it| visit(range, &mut it.value, it.set.as_slice()));
    }

    fn find(&mut self, range: &KeyRange) -> Option<&mut Subscribers<T>> {
        match range.as_single() {
            Some(key) => self.keys.get_mut(key),
            None => self.ranges.get_mut(range),
        }
    }

    /// Adds a subscriber; `false` if it is there already. A range keeps the value of its first subscriber.
    pub(crate) fn add(&mut self, range: &KeyRange, subscriber: u32, value: T) -> bool {
        if let Some(subscribers) = self.find(range) {
            return subscribers.set.insert(subscriber);
        }
        let subscribers = Subscribers { value, set: SubscriberSet::One(subscriber), visited_by: 0 };
        match range.as_single() {
            Some(key) => drop(self.keys.insert(key.clone(), subscribers)),
            None => self.ranges.insert(range.clone(), subscribers),
        }
        true
    }

    pub(crate) fn remove(&mut self, range: &KeyRange, subscriber: u32) -> Removed {
        let Some(subscribers) = self.find(range) else { return Removed::Absent };
        if !subscribers.set.contains(subscriber) {
            return Removed::Absent;
        }
        if let SubscriberSet::Many(all) = &mut subscribers.set
            && all.len() > 1
        {
            all.retain(|other| *other != subscriber);
            return Removed::OthersLeft;
        }
        match range.as_single() {
            Some(key) => drop(self.keys.remove(key)),
            None => drop(self.ranges.remove(range)),
        }
        Removed::NoneLeft
    }

    /// Removes a subscriber from every key and range. Visits all of them.
    pub(crate) fn remove_everywhere(&mut self, subscriber: u32) {
        self.keys.retain(|_, subscribers| match &mut subscribers.set {
            SubscriberSet::One(only) => *only != subscriber,
            SubscriberSet::Many(all) => {
                all.retain(|other| *other != subscriber);
                !all.is_empty()
            }
        });

        let mut left = Vec::new();
        self.ranges.for_each(&mut |range, subscribers| {
            if subscribers.set.contains(subscriber) {
                left.push(range.clone());
            }
        });
        for range in left {
            self.remove(&range, subscriber);
        }
    }

    /// Begins a search over several keys that visits each set of subscribers at most once.
    pub(crate) fn search(&mut self) -> Search<'_, T> {
        self.last_search += 1;
        Search { interest: self }
    }
}

/// What [`Interest::remove`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removed {
    /// The subscriber was not there.
    Absent,
    /// Others still watch the range.
    OthersLeft,
    /// It was the last one.
    NoneLeft,
}

/// A search over several keys.
pub(crate) struct Search<'a, T = ()> {
    interest: &'a mut Interest<T>,
}

impl<T> Search<'_, T> {
    /// Visits the subscribers of `key`, except sets that this search has visited before.
    pub(crate) fn key(&mut self, key: &[u8], visit: &mut impl FnMut(&[u32])) {
        self.key_and_values(key, visit, |_| ());
    }

    /// The same, and passes the value of every range with `key` to `update`, also if it was visited before.
    pub(crate) fn key_and_values(
        &mut self,
        key: &[u8],
        visit: &mut impl FnMut(&[u32]),
        mut update: impl FnMut(&mut T),
    ) {
        let search = self.interest.last_search;
        let mut once = |subscribers: &mut Subscribers<T>| {
            update(&mut subscribers.value);
            if subscribers.visited_by != search {
                subscribers.visited_by = search;
                visit(subscribers.set.as_slice());
            }
        };
        if let Some(subscribers) = self.interest.keys.get_mut(key) {
            once(subscribers);
        }
        self.interest.ranges.matching(key, &mut once);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(interest: &mut Interest, keys: &[&str]) -> Vec<u32> {
        let mut found = Vec::new();
        let mut search = interest.search();
        for key in keys {
            search.key(key.as_bytes(), &mut |subscribers| found.extend_from_slice(subscribers));
        }
        found
    }

    #[test]
    fn a_search_over_many_keys_visits_each_set_once() {
        let mut interest = Interest::new();
        let (key, range) = (KeyRange::single("a"), KeyRange::from_request("a", "c"));
        assert!(
            interest.add(&key, 7, ()) && interest.add(&key, 3, ()) && interest.add(&range, 7, ())
        );
        assert!(!interest.add(&range, 7, ()));
        assert_eq!(found(&mut interest, &["a", "a", "b"]), [3, 7, 7]);
        assert_eq!(found(&mut interest, &["b"]), [7]);
        assert_eq!(interest.remove(&key, 3), Removed::OthersLeft);
        assert_eq!(interest.remove(&key, 3), Removed::Absent);
        assert_eq!(interest.remove(&key, 7), Removed::NoneLeft);
        assert_eq!(interest.len(), 1);
        interest.remove_everywhere(7);
        assert_eq!(interest.len(), 0);
        assert!(found(&mut interest, &["a"]).is_empty());
    }
}
