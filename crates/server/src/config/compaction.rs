//! The settings for the speed of compactions.

use std::time::Duration;

use super::numbers::positive;
use super::settings::Settings;

/// etcd's values for the flag that is not given.
const BATCH_VERSIONS: usize = 1000;
const BATCH_PAUSE: Duration = Duration::from_millis(10);

/// Slows down compactions by a pause after each batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionBatches {
    pub versions: usize,
    pub pause: Duration,
}

/// etcd's defaults remove 100,000 versions a second at most, and a member can supersede more. So they apply only if a flag is given.
pub(super) fn batches(settings: &Settings) -> Option<CompactionBatches> {
    let (limit, interval) = ("compaction-batch-limit", "compaction-sleep-interval");
    let versions = usize::try_from(settings.int(limit)).ok();
    let versions = versions.filter(|versions| *versions > 0 && settings.is_set(limit));
    let pause = positive(settings, interval).filter(|_| settings.is_set(interval));
    (versions.is_some() || pause.is_some()).then(|| CompactionBatches {
        versions: versions.unwrap_or(BATCH_VERSIONS),
        pause: pause.unwrap_or(BATCH_PAUSE),
    })
}
