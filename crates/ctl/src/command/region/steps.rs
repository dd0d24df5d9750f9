//! The steps of a switch to another region. They follow from the state of the cluster alone, so a switch can be repeated.
//!
//! ```text
//! promote its standbys ─▶ prefer it ─▶ the leadership moves ─▶ demote the other voters
//! ```
//!
//! Each is an ordinary change of raft, and the cluster has a quorum between any two. Voters that are down are demoted first: with
//! them, a promotion could leave too few that run.

use std::fmt;

use ctl_core::failure::Failure;
use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{RegionMember, RegionStatusResponse};

use crate::regions::{name, sorted};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Promote { id: u64, name: String },
    Prefer { region: String },
    MoveLeadership { region: String },
    Demote { id: u64, name: String },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Promote { name, .. } => write!(f, "make {name} a voter"),
            Step::Prefer { region } => write!(f, "prefer region {region}"),
            Step::MoveLeadership { region } => write!(f, "move the leadership to region {region}"),
            Step::Demote { name, .. } => write!(f, "make {name} a standby"),
        }
    }
}

/// A warning, if the switch leaves fewer voters than the other regions have now.
pub(super) fn fewer_voters(status: &RegionStatusResponse, region: &str) -> Option<String> {
    let (inside, outside): (Vec<&RegionMember>, Vec<_>) =
        status.members.iter().partition(|member| member.region == region);
    let after = inside.iter().filter(|member| member.role() != Role::Learner).count();
    let before = outside.iter().filter(|member| member.role() == Role::Voter).count();
    (after < before).then(|| format!("The number of voters falls from {before} to {after}."))
}

/// What is left to do.
pub(super) fn remaining(status: &RegionStatusResponse, region: &str) -> Result<Vec<Step>, Failure> {
    let members =
        sorted(&status.members).into_iter().filter(|member| member.role() != Role::Learner);
    let (inside, outside): (Vec<&RegionMember>, Vec<&RegionMember>) =
        members.partition(|member| member.region == region && !region.is_empty());
    if inside.is_empty() {
        let failure = Failure::error(format!(
            "region {region:?} has no voter and no standby that has started"
        ));
        return Err(failure
            .advise("`region status` prints the regions. `member add --standby` adds a standby."));
    }
    if let Some(silent) =
        inside.iter().find(|member| member.role() == Role::Standby && member.progress.is_none())
    {
        let failure = Failure::error(format!("the standby {} does not respond", name(silent)));
        return Err(failure.advise("Start it, or remove it with `member remove`."));
    }
    let old_voters = outside.iter().filter(|member| member.role() == Role::Voter);
    let (running, down): (Vec<&RegionMember>, Vec<&RegionMember>) =
        old_voters.partition(|member| member.progress.is_some());
    let demote = |member: &RegionMember| Step::Demote { id: member.id, name: name(member) };
    let standbys = inside.iter().filter(|member| member.role() == Role::Standby);
    let mut steps: Vec<Step> = down.into_iter().map(demote).collect();
    steps.extend(standbys.map(|member| Step::Promote { id: member.id, name: name(member) }));
    steps.extend(
        (status.preferred_region != region).then(|| Step::Prefer { region: region.to_owned() }),
    );
    if !inside.iter().any(|member| member.id == status.leader) {
        steps.push(Step::MoveLeadership { region: region.to_owned() });
    }
    steps.extend(running.into_iter().map(demote));
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members such as `e1` are in the region of their letter. Capital letters are standbys, and `?` marks one that is down.
    fn steps(members: &str, leader: u64, preferred: &str) -> Result<String, String> {
        let member = |text: &str| RegionMember {
            id: text[1..2].parse().expect("a digit"),
            name: text[..2].to_lowercase(),
            region: text[..1].to_lowercase(),
            role: if text.starts_with(char::is_uppercase) { Role::Standby } else { Role::Voter }
                .into(),
            progress: (!text.ends_with('?')).then(Default::default),
            ..RegionMember::default()
        };
        let (members, preferred_region) =
            (members.split(' ').map(member).collect(), preferred.to_owned());
        let steps = remaining(
            &RegionStatusResponse { members, leader, preferred_region, ..Default::default() },
            "w",
        );
        let steps = steps.map_err(|failure| failure.message().to_owned())?;
        Ok(steps.iter().map(Step::to_string).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn an_interrupted_switch_continues_with_what_is_left() {
        let all = "make e2 a standby; make w4 a voter; prefer region w; move the leadership to region w; make e1 a standby";
        assert_eq!(steps("e1 e2? w3 W4 X5", 1, "e").as_deref(), Ok(all));
        assert_eq!(steps("e1 E2 w3 w4", 3, "w").as_deref(), Ok("make e1 a standby"));
        assert_eq!(steps("E1 E2 w3 w4", 3, "w").as_deref(), Ok(""));
    }

    #[test]
    fn fewer_voters_are_a_warning() {
        let member = |(region, role): (&str, Role)| RegionMember {
            region: region.to_owned(),
            role: role.into(),
            ..RegionMember::default()
        };
        let members =
            [("e", Role::Voter), ("e", Role::Voter), ("w", Role::Standby), ("w", Role::Learner)];
        let status =
            RegionStatusResponse { members: members.map(member).into(), ..Default::default() };
        let warning = fewer_voters(&status, "w");
        assert_eq!(warning.as_deref(), Some("The number of voters falls from 2 to 1."));
        assert_eq!(fewer_voters(&status, "e"), None);
    }

    #[test]
    fn a_region_that_cannot_take_over_is_refused() {
        assert_eq!(steps("e1 W2 W3?", 1, ""), Err("the standby w3 does not respond".to_owned()));
        assert!(steps("e1", 1, "").is_err_and(|text| text.contains("has no voter and no standby")));
    }
}
