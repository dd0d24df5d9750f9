//! One record: a [`LogRecord`] with its frame.
//!
//! ```text
//! flags  1 hard state   term varint, vote u64, commit varint
//!        2 commit       commit varint: only this part of the hard state has moved
//!        4 snapshot     index varint, term varint, members: length varint and bytes
//!        8 entries      first index varint, count varint, then each entry
//!       16 oldest       segment varint: older segments are no longer needed
//!       32 seal         44 bytes at the end of the record, for a storage that encrypts
//!
//! entry  tag u8: kind (bits 0-1), has context (4), has term (8: differs from the entry before)
//!        [term varint] [context: length varint and bytes] data: length varint and bytes
//! ```
//!
//! The parts come in the order of their flags. A record without any is a *marker*: only its frame
//! matters, which says what is durable. An entry with one put of 320 bytes takes about 40 bytes more on disk
//! than the put; commands in the same entry share most of them.
//!
//! ```
//! use replication::wal::record::{LogRecord, decode, encode};
//! let mut bytes = Vec::new();
//! encode(&LogRecord::default(), 7, 5, 99, &mut bytes);
//! let frame = decode(&bytes, 99).expect("it was just written");
//! assert_eq!((frame.number, frame.synced_through, frame.bytes), (7, 5, 20));
//! assert!(decode(&bytes, 98).is_none(), "bytes of another segment");
//! ```

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint};

use crate::messages::SegmentId;

/// Bytes of one log record: a greater length is damage, not data.
const RECORD_BYTES_MAX: u32 = 1 << 30;

/// Bytes in front of the payload of a record.
pub const FRAME_BYTES: usize = 20;
/// Space at the end of a record for a storage that encrypts the payload.
pub const SEAL_BYTES: usize = 44;

const HARD: u8 = 1;
const COMMIT: u8 = 2;
const SNAPSHOT: u8 = 4;
const ENTRIES: u8 = 8;
const OLDEST: u8 = 16;
const SEAL: u8 = 32;

const TAG_KIND: u8 = 3;
const TAG_CONTEXT: u8 = 4;
const TAG_TERM: u8 = 8;

/// The content of one write; its parts become durable together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogRecord {
    pub hard: Option<HardState>,
    /// The commit index alone, if nothing else of the hard state has changed.
    pub commit: Option<u64>,
    /// The log begins anew after this state.
    pub snapshot: Option<SnapshotMark>,
    /// The index of the first entry. It replaces all earlier entries at and above this index.
    pub first_index: u64,
    pub entries: Vec<Entry>,
    /// Segments before this one are no longer needed.
    pub oldest: Option<SegmentId>,
}

impl LogRecord {
    /// The index of the last entry, if there are any.
    pub fn last_index(&self) -> Option<u64> {
        let count = self.entries.len() as u64;
        (count > 0).then(|| self.first_index + count - 1)
    }

    /// A start that has this entry applied does not need the record. Without its mark, a start before the mark would find a
    /// gap, and one of a member that has just joined would not know that it may have no voters.
    pub fn needed_before(&self) -> Option<u64> {
        self.last_index().max(self.snapshot.as_ref().map(|mark| mark.index + 1))
    }
}

/// The part of raft's state that must survive a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term it has seen.
    pub term: u64,
    /// The member that it voted for in that term, or 0.
    pub vote: u64,
    /// The last entry known to be committed.
    pub commit: u64,
}

/// A state after which the log begins anew: it was received as a snapshot, or is saved outside the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotMark {
    /// The last entry that the state contains.
    pub index: u64,
    pub term: u64,
    /// Voters and learners at that entry, encoded. Empty if the saved state has them.
    pub conf_state: Bytes,
}

impl SnapshotMark {
    /// The last entry that the snapshot contains.
    pub fn entry(&self) -> state::EntryId {
        state::EntryId { index: state::LogIndex(self.index), term: state::Term(self.term) }
    }
}

/// One entry of the log. Its index follows from its position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The term in which it was proposed.
    pub term: u64,
    pub kind: EntryKind,
    pub data: Bytes,
    /// With a change of the membership: the row of the member.
    pub context: Bytes,
}

/// The kinds of entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EntryKind {
    /// A batch of commands, or nothing.
    #[default]
    Normal,
    /// One change of the membership.
    ConfChange,
    /// Several changes of the membership.
    ConfChangeV2,
}

/// A record that passed its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame {
    pub number: u64,
    /// The last record that was known to be durable when this one was written.
    pub synced_through: u64,
    /// Its length, frame included.
    pub bytes: usize,
    /// Whether its log record has `oldest`.
    pub says_oldest: bool,
    /// Whether its log record has `snapshot`.
    pub has_snapshot: bool,
}

/// Appends a record to `out`.
///
/// # Panics
/// If `synced_through` is not below `number`, or the record is larger than
/// `RECORD_BYTES_MAX`: the limits on proposals are far below it.
pub fn encode(
    log_record: &LogRecord,
    number: u64,
    synced_through: u64,
    seed: u32,
    out: &mut Vec<u8>,
) {
    assert!(synced_through < number, "record {number} claims to know of {synced_through}");
    let start = out.len();
    // A lag that does not fit becomes 0: nothing is known to be durable, which is always true.
    let lag = u16::try_from(number - synced_through).unwrap_or(0);
    out.put_bytes(0, 8);
    out.put_u64_le(number);
    out.put_u16_le(lag);
    out.put_u16_le(0);
    out[start + 18] = put_payload(log_record, out);
    finish(&mut out[start..], seed);
}

/// Adds space for a seal to the record that begins at `start` and ends with `out`.
///
/// # Panics
/// The record becomes too large, see [`encode`].
pub fn add_seal(out: &mut Vec<u8>, start: usize, seed: u32) {
    out.put_bytes(0, SEAL_BYTES);
    out[start + 18] |= SEAL;
    finish(&mut out[start..], seed);
}

/// Whether a record has space for a seal.
pub fn has_seal(record: &[u8]) -> bool {
    record.get(18).is_some_and(|flags| flags & SEAL != 0)
        && record.len() >= FRAME_BYTES + SEAL_BYTES
}

fn finish(record: &mut [u8], seed: u32) {
    let len = u32::try_from(record.len()).ok().filter(|len| *len <= RECORD_BYTES_MAX);
    let len = len.expect("proposals are bounded far below the largest record");
    record[..4].copy_from_slice(&len.to_le_bytes());
    write_checksum(record, seed);
}

/// Writes the checksum of a record whose payload has been encrypted or decrypted.
pub fn write_checksum(record: &mut [u8], seed: u32) {
    let crc = checksum(record, seed);
    record[4..8].copy_from_slice(&crc.to_le_bytes());
}

fn checksum(record: &[u8], seed: u32) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(seed, &record[..4]), &record[8..])
}

fn put_payload(log_record: &LogRecord, out: &mut Vec<u8>) -> u8 {
    let mut flags = 0;
    if let Some(hard) = &log_record.hard {
        flags |= HARD;
        encode_varint(hard.term, out);
        out.put_u64_le(hard.vote);
        encode_varint(hard.commit, out);
    }
    if let Some(commit) = log_record.commit {
        flags |= COMMIT;
        encode_varint(commit, out);
    }
    if let Some(snapshot) = &log_record.snapshot {
        flags |= SNAPSHOT;
        encode_varint(snapshot.index, out);
        encode_varint(snapshot.term, out);
        put_bytes(&snapshot.conf_state, out);
    }
    if !log_record.entries.is_empty() {
        flags |= ENTRIES;
        encode_varint(log_record.first_index, out);
        encode_varint(log_record.entries.len() as u64, out);
        let mut term = 0;
        for entry in &log_record.entries {
            put_entry(entry, &mut term, out);
        }
    }
    if let Some(oldest) = log_record.oldest {
        flags |= OLDEST;
        encode_varint(oldest.0, out);
    }
    flags
}

fn put_entry(entry: &Entry, term: &mut u64, out: &mut Vec<u8>) {
    let mut tag = match entry.kind {
        EntryKind::Normal => 0,
        EntryKind::ConfChange => 1,
        EntryKind::ConfChangeV2 => 2,
    };
    if !entry.context.is_empty() {
        tag |= TAG_CONTEXT;
    }
    if entry.term != *term {
        tag |= TAG_TERM;
    }
    out.put_u8(tag);
    if entry.term != *term {
        encode_varint(entry.term, out);
        *term = entry.term;
    }
    if !entry.context.is_empty() {
        put_bytes(&entry.context, out);
    }
    put_bytes(&entry.data, out);
}

/// Reads the frame of the record at the start of `bytes`; `None` if no whole record of the segment
/// with this seed begins there.
pub fn decode(bytes: &[u8], seed: u32) -> Option<Frame> {
    let frame = peek(bytes)?;
    let crc = u32::from_le_bytes(bytes[4..8].try_into().expect("peek saw twenty bytes"));
    (checksum(&bytes[..frame.bytes], seed) == crc).then_some(frame)
}

/// The frame at the start of `bytes`, without checking the checksum; `None` if it cannot be a record.
pub fn peek(bytes: &[u8]) -> Option<Frame> {
    let mut frame = bytes.get(..FRAME_BYTES)?;
    let len = frame.get_u32_le();
    if len > RECORD_BYTES_MAX {
        return None;
    }
    let len = usize::try_from(len).ok()?;
    if len < FRAME_BYTES || len > bytes.len() {
        return None;
    }
    frame.advance(4);
    let number = frame.get_u64_le();
    let lag = u64::from(frame.get_u16_le());
    let flags = frame.get_u8();
    let (says_oldest, has_snapshot) = (flags & OLDEST != 0, flags & SNAPSHOT != 0);
    let synced_through = if lag == 0 { 0 } else { number.checked_sub(lag)? };
    Some(Frame { number, synced_through, bytes: len, says_oldest, has_snapshot })
}

/// The length of the record whose frame is at the start of `bytes`, unless it has another `number`.
/// The rest of it may be missing.
pub(super) fn announced_bytes(bytes: &[u8], number: Option<u64>) -> Option<usize> {
    let mut frame = bytes.get(..FRAME_BYTES)?;
    let len = frame.get_u32_le();
    frame.advance(4);
    (len <= RECORD_BYTES_MAX && number.is_none_or(|it| it == frame.get_u64_le()))
        .then_some(len as usize)
}

/// Reads the payload of a record whose frame has been checked.
///
/// # Errors
/// The record is whole but has a content that this program does not know.
pub fn read(record: &Bytes) -> Result<LogRecord, RecordError> {
    let flags = *record.get(18).ok_or(RecordError::Torn)?;
    if flags & !(HARD | COMMIT | SNAPSHOT | ENTRIES | OLDEST | SEAL) != 0
        || record.get(19) != Some(&0)
    {
        return Err(RecordError::Newer { flags });
    }
    let mut payload = record.slice(FRAME_BYTES..);
    if flags & SEAL != 0 {
        let len = payload.len().checked_sub(SEAL_BYTES).ok_or(RecordError::Torn)?;
        payload.truncate(len);
    }
    let mut log_record = LogRecord::default();
    if flags & HARD != 0 {
        let term = get_varint(&mut payload)?;
        let vote = payload.try_get_u64_le().map_err(|_| RecordError::Torn)?;
        let commit = get_varint(&mut payload)?;
        log_record.hard = Some(HardState { term, vote, commit });
    }
    if flags & COMMIT != 0 {
        log_record.commit = Some(get_varint(&mut payload)?);
    }
    if flags & SNAPSHOT != 0 {
        let (index, term) = (get_varint(&mut payload)?, get_varint(&mut payload)?);
        // The mark outlives the replay, and a slice would keep its whole segment in memory.
        let conf_state = Bytes::copy_from_slice(&get_bytes(&mut payload)?);
        if index == u64::MAX {
            return Err(RecordError::Torn); // nothing could follow it
        }
        log_record.snapshot = Some(SnapshotMark { index, term, conf_state });
    }
    if flags & ENTRIES != 0 {
        log_record.first_index = get_varint(&mut payload)?;
        let count = get_varint(&mut payload)?;
        // An entry takes two bytes at least, and the first one of all has index 1.
        let end = log_record.first_index.checked_add(count);
        if log_record.first_index == 0 || count > payload.len() as u64 / 2 || end.is_none() {
            return Err(RecordError::Torn);
        }
        let mut term = 0;
        for _ in 0..count {
            log_record.entries.push(get_entry(&mut term, &mut payload)?);
        }
    }
    if flags & OLDEST != 0 {
        log_record.oldest = Some(SegmentId(get_varint(&mut payload)?));
    }
    if payload.has_remaining() {
        return Err(RecordError::Torn);
    }
    Ok(log_record)
}

fn get_entry(term: &mut u64, payload: &mut Bytes) -> Result<Entry, RecordError> {
    let tag = payload.try_get_u8().map_err(|_| RecordError::Torn)?;
    let kind = match tag & TAG_KIND {
        0 => EntryKind::Normal,
        1 => EntryKind::ConfChange,
        2 => EntryKind::ConfChangeV2,
        _ => return Err(RecordError::Newer { flags: tag }),
    };
    if tag & TAG_TERM != 0 {
        *term = get_varint(payload)?;
    }
    let context = if tag & TAG_CONTEXT != 0 { get_bytes(payload)? } else { Bytes::new() };
    let data = get_bytes(payload)?;
    Ok(Entry { term: *term, kind, data, context })
}

fn get_varint(payload: &mut Bytes) -> Result<u64, RecordError> {
    decode_varint(payload).map_err(|_| RecordError::Torn)
}

fn put_bytes(bytes: &Bytes, out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.put_slice(bytes);
}

fn get_bytes(payload: &mut Bytes) -> Result<Bytes, RecordError> {
    let len = usize::try_from(get_varint(payload)?).map_err(|_| RecordError::Torn)?;
    if len > payload.len() {
        return Err(RecordError::Torn);
    }
    Ok(payload.split_to(len))
}

/// A record passed its checksum and still cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A newer program wrote it.
    #[error("a record has parts {flags:#x} that this program does not know")]
    Newer { flags: u8 },
    /// Its parts do not fit into it, because of a bug in the program that wrote it.
    #[error("a record is whole but its parts are not")]
    Torn,
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn bytes(range: std::ops::Range<usize>) -> impl Strategy<Value = Bytes> {
        vec(any::<u8>(), range).prop_map(Bytes::from)
    }

    fn entry() -> impl Strategy<Value = Entry> {
        let kind = prop_oneof![
            Just(EntryKind::Normal),
            Just(EntryKind::ConfChange),
            Just(EntryKind::ConfChangeV2)
        ];
        (any::<u64>(), kind, bytes(0..300), bytes(0..20))
            .prop_map(|(term, kind, data, context)| Entry { term, kind, data, context })
    }

    fn log_record() -> impl Strategy<Value = LogRecord> {
        let hard = (any::<u64>(), any::<u64>(), any::<u64>())
            .prop_map(|(term, vote, commit)| HardState { term, vote, commit });
        let snapshot = (any::<u64>(), any::<u64>(), bytes(0..50))
            .prop_map(|(index, term, conf_state)| SnapshotMark { index, term, conf_state });
        (
            proptest::option::of(hard),
            proptest::option::of(any::<u64>()),
            proptest::option::of(snapshot),
            1..u64::MAX / 2,
            vec(entry(), 0..5),
            proptest::option::of(any::<u64>().prop_map(SegmentId)),
        )
            .prop_map(|(hard, commit, snapshot, first, entries, oldest)| LogRecord {
                hard,
                commit,
                snapshot,
                first_index: if entries.is_empty() { 0 } else { first },
                entries,
                oldest,
            })
    }

    proptest! {
        #[test]
        fn what_is_written_reads_back(log_record in log_record(), number in 2..u64::MAX, seed in any::<u32>()) {
            let mut out = Vec::new();
            encode(&log_record, number, number - 2, seed, &mut out);
            let frame = decode(&out, seed).expect("a whole record");
            prop_assert_eq!((frame.number, frame.synced_through), (number, number - 2));
            prop_assert_eq!((frame.bytes, frame.says_oldest), (out.len(), log_record.oldest.is_some()));
            prop_assert_eq!(read(&Bytes::copy_from_slice(&out)), Ok(log_record.clone()));
            let segment = Bytes::copy_from_slice(&out);
            let mark = read(&segment).expect("a record").snapshot;
            prop_assert!(segment.is_unique(), "{:?} keeps its segment", mark);
            prop_assert!(!has_seal(&out));
            add_seal(&mut out, 0, seed);
            let frame = decode(&out, seed).expect("a whole record");
            prop_assert!(has_seal(&out) && frame.bytes == out.len());
            prop_assert_eq!(read(&Bytes::from(out)), Ok(log_record));
        }

        #[test]
        fn no_damage_of_one_byte_and_no_other_seed_passes(
            log_record in log_record(), seed in any::<u32>(), other in 1..u32::MAX,
            at in any::<prop::sample::Index>(), flip in 1..=255_u8,
        ) {
            let mut out = Vec::new();
            encode(&log_record, 9, 7, seed, &mut out);
            prop_assert_eq!(decode(&out, seed ^ other), None);
            let at = at.index(out.len());
            out[at] ^= flip;
            prop_assert_eq!(decode(&out, seed), None);
        }

        #[test]
        fn nonsense_that_passes_its_checksum_is_an_error(payload in vec(any::<u8>(), 0..200), flags in 0..64_u8) {
            let mut out = vec![0; FRAME_BYTES];
            out[18] = flags;
            out.extend(payload);
            // Either is fine; it must only not panic.
            if let Ok(log_record) = read(&Bytes::from(out)) {
                prop_assert!(log_record.entries.len() < 200);
            }
        }
    }

    #[test]
    fn indexes_that_no_log_can_have_are_refused() {
        let mark = |index| SnapshotMark { index, ..SnapshotMark::default() };
        let snapshot = LogRecord { snapshot: Some(mark(u64::MAX)), ..LogRecord::default() };
        let entries = LogRecord { entries: vec![Entry::default()], ..LogRecord::default() };
        for log_record in [snapshot, entries] {
            let mut out = Vec::new();
            encode(&log_record, 2, 1, 3, &mut out);
            assert_eq!(read(&Bytes::from(out)), Err(RecordError::Torn), "{log_record:?}");
        }
    }

    #[test]
    fn a_lone_put_of_320_bytes_costs_little_more_on_disk() {
        let entry = Entry { term: 3, data: Bytes::from(vec![7; 320 + 11]), ..Entry::default() };
        let log_record = LogRecord {
            commit: Some(1_000_000),
            first_index: 1_000_001,
            entries: vec![entry],
            ..LogRecord::default()
        };
        let mut out = Vec::new();
        encode(&log_record, 5_000_000, 4_999_999, 1, &mut out);
        assert!(out.len() <= 365, "{} bytes", out.len());
    }
}
