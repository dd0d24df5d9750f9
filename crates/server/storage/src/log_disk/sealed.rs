//! Encrypts the records of the log on their way to the disk, and decrypts them for replay.
//!
//! ```text
//!   record   frame: readable │ payload: encrypted │ seal
//!            └ its checksum covers the encrypted bytes
//! ```
//!
//! `replication` leaves space for the seal. So a record has the same place and size on disk as in the log, and whether it is
//! torn, damaged or void is decided without a key. Only then the payload is decrypted.
//!
//! Records after a damaged one stay encrypted: replay needs their frames only.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use replication::messages::LogWrite;
use replication::wal::record::{self, FRAME_BYTES};
use replication::wal::segment::{HEADER_BYTES, Segment};

use crate::encryption::{DataKeys, NotAuthentic};

/// What a record is bound to: the header of its segment, and its frame without the checksum.
const CONTEXT_BYTES: usize = HEADER_BYTES + FRAME_BYTES - 4;

/// Encrypts writes in the order of the log.
pub(super) struct LogSealer {
    keys: Arc<DataKeys>,
    /// The segment that is being written, and its header.
    segment: Option<(Segment, [u8; HEADER_BYTES])>,
}

impl LogSealer {
    pub(super) fn new(keys: Arc<DataKeys>) -> LogSealer {
        LogSealer { keys, segment: None }
    }

    /// # Panics
    /// The first write does not begin a segment, or a record has no space for a seal.
    pub(super) fn seal(&mut self, write: LogWrite) -> LogWrite {
        let mut bytes = Vec::from(write.bytes);
        let record = if write.offset == 0 {
            let split = bytes.split_first_chunk_mut::<HEADER_BYTES>();
            let (header, record) = split.expect("a segment begins with a header");
            let segment = Segment::decode(header).expect("node has written the header");
            self.segment = Some((segment, *header));
            record
        } else {
            &mut bytes[..]
        };
        let (segment, header) = self.segment.as_ref().expect("a start begins a segment");
        assert!(record::has_seal(record), "log write {} has no space for a seal", write.number);
        let context = context(header, record);
        self.keys.seal(&context, &mut record[FRAME_BYTES..]);
        record::write_checksum(record, segment.seed());
        LogWrite { bytes: Bytes::from(bytes), ..write }
    }
}

/// Decrypts the records of a segment that follow one another from the header on.
pub(super) fn open(keys: &DataKeys, bytes: &mut [u8]) -> io::Result<()> {
    // Replay judges segments without a header.
    let Ok(segment) = Segment::decode(bytes) else { return Ok(()) };
    let Some((header, mut rest)) = bytes.split_first_chunk_mut::<HEADER_BYTES>() else {
        return Ok(());
    };
    while let Some(frame) = record::decode(rest, segment.seed()) {
        let (record, behind) = rest.split_at_mut(frame.bytes);
        if !record::has_seal(record) {
            return Err(NotAuthentic.into());
        }
        let context = context(header, record);
        keys.open(&context, &mut record[FRAME_BYTES..])?;
        record::write_checksum(record, segment.seed());
        rest = behind;
    }
    Ok(())
}

fn context(header: &[u8; HEADER_BYTES], record: &[u8]) -> [u8; CONTEXT_BYTES] {
    let mut context = [0; CONTEXT_BYTES];
    context[..HEADER_BYTES].copy_from_slice(header);
    context[HEADER_BYTES..HEADER_BYTES + 4].copy_from_slice(&record[..4]);
    context[HEADER_BYTES + 4..].copy_from_slice(&record[8..FRAME_BYTES]);
    context
}
