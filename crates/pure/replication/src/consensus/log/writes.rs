//! Starts writes to the log, and releases what waits for them when they are durable.

use std::mem::take;

use state::mutants::{self, Mutant};

use crate::messages::ConsensusOutput;

use super::pipeline::{DelayedMessages, InFlight};
use crate::consensus::{Consensus, Emit};

impl Consensus {
    /// Gives the next write to the disk, if it must be written and a slot is free.
    pub(in crate::consensus) fn append(&mut self, emit: Emit<'_>) {
        let idle = self.pipeline.is_idle() && self.needs_marker();
        let free = self.pipeline.in_flight.len() < self.config.writes_in_flight_max
            || mutants::is(Mutant::WritesUnlimited);
        if (self.pipeline.must_write && free) || idle {
            self.write(emit);
        }
    }

    /// Whether an idle log needs a record that says that the last ones are durable, or that old segments
    /// may be removed.
    pub(in crate::consensus) fn needs_marker(&self) -> bool {
        self.pipeline.needs_confirming_record() || self.pipeline.pending.oldest.is_some()
    }

    pub(in crate::consensus) fn write(&mut self, emit: Emit<'_>) {
        let pipeline = &mut self.pipeline;
        let log_record = take(&mut pipeline.pending);
        let is_required = pipeline.must_write;
        let oldest = log_record.oldest;
        let synced_through = pipeline.synced_record;
        let write = self.writer.append(log_record, synced_through);
        let record = self.writer.last_number();
        if is_required {
            pipeline.last_required_record = record;
        } else {
            // No Ready waits for it.
            pipeline.pending_ready = pipeline.durable;
        }
        pipeline.begin_write(InFlight {
            write: write.number,
            ready: pipeline.pending_ready,
            record,
            segment: write.segment,
            synced_through,
            commit: self.writer.hard().commit,
            oldest,
        });
        emit(ConsensusOutput::Append(write));
    }

    pub(in crate::consensus) fn persisted(&mut self, number: u64, emit: Emit<'_>) {
        let write = self.pipeline.persisted(number);
        self.disk_watch.completed();
        release(&write, emit);
        if write.ready >= self.pipeline.truncated || mutants::is(Mutant::TruncationForgotten) {
            self.raw.on_persist_ready(write.ready);
        }
        for DelayedMessages { ready, messages } in take(&mut self.pipeline.delayed) {
            self.send(ready, messages, emit);
        }
    }
}

pub(crate) fn release(write: &InFlight, emit: Emit<'_>) {
    if let Some(first) = write.oldest {
        emit(ConsensusOutput::Release { first });
    }
}
