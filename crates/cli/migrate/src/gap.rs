//! Substitutes for changes that the source has compacted before they were copied.
//!
//! A compaction keeps the last put of each key. Any history that ends with the same puts, at the same revisions and positions and with
//! the same versions, has the same hash after the same compaction:
//!
//! ```text
//! the copy at 4     a: created 2, version 1      b
//! the source at 8   a: changed 7, version 3      c: created 6, changed 8, version 2
//! substitutes       5: put a, delete b    6: put c    7: put a    8: put c
//! ```
//!
//! The substitutes are ordinary transactions, so etcd can be the target too. Until the last one, the copy has states that the source
//! never had. An interrupted run can be continued from each of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use bytes::Bytes;
use ctl_core::failure::Failure;
use metastore_client::KeyValue;
use metastore_proto::mvccpb;

use super::change::{Change, Write};
use super::not_a_copy;
use super::snapshot::{Survivor, put_of};

/// The writes of one revision that could also wait for a later one. Early writes keep the later transactions small.
const EARLY_WRITES_MAX: usize = 32;

/// Keys with this prefix fill revisions and positions for which there is no other write. Each is deleted in the revision of its put.
const FILLER_PREFIX: &str = "\0migrate/";

/// The substitutes, one for each revision.
#[derive(Default)]
pub(super) struct Gap {
    /// Of the last substitute that was returned.
    revision: i64,
    last: i64,
    /// Deletions at the beginning of the first substitute; see [`Gap::new`].
    cleared: Vec<Write>,
    /// By revision and position.
    survivors: BTreeMap<i64, BTreeMap<u64, Write>>,
    /// The keys that a revision creates and a later one replaces, each with the puts between the two.
    creations: BTreeMap<i64, Vec<Job>>,
    /// The most urgent one first.
    jobs: BinaryHeap<Reverse<Job>>,
}

/// A write that is needed `count` times, at most once in a revision.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Job {
    /// The last revision at which it can begin.
    latest: i64,
    key: Bytes,
    count: i64,
    is_deletion: bool,
}

impl Gap {
    /// From the keys `present` at the revision `copied` to the `survivors` at `compacted`.
    pub(super) fn new(
        copied: i64,
        mut present: BTreeMap<Bytes, KeyValue>,
        compacted: i64,
        survivors: BTreeMap<Bytes, Survivor>,
    ) -> Result<Gap, Failure> {
        let mut gap = Gap { revision: copied, last: compacted, ..Gap::default() };
        // Only a deletion of all keys from some key on lets one revision delete and create a key. Later ones need none: the
        // revision before them can delete the key.
        let is_replaced_at_once = |kv: &&mvccpb::KeyValue| {
            kv.create_revision == copied + 1 && present.contains_key(&kv.key)
        };
        if let Some(kv) = survivors.values().map(|survivor| &survivor.kv).find(is_replaced_at_once)
        {
            gap.cleared = present.split_off(&kv.key).into_keys().map(Write::Delete).collect();
        }
        for (key, survivor) in survivors {
            let before = present.remove(&key);
            gap.add(survivor, before).ok_or_else(|| {
                not_a_copy(format!("the clusters have different data at revision {copied}"))
            })?;
        }
        for key in present.into_keys() {
            // Watches may begin at the compacted revision, and should not find the deletions of earlier ones there.
            gap.delete_before(compacted, key);
        }
        Ok(gap)
    }

    /// `None` if no history leads from `before` to the survivor.
    fn add(&mut self, survivor: Survivor, before: Option<KeyValue>) -> Option<()> {
        let (copied, Survivor { position, kv }) = (self.revision, survivor);
        let puts_after = |revision: i64, version: i64| {
            let count = kv.version - version - 1;
            let job = Job {
                latest: kv.mod_revision - count,
                key: kv.key.clone(),
                count,
                is_deletion: false,
            };
            (count >= 0 && job.latest > revision).then_some(job)
        };
        if kv.create_revision <= copied {
            let before = before.filter(|before| before.create_revision == kv.create_revision)?;
            if kv.mod_revision <= copied {
                return (before.mod_revision == kv.mod_revision).then_some(());
            }
            self.schedule(puts_after(copied, before.version)?);
        } else {
            if before.is_some() {
                self.delete_before(kv.create_revision, kv.key.clone());
            }
            if kv.version > 1 {
                let job = puts_after(kv.create_revision, 1)?;
                self.creations.entry(kv.create_revision).or_default().push(job);
            }
        }
        self.survivors.entry(kv.mod_revision).or_default().insert(position, put_of(kv));
        Some(())
    }

    /// The first substitute deletes the key if there is no earlier one.
    fn delete_before(&mut self, revision: i64, key: Bytes) {
        self.schedule(Job { latest: revision - 1, key, count: 1, is_deletion: true });
    }

    fn schedule(&mut self, job: Job) {
        if job.count > 0 {
            self.jobs.push(Reverse(job));
        }
    }

    /// The writes of this revision that need no certain position.
    fn free_writes(&mut self) -> Vec<Write> {
        let mut writes = std::mem::take(&mut self.cleared);
        let mut continued = self.creations.remove(&self.revision).unwrap_or_default();
        writes.extend(continued.iter().map(|job| empty_put(job.key.clone())));
        while let Some(Reverse(next)) = self.jobs.peek()
            && (next.latest <= self.revision || writes.len() < EARLY_WRITES_MAX)
            && let Some(Reverse(job)) = self.jobs.pop()
        {
            let key = job.key.clone();
            writes.push(if job.is_deletion { Write::Delete(key) } else { Write::Touch(key) });
            continued.push(Job { latest: job.latest + 1, count: job.count - 1, ..job });
        }
        continued.into_iter().for_each(|job| self.schedule(job));
        writes
    }
}

impl Iterator for Gap {
    type Item = Change;

    fn next(&mut self) -> Option<Change> {
        if self.revision >= self.last {
            return None;
        }
        self.revision += 1;
        let (mut free, mut fillers) = (self.free_writes().into_iter(), Vec::new());
        let mut next_free = || {
            free.next().unwrap_or_else(|| {
                let key = Bytes::from(format!("{FILLER_PREFIX}{:08}", fillers.len()));
                fillers.push(Write::Delete(key.clone()));
                empty_put(key)
            })
        };
        let mut writes = Vec::new();
        for (position, put) in self.survivors.remove(&self.revision).unwrap_or_default() {
            while (writes.len() as u64) < position {
                writes.push(next_free());
            }
            writes.push(put);
        }
        if writes.is_empty() {
            writes.push(next_free());
        }
        writes.extend(free.chain(fillers));
        Some(Change { revision: self.revision, writes })
    }
}

fn empty_put(key: Bytes) -> Write {
    Write::Put { key, value: Bytes::new(), lease: None }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The last put of each key.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Store {
        revision: i64,
        keys: BTreeMap<Bytes, Survivor>,
    }

    impl Store {
        fn apply(&mut self, change: &Change) {
            self.revision += 1;
            assert!(change.revision == self.revision && !change.writes.is_empty(), "{change:?}");
            let mut put_keys = BTreeSet::new();
            for (position, write) in (0..).zip(&change.writes) {
                let (key, value) = match write.clone() {
                    Write::Put { key, value, .. } => (key, value),
                    Write::Touch(key) => (key.clone(), self.keys[&key].kv.value.clone()),
                    Write::Delete(key) => {
                        self.keys.remove(&key).expect("only keys that exist have an event");
                        continue;
                    }
                    Write::DeleteRange { .. } => panic!("only the target merges deletions"),
                };
                assert!(put_keys.insert(key.clone()), "a key is put twice: {change:?}");
                let before = self.keys.get(&key).map(|before| &before.kv);
                let kv = mvccpb::KeyValue {
                    key: key.clone(),
                    create_revision: before.map_or(self.revision, |kv| kv.create_revision),
                    mod_revision: self.revision,
                    version: before.map_or(1, |kv| kv.version + 1),
                    value,
                    lease: 0,
                };
                self.keys.insert(key, Survivor { position, kv });
            }
        }

        fn write_randomly(&mut self, random: &mut fastrand::Rng) {
            for _ in 0..random.usize(1..30) {
                let keys = (0..=random.usize(..60)).map(|_| Bytes::from(vec![random.u8(1..80)]));
                let keys: BTreeSet<Bytes> = keys.collect();
                let cleared_from = Bytes::from(vec![random.u8(1..=255)]);
                let cleared = self.keys.range(cleared_from.clone()..);
                let mut writes: Vec<_> =
                    cleared.map(|(key, _)| Write::Delete(key.clone())).collect();
                for key in keys {
                    let exists = key < cleared_from && self.keys.contains_key(&key);
                    let value = Bytes::from(self.revision.to_string());
                    writes.push(match exists && random.u8(..4) == 0 {
                        true => Write::Delete(key),
                        false => Write::Put { key, value, lease: None },
                    });
                }
                self.apply(&Change { revision: self.revision + 1, writes });
            }
        }

        fn gap_to(&self, source: &Store) -> Result<Gap, Failure> {
            let present = self.keys.iter().map(|(key, Survivor { kv, .. })| {
                let mut present = KeyValue::default();
                (present.create_revision, present.mod_revision) =
                    (kv.create_revision, kv.mod_revision);
                present.version = kv.version;
                (key.clone(), present)
            });
            Gap::new(self.revision, present.collect(), source.revision, source.keys.clone())
        }
    }

    #[test]
    fn the_substitutes_end_with_the_same_puts_even_if_they_are_interrupted() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut source = Store::default();
            source.write_randomly(&mut random);
            let mut copy = source.clone();
            for count in [random.usize(..20), usize::MAX] {
                source.write_randomly(&mut random);
                let gap = copy.gap_to(&source).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
                gap.take(count).for_each(|change| copy.apply(&change));
            }
            assert_eq!(copy, source, "seed {seed}");
        }
    }

    #[test]
    fn the_copy_of_another_cluster_is_not_changed() {
        let store = |keys: &[&'static str]| {
            let mut store = Store::default();
            for (revision, key) in (1..).zip(keys) {
                store.apply(&Change { revision, writes: vec![empty_put(Bytes::from(*key))] });
            }
            store
        };
        let source = store(&["a", "b", "b"]);
        assert!(store(&["a"]).gap_to(&source).is_ok());
        assert!(store(&["b"]).gap_to(&source).is_err());
    }
}
