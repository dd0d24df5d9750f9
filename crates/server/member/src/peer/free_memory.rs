//! What the other members have said about their memory.
//!
//! The same data takes more memory in one process than in another, for example after a restart. All
//! must apply what one admits, so each admits only what fits the voter with the least free memory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use state::MemberId;
use state::memory_planner::FreeMemory;

/// A member repeats its free memory so often, because a message may be lost.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A member that is silent for so long restricts nobody.
const VALIDITY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct PeerMemory {
    sent: Option<(Instant, FreeMemory)>,
    received: BTreeMap<MemberId, (Instant, FreeMemory)>,
}

impl PeerMemory {
    /// Whether to send `own` now.
    pub(super) fn take_own(&mut self, now: Instant, own: FreeMemory) -> bool {
        let is_known = |(at, sent): (Instant, FreeMemory)| {
            now - at < REPEAT_INTERVAL && !own.differs_from(sent)
        };
        if self.sent.is_some_and(is_known) {
            return false;
        }

        self.sent = Some((now, own));
        true
    }

    pub(super) fn receive(&mut self, now: Instant, from: MemberId, free: FreeMemory) {
        self.received.insert(from, (now, free));
    }

    pub(super) fn least(
        &mut self,
        now: Instant,
        is_voter: impl Fn(MemberId) -> bool,
    ) -> Option<FreeMemory> {
        self.received.retain(|_, (at, _)| now - *at < VALIDITY);

        let of_voters = self.received.iter().filter(|(member, _)| is_voter(**member));
        of_voters.map(|(_, (_, free))| *free).reduce(FreeMemory::least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(free_mib: u64, is_filled: bool) -> FreeMemory {
        FreeMemory { free_bytes: free_mib << 20, is_filled }
    }

    #[test]
    fn only_voters_count_and_only_while_they_speak() {
        let begun = Instant::now();
        let mut peers = PeerMemory::default();
        peers.receive(begun, MemberId(1), free(5, true));
        peers.receive(begun + REPEAT_INTERVAL, MemberId(2), free(3, false));
        peers.receive(begun + REPEAT_INTERVAL, MemberId(3), free(0, true));

        let mut least = |after| peers.least(begun + after, |member| member != MemberId(3));
        assert_eq!(least(REPEAT_INTERVAL), Some(free(3, true)));
        assert_eq!(least(VALIDITY), Some(free(3, false)));
        assert_eq!(least(2 * VALIDITY), None);
    }

    #[test]
    fn the_free_memory_is_sent_when_it_changes_and_repeated() {
        let begun = Instant::now();
        let mut peers = PeerMemory::default();

        let all =
            [free(900, false), free(899, false), free(9, false), free(8, false), free(8, true)];
        assert_eq!(all.map(|it| peers.take_own(begun, it)), [true, false, true, true, true]);
        assert!(!peers.take_own(begun, free(8, true)));
        assert!(peers.take_own(begun + REPEAT_INTERVAL, free(8, true)));
    }
}
