//! Measures compactions for the metrics, and logs their end.

use std::time::{Duration, Instant, UNIX_EPOCH};

use config::duration;
use state::{Revision, State};
use telemetry::metrics::METRICS;
use telemetry::metrics::data::signed;

#[derive(Debug)]
pub(crate) struct CompactionTimes {
    /// The compacted revision at the last sweep.
    compacted: Option<Revision>,
    /// The total of the state at the last sweep.
    removed_versions: u64,
    /// The oldest compaction whose versions are not removed yet.
    running: Option<RunningCompaction>,
}

#[derive(Debug)]
struct RunningCompaction {
    begun: Instant,
    removed_versions: u64,
}

impl CompactionTimes {
    /// The startup has finished the last compaction, which a stop may have interrupted.
    pub(crate) fn new(state: &State) -> CompactionTimes {
        let compacted = state.reader().compacted();
        let removed_versions = state.totals().removed_versions;
        if compacted.is_some() {
            log_end(compacted, None, removed_versions);
        }

        CompactionTimes { compacted, removed_versions, running: None }
    }

    /// A sweep that began at this time has ended.
    pub(crate) fn swept(&mut self, state: &State, begun: Instant) {
        let (compacted, total) = (state.reader().compacted(), state.totals().removed_versions);
        let removed = total - std::mem::replace(&mut self.removed_versions, total);
        let is_new = std::mem::replace(&mut self.compacted, compacted) != compacted;
        // Versions without a new compaction are left from before a restart.
        if is_new || removed > 0 {
            let running =
                self.running.get_or_insert(RunningCompaction { begun, removed_versions: 0 });
            running.removed_versions += removed;
            METRICS.data.compacted_versions.inc_by(removed);
            METRICS.data.compaction_pauses_ms.observe(begun.elapsed().as_secs_f64() * 1000.0);
        }
        if let Some(ended) = self.running.take_if(|_| state.is_swept()) {
            let took = ended.begun.elapsed();
            METRICS.data.compactions_ms.observe(took.as_secs_f64() * 1000.0);
            METRICS
                .data
                .last_compaction
                .set(signed(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()));
            log_end(compacted, Some(took), ended.removed_versions);
        }
    }
}

fn log_end(compacted: Option<Revision>, took: Option<Duration>, removed_versions: u64) {
    tracing::info!(
        "compact-revision" = compacted.map(|revision| revision.0),
        took = took.map(duration::text),
        "number-of-keys-compacted" = removed_versions,
        "finished scheduled compaction"
    );
}
