//! Gives the changes of a turn to the watch streams, and keeps the history that they must read.

use std::sync::Arc;

use state::keyspace::Keyspace;
use state::mutants::{self, Mutant};
use state::outcome::{Event, UnlistedKeys};
use state::{ClusterTime, KeyspaceId};
use watch::{StreamInput, WatchHub};

use super::{Applier, ApplierOutputs};

/// Gives the changes of a published turn to the streams of a hub.
pub(super) fn inform(
    hub: &mut WatchHub,
    keyspace: &Keyspace,
    events: Vec<Event>,
    unlisted: Option<UnlistedKeys>,
    outputs: &mut dyn ApplierOutputs,
) {
    let revision = keyspace.revision();
    if let Some(keys) = unlisted {
        let lagging = hub.publish_unlisted(revision, &keys, keyspace.reader());
        keyspace.keep_from(hub.kept_from());
        for (stream, input) in lagging {
            if !outputs.deliver(stream, input.clone()) {
                outputs.mark_lagging(stream, input);
            }
        }
    }

    let mut full = Vec::new();
    if let Some(deliveries) = hub.publish(revision, keyspace.compacted(), events) {
        for &stream in deliveries.streams {
            let batch = StreamInput::Events(Arc::clone(&deliveries.batch));
            if !outputs.deliver(stream, batch) {
                full.push(stream);
            }
        }
    }
    if mutants::is(Mutant::SlowStreamLosesEvents) {
        return;
    }
    for stream in full {
        outputs.mark_lagging(stream, hub.mark_lagging(stream));
    }
}

impl Applier {
    /// Lets the sweep pass what the streams have read, or have failed to read in time.
    pub(super) fn release_history(&mut self, now: ClusterTime) {
        let is_urgent = self.is_memory_short && self.schedule.is_far_behind(&self.state);
        let Applier { state, hub, tenants, with_holds, .. } = self;

        with_holds.retain(|&id: &KeyspaceId| {
            let hub = if id.is_default() { Some(&mut *hub) } else { tenants.existing_hub(id) };
            let (Some(hub), Some(keyspace)) = (hub, state.keyspace(id)) else { return false };

            hub.expire_holds(now, is_urgent);
            keyspace.keep_from(hub.kept_from());
            hub.kept_from().is_some()
        });
    }
}
