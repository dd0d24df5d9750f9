//! Measures compactions for the metrics.

use std::time::Instant;

use state::{Revision, State};
use telemetry::metrics::METRICS;

#[derive(Debug)]
pub(crate) struct CompactionTimes {
    /// The compacted revision at the last sweep.
    compacted: Option<Revision>,
    /// When the oldest compaction began whose versions are not removed yet.
    begun: Option<Instant>,
}

impl CompactionTimes {
    pub(crate) fn new(state: &State) -> CompactionTimes {
        CompactionTimes { compacted: state.reader().compacted(), begun: None }
    }

    /// A sweep that began at this time has ended.
    pub(crate) fn swept(&mut self, state: &State, sweep_begun: Instant) {
        let compacted = state.reader().compacted();
        if std::mem::replace(&mut self.compacted, compacted) != compacted {
            self.begun.get_or_insert(sweep_begun);
        }
        if let Some(begun) = self.begun.take_if(|_| state.is_swept()) {
            METRICS.data.compactions_ms.observe(begun.elapsed().as_secs_f64() * 1000.0);
        }
    }
}
