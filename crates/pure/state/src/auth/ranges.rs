//! Sets of keys that are made of ranges.

use bytes::Bytes;

use crate::types::{KeyRange, RangeEnd};

/// A set of keys: ranges that neither overlap nor touch, sorted.
///
/// ```
/// use state::KeyRange;
/// use state::auth::RangeSet;
/// let range = |key: &'static str, end: &'static str| KeyRange::from_request(key, end);
/// let set: RangeSet = [range("a", "c"), range("c", "e"), range("x", "")].into_iter().collect();
/// assert!(set.covers(&range("b", "d")), "ranges that touch are one");
/// assert!(!set.covers(&range("b", "f")));
/// assert!(set.covers(&range("x", "")) && !set.covers(&range("x1", "")));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeSet {
    intervals: Vec<Interval>,
    /// The [`head`] of each start. Most steps of a search need nothing else, so they are close together in memory.
    heads: Vec<u128>,
}

/// Half-open. Without an end it has all keys from the first on.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Interval {
    start: Bytes,
    end: Option<Bytes>,
}

impl Interval {
    fn new(range: &KeyRange) -> Interval {
        let start = range.start.clone();
        let end = match &range.end {
            RangeEnd::Single => Some([&start[..], &[0]].concat().into()),
            RangeEnd::Before(end) => Some(end.clone()),
            RangeEnd::Unbounded => None,
        };
        Interval { start, end }
    }

    /// Whether the interval goes beyond `key`, which may be the next one after it.
    fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| &end[..] > key)
    }
}

impl FromIterator<KeyRange> for RangeSet {
    fn from_iter<T: IntoIterator<Item = KeyRange>>(ranges: T) -> RangeSet {
        let ranges = ranges.into_iter().filter(|range| !range.is_empty());
        RangeSet::merge(ranges.map(|range| Interval::new(&range)).collect())
    }
}

impl RangeSet {
    /// All keys that are in one of the sets.
    pub fn union<'a>(sets: impl IntoIterator<Item = &'a RangeSet>) -> RangeSet {
        RangeSet::merge(sets.into_iter().flat_map(|set| &set.intervals).cloned().collect())
    }

    fn merge(mut intervals: Vec<Interval>) -> RangeSet {
        intervals.sort_by(|a, b| a.start.cmp(&b.start));
        let mut merged: Vec<Interval> = Vec::with_capacity(intervals.len());
        for interval in intervals {
            match merged.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| *end >= interval.start) => {
                    last.end = match (last.end.take(), interval.end) {
                        (Some(one), Some(other)) => Some(one.max(other)),
                        _ => None,
                    };
                }
                _ => merged.push(interval),
            }
        }
        let heads = merged.iter().map(|interval| head(&interval.start)).collect();
        RangeSet { intervals: merged, heads }
    }

    /// Whether the set has every key of `range`. A range that ends before it begins has no keys; as in etcd, the set must have the
    /// key at which it begins.
    pub fn covers(&self, range: &KeyRange) -> bool {
        let Some(interval) = self.interval_at(&range.start) else { return false };
        // Ranges that touch are one interval: no other one could continue it.
        match (&range.end, &interval.end) {
            (RangeEnd::Single, _) | (_, None) => true,
            (RangeEnd::Before(end), Some(covered)) => range.is_empty() || end <= covered,
            (RangeEnd::Unbounded, Some(_)) => false,
        }
    }

    /// The interval that has `key`.
    fn interval_at(&self, key: &[u8]) -> Option<&Interval> {
        let sought = head(key);
        let mut after = self.heads.partition_point(|head| *head <= sought);
        if self.heads[..after].last() == Some(&sought) {
            // Among equal heads, the whole keys decide.
            let first = self.heads[..after].partition_point(|head| *head < sought);
            let same_head = &self.intervals[first..after];
            after = first + same_head.partition_point(|interval| &interval.start[..] <= key);
        }
        self.intervals[..after].last().filter(|interval| interval.ends_after(key))
    }
}

/// The first bytes of a key, padded with zeros. Of two keys, the one with the smaller head is the smaller one.
fn head(key: &[u8]) -> u128 {
    let padded = || std::array::from_fn(|at| key.get(at).copied().unwrap_or(0));
    u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(padded))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Ranges over few short keys, so that they touch and overlap.
    fn range() -> impl Strategy<Value = KeyRange> {
        ("[ab]{1,2}", prop_oneof![Just(String::new()), Just("\0".to_owned()), "[ab]{1,3}"])
            .prop_map(|(key, end)| KeyRange::from_request(key, end))
    }

    proptest! {
        #[test]
        fn sets_cover_a_range_if_they_have_all_its_keys(
            sets in prop::collection::vec(prop::collection::vec(range(), 0..5), 0..3),
            asked in range(),
        ) {
            // Between two of these keys lies no bound of a range.
            let letters = ["", "\0", "a", "b"];
            let mut keys = vec![String::new()];
            for _ in 0..4 {
                let longer = |key: &String| letters.map(|letter| format!("{key}{letter}"));
                keys = keys.iter().flat_map(longer).collect();
            }
            let has = |key: &str| sets.iter().flatten().any(|range| range.contains(key.as_bytes()));
            let all = keys.iter().filter(|key| asked.contains(key.as_bytes())).all(|key| has(key));
            let merged: Vec<RangeSet> = sets.iter().map(|set| set.iter().cloned().collect()).collect();
            if !asked.is_empty() {
                prop_assert_eq!(RangeSet::union(&merged).covers(&asked), all);
            }
        }
    }

    #[test]
    fn keys_that_differ_only_after_their_heads_are_told_apart() {
        let key = |name: &str| format!("/registry/secrets/{name}");
        let set: RangeSet = [("b", "d"), ("f", "h")]
            .into_iter()
            .map(|(start, end)| KeyRange::from_request(key(start), key(end)))
            .chain([KeyRange::from_request("/", key("a"))])
            .collect();
        let covered = ["", "a", "b", "c", "d", "e", "f", "g", "h"]
            .into_iter()
            .filter(|name| set.covers(&KeyRange::from_request(key(name), "")));
        assert_eq!(covered.collect::<Vec<_>>(), ["", "b", "c", "f", "g"]);
    }

    #[test]
    fn an_open_range_needs_an_open_permission() {
        let set = |end: &'static str| RangeSet::from_iter([KeyRange::from_request("a", end)]);
        let from_a = KeyRange::from_request("a", "\0");
        assert!(set("\0").covers(&from_a));
        assert!(!set("").covers(&from_a), "one key is not all keys");
        assert!(!set("\u{ff}\u{ff}").covers(&from_a));
    }
}
