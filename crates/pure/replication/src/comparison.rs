//! Judges the [digests](state::digest) of the voters: which of them have other data than the majority?
//!
//! One member takes its own digest, and asks the others for theirs once they have applied as far. Each part is judged by itself,
//! among the members that can say what it was at that entry.

mod standing;

use std::collections::{BTreeMap, BTreeSet};

use state::digest::{Digest, Part, Parts};
use state::view::Tables;
use state::{FormatLevel, MemberId};

pub use standing::{Findings, Standing};

/// The members whose digests count: the voters. A learner compares itself with them, so it never causes an alarm. Below the format
/// level for repairs, it counts as well.
pub fn witnesses(tables: &Tables) -> Vec<MemberId> {
    let counts_learners = tables.format_level < FormatLevel::REPAIR;
    tables
        .members
        .iter()
        .filter(|it| counts_learners || !it.is_learner)
        .map(|it| it.member_id())
        .collect()
}

/// A hash of the history, as HashKV computes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryHash {
    pub hash: u32,
    /// Hashes can be compared if this is equal.
    pub compact_revision: i64,
    /// The last revision that it covers.
    pub revision: i64,
}

/// The response of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberDigest {
    pub history: HistoryHash,
    pub parts: Parts,
    /// It is known to run the release of the member that asks.
    pub has_same_version: bool,
}

impl From<Digest> for MemberDigest {
    fn from(Digest { history, parts, .. }: Digest) -> MemberDigest {
        let (hash, compact_revision) = (history.hash, history.compact_revision);
        let history = HistoryHash { hash, compact_revision, revision: history.hash_revision };
        MemberDigest { history, parts, has_same_version: true }
    }
}

/// The result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All members have the same data.
    Same,
    /// No difference was found. Some members are down or behind, or have changed a part since.
    Incomplete,
    /// These members differ from the majority.
    Minority(Vec<MemberId>),
    /// Members differ, and no majority of all members is known to have the same data.
    Unclear { is_complete: bool },
}

/// The responses of all [`witnesses`], of which the asking member may be one; `None` if a member has not responded.
pub type Responses = BTreeMap<MemberId, Option<MemberDigest>>;

const PARTS: [fn(Parts) -> Part; 3] =
    [|parts| parts.compaction, |parts| parts.users_and_roles, |parts| parts.leases];

/// Compares all responses at the entry of `own`.
pub fn judge(own: &Digest, responses: &Responses) -> Verdict {
    let of_history = judge_part(responses, |digest| history_at(own, digest));
    let of_parts =
        PARTS.map(|part| judge_part(responses, |digest| part(digest.parts).at(own.applied)));
    let verdicts = || of_parts.iter().chain([&of_history]);
    let minority = verdicts().flat_map(|verdict| match verdict {
        Verdict::Minority(members) => &members[..],
        _ => &[],
    });
    let minority: BTreeSet<MemberId> = minority.copied().collect();
    if !minority.is_empty() {
        return Verdict::Minority(minority.into_iter().collect());
    }
    let unclear = [true, false].map(|is_complete| Verdict::Unclear { is_complete });
    let mut worst_first = unclear.into_iter().chain([Verdict::Incomplete]);
    worst_first.find(|worst| verdicts().any(|verdict| verdict == worst)).unwrap_or(Verdict::Same)
}

/// Whether a member has responded, but had changed a part after the entry of `own`. Another comparison may cover it.
pub fn has_overtaken(own: &Digest, responses: &Responses) -> bool {
    responses.values().flatten().any(|digest| {
        let has_changed = |parts| PARTS.iter().any(|part| part(parts).at(own.applied).is_none());
        history_at(own, digest).is_none() || has_changed(digest.parts)
    })
}

fn history_at(own: &Digest, digest: &MemberDigest) -> Option<HistoryHash> {
    Some(digest.history).filter(|hash| hash.compact_revision == own.history.compact_revision)
}

fn judge_part<T: Ord>(
    responses: &Responses,
    value: impl Fn(&MemberDigest) -> Option<T>,
) -> Verdict {
    let mut groups: BTreeMap<T, Vec<MemberId>> = BTreeMap::new();
    for (member, digest) in responses {
        if let Some(value) = digest.as_ref().and_then(&value) {
            groups.entry(value).or_default().push(*member);
        }
    }
    let is_complete = groups.values().map(Vec::len).sum::<usize>() == responses.len();
    let is_majority = |group: &[MemberId]| group.len() * 2 > responses.len();
    match groups.len() {
        1 if is_complete => Verdict::Same,
        0 | 1 => Verdict::Incomplete,
        _ if groups.values().any(|group| is_majority(group)) => {
            let others = groups.into_values().filter(|group| !is_majority(group));
            Verdict::Minority(others.flatten().collect())
        }
        _ => Verdict::Unclear { is_complete },
    }
}

#[cfg(test)]
mod tests {
    use state::LogIndex;
    use state::mvcc::hash::HashKv;

    use super::*;

    /// The digest of a member at entry 20, whose parts have not changed since entry 10.
    pub(super) fn digest(hash: u32) -> Digest {
        let part = Part { value: 6, since: LogIndex(10) };
        Digest {
            applied: LogIndex(20),
            history: HashKv { hash, compact_revision: 5, hash_revision: 9, store_revision: 9 },
            parts: Parts { compaction: part, users_and_roles: part, leases: part },
        }
    }

    pub(super) fn responses(digests: &[Option<Digest>]) -> Responses {
        (1..).map(MemberId).zip(digests.iter().map(|digest| digest.map(Into::into))).collect()
    }

    fn verdict(digests: &[Option<Digest>]) -> Verdict {
        judge(&digests[0].expect("the own digest"), &responses(digests))
    }

    fn minority(members: &[u64]) -> Verdict {
        Verdict::Minority(members.iter().copied().map(MemberId).collect())
    }

    #[test]
    fn members_that_differ_from_the_majority_are_found() {
        let hash = |hash| Some(digest(hash));
        for (hashes, expected) in [
            (&[hash(1), hash(1), hash(1)][..], Verdict::Same),
            (&[hash(1), hash(2), hash(1)], minority(&[2])),
            (&[hash(2), hash(1), hash(1)], minority(&[1])),
            (&[hash(1), hash(2), hash(3), hash(1), hash(1)], minority(&[2, 3])),
            (&[hash(1), hash(2)], Verdict::Unclear { is_complete: true }),
            (&[hash(1), hash(2), hash(3)], Verdict::Unclear { is_complete: true }),
            (&[hash(1), hash(2), None], Verdict::Unclear { is_complete: false }),
            (&[hash(1), hash(1), None], Verdict::Incomplete),
            (&[hash(1), None, None], Verdict::Incomplete),
        ] {
            assert_eq!(verdict(hashes), expected, "{hashes:?}");
        }
    }

    #[test]
    fn a_member_that_lacks_revisions_differs() {
        let mut short = digest(1);
        short.history.hash_revision = 8;
        assert_eq!(verdict(&[Some(digest(1)), Some(short), Some(digest(1))]), minority(&[2]));
    }

    #[test]
    fn another_compaction_is_a_difference_unless_it_came_later() {
        for (since, expected) in [(20, minority(&[3])), (21, Verdict::Incomplete)] {
            let mut other = digest(7);
            other.history.compact_revision = 6;
            other.parts.compaction = Part { value: 7, since: LogIndex(since) };
            let digests = [Some(digest(1)), Some(digest(1)), Some(other)];
            assert_eq!(verdict(&digests), expected, "compacted at entry {since}");
        }
    }

    #[test]
    fn other_users_or_leases_are_a_difference_unless_they_changed_later() {
        let changes: [fn(&mut Parts) -> &mut Part; 2] =
            [|parts| &mut parts.users_and_roles, |parts| &mut parts.leases];
        for change in changes {
            for (since, expected) in [(20, minority(&[2])), (21, Verdict::Incomplete)] {
                let mut other = digest(1);
                *change(&mut other.parts) = Part { value: 7, since: LogIndex(since) };
                let digests = [Some(digest(1)), Some(other), Some(digest(1))];
                assert_eq!(verdict(&digests), expected);
                assert_eq!(has_overtaken(&digest(1), &responses(&digests)), since == 21);
            }
        }
    }
}
