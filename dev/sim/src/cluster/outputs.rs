//! What the applier of a simulated member emits, kept until the cluster carries it out.
//!
//! A server sends replies and events to other threads at once. So their changes must be visible to readers already.

use std::collections::{BTreeMap, VecDeque};

use node::applier::ApplierOutputs;
use node::messages::ApplierOutput;
use state::Revision;
use state::view::Reader;
use state::watch::{StreamId, StreamInput};

use crate::checks::Violation;

/// Deliveries that a watch stream may have waiting: few, so that streams often lag.
const QUEUE_MAX: usize = 8;

/// Outputs of the applier, in order, and the queues of the watch streams.
pub(super) struct Outputs {
    pub(super) emitted: Vec<ApplierOutput>,
    pub(super) queues: BTreeMap<StreamId, VecDeque<StreamInput>>,
    /// How often a queue has overflowed since this was looked at.
    pub(super) overflows: u64,
    reader: Reader,
    broken: Option<Violation>,
}

impl Outputs {
    pub(super) fn new(reader: Reader) -> Outputs {
        let (emitted, queues) = (Vec::new(), BTreeMap::new());
        Outputs { emitted, queues, overflows: 0, reader, broken: None }
    }

    /// # Errors
    /// Something was sent before readers could see it.
    pub(super) fn check(&mut self) -> Result<(), Violation> {
        self.broken.take().map_or(Ok(()), Err)
    }

    fn needs_visible(&mut self, what: &str, revision: Revision) {
        let visible = self.reader.revision();
        if revision > visible {
            self.broken = Some(format!("{what} of {revision} comes while readers see {visible}"));
        }
    }
}

impl ApplierOutputs for Outputs {
    fn emit(&mut self, output: ApplierOutput) {
        if let ApplierOutput::CommandReply(reply) = &output {
            self.needs_visible("a reply", reply.revision);
        }
        self.emitted.push(output);
    }

    fn deliver(&mut self, stream: StreamId, input: StreamInput) -> bool {
        if let StreamInput::Events(batch) = &input {
            self.needs_visible("an event", batch.last());
        }
        let Some(queue) = self.queues.get_mut(&stream) else { return true };
        if queue.len() >= QUEUE_MAX {
            self.overflows += 1;
            return false;
        }
        queue.push_back(input);
        true
    }

    fn mark_lagging(&mut self, stream: StreamId, mut input: StreamInput) {
        if let Some(queue) = self.queues.get_mut(&stream) {
            if let StreamInput::Lagged { through } = &mut input
                && !queue.is_empty()
            {
                // What is dropped here was not delivered: the stream goes on after its own position, as in the server.
                *through = Revision(0);
            }
            queue.clear();
            queue.push_back(input);
        }
    }
}
