//! The first write after a startup, which confirms the log that was read.

use std::collections::VecDeque;
use std::mem::take;

use state::mutants::{self, Mutant};

use crate::consensus::log::pipeline::InFlight;
use crate::consensus::log::writes::release;
use crate::consensus::{Consensus, Emit};
use crate::messages::{ConsensusInput, ConsensusOutput, SegmentId};
use crate::wal::LogRecord;

/// The first write of this start. Until it is durable, nothing else happens.
#[derive(Debug)]
pub(crate) enum FirstWrite {
    /// The disk has not been asked for it.
    Due {
        log_record: Box<LogRecord>,
        /// The last record that is known to be durable.
        synced_through: u64,
        /// Segments that are no longer needed once this write is durable.
        unused_segments: Vec<SegmentId>,
    },
    InFlight {
        unused_segments: Vec<SegmentId>,
    },
    Durable,
}

impl Consensus {
    /// Asks for the first write, and keeps all other inputs waiting until it is durable.
    pub(in crate::consensus) fn finish_first_write(
        &mut self,
        inbox: &mut VecDeque<ConsensusInput>,
        emit: Emit<'_>,
    ) -> bool {
        match &mut self.first_write {
            FirstWrite::Durable => return true,
            FirstWrite::Due { log_record, synced_through, unused_segments } => {
                let (log_record, synced_through) = (take(&mut **log_record), *synced_through);
                let unused_segments = take(unused_segments);
                self.first_write = FirstWrite::InFlight { unused_segments };
                self.pipeline.last_required_record = synced_through + 1;
                let oldest = log_record.oldest;
                let write = self.writer.append(log_record, synced_through);
                self.pipeline.in_flight.push_back(InFlight {
                    write: write.number,
                    ready: 0,
                    record: self.writer.last_number(),
                    segment: write.segment,
                    synced_through,
                    commit: self.writer.hard().commit,
                    oldest,
                });
                emit(ConsensusOutput::Append(write));
                if mutants::is(Mutant::FirstWriteNotAwaited) {
                    self.first_write = FirstWrite::Durable;
                    return true;
                }
            }
            FirstWrite::InFlight { .. } => {}
        }
        let is_persisted =
            |input: &ConsensusInput| matches!(input, ConsensusInput::Persisted { .. });
        let Some(at) = inbox.iter().position(is_persisted) else {
            // Ticks are of no use later; everything else waits.
            inbox.retain(|input| !matches!(input, ConsensusInput::Tick));
            return false;
        };
        if let Some(ConsensusInput::Persisted { number }) = inbox.remove(at) {
            let write = self.pipeline.persisted(number);
            release(&write, emit);
        }
        if let FirstWrite::InFlight { unused_segments: segments } =
            std::mem::replace(&mut self.first_write, FirstWrite::Durable)
            && !segments.is_empty()
        {
            emit(ConsensusOutput::Discard { segments });
        }
        true
    }
}
