//! What the other members have said about their memory.
//!
//! The same data takes more memory in one process than in another, for example after a restart. All
//! must apply what one admits, so each admits only what fits the voter with the least room.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use state::MemberId;
use state::memory_room::SharedRoom;

/// A member repeats its room so often, because a message may be lost.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A member that is silent for so long restricts nobody.
const VALIDITY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Rooms {
    sent: Option<(Instant, SharedRoom)>,
    received: BTreeMap<MemberId, (Instant, SharedRoom)>,
}

impl Rooms {
    /// Whether to send `own` now.
    pub(super) fn take_own(&mut self, now: Instant, own: SharedRoom) -> bool {
        let is_known = |(at, sent): (Instant, SharedRoom)| {
            now - at < REPEAT_INTERVAL && !own.differs_from(sent)
        };
        if self.sent.is_some_and(is_known) {
            return false;
        }

        self.sent = Some((now, own));
        true
    }

    pub(super) fn receive(&mut self, now: Instant, from: MemberId, room: SharedRoom) {
        self.received.insert(from, (now, room));
    }

    pub(super) fn least(
        &mut self,
        now: Instant,
        is_voter: impl Fn(MemberId) -> bool,
    ) -> Option<SharedRoom> {
        self.received.retain(|_, (at, _)| now - *at < VALIDITY);

        let of_voters = self.received.iter().filter(|(member, _)| is_voter(**member));
        of_voters.map(|(_, (_, room))| *room).reduce(SharedRoom::least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(free_mib: u64, is_filled: bool) -> SharedRoom {
        SharedRoom { free_bytes: free_mib << 20, is_filled }
    }

    #[test]
    fn only_voters_count_and_only_while_they_speak() {
        let begun = Instant::now();
        let mut rooms = Rooms::default();
        rooms.receive(begun, MemberId(1), room(5, true));
        rooms.receive(begun + REPEAT_INTERVAL, MemberId(2), room(3, false));
        rooms.receive(begun + REPEAT_INTERVAL, MemberId(3), room(0, true));

        let mut least = |after| rooms.least(begun + after, |member| member != MemberId(3));
        assert_eq!(least(REPEAT_INTERVAL), Some(room(3, true)));
        assert_eq!(least(VALIDITY), Some(room(3, false)));
        assert_eq!(least(2 * VALIDITY), None);
    }

    #[test]
    fn a_room_is_sent_when_it_changes_and_repeated() {
        let begun = Instant::now();
        let mut rooms = Rooms::default();

        let all =
            [room(900, false), room(899, false), room(9, false), room(8, false), room(8, true)];
        assert_eq!(all.map(|it| rooms.take_own(begun, it)), [true, false, true, true, true]);
        assert!(!rooms.take_own(begun, room(8, true)));
        assert!(rooms.take_own(begun + REPEAT_INTERVAL, room(8, true)));
    }
}
