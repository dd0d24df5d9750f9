//! Reads the copies of the relay, for all connections.

use std::collections::HashMap;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::relay::{Content, Part};
use super::tap::{Found, Tap};

/// Copies that are read before the secondary gets its next requests.
const PARTS_AT_ONCE: usize = 100_000;

/// A request that has no answer for so long no longer holds up the comparison.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Traffic {
    parts: Receiver<Part>,
    /// By the numbers of the connections; `None` for one that is not gRPC.
    taps: HashMap<u64, Option<Tap>>,
}

/// What has passed the relay since the last time.
pub(super) struct Observed {
    pub(super) found: Found,
    /// The answers to all requests before this time are known.
    pub(super) complete_until: Instant,
    /// Connections of which the relay makes no more copies.
    pub(super) dropped_count: usize,
}

impl Traffic {
    pub(super) fn new(parts: Receiver<Part>) -> Traffic {
        Traffic { parts, taps: HashMap::new() }
    }

    /// Reads the copies that wait.
    pub(super) fn observe(&mut self) -> Observed {
        let found = Found::default();
        let mut observed = Observed { found, complete_until: Instant::now(), dropped_count: 0 };
        for count in 1..=PARTS_AT_ONCE {
            let Ok(part) = self.parts.try_recv() else { break };
            self.take(&part, &mut observed);
            if count == PARTS_AT_ONCE {
                observed.complete_until = observed.complete_until.min(part.at);
            }
        }
        let read_until = observed.complete_until;
        for tap in self.taps.values_mut().flatten() {
            tap.take_events(&mut observed.found);
            let is_awaited = |asked: &Instant| read_until.duration_since(*asked) < ANSWER_WAIT_MAX;
            let awaited = tap.unanswered().filter(is_awaited);
            observed.complete_until = awaited.fold(observed.complete_until, Instant::min);
        }
        observed
    }

    fn take(&mut self, part: &Part, observed: &mut Observed) {
        let Content::Bytes(side, bytes) = &part.content else {
            observed.dropped_count += usize::from(matches!(part.content, Content::Dropped));
            if let Some(Some(mut tap)) = self.taps.remove(&part.connection) {
                tap.take_events(&mut observed.found);
            }
            return;
        };
        let tap = self.taps.entry(part.connection).or_insert_with(|| Some(Tap::new()));
        if let Some(readable) = tap
            && readable.push(*side, bytes, part.at, &mut observed.found).is_err()
        {
            *tap = None;
        }
    }
}
