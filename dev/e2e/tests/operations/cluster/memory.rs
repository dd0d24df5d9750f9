//! Whether the members need more and more memory, although the load adds no data.
//!
//! ```text
//! samples of a process   41 43 44 │ 44 45 44 │ 44 45 45 MiB       medians of the first and the last third: 43 and 45 ✓
//! ```

use std::collections::BTreeMap;
use std::fmt;

use sim::checks::Violation;

use crate::cluster::members::Cluster;

/// Fewer samples show how a process starts, not how it grows.
const SAMPLES_MIN: usize = 60;
/// Growth that an allocator and caches explain: a part of the memory, and a constant for processes that need little.
const GROWTH_PERCENT_MAX: u64 = 10;
const GROWTH_BYTES_MAX: u64 = 8 << 20;

/// The resident memory of each member since its process was started, in bytes, in the order of time.
#[derive(Default)]
pub(crate) struct Memory {
    samples: BTreeMap<u16, Vec<u64>>,
}

impl Memory {
    pub(crate) fn sample(&mut self, cluster: &mut Cluster) {
        for (number, member) in cluster.members() {
            self.samples.entry(number).or_default().push(
                member
                    .process()
                    .resident_bytes()
                    .unwrap_or_else(|_| panic!("a member has ended:\n{}", member.whole_log())),
            );
        }
    }

    /// Compares the first and the last third of the samples of each member.
    ///
    /// # Errors
    /// A member has grown.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        for (number, samples) in &self.samples {
            let Thirds { first, last } = Thirds::of(samples);
            let limit = first + first * GROWTH_PERCENT_MAX / 100 + GROWTH_BYTES_MAX;
            if samples.len() >= SAMPLES_MIN && last > limit {
                return Err(format!("the memory of m{number} grew from {first} to {last} bytes"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, samples) in &self.samples {
            let Thirds { first, last } = Thirds::of(samples);
            let separator = if *number == 1 { "" } else { ", " };
            write!(formatter, "{separator}m{number} {} → {} MiB", first >> 20, last >> 20)?;
        }
        Ok(())
    }
}

/// Medians, because single samples contain snapshots that are being written.
struct Thirds {
    first: u64,
    last: u64,
}

impl Thirds {
    fn of(samples: &[u64]) -> Thirds {
        let third = samples.len().div_ceil(3);
        let (first, last) = (&samples[..third], &samples[samples.len() - third..]);
        Thirds { first: median(first), last: median(last) }
    }
}

fn median(samples: &[u64]) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied().unwrap_or(0)
}

#[test]
fn memory_that_grows_all_the_time_is_found() {
    let grown = |bytes_per_sample: u64| {
        let samples = (0..90).map(|at| (50 << 20) + at * bytes_per_sample).collect();
        Memory { samples: BTreeMap::from([(1, samples)]) }.check()
    };
    assert_eq!(grown(0), Ok(()));
    assert_eq!(grown(100 << 10), Ok(()), "6 MB are a cache");
    grown(300 << 10).expect_err("18 MB are a leak");
}
