//! Finds the records in an undamaged log file. Their frames are not encrypted.

use std::ops::Range;

use crate::history::VALUE_BYTES;

const MAGIC: &[u8] = b"MSlog";
const HEADER_BYTES: usize = 64;
const FIRST_NUMBER_OFFSET: usize = 40;
const FRAME_BYTES: usize = 20;
const NUMBER_OFFSET: usize = 8;

/// The length of any file, without the preallocated rest of a log file.
pub(crate) fn written_bytes(bytes: &[u8]) -> usize {
    if !bytes.starts_with(MAGIC) {
        return bytes.len();
    }
    records(bytes).last().map_or(HEADER_BYTES, |record| record.end)
}

/// A reused file continues with old records, whose numbers are lower.
pub(crate) fn records(bytes: &[u8]) -> Vec<Range<usize>> {
    let number_at = |offset| Some(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?));
    let length_at = |offset| Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?));
    let mut records = Vec::new();
    let mut start = HEADER_BYTES;

    for number in number_at(FIRST_NUMBER_OFFSET).unwrap_or_default().. {
        let end = start + length_at(start).unwrap_or_default() as usize;
        let fits = (start + FRAME_BYTES..=bytes.len()).contains(&end);
        if !fits || number_at(start + NUMBER_OFFSET) != Some(number) {
            break;
        }

        records.push(start..end);
        start = end;
    }

    records
}

/// Whether `DIRECTORY` has the end of the last write in this log file, or of a later record.
pub(crate) fn names_last_write(directory: &[u8], bytes: &[u8]) -> bool {
    let records = records(bytes);
    let last_write = records.iter().rposition(|record| record.len() > VALUE_BYTES).unwrap_or(0);

    records[last_write..].iter().any(|record| {
        let field = offset_field(record.end);
        directory.windows(field.len()).any(|window| window == field)
    })
}

/// An offset as field 2 of a protobuf message.
fn offset_field(mut offset: usize) -> Vec<u8> {
    let mut field = vec![2 << 3];
    while offset >= 0x80 {
        field.push(offset.to_le_bytes()[0] | 0x80);
        offset >>= 7;
    }

    field.push(offset.to_le_bytes()[0]);
    field
}

/// A preallocated log file with records of one size.
#[cfg(test)]
pub(crate) fn example(numbers: Range<u64>, record_bytes: usize) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.resize(FIRST_NUMBER_OFFSET, 0);
    bytes.extend(numbers.start.to_le_bytes());
    bytes.resize(HEADER_BYTES, 0);

    for number in numbers {
        let end = bytes.len() + record_bytes;
        bytes.extend([record_bytes as u64, number].map(u64::to_le_bytes).concat());
        bytes.resize(end, 1);
    }

    bytes.resize(1 << 16, 0);
    bytes
}

#[test]
fn the_preallocated_rest_is_not_written() {
    assert_eq!(written_bytes(&example(5..8, 100)), HEADER_BYTES + 300);
}
