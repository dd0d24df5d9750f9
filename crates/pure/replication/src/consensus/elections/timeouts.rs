//! The election timeout of a member: a pure function, so that a simulated run can be repeated.
//!
//! The `raft` crate draws this number at random whenever the role changes; it is overwritten before
//! every tick, in production and in simulation.

/// Ticks between the elections that two members begin when the leader has stopped: the first is decided by then.
const STAGGER_TICKS: usize = 2;

/// Ticks without a leader before an election in `term`: at least `election_ticks` and less than
/// twice as many, different for each member and term.
pub fn election_timeout_ticks(seed: u64, member: u64, term: u64, election_ticks: usize) -> usize {
    let mixed = mix(mix(mix(seed).wrapping_add(member)).wrapping_add(term));
    let spread = mixed % election_ticks as u64;
    election_ticks + usize::try_from(spread).expect("less than a usize")
}

/// The timeout if the leader is known to have stopped, and `others` members begin their elections before this one. It is in
/// the same range, because raft accepts no other timeout.
pub fn succession_ticks(others: usize, election_ticks: usize) -> usize {
    (election_ticks + 1 + STAGGER_TICKS * others).min(2 * election_ticks - 1)
}

/// The finalizer of SplitMix64: every bit of the input reaches every bit of the output.
pub(in crate::consensus) fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_clusters_stay_in_the_range() {
        for (others, election_ticks) in [(0, 10), (1, 10), (5, 10), (9, 10), (0, 2)] {
            let ticks = succession_ticks(others, election_ticks);
            assert!((election_ticks..2 * election_ticks).contains(&ticks), "{ticks}");
        }
    }

    #[test]
    fn timeouts_spread_over_the_whole_range_and_repeat() {
        let mut seen = [0; 10];
        for term in 0..1000 {
            let ticks = election_timeout_ticks(1, 2, term, 10);
            assert_eq!(ticks, election_timeout_ticks(1, 2, term, 10));
            seen[ticks - 10] += 1;
        }
        assert!(seen.iter().all(|count| *count > 50), "{seen:?}");
    }
}
