//! What was written is read again, and no damage makes the reader panic or go on for ever.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use etcd_files::bbolt::{Damage, Database, ImageWriter, Live, ReadAt, ReadError, Value};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

type Buckets = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

fn write(buckets: &Buckets) -> Vec<u8> {
    let mut measured = ImageWriter::measuring();
    for (name, entries) in buckets {
        measured.begin_bucket(name);
        entries.iter().for_each(|(key, value)| measured.add(key, Value::Length(value.len())));
    }
    let layout = measured.finish();
    let (mut writer, mut file) = (ImageWriter::new(layout), Vec::new());
    for (name, entries) in buckets {
        writer.begin_bucket(name);
        for (key, value) in entries {
            writer.add(key, Value::Bytes(value));
            file.extend(writer.take_output());
        }
    }
    writer.finish();
    file.extend(writer.take_output());
    assert_eq!(file.len() as u64, layout.total_bytes());
    file
}

fn read(file: impl ReadAt + 'static) -> Result<Buckets, ReadError> {
    let database = Database::open(file)?;
    let mut buckets = Buckets::new();
    for name in database.bucket_names()? {
        let mut entries = BTreeMap::new();
        let mut cursor = database.bucket(&name)?.expect("it was listed").first()?;
        while let Some(entry) = cursor.next()? {
            entries.insert(entry.key.to_vec(), entry.value.to_vec());
        }
        buckets.insert(name.to_vec(), entries);
    }
    Ok(buckets)
}

fn numbered(count: u32, value_bytes: usize) -> Buckets {
    let entry = |number: u32| (number.to_be_bytes().to_vec(), vec![7; value_bytes]);
    Buckets::from([(b"numbers".to_vec(), (1..=count).map(entry).collect())])
}

fn some_buckets() -> impl Strategy<Value = Buckets> {
    let value = (any::<u8>(), 0..9000_usize).prop_map(|(byte, length)| vec![byte; length]);
    let entries = btree_map(vec(any::<u8>(), 1..20), value, 0..30);
    btree_map(vec(any::<u8>(), 1..200), entries, 0..8)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn what_was_written_is_read(buckets in some_buckets()) {
        prop_assert_eq!(read(write(&buckets)).expect("sound"), buckets);
    }

    #[test]
    fn damage_leads_to_an_error_or_to_other_data(
        buckets in some_buckets(),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..20),
        is_cut: bool,
    ) {
        let mut file = write(&buckets);
        for (place, byte) in damage {
            let at = place.index(file.len());
            // Most pages have their numbers at the front.
            file[at & !0xff | at & 0x3f] = byte;
            if is_cut {
                file.truncate(at + 1);
            }
        }
        let _ = read(file);
    }

    #[test]
    fn bytes_of_any_kind_are_refused(file in vec(any::<u8>(), 0..20_000)) {
        prop_assert!(matches!(read(file), Err(ReadError::NoMeta)));
    }
}

#[test]
fn large_trees_have_branches_above_branches() {
    let buckets = numbered(300_000, 20);
    assert_eq!(read(write(&buckets)).expect("sound"), buckets);
}

#[test]
fn values_of_any_size_leave_little_of_a_file_empty() {
    for value_bytes in [700, 1100, 1400, 2100, 4200, 6000, 70_000] {
        let buckets = numbered(500, value_bytes);
        let file = write(&buckets);
        assert!(file.len() < 560 * value_bytes + 5 * 4096, "{} for {value_bytes}", file.len());
        assert_eq!(read(file).expect("sound"), buckets);
    }
}

#[test]
fn a_cursor_begins_at_any_key() {
    let database = Database::open(write(&numbered(50_000, 9))).expect("sound");
    let numbers = database.bucket(b"numbers").expect("sound").expect("it exists");
    assert!(database.bucket(b"number").expect("sound").is_none());
    for number in [0_u32, 1, 2, 777, 49_999, 50_000] {
        let mut cursor = numbers.seek(&number.to_be_bytes()).expect("sound");
        let found = cursor.next().expect("sound").expect("it exists").key.to_vec();
        assert_eq!(found, number.max(1).to_be_bytes());
    }
    assert!(numbers.seek(&[1]).expect("sound").next().expect("sound").is_none());
}

#[test]
fn the_second_meta_page_is_enough() {
    let buckets = numbered(3, 3);
    let mut file = write(&buckets);
    file[20] ^= 1;
    assert_eq!(read(file.clone()).expect("one is sound"), buckets);
    file[4096 + 20] ^= 1;
    assert!(matches!(read(file), Err(ReadError::NoMeta)));
}

#[test]
fn a_damaged_page_is_named() {
    let mut file = write(&numbered(1_000, 100));
    file[5 * 4096] = 9;
    let error = read(file).expect_err("page 5 is damaged");
    assert!(matches!(error, ReadError::Damaged { page: 5, damage: Damage::Number }), "{error}");
    assert_eq!(error.to_string(), "page 5 is damaged: its head has another page number");
}

#[test]
fn a_page_that_is_its_own_child_ends_the_read() {
    let mut file = write(&numbered(20_000, 100));
    // The root of the bucket is the last page but one.
    let root = file.len() / 4096 - 2;
    let children = root * 4096 + 16;
    file[children + 8..children + 16].copy_from_slice(&(root as u64).to_le_bytes());
    let error = read(file).expect_err("a loop");
    assert!(matches!(error, ReadError::Damaged { damage: Damage::Depth, .. }), "{error}");
}

/// A file whose writer commits after every few reads, and moves all entries to other pages each time.
struct Rewritten {
    images: [Vec<u8>; 2],
    reads: AtomicU64,
    reads_per_commit: u64,
}

impl Rewritten {
    fn new(reads_per_commit: u64) -> Rewritten {
        let mut images = [100, 150].map(|value_bytes| write(&numbered(2000, value_bytes)));
        let length = images[1].len();
        images[0].resize(length, 0);
        Rewritten { images, reads: AtomicU64::new(0), reads_per_commit }
    }
}

impl ReadAt for Rewritten {
    fn size(&self) -> io::Result<u64> {
        self.images[0].size()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let transaction = self.reads.fetch_add(1, Ordering::Relaxed) / self.reads_per_commit;
        self.images[usize::from(transaction & 1 == 1)].read_at(offset, bytes)?;
        if offset < 2 * 4096 {
            bytes[64..72].copy_from_slice(&transaction.to_le_bytes());
            let fnv1a = bytes[16..72].iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
                (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
            });
            bytes[72..80].copy_from_slice(&fnv1a.to_le_bytes());
        }
        Ok(())
    }
}

#[test]
fn a_live_file_yields_each_key_once_while_its_pages_are_reused() {
    let keys =
        |buckets: Buckets| buckets.into_values().flat_map(BTreeMap::into_keys).collect::<Vec<_>>();
    let expected = keys(numbered(2000, 0));
    for reads_per_commit in 30..50 {
        assert_eq!(keys(read(Live(Rewritten::new(reads_per_commit))).expect("readable")), expected);
    }
    assert_ne!(read(Rewritten::new(30)).ok().map(keys), Some(expected));
    let starved = read(Live(Rewritten::new(1)));
    assert!(matches!(starved, Err(ReadError::Damaged { damage: Damage::Overwritten, .. })));
}
