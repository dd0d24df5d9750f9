//! Says which failures a cluster survives, from the regions and roles of its members.

use std::collections::BTreeSet;

use state::members::Member;

/// One sentence about a cluster of which only the `running` members respond.
pub fn survived_failures(members: &[Member], is_running: impl Fn(&Member) -> bool) -> String {
    let quorum = members.iter().filter(|member| !member.is_learner).count() / 2 + 1;
    let (standbys, voters): (Vec<&Member>, Vec<&Member>) =
        members.iter().filter(|member| is_running(member)).partition(|member| member.is_learner);
    let Some(spare) = voters.len().checked_sub(quorum) else {
        return format!(
            "The cluster has no quorum: it needs {}, and reaches {}.",
            count(quorum),
            voters.len()
        );
    };
    let of_voters = match spare {
        0 => "The cluster does not survive the loss of a voter".to_owned(),
        _ => format!("The cluster survives the loss of {}", count(spare)),
    };
    let regions: BTreeSet<&str> = voters.iter().map(|voter| voter.region.as_str()).collect();
    if regions.contains("") {
        return of_voters + ".";
    }
    let is_survived =
        |region: &&str| voters.iter().filter(|voter| voter.region == *region).count() <= spare;
    let (survived, fatal): (Vec<&str>, Vec<&str>) = regions.into_iter().partition(is_survived);
    if fatal.is_empty() {
        return of_voters + ", or of any one region.";
    }
    let of_regions = match survived.is_empty() {
        true => String::new(),
        false => format!(", or of region {}", survived.join(" or ")),
    };
    let is_elsewhere =
        |member: &&Member, region: &str| !member.region.is_empty() && member.region != region;
    let has_copy =
        |region: &&str| standbys.iter().chain(&voters).any(|member| is_elsewhere(member, region));
    let remedy = match fatal.iter().all(has_copy) {
        true => "`metastorectl recover`, and may lose its last writes",
        false => "a backup",
    };
    format!(
        "{of_voters}{of_regions}; after the loss of region {} it needs {remedy}.",
        fatal.join(" or ")
    )
}

fn count(voters: usize) -> String {
    if voters == 1 { "1 voter".to_owned() } else { format!("{voters} voters") }
}

#[test]
fn the_sentence_follows_regions_roles_and_failures() {
    // A letter is the region of a voter, a capital letter that of a standby, and `-` no region. Those after `/` are down.
    let sentence = |placement: &str| {
        let member = |(id, region): (u64, char)| Member {
            id,
            region: region.to_lowercase().filter(|region| *region != '-').collect(),
            is_learner: region.is_uppercase(),
            ..Member::default()
        };
        let members: Vec<Member> =
            (0..).zip(placement.replace('/', "").chars()).map(member).collect();
        let running = placement.find('/').unwrap_or(placement.len()) as u64;
        survived_failures(&members, |member| member.id < running).replace("The cluster ", "")
    };
    let recover = "it needs `metastorectl recover`, and may lose its last writes.";
    for (placement, expected) in [
        ("---", "survives the loss of 1 voter.".to_owned()),
        ("aabbc", "survives the loss of 2 voters, or of any one region.".to_owned()),
        (
            "aaa",
            "survives the loss of 1 voter; after the loss of region a it needs a backup."
                .to_owned(),
        ),
        ("aaaB", format!("survives the loss of 1 voter; after the loss of region a {recover}")),
        (
            "aaa/B",
            "survives the loss of 1 voter; after the loss of region a it needs a backup."
                .to_owned(),
        ),
        (
            "aab",
            format!(
                "survives the loss of 1 voter, or of region b; after the loss of region a {recover}"
            ),
        ),
        (
            "ab/c",
            format!(
                "does not survive the loss of a voter; after the loss of region a or b {recover}"
            ),
        ),
        ("BB/aaa", "has no quorum: it needs 2 voters, and reaches 0.".to_owned()),
    ] {
        assert_eq!(sentence(placement), expected, "{placement}");
    }
}
