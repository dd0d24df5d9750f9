//! Which failures a cluster survives. It asks [`without`] about each of them.

use std::collections::BTreeSet;

use crate::members::{Cluster, Fault, Member, Role};
use crate::stops::without;

/// The regions of the voters that run.
#[derive(Debug)]
pub struct Regions<'a> {
    /// Writes go on without any one of these.
    pub spare: Vec<&'a str>,
    pub vital: Vec<&'a str>,
}

/// `None` if a voter that runs has no region.
pub fn regions(cluster: &Cluster) -> Option<Regions<'_>> {
    let names: BTreeSet<&str> = running_voters(cluster).map(|it| it.region.as_str()).collect();
    if names.contains("") {
        return None;
    }

    let is_spare = |region: &&str| {
        let inside = cluster.members.iter().filter(|it| it.region == *region);
        without(cluster, &Vec::from_iter(inside.map(|it| it.id))).has_quorum()
    };
    let (spare, vital) = names.into_iter().partition(is_spare);
    Some(Regions { spare, vital })
}

/// One sentence, which ends with the reasons why voters that respond do not count.
pub fn sentence(cluster: &Cluster) -> String {
    let mut remainder = without(cluster, &[]);
    let needed = count(remainder.quorum());
    let running_count = running_voters(cluster).count();
    if running_count < remainder.quorum() {
        return format!(
            "The cluster has no quorum: it needs {needed}, and reaches {running_count}."
        );
    }

    let mut parts = vec![match remainder.spare_count() {
        None => format!("The cluster has no quorum: it needs {needed} that can commit together"),
        Some(spare_count) => survived(cluster, spare_count),
    }];

    remainder.faults.retain(|(_, fault)| *fault != Fault::Down);
    parts.extend(remainder.reasons());
    parts.join("; ") + "."
}

fn survived(cluster: &Cluster, spare_count: usize) -> String {
    let of_voters = match spare_count {
        0 => "The cluster does not survive the loss of a voter".to_owned(),
        _ => format!("The cluster survives the loss of {}", count(spare_count)),
    };
    let Some(Regions { spare, vital }) = regions(cluster) else { return of_voters };

    // After "does not survive", the spare regions would read as vital ones.
    let of_regions = match spare_count == 0 || spare.is_empty() {
        true => String::new(),
        false if vital.is_empty() => ", or of any one region".to_owned(),
        false => format!(", or of region {}", spare.join(" or ")),
    };
    if vital.is_empty() {
        return of_voters + &of_regions;
    }

    let copies = cluster.members.iter().filter(|it| matches!(it.fault, None | Some(Fault::Behind)));
    let has_copy =
        |region: &&str| copies.clone().any(|it| !it.region.is_empty() && it.region != *region);
    let remedy = match vital.iter().all(has_copy) {
        true => "`metastorectl recover`, and may lose its last writes",
        false => "a backup",
    };

    let vital = vital.join(" or ");
    format!("{of_voters}{of_regions}; after the loss of region {vital} it needs {remedy}")
}

fn running_voters(cluster: &Cluster) -> impl Iterator<Item = &Member> {
    cluster.members.iter().filter(|it| it.role == Role::Voter && it.is_running())
}

fn count(voters: usize) -> String {
    if voters == 1 { "1 voter".to_owned() } else { format!("{voters} voters") }
}

#[test]
fn the_sentence_follows_regions_roles_and_failures() {
    use crate::members::tests::{cluster, cut};

    let one = "survives the loss of 1 voter";
    let none = "does not survive the loss of a voter";
    let backup = "after the loss of region a it needs a backup";
    let recover = |regions: &str| {
        format!(
            "after the loss of region {regions} it needs `metastorectl recover`, and may lose its \
             last writes"
        )
    };
    let full = Fault::CannotStore;

    for (letters, regions, links, expected) in [
        ("vvv", "", &[][..], one.to_owned()),
        ("vvvvv", "aabbc", &[], "survives the loss of 2 voters, or of any one region".to_owned()),
        ("vvv", "aaa", &[], format!("{one}; {backup}")),
        ("vvvs", "aaab", &[], format!("{one}; {}", recover("a"))),
        ("vvvx", "aaab", &[], format!("{one}; {backup}")),
        ("vvv", "aab", &[], format!("{one}, or of region b; {}", recover("a"))),
        ("vvd", "abc", &[], format!("{none}; {}", recover("a or b"))),
        ("vvn", "abc", &[], format!("{none}; {}; m3 {full}", recover("a or b"))),
        ("vvv", "abc", &[(2, 3)], format!("{none}; {}; m2 does not reach m3", recover("a"))),
        ("ddds", "aaab", &[], "has no quorum: it needs 2 voters, and reaches 0".to_owned()),
        (
            "vnd",
            "",
            &[],
            format!("has no quorum: it needs 2 voters that can commit together; m2 {full}"),
        ),
    ] {
        let mut cluster = cut(cluster(letters), links);
        for (member, region) in cluster.members.iter_mut().zip(regions.chars()) {
            member.region = region.to_string();
        }

        assert_eq!(
            sentence(&cluster),
            format!("The cluster {expected}."),
            "{letters} in {regions}"
        );
    }
}
