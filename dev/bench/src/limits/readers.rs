//! Puts at a fixed rate during reads of all keys.

use anyhow::Result;

use super::Options;
use crate::activity::Activity;
use crate::disturbed::{Trials, alone_us};
use crate::loaded::Loaded;
use crate::report::{Report, Row, units};

/// The maximum ratio of the p99 to that without the reader.
const P99_RATIO_MAX: f64 = 1.2;

const READERS: [Activity; 5] = [
    Activity::HeldView,
    Activity::ListStreamed,
    Activity::ListPaged,
    Activity::Snapshot,
    Activity::HashKv,
];

pub(super) async fn measure(
    loaded: &Loaded,
    options: &Options,
    report: &mut Report<'_>,
) -> Result<()> {
    let pace = options.pace();
    // A first run to fill caches, which is not counted.
    alone_us(loaded, pace).await?;
    for reader in READERS {
        let mut trials = Trials::default();
        let mut before_us = alone_us(loaded, pace).await?;
        for _ in 0..options.rounds {
            before_us = trials.take(loaded, pace, reader, &loaded.data, before_us).await?;
        }
        let what = format!("p99 of {} put/s during {}", options.rate, reader.name());
        let detail = trials.to_string();
        let is_list = matches!(reader, Activity::ListStreamed | Activity::ListPaged);
        let row = Row::at_most(&what, trials.ratio(), P99_RATIO_MAX, "×", &detail);
        report.add(&row.shown_if(is_list, units::slowdown(trials.ratio())))?;
    }
    Ok(())
}
