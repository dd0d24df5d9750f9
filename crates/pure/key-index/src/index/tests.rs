//! Compares a packed index with a plain one, at sizes that the naive model in the tests of `state` is too slow for.

use fastrand::Rng;

use super::*;
use crate::record::{PutFields, Summary};

const KEYS: usize = 4000;

/// Keys with common prefixes and suffixes, prefixes of each other, the highest bytes, and some longer than a block.
fn key(i: usize) -> Vec<u8> {
    match i * 5 / KEYS {
        _ if i.is_multiple_of(499) => format!("/pods/{i}{}", "x".repeat(i * 20)).into_bytes(),
        0 => format!("/nodes/{i:057}").into_bytes(),
        1 => format!("/pods/{}/status", i * i % 9973).into_bytes(),
        2 => format!("{:b}", i - 1600).bytes().map(|digit| digit - b'0').collect(),
        3 => (i as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes().repeat(30),
        _ => [&[0xff; 9][..], &i.to_be_bytes()].concat(),
    }
}

/// A plain and a packed index with the same changes.
struct Pair {
    indexes: [KeyIndex; 2],
    /// What an engine would have, each with the put that it has superseded.
    history: std::collections::BTreeMap<Version, (Record, Option<Version>)>,
    revision: Revision,
}

impl Pair {
    fn new() -> Pair {
        let indexes = [(); 2].map(|()| KeyIndex::small(Revision::FIRST, None));
        let mut pair = Pair { indexes, history: Default::default(), revision: Revision::FIRST };
        pair.reload(1);
        pair
    }

    fn write(&mut self, rng: &mut Rng, key: &[u8], deletes: bool) {
        self.revision = self.revision.next();
        let version = Version { main: self.revision, sub: rng.u32(0..2) };
        let before = self.indexes[0].newest(key).map(|record| record.fields());
        let fields = PutFields {
            create_revision: before.map_or(version.main, |it| it.create_revision),
            mod_revision: version.main,
            version: before.map_or(1, |it| it.version + 1),
            lease: LeaseId(rng.i64(-1..2)),
        };
        let record = match deletes {
            true => Record::tombstone(version, key),
            false => Record::stored(version.sub, &[key], fields, rng.u64(0..300)),
        };
        let add = if deletes { KeyIndex::delete } else { KeyIndex::put };
        let [plain, packed] = self.indexes.each_mut().map(|it| add(it, record.without_value()));
        assert_eq!(plain, packed);
        self.history.insert(version, (record, plain));
    }

    fn views(&mut self, revision: Revision) -> [IndexView; 2] {
        self.indexes.each_mut().map(|index| {
            index.publish(self.revision);
            index.reader().at(revision).expect("it is not compacted")
        })
    }

    /// Returns what each index has dropped.
    fn compact(&mut self, revision: Revision) -> [Vec<Forgotten>; 2] {
        self.indexes.each_mut().map(|index| {
            index.publish(self.revision);
            index.compact(revision);
            let mut dropped = Vec::new();
            loop {
                let sweep = index.sweep(50);
                index.publish(self.revision);
                dropped.extend(sweep.dropped);
                if sweep.done || sweep.blocked {
                    return dropped;
                }
            }
        })
    }

    fn reload(&mut self, run_bytes: usize) {
        let (mut loader, mut expected) = (IndexLoader::with_run_bytes(run_bytes), Vec::new());
        for (version, (record, superseded)) in &self.history {
            loader.add(&Summary::of(record));
            let superseded = superseded.filter(|it| self.history.contains_key(it));
            expected.extend(
                (superseded.is_some() || !record.is_put()).then_some((*version, superseded)),
            );
        }
        self.indexes[1] = KeyIndex::small(Revision::FIRST, self.indexes[0].reader().compacted());
        let mut shown = Vec::new();
        self.indexes[1].load_packed(loader, &mut |change, superseded| {
            shown.push((change.version, superseded.map(|it| it.version)));
        });
        assert_eq!(shown, expected);
    }

    /// Both indexes have all changes of the history from `first` on.
    fn check_changes(&mut self, rng: &mut Rng, first: Revision) {
        let range = KeyRange::from_request(key(rng.usize(..KEYS)), vec![0]);
        let revisions = first..=Revision(self.revision.0 - rng.i64(0..100));
        let mut expected: Vec<Record> = self.history.values().map(|it| it.0.clone()).collect();
        expected.retain(|it| range.contains(it.key()) && revisions.contains(&it.revision()));
        for view in self.views(self.revision) {
            let mut found = Vec::new();
            view.scan_changes(&range, revisions.clone(), &mut { usize::MAX }, &mut |record| {
                found.push(record.version());
                ControlFlow::Continue(())
            });
            found.sort_unstable();
            assert!(found.into_iter().eq(expected.iter().map(Record::version)), "{revisions:?}");
        }
    }

    /// Both indexes know the same leases.
    fn check_leases(&self) {
        let [plain, packed] = self.indexes.each_ref().map(|index| {
            let mut leased = Vec::new();
            index.scan_leased(&mut |lease, key| leased.push((lease, key.to_vec())));
            leased
        });
        assert!(plain == packed);
    }
}

fn compare(rng: &mut Rng, views: &[IndexView; 2]) {
    let some = KeyRange::from_request(key(rng.usize(..KEYS)), key(rng.usize(..KEYS)));
    for range in [KeyRange::all(), some] {
        let [plain, packed] = views.each_ref().map(|view| {
            let mut seen = Vec::new();
            view.scan(&range, &mut { usize::MAX }, &mut |record| {
                assert_eq!(view.get(record.key()).map(|it| it.version()), Some(record.version()));
                seen.push((record.version(), record.into_bytes()));
                ControlFlow::Continue(())
            });
            assert_eq!(view.count(&range), seen.len() as u64);
            seen
        });
        assert!(plain == packed, "at {}", views[0].revision());
    }
}

#[test]
fn a_packed_index_and_its_old_views_read_like_a_plain_one() {
    for seed in 0..2 {
        let (rng, mut pair) = (&mut Rng::with_seed(seed), Pair::new());
        let mut compacted = Revision::FIRST;
        for round in 0..12 {
            let mut held = vec![pair.views(pair.revision)];
            let (deletions_percent, is_random) = ([0, 0, 30, 95][round % 4], rng.bool());
            for i in rng.usize(..KEYS / 2)..KEYS {
                let key = key(if is_random { rng.usize(..KEYS) } else { i });
                let deletes = rng.u8(..100) < deletions_percent;
                pair.write(rng, &key, deletes);
                if rng.u16(..2000) == 0 {
                    held.push(pair.views(Revision(rng.i64(compacted.0..=pair.revision.0))));
                }
            }
            compacted = Revision(rng.i64(compacted.0..=pair.revision.0));
            let mut dropped = pair.compact(compacted);
            held.drain(..).for_each(|views| compare(rng, &views));
            for (dropped, rest) in dropped.iter_mut().zip(pair.compact(compacted)) {
                dropped.extend(rest);
                dropped.sort_by_key(|it| it.version);
            }
            assert_eq!(dropped[0], dropped[1]);
            for forgotten in &dropped[0] {
                pair.history.remove(&forgotten.version);
            }
            pair.check_leases();
            if round == 0 || rng.bool() {
                pair.reload(1 << rng.u8(10..22));
                pair.check_leases();
            }
            compare(rng, &pair.views(compacted));
            pair.check_changes(rng, compacted.next());
        }
    }
}

/// A block of a run becomes a leaf only if none of its keys has another version, in this run or in another.
#[test]
fn ascending_keys_load_with_a_second_version_at_any_place() {
    let rng = &mut Rng::with_seed(1);
    for (twice, later) in (1..200).flat_map(|twice| [(twice, twice), (twice, 199)]) {
        let mut pair = Pair::new();
        for i in 1..200 {
            pair.write(rng, &key(i), false);
            if i == later {
                pair.write(rng, &key(twice), false);
            }
        }
        pair.reload(9000);
        compare(rng, &pair.views(pair.revision));
    }
}

#[test]
fn trees_from_before_many_new_keys_are_freed_and_their_revisions_stay_readable() {
    let (rng, mut pair) = (&mut Rng::with_seed(1), Pair::new());
    pair.write(rng, b"first", false);
    let mut fields = pair.indexes[0].newest(b"first").expect("it was put").fields();
    let [_, mut index] = pair.indexes;
    for main in 3..=22 {
        fields.mod_revision = Revision(main);
        for sub in 0..1000 {
            index.put(Record::stored(
                sub,
                &[format!("{sub}/{main}/").repeat(40).as_bytes()],
                fields,
                1,
            ));
        }
        index.publish(Revision(main));
    }
    let seen = [3, 21].map(|revision| {
        let view = index.reader().at(Revision(revision)).expect("it is not compacted");
        (view.counts_at_once(), view.count(&KeyRange::all()))
    });
    assert_eq!(seen, [(false, 1001), (true, 19_001)]);
}

#[test]
fn few_keys_with_many_versions_read_and_lose_them_like_plain_ones() {
    let rng = &mut Rng::with_seed(1);
    let mut pair = Pair::new();
    let mut compacted = Revision::FIRST;
    for round in 0..40 {
        let mut held = Vec::new();
        for _ in 0..rng.usize(..1500) {
            let key = key(1 + rng.usize(..3) * rng.usize(..3));
            let deletes = rng.u8(..100) < [0, 5, 60][round % 3];
            pair.write(rng, &key, deletes);
            if rng.u8(..200) == 0 {
                held.push(pair.views(pair.revision));
            }
        }

        compacted = Revision(rng.i64(compacted.0..=pair.revision.0));
        held.retain(|views| views[0].held_revision() >= compacted);
        let [mut plain, packed] = pair.compact(compacted);
        let mut oldest_first = std::collections::BTreeMap::new();
        for forgotten in &packed {
            let (record, _) = pair.history.remove(&forgotten.version).expect("it is dropped once");
            let before = oldest_first.insert(record.key().to_vec(), forgotten.version);
            assert!(before < Some(forgotten.version));
            plain.retain(|it| it != forgotten);
        }
        assert_eq!(plain, []);

        held.iter().for_each(|views| compare(rng, views));
        drop(held);
        if round % 7 == 6 {
            pair.reload(1 << 12);
        }
        for revision in (compacted.0..=pair.revision.0).step_by(7) {
            compare(rng, &pair.views(Revision(revision)));
        }
        pair.check_changes(rng, compacted.next());
    }
}

#[test]
fn a_compaction_at_a_deletion_frees_its_packed_keys_and_keeps_its_changes() {
    let rng = &mut Rng::with_seed(1);
    let mut pair = Pair::new();
    let empty_bytes = pair.indexes[1].packed_bytes();
    for i in 0..10 * KEYS {
        pair.write(rng, &key(i % 500), false);
    }

    let main = pair.revision.next();
    for (sub, i) in (0..).zip(0..500) {
        pair.indexes[1].delete(Record::tombstone(Version { main, sub }, &key(i)));
    }
    pair.revision = main;
    let [_, dropped] = pair.compact(main);
    assert!(dropped.iter().all(|it| it.is_put));
    assert_eq!(pair.indexes[1].packed_bytes(), empty_bytes);

    pair.revision = main.next();
    assert_eq!(pair.compact(main.next())[1].len(), 500);
}

#[test]
fn a_sweep_copies_no_leaf_that_was_filled_behind_the_garbage() {
    let rng = &mut Rng::with_seed(1);
    let mut pair = Pair::new();
    for i in [0].into_iter().chain(0..10_000) {
        pair.write(rng, format!("{i:05}").as_bytes(), false);
    }

    let [_, mut index] = pair.indexes;
    index.publish(pair.revision);
    index.compact(pair.revision);
    assert_eq!(index.sweep(usize::MAX).dropped.len(), 1);
    assert_eq!(index.edits, 1);
}

#[test]
fn only_a_large_index_keeps_swept_versions_to_sort_them() {
    let sweep = |mut index: KeyIndex| {
        index.load_packed(IndexLoader::default(), &mut |_, _| {});
        for i in 0..4000 {
            let main = Revision(2 + i);
            let fields = PutFields {
                create_revision: main,
                mod_revision: main,
                version: 1,
                lease: LeaseId::NONE,
            };
            index.put(Record::stored(0, &[format!("{}", i * 7919 % 2000).as_bytes()], fields, 1));
        }
        index.publish(Revision(4001));
        index.compact(Revision(4001));

        let slices: Vec<_> = (0..200).map(|_| index.sweep(50).dropped).collect();
        assert_eq!(slices.concat().len(), 2000);
        (slices[0].is_empty(), slices.concat().is_sorted())
    };

    assert_eq!(sweep(KeyIndex::new(Revision::FIRST, None)), (true, true));
    assert_eq!(sweep(KeyIndex::small(Revision::FIRST, None)), (false, false));
}

#[test]
fn a_limited_ring_keeps_fewer_trees() {
    let counts_at_once = |ring_bytes| {
        let rng = &mut Rng::with_seed(1);
        let mut pair = Pair::new();
        pair.indexes[1].limit_ring(ring_bytes);

        for i in 0..20 {
            pair.write(rng, &key(i + 1), false);
            pair.views(pair.revision);
        }
        pair.views(Revision(5))[1].counts_at_once()
    };

    assert_eq!([u64::MAX, 1 << 10].map(counts_at_once), [true, false]);
}

#[test]
fn a_loader_is_full_only_if_many_changes_are_superseded() {
    const CHANGES: usize = 200_000;
    let fields = Record::tombstone(Version::default(), b"key").fields();
    for (keys, is_full) in [(1, true), (251, true), (20_000, true), (CHANGES, false)] {
        let mut loader = IndexLoader::new(CHANGES as u64);
        for (i, main) in (0..CHANGES).zip(2..) {
            let fields = PutFields { mod_revision: Revision(main), ..fields };
            let record = Record::stored(0, &[&(i % keys).to_be_bytes()], fields, 1);
            loader.add(&Summary::of(&record));
        }
        assert_eq!(loader.is_full(), is_full, "{keys} keys");
    }
}

/// A pair whose plain index has been swept without a write meanwhile. Returns the records whose
/// slots only older trees have, and a view of such a tree.
fn swept_while_idle(rng: &mut Rng) -> (Pair, Vec<Record>, [IndexView; 2]) {
    let mut pair = Pair::new();
    for i in 0..2 * KEYS {
        pair.write(rng, &(i % KEYS).to_be_bytes(), i >= KEYS);
    }
    let newest = |i: usize| pair.indexes[0].tree.find(&i.to_be_bytes()).map(Entry::newest);
    let records: Vec<Record> = (0..KEYS).filter_map(newest).collect();
    pair.views(pair.revision);
    pair.write(rng, b"other", false);
    let views = pair.views(pair.revision);
    pair.write(rng, b"other", false);
    pair.compact(views[0].revision());
    assert_eq!(kept(&records), KEYS);
    (pair, records, views)
}

fn kept(records: &[Record]) -> usize {
    records.iter().filter(|record| record.reference_count() > 1).count()
}

#[test]
fn no_write_and_no_reader_frees_the_slots_of_a_whole_sweep() {
    let rng = &mut Rng::with_seed(1);
    // The reader leaves before its tree leaves the ring, or after it.
    for read_until in [0, 50] {
        let (mut pair, records, views) = swept_while_idle(rng);
        let mut views = Some(views);
        for write in 0..200 {
            let before = kept(&records);
            views.take_if(|_| write == read_until);
            pair.write(rng, b"other", false);
            pair.views(pair.revision);
            let freed = before - kept(&records);
            assert!(freed < 100, "write {write} has freed {freed} slots");
        }
        assert_eq!(kept(&records), 0);
    }
}
