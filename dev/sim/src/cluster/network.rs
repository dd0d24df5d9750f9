//! Links between members: messages take time, get lost, come twice, or not at all in one direction.

use std::collections::BTreeSet;

use fastrand::Rng;
use state::MemberId;

use super::bandwidth::Link;
use super::settings::NetworkFaults;

/// Which links work.
#[derive(Debug, Default)]
pub(super) struct Network {
    /// Links that lose everything, by sender and receiver.
    cut: BTreeSet<(MemberId, MemberId)>,
    /// The members behind the partition of a disaster, which [`Network::heal`] leaves.
    pub(super) lost: BTreeSet<MemberId>,
    /// All other links carry any number of bytes at once.
    pub(super) link: Option<Link>,
}

/// When the copies of a message arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    Never,
    Once(u64),
    Twice(u64, u64),
}

impl Network {
    pub(super) fn is_cut(&self, from: MemberId, to: MemberId) -> bool {
        self.cut.contains(&(from, to)) || self.lost.contains(&from) != self.lost.contains(&to)
    }

    /// Decides about a message between two members that can reach each other.
    pub(super) fn arrival(faults: &NetworkFaults, rng: &mut Rng) -> Arrival {
        let happens = |rng: &mut Rng, thousandths: u32| rng.u32(..1000) < thousandths;
        if happens(rng, faults.lost) {
            return Arrival::Never;
        }
        let is_late = happens(rng, faults.late);
        let delay_ms = rng.u64(..=if is_late { faults.late_ms } else { faults.delay_ms });
        if happens(rng, faults.repeated) {
            return Arrival::Twice(delay_ms, delay_ms + rng.u64(..faults.repeated_ms));
        }
        Arrival::Once(delay_ms)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.cut.is_empty()
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Cuts one direction of a link.
    pub(super) fn cut(&mut self, from: MemberId, to: MemberId) {
        self.cut.insert((from, to));
    }

    /// Cuts the links between one member and some others.
    pub(super) fn separate(&mut self, one: MemberId, others: &[MemberId]) {
        self.cut.extend(others.iter().flat_map(|other| [(one, *other), (*other, one)]));
    }

    /// Separates members: one from all others, two groups, or a few links in one direction.
    pub(super) fn partition(&mut self, members: &[MemberId], rng: &mut Rng) {
        let one = members[rng.usize(..members.len())];
        let (kind, group) = (rng.u8(..4), rng.u64(..));
        let in_group = |member: MemberId| group >> (member.0 % 64) & 1 == 1;
        for from in members {
            for to in members {
                let is_cut = match kind {
                    0 => (*from == one) != (*to == one),
                    1 => in_group(*from) != in_group(*to),
                    2 => *from == one && in_group(*to),
                    _ => *to == one && in_group(*from),
                };
                if is_cut && from != to {
                    self.cut.insert((*from, *to));
                }
            }
        }
    }
}
