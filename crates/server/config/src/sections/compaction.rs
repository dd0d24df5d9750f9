//! The settings for the speed of compactions.

use std::time::Duration;

use crate::settings::Settings;
use crate::settings::numbers::positive;

/// etcd's defaults, for the flag that is zero.
const BATCH_VERSIONS: usize = 1000;
const BATCH_PAUSE: Duration = Duration::from_millis(10);

/// Slows down compactions by a pause after each batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionBatches {
    pub versions: usize,
    pub pause: Duration,
}

/// etcd's defaults remove 100,000 versions a second at most, and a member can supersede more. So ours are zero.
pub(crate) fn batches(settings: &Settings) -> Option<CompactionBatches> {
    let versions = usize::try_from(settings.int("compaction-batch-limit")).ok();
    let versions = versions.filter(|versions| *versions > 0);
    let pause = positive(settings, "compaction-sleep-interval");
    (versions.is_some() || pause.is_some()).then(|| CompactionBatches {
        versions: versions.unwrap_or(BATCH_VERSIONS),
        pause: pause.unwrap_or(BATCH_PAUSE),
    })
}
