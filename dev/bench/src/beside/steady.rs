//! The p99 of puts at a fixed rate during a compaction, a list and a snapshot.
//!
//! ```text
//! a round of a server:  garbage · alone · compaction · alone · list · alone · snapshot · alone
//! ```
//!
//! A compaction ends before the puts: only those that were due during it count, or during its first second if it was
//! shorter. Lists and snapshots are repeated during the puts.

use anyhow::Result;

use super::Options;
use crate::activity::Activity;
use crate::comparison::{Comparison, Limit, Measured};
use crate::disturbed::{Trials, alone_us};
use crate::load::{Data, in_order, put_all};
use crate::loaded::Loaded;
use crate::report::units;

/// Revisions that a compaction removes.
const GARBAGE: u64 = 500_000;
/// The keys of the list, which have their own first letter: 500 MB.
const LIST_KEYS: u64 = 122_071;
const LIST_VALUE_BYTES: usize = 4096;
/// The limit of the ratio to the p99 of puts alone.
const P99: Limit = Limit::Itself(1.5);
const ACTIVITIES: [Activity; 3] =
    [Activity::CompactOnce, Activity::ListStreamed, Activity::Snapshot];

struct Steady<'a> {
    loaded: &'a Loaded,
    list: Data,
    trials: [Trials; ACTIVITIES.len()],
    /// Revisions superseded since the last compaction.
    garbage: u64,
}

/// One line per activity and server.
pub(super) async fn measure(
    servers: &[Loaded],
    options: &Options,
    comparison: &mut Comparison<'_>,
) -> Result<()> {
    let mut all = Vec::new();
    for loaded in servers {
        let list = options.data(options.sized(LIST_KEYS), LIST_VALUE_BYTES).under('l');
        put_all(loaded.server.address, &list, list.keys, in_order).await?;
        loaded.wait_idle(options.settle).await?;
        // A first run to fill caches, which is not counted.
        alone_us(loaded, options.pace()).await?;
        let garbage = options.pace().puts();
        all.push(Steady { loaded, list, trials: Default::default(), garbage });
    }
    for _ in 0..options.rounds {
        for steady in &mut all {
            steady.round(options).await?;
        }
    }
    for (i, activity) in ACTIVITIES.into_iter().enumerate() {
        let measured = all.iter().map(|steady| {
            let trials = &steady.trials[i];
            let value = trials.ratio();
            let shown = Some(units::slowdown(value));
            Measured { value, text: format!("{value:.2}× ({trials})"), shown }
        });
        let measured: Vec<Measured> = measured.collect();
        let beside = match activity {
            Activity::CompactOnce => format!("{} revisions are compacted", options.sized(GARBAGE)),
            Activity::ListStreamed => {
                let keys = options.sized(LIST_KEYS);
                format!("lists of {keys} keys with {LIST_VALUE_BYTES} bytes each stream")
            }
            _ => "snapshots stream".to_owned(),
        };
        let what = format!("p99 of {} put/s while {beside}", options.rate);
        comparison.add(&what, P99, &measured)?;
    }
    Ok(())
}

impl Steady<'_> {
    async fn round(&mut self, options: &Options) -> Result<()> {
        let (pace, loaded) = (options.pace(), self.loaded);
        let puts = pace.puts();
        // The puts of the run alone create garbage as well.
        let missing = options.sized(GARBAGE).saturating_sub(self.garbage + puts);
        loaded.put(missing, Data::scattered).await?;
        loaded.wait_idle(options.settle).await?;
        let mut before_us = alone_us(loaded, pace).await?;
        for (activity, trials) in ACTIVITIES.into_iter().zip(&mut self.trials) {
            let keys = match activity {
                Activity::ListStreamed => &self.list,
                _ => &loaded.data,
            };
            before_us = trials.take(loaded, pace, activity, keys, before_us).await?;
        }
        // The runs since the compaction: one, and two for each of the other activities.
        self.garbage = puts * 5;
        Ok(())
    }
}
