//! Reads every whole record of a damaged log, also behind the damage, to find out where the log ends.

use bytes::Bytes;
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{EndSearch, Segment, record};

use super::segment_files::segment_name;
use super::{LogDir, sealed};

impl LogDir {
    /// `None` if a file or a whole record cannot be read.
    pub fn search_end(&self) -> Option<EndSearch> {
        let (mut search, mut segments) = (EndSearch::default(), self.segments().ok()?);
        segments.sort_unstable();
        for id in segments {
            let bytes = self.files.read_again(&segment_name(id)).ok()?;
            let Ok(segment) = Segment::decode(&bytes) else {
                search.skip_segment();
                continue;
            };
            for (offset, frame) in replication::wal::replay::whole_records(&bytes, segment.seed()) {
                let mut alone = [&bytes[..HEADER_BYTES], &bytes[offset..][..frame.bytes]].concat();
                if let Some(keys) = &self.options.keys {
                    sealed::open(keys, &mut alone).ok()?;
                }
                search.take(
                    frame.number,
                    &record::read(&Bytes::from(alone).slice(HEADER_BYTES..)).ok()?,
                );
            }
        }
        Some(search)
    }
}
