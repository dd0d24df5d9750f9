//! Reads the log of an etcd member: whose it is, where it ends, and the entries that its database lacks.
//!
//! ```text
//! member/wal/0000000000000001-00000000000004b2.wal       number of the file, first entry
//! record   length and padding (8)   type, checksum, data as a protobuf message   padding
//! ```
//!
//! etcd applies what it has logged to its database, and writes that to the disk up to 100 ms later. After a crash the
//! database ends at an older entry, and the log has the rest. What an entry asks for is a matter of the caller.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use state::{ClusterId, EntryId, LogIndex, MemberId, Term};

use super::v2_keys;

/// The name of a fence; see `directory.rs`.
pub(super) const FENCE: &str = "ffffffffffffffff-ffffffffffffffff.wal";

/// The end of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdLog {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// The highest term that the member has seen.
    pub term: Term,
    /// The entries up to this one are committed. Later ones may be: etcd does not sync this number.
    pub commit: u64,
    /// The newest snapshot that the log names. If the database ends before it, the leader has sent it.
    pub snapshot: EntryId,
    /// What raft compares in an election.
    pub last: EntryId,
    pub entries: Vec<LogEntry>,
}

/// The log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("read etcd's log in {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The folder is a wrong one: etcd always keeps a file.
    #[error("{} contains no file of etcd's log", path.display())]
    NoFiles { path: PathBuf },
    #[error("etcd's log is damaged: {} at byte {offset}", path.display())]
    Damaged { path: PathBuf, offset: usize },
    /// The member has received a snapshot, and not yet put it in the place of its database.
    #[error("the database of etcd ends at entry {applied}, and its log begins at entry {first}")]
    Gap { applied: u64, first: u64 },
}

/// An entry of etcd's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    /// A request in the schema of etcd. Empty for the first entry of a leader and for changes of the membership.
    pub request: Bytes,
    /// A change of the membership; otherwise empty.
    pub change: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
/// Its checksum is that of the records before it, in another file.
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

#[derive(Clone, PartialEq, Eq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Entry {
    /// Not 0 for changes of the membership.
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    request: Bytes,
}

/// The length of a record and of its padding.
const HEAD_BYTES: usize = 8;
/// A disk writes at least this much as a whole.
const SECTOR_BYTES: usize = 512;

impl EtcdLog {
    /// Reads a directory of log files, and keeps the entries after `applied`.
    ///
    /// # Errors
    /// There is no file, or one cannot be read or is damaged. A record that was being written when etcd ended is no damage: nobody
    /// has got an answer for it.
    pub fn read(applied: u64, folder: &Path) -> Result<EtcdLog, LogError> {
        EtcdLog::read_into(Log { applied, keeps_requests: true, ..Log::default() }, folder)
    }

    /// The same without the requests of API v3, which may be gigabytes.
    pub(super) fn read_changes(applied: u64, folder: &Path) -> Result<EtcdLog, LogError> {
        EtcdLog::read_into(Log { applied, ..Log::default() }, folder)
    }

    fn read_into(mut log: Log, folder: &Path) -> Result<EtcdLog, LogError> {
        let files =
            log_files(folder).map_err(|source| LogError::Io { path: folder.into(), source })?;
        if files.is_empty() {
            return Err(LogError::NoFiles { path: folder.to_path_buf() });
        }
        // The entry `applied` may be the last one.
        let needed = files.iter().rposition(|(first, _)| *first <= log.applied).unwrap_or(0);
        for (at, (_, path)) in files.iter().enumerate().skip(needed) {
            let bytes =
                fs::read(path).map_err(|source| LogError::Io { path: path.clone(), source })?;
            let is_last = at + 1 == files.len();
            let read = log.read(&Bytes::from(bytes), is_last);
            read.map_err(|offset| LogError::Damaged { path: path.clone(), offset })?;
        }
        let Log { mut found, snapshots, .. } = log;
        // etcd logs a snapshot before the commit index that makes it valid.
        let valid = snapshots.into_iter().rfind(|snapshot| snapshot.index.0 <= found.commit);
        let snapshot = valid.unwrap_or_default();
        // A snapshot of the leader replaces the whole log.
        found
            .entries
            .retain(|entry| entry.index <= snapshot.index.0 || entry.term >= snapshot.term.0);
        let last = std::cmp::max_by_key(found.last, snapshot, |entry| (entry.term, entry.index));
        Ok(EtcdLog { snapshot, last, ..found })
    }

    /// Checks that the entries continue after `applied`, without a gap.
    ///
    /// # Errors
    /// They do not.
    pub fn check_after(&self, applied: u64) -> Result<(), LogError> {
        let mut pairs = (applied.saturating_add(1)..=u64::MAX).zip(&self.entries);
        match pairs.find(|(index, entry)| *index != entry.index) {
            Some((index, entry)) => Err(LogError::Gap { applied: index - 1, first: entry.index }),
            None => Ok(()),
        }
    }

    /// Whether all entries after `index` are here. A snapshot of the leader leaves a gap.
    pub(super) fn continues_after(&self, index: u64) -> bool {
        let last = self.entries.last().map_or(index, |entry| entry.index);
        self.check_after(index).is_ok() && last >= self.snapshot.index.0
    }
}

/// The first entry in a file of etcd's log; `None` for other names.
pub(crate) fn first_index(name: &str) -> Option<u64> {
    let (number, first) = name.strip_suffix(".wal").filter(|_| name != FENCE)?.split_once('-')?;
    let parse = |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16);
    parse(number).and(parse(first))
}

/// The files in order, each with its first entry. Others are preallocated and have no records yet.
fn log_files(folder: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for file in fs::read_dir(folder)? {
        let file = file?;
        files.extend(file.file_name().to_str().and_then(first_index).map(|at| (at, file.path())));
    }
    files.sort_by(|(_, a), (_, b)| a.cmp(b));
    Ok(files)
}

#[derive(Default)]
struct Log {
    applied: u64,
    keeps_requests: bool,
    /// Of all records so far.
    crc: u32,
    found: EtcdLog,
    snapshots: Vec<EntryId>,
}

impl Log {
    /// Reads a file. The error is the offset of a record that is damaged.
    fn read(&mut self, bytes: &Bytes, is_last: bool) -> Result<(), usize> {
        let mut offset = 0;
        while let Some((head, rest)) = bytes[offset..].split_first_chunk::<HEAD_BYTES>() {
            if *head == [0; HEAD_BYTES] {
                break;
            }
            // The highest byte is 0x80 and the length of the padding, if there is some.
            let length = u64::from_le_bytes(*head) & 0x00ff_ffff_ffff_ffff;
            let padding = if head[7] & 0x80 == 0 { 0 } else { usize::from(head[7] & 7) };
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let begin = offset + HEAD_BYTES;
            let record = (length <= rest.len()).then(|| bytes.slice(begin..begin + length));
            let Some(()) = record.clone().and_then(|record| self.take(record)) else {
                let is_torn = record.is_none_or(|record| has_empty_sector(&record, begin));
                return if is_last && is_torn { Ok(()) } else { Err(offset) };
            };
            offset = (begin + length + padding).min(bytes.len());
        }
        Ok(())
    }

    /// `None` if the record is damaged.
    fn take(&mut self, record: Bytes) -> Option<()> {
        let record = Record::decode(record).ok()?;
        let crc = match record.kind {
            CHECKSUM => record.crc,
            _ => crc32c::crc32c_append(self.crc, &record.data),
        };
        if crc != record.crc {
            return None;
        }
        self.crc = crc;
        let found = &mut self.found;
        match record.kind {
            ENTRY => self.append(Entry::decode(record.data).ok()?),
            METADATA => {
                let Metadata { member, cluster } = Metadata::decode(record.data).ok()?;
                (found.member, found.cluster) = (MemberId(member), ClusterId(cluster));
            }
            HARD_STATE => {
                let HardState { term, commit } = HardState::decode(record.data).ok()?;
                (found.term, found.commit) = (Term(term), commit);
            }
            SNAPSHOT => {
                let Snapshot { index, term } = Snapshot::decode(record.data).ok()?;
                self.snapshots.push(EntryId { index: LogIndex(index), term: Term(term) });
            }
            _ => {}
        }
        Some(())
    }

    fn append(&mut self, Entry { kind, term, index, request }: Entry) {
        let EtcdLog { entries, last, .. } = &mut self.found;
        *last = EntryId { index: LogIndex(index), term: Term(term) };
        // An entry replaces those that were logged with the same index or a higher one.
        entries.truncate(entries.partition_point(|entry| entry.index < index));
        if index > self.applied {
            let (request, change) = match kind {
                0 if self.keeps_requests => (request, Bytes::new()),
                0 if v2_keys::is_request(&request) => {
                    (Bytes::copy_from_slice(&request), Bytes::new())
                }
                0 => Default::default(),
                // A slice would keep its whole file in memory.
                _ => (Bytes::new(), Bytes::copy_from_slice(&request)),
            };
            entries.push(LogEntry { index, term, request, change });
        }
    }
}

/// Whether a sector of a record, which begins at this offset, was never written: etcd fills files with zeros first.
fn has_empty_sector(record: &[u8], begin: usize) -> bool {
    let (first, others) = record.split_at(record.len().min(SECTOR_BYTES - begin % SECTOR_BYTES));
    let is_empty = |sector: &[u8]| !sector.is_empty() && sector.iter().all(|byte| *byte == 0);
    is_empty(first) || others.chunks(SECTOR_BYTES).any(is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of a file with these entries, after the records with this checksum.
    fn file(entries: &[(u64, &'static [u8])], crc: &mut u32) -> Vec<u8> {
        let records: Vec<_> = entries.iter().map(|(index, data)| entry(2, *index, data)).collect();
        file_of(&records, crc)
    }

    fn entry(term: u64, index: u64, request: &'static [u8]) -> (i64, Vec<u8>) {
        let request = Bytes::from_static(request);
        (ENTRY, Entry { kind: 0, term, index, request }.encode_to_vec())
    }

    fn file_of(records: &[(i64, Vec<u8>)], crc: &mut u32) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut push = |record: Record| {
            let record = record.encode_to_vec();
            let padding = record.len().next_multiple_of(8) - record.len();
            let mut head = (record.len() as u64).to_le_bytes();
            head[7] = if padding > 0 { 0x80 | u8::try_from(padding).expect("below 8") } else { 0 };
            bytes.extend(head);
            bytes.extend(record);
            bytes.resize(bytes.len() + padding, 0);
        };
        push(Record { kind: CHECKSUM, crc: *crc, data: Bytes::new() });
        for (kind, data) in records {
            *crc = crc32c::crc32c_append(*crc, data);
            push(Record { kind: *kind, crc: *crc, data: data.clone().into() });
        }
        bytes
    }

    fn read_log(applied: u64, files: &[(u64, &[u8])]) -> Result<EtcdLog, LogError> {
        let folder = tempfile::tempdir().expect("a folder");
        fs::create_dir(folder.path().join(FENCE)).expect("a fence");
        for (number, (first, bytes)) in files.iter().enumerate() {
            let name = format!("{number:016x}-{first:016x}.wal");
            fs::write(folder.path().join(name), bytes).expect("a file");
        }
        EtcdLog::read(applied, folder.path())
    }

    fn read(applied: u64, files: &[(u64, &[u8])]) -> Result<Vec<(u64, Bytes)>, LogError> {
        let log = read_log(applied, files)?;
        log.check_after(applied)?;
        Ok(log.entries.into_iter().map(|entry| (entry.index, entry.request)).collect())
    }

    fn pairs(entries: &[(u64, &'static [u8])]) -> Vec<(u64, Bytes)> {
        entries.iter().map(|(index, request)| (*index, Bytes::from_static(request))).collect()
    }

    #[test]
    fn the_entries_behind_the_database_are_read_from_all_files() {
        let mut crc = 0;
        let first = file(&[(1, b"a"), (2, b"b"), (3, b"c")], &mut crc);
        let second = [&file(&[(4, b"d"), (5, b"e")], &mut crc)[..], &[0; 1000]].concat();
        let files = [(0, &first[..]), (4, &second)];
        assert_eq!(
            read(1, &files).expect("whole"),
            pairs(&[(2, b"b"), (3, b"c"), (4, b"d"), (5, b"e")])
        );
        assert_eq!(read(4, &files).expect("whole"), pairs(&[(5, b"e")]));
        assert!(read(9, &files).expect("whole").is_empty());
        // The first file is not needed.
        assert_eq!(read(4, &[(0, &b"damaged!!!"[..]), (4, &second[..])]).expect("whole").len(), 1);
        let gap = read(1, &files[1..]).expect_err("2 and 3 are missing");
        assert!(matches!(gap, LogError::Gap { applied: 1, first: 4 }), "{gap}");
    }

    #[test]
    fn the_last_entry_is_found_behind_a_file_without_entries() {
        let mut crc = 0;
        let (first, second) = (file(&[(3, b"a")], &mut crc), file(&[], &mut crc));
        let log = read_log(3, &[(0, &first), (4, &second)]).expect("whole");
        assert_eq!(log.last, EntryId { index: LogIndex(3), term: Term(2) });
    }

    #[test]
    fn a_snapshot_of_the_leader_replaces_the_log_once_it_is_committed() {
        let records = [
            (METADATA, Metadata { member: 7, cluster: 8 }.encode_to_vec()),
            entry(2, 4, b"a"),
            entry(2, 5, b"b"),
            (SNAPSHOT, Snapshot { index: 4, term: 3 }.encode_to_vec()),
            (HARD_STATE, HardState { term: 5, commit: 4 }.encode_to_vec()),
        ];
        let read = |count| read_log(3, &[(0, &file_of(&records[..count], &mut 0))]).expect("whole");
        let (before, after) = (read(4), read(5));
        assert_eq!(before.last, EntryId { index: LogIndex(5), term: Term(2) });
        assert_eq!(after.last, EntryId { index: LogIndex(4), term: Term(3) });
        assert!(after.entries.iter().all(|entry| entry.index < 5));
        assert_eq!((after.member, after.cluster, after.term), (MemberId(7), ClusterId(8), Term(5)));
    }

    #[test]
    fn an_entry_replaces_those_with_higher_indexes() {
        let bytes = file(&[(5, b"a"), (6, b"b"), (7, b"c"), (6, b"d")], &mut 0);
        assert_eq!(read(4, &[(0, &bytes)]).expect("whole"), pairs(&[(5, b"a"), (6, b"d")]));
    }

    #[test]
    fn a_record_that_was_being_written_is_the_end_and_a_damaged_one_an_error() {
        static LONG: [u8; 2000] = [7; 2000];
        let bytes = file(&[(4, b"a"), (5, &LONG)], &mut 0);
        let mut torn = bytes.clone();
        torn[1024..1536].fill(0);
        for bytes in [&torn[..], &bytes[..bytes.len() - 9]] {
            assert_eq!(read(3, &[(0, bytes)]).expect("it ends early"), pairs(&[(4, b"a")]));
            let next = file(&[(6, b"b")], &mut 0);
            read(3, &[(0, bytes), (6, &next)]).expect_err("the log goes on after it");
        }
        let mut damaged = bytes;
        damaged[1024] ^= 1;
        let error = read(3, &[(0, &damaged)]).expect_err("damaged");
        assert!(matches!(error, LogError::Damaged { .. }), "{error}");
    }
}
