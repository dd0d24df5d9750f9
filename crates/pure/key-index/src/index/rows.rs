//! A change in few bytes: its key, and its *details*.
//!
//! ```text
//! details   main  value length  sub  version - 1  main - created  lease     varints, without the zeros at the end
//!           one byte: the length of the details, and two flags
//! ```
//!
//! The length is at the end, so that a row needs no length of its key. Rows are only in memory: this is no stored format.

use arrayvec::ArrayVec;

use super::Forgotten;
use crate::record::{PutFields, Record, Summary, wire};
use crate::types::{LeaseId, Revision, Version};

const DELETION: u8 = 0x80;
const LEASED: u8 = 0x40;
/// Six varints and the last byte fit these bits.
const LENGTH: u8 = 0x3f;

/// Five numbers of 64 bits, one of 32, and the last byte.
pub(super) const DETAILS_BYTES_MAX: usize = 5 * 10 + 5 + 1;

#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) details: Details<'a>,
}

impl<'a> Row<'a> {
    /// Splits a key, or a part of one, from the details behind it.
    #[inline]
    pub(super) fn split(bytes: &'a [u8]) -> Row<'a> {
        let length = usize::from(bytes[bytes.len() - 1] & LENGTH);
        let (key, details) = bytes.split_at(bytes.len() - length);
        Row { key, details: Details(details) }
    }

    /// The row of `change`, whose details are written to the empty `buffer`.
    pub(super) fn of(
        change: &Summary<'a>,
        buffer: &'a mut ArrayVec<u8, DETAILS_BYTES_MAX>,
    ) -> Row<'a> {
        encode_details(change, |byte| buffer.push(byte));
        Row { key: change.key, details: Details(buffer) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Details<'a>(&'a [u8]);

impl<'a> Details<'a> {
    /// Splits the details of consecutive versions.
    #[inline]
    pub(super) fn newest_first(mut bytes: &'a [u8]) -> impl Iterator<Item = Details<'a>> {
        std::iter::from_fn(move || {
            let row = (!bytes.is_empty()).then(|| Row::split(bytes))?;
            bytes = row.key;
            Some(row.details)
        })
    }

    /// The revision of the oldest one of them.
    pub(super) fn first_revision(mut bytes: &[u8]) -> Revision {
        Revision(wire::read_varint(&mut bytes).unwrap_or(0).cast_signed())
    }

    pub(super) fn bytes(self) -> &'a [u8] {
        self.0
    }

    pub(super) fn is_put(self) -> bool {
        self.0[self.0.len() - 1] & DELETION == 0
    }

    pub(super) fn has_lease(self) -> bool {
        self.0[self.0.len() - 1] & LEASED != 0
    }

    pub(super) fn revision(self) -> Revision {
        let [main] = self.numbers();
        Revision(main)
    }

    #[inline]
    pub(super) fn is_after(self, last: Version) -> bool {
        let revision = self.revision();
        revision > last.main || revision == last.main && self.decode().version.sub > last.sub
    }

    /// A new record without a value, whose key consists of these parts.
    pub(super) fn to_record(self, key: &[&[u8]]) -> Record {
        let Decoded { version, fields, value_bytes } = self.decode();
        match self.is_put() {
            true => Record::stored(version.sub, key, fields, value_bytes),
            false => Record::tombstone(version, &key.concat()),
        }
    }

    pub(super) fn describe(self, key_bytes: usize) -> Forgotten {
        let Decoded { version, fields, value_bytes } = self.decode();
        let wire_bytes = wire::encoded_bytes(key_bytes as u64, fields, value_bytes);
        Forgotten { version, is_put: self.is_put(), wire_bytes }
    }

    fn decode(self) -> Decoded {
        let [main, value_bytes, sub, updates, age, lease] = self.numbers();
        let sub = u32::try_from(sub).expect("it was encoded from 32 bits");
        let fields = PutFields {
            create_revision: Revision(main.wrapping_sub(age)),
            mod_revision: Revision(main),
            version: updates.wrapping_add(1),
            lease: LeaseId(lease),
        };

        Decoded {
            version: Version { main: Revision(main), sub },
            fields: if self.is_put() { fields } else { wire::ZERO },
            value_bytes: value_bytes.cast_unsigned(),
        }
    }

    fn numbers<const N: usize>(self) -> [i64; N] {
        let mut rest = &self.0[..self.0.len() - 1];
        std::array::from_fn(|_| wire::read_varint(&mut rest).unwrap_or(0).cast_signed())
    }
}

struct Decoded {
    version: Version,
    fields: PutFields,
    value_bytes: u64,
}

fn encode_details(change: &Summary<'_>, mut emit: impl FnMut(u8)) {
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

    let mut length = 1;
    for number in numbers {
        wire::write_varint(number.cast_unsigned(), |byte| {
            emit(byte);
            length += 1;
        });
    }

    let deletion = if change.is_put { 0 } else { DELETION };
    emit(length | deletion | if fields.lease == LeaseId::NONE { 0 } else { LEASED });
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
        encode_details(change, |byte| self.bytes.push(byte));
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
            Record::stored(0, &[b"key"], fields, 0),
            Record::stored(u32::MAX, &[b"key"], fields, 1 << 40),
            Record::tombstone(Version { main: mod_revision, sub: 7 }, b"key"),
        ] {
            let mut rows = Rows::default();
            rows.push_change(&Summary::of(&record));
            let details = rows.get(0).details;
            assert_eq!(Summary::of(&details.to_record(&[b"k", b"ey"])), Summary::of(&record));
            assert_eq!(details.describe(3), Forgotten::of(&record));
            assert_eq!(details.has_lease(), record.is_put() && lease != 0);
        }
    }
}
