//! Decides which writes are recorded outside the log once it is at rest.

use state::command::only_passes_time;

use super::record::{self, Entry, EntryKind};
use super::segment::HEADER_BYTES;
use crate::messages::LogWrite;

/// Whether a write has something that a client would miss. The writes of an idle cluster have not,
/// so that its disks can rest. The write must not be encrypted yet.
pub fn needs_witness(write: &LogWrite) -> bool {
    let start = if write.offset == 0 { HEADER_BYTES.min(write.bytes.len()) } else { 0 };
    let Ok(log_record) = record::read(&write.bytes.slice(start..)) else { return false };

    let is_write =
        |entry: &Entry| entry.kind != EntryKind::Normal || !only_passes_time(&entry.data);
    log_record.snapshot.is_some() || log_record.entries.iter().any(is_write)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use state::command::{Command, Operation, Put, begin_batch, push_command};
    use state::{ClusterId, ClusterTime, MemberId, RequestId};

    use super::*;
    use crate::messages::SegmentId;
    use crate::wal::writer::Origin;
    use crate::wal::{HardState, LogRecord, SnapshotMark, Writer};

    fn with_entry(kind: EntryKind, operation: Option<Operation>) -> LogRecord {
        let mut batch = begin_batch(ClusterTime(5));
        if let Some(operation) = operation {
            push_command(&mut batch, &Command::new(RequestId(1), operation).encode_to_vec());
        }

        let entry = Entry { term: 1, kind, data: batch.freeze(), ..Entry::default() };
        LogRecord { first_index: 1, entries: vec![entry], ..LogRecord::default() }
    }

    #[test]
    fn markers_and_marks_of_time_need_no_witness() {
        let snapshot = Some(SnapshotMark::default());
        let cases = [
            (LogRecord::default(), false),
            (LogRecord { commit: Some(3), ..LogRecord::default() }, false),
            (with_entry(EntryKind::Normal, None), false),
            (with_entry(EntryKind::Normal, Some(Operation::Put(Put::default()))), true),
            (with_entry(EntryKind::ConfChange, None), true),
            (LogRecord { snapshot, ..LogRecord::default() }, true),
        ];

        for (log_record, expected) in cases {
            for has_seals in [false, true] {
                let origin = Origin {
                    cluster: ClusterId(1),
                    member: MemberId(1),
                    salt: 0,
                    segment: SegmentId(1),
                    number: 1,
                    older: Vec::new(),
                };
                let writer = Writer::new(origin, HardState::default(), 1 << 20);
                let mut writer = writer.with_seals(has_seals);

                // Only the first write begins with the header of its segment.
                for _ in 0..2 {
                    let write = writer.append(log_record.clone(), 0);
                    assert_eq!(needs_witness(&write), expected, "{log_record:?}");
                }
            }
        }
    }
}
