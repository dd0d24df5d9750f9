//! The key prefixes with the most requests, so that an operator finds out who causes the load.
//!
//! | key | prefix |
//! |---|---|
//! | `/registry/pods/default/web` | `/registry/pods/` |
//! | `config/colour` | `config/` |
//! | `greeting` | none |
//!
//! One request in `PREFIX_SAMPLING` is looked at, and counts for as many. The table has [`PREFIXES_MAX`] rows: a new prefix
//! takes the row with the lowest number, and continues from that. So a number never decreases, and a prefix with many requests
//! keeps its row.

use config::PREFIXES_MAX;
use parking_lot::Mutex;

use crate::per_thread::PerThread;

/// One request in so many is looked at for the prefixes with the most requests: looking at each would cost a search.
const PREFIX_SAMPLING: u64 = 64;

/// Bytes of a prefix. Longer ones are not counted.
const PREFIX_BYTES_MAX: usize = 100;

/// Parts of a path that a prefix has.
const PARTS: usize = 2;

#[derive(Debug, Default)]
pub struct Prefixes {
    /// It is locked before the tables of the threads.
    total: Mutex<Vec<PrefixCount>>,
    /// What was counted since the total was last read.
    recent: PerThread<Vec<PrefixCount>>,
}

/// How many requests had a key with this prefix, about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixCount {
    pub prefix: Vec<u8>,
    pub requests: u64,
}

impl Prefixes {
    /// Counts a request with this key, if it is one of those that are looked at.
    pub fn count<'a>(&self, key: impl FnOnce() -> Option<&'a [u8]>) {
        if fastrand::u64(..PREFIX_SAMPLING) == 0
            && let Some(key) = key()
        {
            self.add(key, PREFIX_SAMPLING);
        }
    }

    fn add(&self, key: &[u8], requests: u64) {
        let Some(prefix) = prefix(key) else { return };
        add_to(&mut self.recent.own(), prefix, requests);
    }

    /// The `count` prefixes with the most requests, highest first.
    pub fn highest(&self, count: usize) -> Vec<PrefixCount> {
        let mut total = self.total.lock();
        for count in self.recent.all().flat_map(|mut recent| std::mem::take(&mut *recent)) {
            add_to(&mut total, &count.prefix, count.requests);
        }

        let mut counts = total.clone();
        counts.sort_by(|a, b| b.requests.cmp(&a.requests).then_with(|| a.prefix.cmp(&b.prefix)));
        counts.truncate(count);
        counts
    }
}

fn add_to(counts: &mut Vec<PrefixCount>, prefix: &[u8], requests: u64) {
    if let Some(count) = counts.iter_mut().find(|count| count.prefix == prefix) {
        count.requests += requests;
    } else if counts.len() < PREFIXES_MAX {
        counts.push(PrefixCount { prefix: prefix.to_vec(), requests });
    } else if let Some(lowest) = counts.iter_mut().min_by_key(|count| count.requests) {
        *lowest = PrefixCount { prefix: prefix.to_vec(), requests: lowest.requests + requests };
    }
}

/// The first parts of a key that is a path; `None` if it is none, or if they are too long.
fn prefix(key: &[u8]) -> Option<&[u8]> {
    let begin = key.iter().take(PREFIX_BYTES_MAX);
    let ends = begin.enumerate().filter(|(at, byte)| **byte == b'/' && *at > 0);
    let (last, _) = ends.take(PARTS).last()?;
    Some(&key[..=last])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_prefix_is_the_beginning_of_a_path() {
        let text = |key: &'static str| prefix(key.as_bytes()).map(<[u8]>::escape_ascii);
        let text = |key| text(key).map(|prefix| prefix.to_string());
        for (key, expected) in [
            ("/registry/pods/default/web", Some("/registry/pods/")),
            ("/registry/pods", Some("/registry/")),
            ("config/colour", Some("config/")),
            ("a/b/c/d", Some("a/b/")),
            ("greeting", None),
            ("/greeting", None),
            ("", None),
        ] {
            assert_eq!(text(key).as_deref(), expected, "{key}");
        }
        assert_eq!(prefix(&[&[b'a'; PREFIX_BYTES_MAX][..], b"/b"].concat()), None);
    }

    #[test]
    fn frequent_prefixes_stay_and_numbers_never_decrease() {
        let (prefixes, mut seen) = (Prefixes::default(), BTreeMap::new());
        for number in 0..10 * PREFIXES_MAX {
            prefixes.add(b"often/a", 2);
            prefixes.add(format!("seldom{}/a", number % (2 * PREFIXES_MAX)).as_bytes(), 1);
            for PrefixCount { prefix, requests } in &prefixes.highest(usize::MAX) {
                let before = seen.insert(prefix.clone(), *requests);
                assert!(before.is_none_or(|before| before <= *requests), "{before:?} {requests}");
            }
        }
        let highest = prefixes.highest(7);
        let often = PrefixCount { prefix: b"often/".to_vec(), requests: 20 * PREFIXES_MAX as u64 };
        assert_eq!((highest.len(), &highest[0]), (7, &often));
        assert_eq!(prefixes.highest(usize::MAX).len(), PREFIXES_MAX);
    }
}
