//! The round trip to another member, and whether the election timeout fits it.

use std::collections::VecDeque;
use std::time::Duration;

/// The shortest of so many samples counts: a busy member only makes them longer.
const SAMPLES_KEPT: usize = 3;

/// An election takes two round trips and two syncs, and must usually end before the next one begins.
const ROUND_TRIPS_PER_ELECTION_MIN: u32 = 5;
/// What a warning recommends, as etcd's manual does.
const ROUND_TRIPS_PER_ELECTION_ADVISED: u32 = 10;

/// The last measurements on one connection.
#[derive(Debug, Default)]
pub(super) struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    pub(super) fn push(&mut self, sample: Duration) {
        self.0.push_front(sample);
        self.0.truncate(SAMPLES_KEPT);
    }

    /// `None` until there are enough samples: the first may include the startup of the other member.
    pub(super) fn confirmed(&self) -> Option<Duration> {
        self.0.iter().min().copied().filter(|_| self.0.len() == SAMPLES_KEPT)
    }
}

/// The advice for an election timeout that is too short for a round trip.
pub fn timeout_advice(election: Duration, round_trip: Duration) -> Option<String> {
    (election < round_trip.saturating_mul(ROUND_TRIPS_PER_ELECTION_MIN)).then(|| {
        let (election_ms, round_trip_ms) = (election.as_millis(), round_trip.as_millis());
        let advised_ms = (round_trip_ms * u128::from(ROUND_TRIPS_PER_ELECTION_ADVISED)).next_multiple_of(100);
        format!(
            "--election-timeout={election_ms} is too short for a round trip of {round_trip_ms} ms: set it to {advised_ms} on all members"
        )
    })
}

#[test]
fn one_slow_response_is_no_long_round_trip() {
    let (mut round_trips, ms) = (RoundTrips::default(), Duration::from_millis);
    let advice = [900, 1, 900, 900, 251].map(|sample| {
        round_trips.push(ms(sample));
        timeout_advice(ms(1000), round_trips.confirmed()?)
    });
    assert_eq!(advice[..4], [None, None, None, None]);
    assert!(
        advice[4].as_ref().is_some_and(|text| text.contains("251 ms: set it to 2600")),
        "{advice:?}"
    );
}
