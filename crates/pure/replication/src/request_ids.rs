//! Ids of requests: unique among the members of a cluster and among the runs of a member.
//!
//! ```text
//! 63    62        47 46                          12 11        0
//! │ own │ member: 16 │ start in ms since 1970: 35 │ number: 12 │
//! ```
//!
//! Every member applies every command and looks up who waits for it, so an id must not repeat while a
//! command with it may still be in the log. The number overflows into the time. So ids repeat only if
//! a member has served more than 4096 requests per millisecond from its start on.

use state::mutants::{self, Mutant};
use state::{MemberId, RequestId};

const OWN: u64 = 1 << 63;
const MEMBER_SHIFT: u32 = RequestId::MEMBER_SHIFT;
const NUMBER_BITS: u32 = 12;

/// The ids of one run of a member.
#[derive(Clone, Copy, Debug)]
pub struct RequestIds {
    member: u64,
    first: u64,
}

impl RequestIds {
    /// For a run that started at this time in milliseconds since 1970.
    pub fn new(member: MemberId, started_ms: u64) -> RequestIds {
        let member = u64::from(member.in_requests()) << MEMBER_SHIFT;
        let started_ms = if mutants::is(Mutant::RequestIdsRepeat) { 0 } else { started_ms };
        RequestIds { member, first: started_ms << NUMBER_BITS }
    }

    /// The id of a client's request of this number.
    pub fn of_client(&self, number: u64) -> RequestId {
        let suffix = self.first.wrapping_add(number) & ((1 << MEMBER_SHIFT) - 1);
        RequestId(self.member | suffix)
    }

    /// The id of the member's own command of this number.
    pub fn of_member(&self, number: u64) -> RequestId {
        RequestId(OWN | self.of_client(number).0)
    }
}

/// Whether a member made the command itself, so that no client waits for it.
pub fn is_own(request: RequestId) -> bool {
    request.0 & OWN != 0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const STARTED_MS: u64 = 1_797_000_000_000;

    #[test]
    fn members_runs_and_own_commands_have_different_ids() {
        let mut ids = BTreeSet::new();
        for member in [0x8e9e_05c5_2164_694d, 0x91bc_3c39_8fb3_c146, 1] {
            // The second run starts when the first has served a thousand requests a millisecond.
            for started_ms in [STARTED_MS, STARTED_MS + 100] {
                let run = RequestIds::new(MemberId(member), started_ms);
                for number in (0..100_000).step_by(99) {
                    assert!(ids.insert(run.of_client(number)));
                    assert!(ids.insert(run.of_member(number)));
                    assert!(is_own(run.of_member(number)) && !is_own(run.of_client(number)));
                }
            }
        }
    }

    #[test]
    fn many_requests_do_not_reach_the_bits_of_the_member() {
        let (this, other) =
            (RequestIds::new(MemberId(1), u64::MAX), RequestIds::new(MemberId(2), 0));
        assert_eq!(this.of_client(1 << 40).0 >> MEMBER_SHIFT, 1);
        assert_eq!(other.of_client(u64::MAX).0 >> MEMBER_SHIFT, 2);
    }
}
