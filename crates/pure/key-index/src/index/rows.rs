//! A change in few bytes: its key, and its *details*.
//!
//! ```text
//! details   main  value length  sub  version - 1  main - created  lease     varints, without the zeros at the end
//!           one byte: the length of the details, and two flags
//! ```
//!
//! The length is at the end, so that a row needs no length of its key. Rows are only in memory: this is no stored format.

use crate::record::{PutFields, Record, Summary, wire};
use crate::types::{LeaseId, Revision, Version};

const DELETION: u8 = 0x80;
const LEASED: u8 = 0x40;
/// Six varints and the last byte fit these bits.
const LENGTH: u8 = 0x3f;

#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) details: &'a [u8],
}

impl<'a> Row<'a> {
    /// Splits a key, or a part of one, from the details behind it.
    #[inline]
    pub(super) fn split(bytes: &'a [u8]) -> Row<'a> {
        let length = usize::from(bytes[bytes.len() - 1] & LENGTH);
        let (key, details) = bytes.split_at(bytes.len() - length);
        Row { key, details }
    }

    pub(super) fn is_put(self) -> bool {
        self.details[self.details.len() - 1] & DELETION == 0
    }

    pub(super) fn has_lease(self) -> bool {
        self.details[self.details.len() - 1] & LEASED != 0
    }

    pub(super) fn revision(self) -> Revision {
        let [main] = self.numbers();
        Revision(main)
    }

    /// A new record without a value.
    pub(super) fn to_record(self) -> Record {
        let [main, value_bytes, sub, updates, age, lease] = self.numbers();
        let sub = u32::try_from(sub).expect("it was encoded from 32 bits");
        if !self.is_put() {
            return Record::tombstone(Version { main: Revision(main), sub }, self.key);
        }
        let fields = PutFields {
            create_revision: Revision(main.wrapping_sub(age)),
            mod_revision: Revision(main),
            version: updates.wrapping_add(1),
            lease: LeaseId(lease),
        };
        Record::stored(sub, self.key, fields, value_bytes.cast_unsigned())
    }

    fn numbers<const N: usize>(self) -> [i64; N] {
        let mut rest = &self.details[..self.details.len() - 1];
        std::array::from_fn(|_| wire::read_varint(&mut rest).unwrap_or(0).cast_signed())
    }
}

/// Appends the details of `change`.
pub(super) fn push_details(out: &mut Vec<u8>, change: &Summary<'_>) {
    let Summary { version: Version { main, sub }, fields, .. } = *change;
    let numbers = [
        main.0,
        change.value_bytes.cast_signed(),
        sub.into(),
        fields.version.wrapping_sub(1),
        main.0.wrapping_sub(fields.create_revision.0),
        fields.lease.0,
    ];
    let mut numbers = if change.is_put { &numbers[..] } else { &numbers[..3] };
    while let [rest @ .., 0] = numbers {
        numbers = rest;
    }
    let start = out.len();
    for number in numbers {
        wire::write_varint(number.cast_unsigned(), |byte| out.push(byte));
    }
    let length = u8::try_from(out.len() - start + 1).expect("a varint has at most ten bytes");
    let deletion = if change.is_put { 0 } else { DELETION };
    out.push(length | deletion | if fields.lease == LeaseId::NONE { 0 } else { LEASED });
}

/// Rows with their whole keys, in one buffer.
#[derive(Default)]
pub(super) struct Rows {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Rows {
    pub(super) fn with_capacity(rows: usize, bytes: usize) -> Rows {
        Rows { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(rows) }
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    #[inline(always)]
    pub(super) fn get(&self, i: usize) -> Row<'_> {
        let start = if i == 0 { 0 } else { self.ends[i - 1] };
        Row::split(&self.bytes[start..self.ends[i]])
    }

    pub(super) fn last(&self) -> Option<Row<'_>> {
        self.len().checked_sub(1).map(|i| self.get(i))
    }

    pub(super) fn to_vec(&self) -> Vec<Row<'_>> {
        (0..self.len()).map(|i| self.get(i)).collect()
    }

    /// Adds the row that consists of these parts.
    pub(super) fn push<const N: usize>(&mut self, parts: [&[u8]; N]) {
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
        self.ends.push(self.bytes.len());
    }

    pub(super) fn push_change(&mut self, change: &Summary<'_>) {
        self.bytes.extend_from_slice(change.key);
        push_details(&mut self.bytes, change);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

#[test]
fn a_row_gives_back_its_record_whatever_the_numbers() {
    let numbers = [0, 1, 128, i64::MAX, -1, i64::MIN];
    for case in 0..numbers.len().pow(4) {
        let [created, main, version, lease] = [1, 6, 36, 216].map(|step| numbers[case / step % 6]);
        let (create_revision, mod_revision) = (Revision(created), Revision(main));
        let fields = PutFields { create_revision, mod_revision, version, lease: LeaseId(lease) };
        for record in [
            Record::stored(0, b"key", fields, 0),
            Record::stored(u32::MAX, b"key", fields, 1 << 40),
            Record::tombstone(Version { main: mod_revision, sub: 7 }, b"key"),
        ] {
            let mut rows = Rows::default();
            rows.push_change(&Summary::of(&record));
            assert_eq!(Summary::of(&rows.get(0).to_record()), Summary::of(&record));
            assert_eq!(rows.get(0).has_lease(), record.is_put() && lease != 0);
        }
    }
}
