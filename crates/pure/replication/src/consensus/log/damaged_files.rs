//! Says what the files of the consensus must contain, and replaces one that the shell has found damaged.
//!
//! ```text
//! a segment is damaged ─▶ later records go into another one ─▶ the state is saved ─▶ the log begins after it
//! ```
//!
//! Nothing is forgotten: the new segment begins with the hard state, and [`retention`](super::retention) keeps the damaged one until
//! a saved state has all its entries. After a crash before that, the log is as damaged as it was.

use crate::consensus::Consensus;
use crate::messages::DamagedFile;
use crate::wal::writer::LiveSegment;

/// What the consensus has made durable, and a startup needs.
#[derive(Clone, Debug)]
pub struct DurableFiles {
    /// Oldest first. Each has the records up to the first one of the next.
    pub segments: Vec<LiveSegment>,
    /// The number of the last durable record, which is in the last segment.
    pub last_record: u64,
    /// Whether a [`Directory`](crate::repair::Directory) was saved.
    pub has_directory: bool,
}

impl Consensus {
    pub fn durable_files(&self) -> DurableFiles {
        DurableFiles {
            segments: self.writer.live_through(self.pipeline.synced_segment),
            last_record: self.pipeline.synced_record,
            has_directory: self.repair.has_saved_directory(),
        }
    }

    pub(in crate::consensus) fn replace_file(&mut self, file: DamagedFile) {
        match file {
            DamagedFile::Directory => self.repair.forget_saved_directory(),
            DamagedFile::Segment(segment) => self.writer.note_damage(segment),
        }
    }
}
