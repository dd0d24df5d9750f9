//! Examples, and every set of broken links among five voters.

use super::*;
use crate::members::tests::{cluster, cut};

#[test]
fn only_healthy_voters_that_keep_running_count() {
    for (letters, stopped, expected) in [
        ("vvv", &[1][..], true),
        ("vvv", &[1, 2], false),
        ("vvd", &[1], false),
        ("vvf", &[1], false),
        ("vvb", &[1], false),
        ("vvn", &[1], false),
        ("vvn", &[3], true),
        ("vvd", &[3], true),
        ("vvdls", &[1], false),
        ("vvdls", &[4, 5], true),
        ("vvvvd", &[1], true),
        ("vvvd", &[1], false),
        ("vv", &[2], false),
        ("v", &[1], false),
    ] {
        let remainder = without(&cluster(letters), stopped);
        assert_eq!(remainder.is_safe(), expected, "{letters} without {stopped:?}");
    }
}

#[test]
fn a_link_that_fails_in_one_direction_is_named() {
    let cluster = cut(cluster("vvv"), &[(3, 2)]);

    assert_eq!([1, 2, 3].map(|id| without(&cluster, &[id]).is_safe()), [false, true, true]);
    assert_eq!(
        without(&cluster, &[1]).to_string(),
        "1 of 3 voters would be healthy, and the quorum is 2; m3 does not reach m2"
    );
}

#[test]
fn a_link_that_fails_in_both_directions_has_one_name() {
    let mut cluster = cut(cluster("vvv"), &[(2, 3), (3, 2)]);

    for _ in 0..2 {
        assert_eq!(without(&cluster, &[1]).reasons(), ["m2 does not reach m3"]);
        cluster.members.reverse();
    }
}

#[test]
fn one_voter_that_reaches_a_quorum_is_not_enough() {
    let star = cut(cluster("vvvvv"), &[(3, 4), (3, 5), (4, 5)]);
    assert!(!without(&star, &[1]).has_quorum());
}

#[test]
fn no_voter_may_be_able_to_lead_with_a_quorum_that_cannot_store() {
    // m2 to m5 are a quorum, but m4, m5 and m7 would keep m6 in office.
    let links = [(6, 2), (6, 3)];

    assert!(!without(&cut(cluster("vvvvvvn"), &links), &[1]).has_quorum());
    assert!(without(&cut(cluster("vvvvvvd"), &links), &[1]).has_quorum());
}

#[test]
fn a_member_that_might_not_return_must_not_stop() {
    let mut cluster = cluster("vvvvv");
    cluster.members[0].failed_tls_flags.push("peer-cert-file".to_owned());
    cluster.members[1].fault = Some(Fault::Unreachable);

    assert_eq!([1, 2, 3].map(|id| without(&cluster, &[id]).is_safe()), [false, false, true]);
}

#[test]
fn a_voter_of_an_older_release_counts_and_is_named() {
    let mut cluster = cluster("vvv");
    cluster.members[2].reached = None;

    let remainder = without(&cluster, &[1]);
    assert!(remainder.is_safe());
    assert!(remainder.to_string().ends_with("the disk of m3 unchecked"), "{remainder}");

    // The report of the other end still counts.
    assert!(!without(&cut(cluster, &[(2, 3)]), &[1]).is_safe());
}

#[test]
fn every_promise_holds_for_a_quorum_in_which_all_reach_each_other() {
    let pairs: Vec<(u64, u64)> = (1..=5).flat_map(|a| (1..a).map(move |b| (a, b))).collect();
    let groups =
        || (0..32_u32).map(|bits| Vec::from_iter((1..=5).filter(|id| (bits >> (id - 1)) & 1 == 1)));

    for bits in 0..1_u32 << pairs.len() {
        let broken = pairs.iter().enumerate().filter(|(index, _)| (bits >> index) & 1 == 1);
        let broken: Vec<(u64, u64)> = broken.map(|(_, pair)| *pair).collect();
        let cluster = cut(cluster("vvvvv"), &broken);
        let spare_count = without(&cluster, &[]).spare_count();

        let is_linked =
            |group: &Vec<u64>| !broken.iter().any(|(a, b)| group.contains(a) && group.contains(b));
        let quorums: Vec<_> = groups().filter(|it| it.len() == 3 && is_linked(it)).collect();

        for stopped in groups().filter(|it| it.len() <= 2) {
            let is_promised =
                Some(stopped.len()) <= spare_count || without(&cluster, &stopped).has_quorum();
            let remains = quorums.iter().any(|it| stopped.iter().all(|id| !it.contains(id)));
            assert!(remains || !is_promised, "without {stopped:?} and {broken:?}");
        }
    }
}
