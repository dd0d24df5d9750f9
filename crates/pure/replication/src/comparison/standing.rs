//! What a member concludes about its own data from the digests of the voters, and whether that justifies replacing it.
//!
//! Hashes are weak witnesses: a bug repeats on every member of one version, and a member that was filled from a snapshot repeats
//! its source. So a majority is enough to stop a member from serving, but not to replace its data.

use std::collections::BTreeMap;

use state::MemberId;
use state::digest::Digest;

use super::{MemberDigest, PARTS, Responses, history_at};

/// One witness may be the member that is wrong.
const WITNESSES_MIN: usize = 2;

/// How the data of one member compares with that of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// A majority has the same data.
    Confirmed,
    /// A majority has the same history. Other parts have changed too recently to be compared.
    SameHistory,
    /// No difference was found, but too few voters could be compared.
    Unknown,
    /// A voter differs, and neither side has a majority.
    Disputed,
    /// A majority has other data.
    Minority,
    /// All other voters, at least two, have other data. They differ in nothing among themselves, and run this member's version.
    Outvoted,
}

/// What the keyspaces that were compared so far say about one member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Findings {
    is_in_minority: bool,
    is_against_all: bool,
    /// The leader's state may be wrong as well.
    has_weak_witnesses: bool,
    is_disputed: bool,
    has_unconfirmed_history: bool,
    has_unconfirmed_part: bool,
}

impl Findings {
    /// Adds a keyspace. `voters` includes `member` if that votes.
    pub fn add(&mut self, member: MemberId, own: &Digest, voters: &Responses) {
        self.has_weak_witnesses |= voters.values().flatten().any(|it| !it.has_same_version);
        let history = MemberDigest::from(*own).history;
        self.has_unconfirmed_history |=
            !self.add_part(member, &history, voters, |digest| history_at(own, digest));
        for part in PARTS {
            let value = |digest: &MemberDigest| part(digest.parts).at(own.applied);
            self.has_unconfirmed_part |=
                !self.add_part(member, &part(own.parts).value, voters, value);
        }
    }

    /// Returns whether a majority has the own value.
    fn add_part<T: Ord>(
        &mut self,
        member: MemberId,
        own: &T,
        voters: &Responses,
        value: impl Fn(&MemberDigest) -> Option<T>,
    ) -> bool {
        let others = voters.iter().filter(|(voter, _)| **voter != member);
        let mut counts: BTreeMap<T, usize> = BTreeMap::new();
        for value in others.filter_map(|(_, digest)| value(digest.as_ref()?)) {
            *counts.entry(value).or_default() += 1;
        }
        self.has_weak_witnesses |= counts.len() > 1;
        let own_vote = usize::from(voters.contains_key(&member));
        let is_confirmed = (own_vote + counts.remove(own).unwrap_or(0)) * 2 > voters.len();
        let against = counts.into_values().max().unwrap_or(0);
        self.is_in_minority |= against * 2 > voters.len();
        self.is_against_all |= against >= WITNESSES_MIN && against + own_vote == voters.len();
        self.is_disputed |= against > 0 && !is_confirmed;
        is_confirmed
    }

    pub fn standing(&self) -> Standing {
        match self {
            Findings { is_against_all: true, has_weak_witnesses: false, .. } => Standing::Outvoted,
            Findings { is_in_minority: true, .. } => Standing::Minority,
            Findings { is_disputed: true, .. } => Standing::Disputed,
            Findings { has_unconfirmed_history: true, .. } => Standing::Unknown,
            Findings { has_unconfirmed_part: true, .. } => Standing::SameHistory,
            _ => Standing::Confirmed,
        }
    }
}

#[cfg(test)]
mod tests {
    use state::LogIndex;

    use super::super::tests::{digest, responses};
    use super::Standing::{Confirmed, Disputed, Minority, Outvoted, SameHistory, Unknown};
    use super::*;

    const VOTER: MemberId = MemberId(1);
    const STANDBY: MemberId = MemberId(9);

    /// The voters from 1 on have these hashes; 0 stands for no response.
    fn voters(hashes: &[u32]) -> Responses {
        responses(
            &hashes.iter().map(|hash| (*hash != 0).then(|| digest(*hash))).collect::<Vec<_>>(),
        )
    }

    /// Of a member with the hash 1 in each keyspace.
    fn standing(member: MemberId, keyspaces: &[Responses]) -> Standing {
        let mut findings = Findings::default();
        keyspaces.iter().for_each(|voters| findings.add(member, &digest(1), voters));
        findings.standing()
    }

    #[test]
    fn only_all_other_voters_and_at_least_two_outvote_a_member() {
        for (member, hashes, expected) in [
            (VOTER, &[1, 2, 2][..], Outvoted),
            (VOTER, &[1, 2, 2, 2, 2], Outvoted),
            (VOTER, &[1, 2, 2, 2, 0], Minority),
            (VOTER, &[1, 2, 2, 2, 1], Minority),
            (VOTER, &[1, 2, 2, 2, 3], Minority),
            (VOTER, &[1, 2], Disputed),
            (VOTER, &[1, 2, 0], Disputed),
            (VOTER, &[1, 2, 3], Disputed),
            (VOTER, &[1, 0, 0], Unknown),
            (VOTER, &[1, 1, 2], Confirmed),
            (STANDBY, &[2, 2], Outvoted),
            (STANDBY, &[2], Minority),
            (STANDBY, &[2, 2, 0], Minority),
            (STANDBY, &[1, 0, 0], Unknown),
            (STANDBY, &[1, 1, 2], Confirmed),
        ] {
            assert_eq!(standing(member, &[voters(hashes)]), expected, "{member}: {hashes:?}");
        }
    }

    #[test]
    fn a_voter_of_another_version_outvotes_nobody() {
        let mut voters = voters(&[1, 2, 2]);
        voters.insert(
            MemberId(3),
            Some(MemberDigest { has_same_version: false, ..digest(2).into() }),
        );
        assert_eq!(standing(VOTER, &[voters]), Minority);
    }

    #[test]
    fn voters_that_differ_in_another_keyspace_outvote_nobody() {
        assert_eq!(standing(VOTER, &[voters(&[1, 1, 1]), voters(&[1, 2, 2])]), Outvoted);
        assert_eq!(standing(VOTER, &[voters(&[1, 2, 2]), voters(&[1, 1, 2])]), Minority);
    }

    #[test]
    fn leases_outvote_a_member_unless_they_have_changed_later() {
        for (since, expected) in [(20, Outvoted), (21, SameHistory)] {
            let mut other = digest(1);
            (other.parts.leases.value, other.parts.leases.since) = (7, LogIndex(since));
            assert_eq!(standing(STANDBY, &[responses(&[Some(other); 2])]), expected);
        }
    }
}
