//! Gives the status of a cluster to the planner in [`plans::region_switch`], and words its objections.

use ctl_core::failure::Failure;
use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{RegionMember, RegionStatusResponse};
use plans::region_switch::{Cluster, Member, Step, Unfit};

use crate::regions::{name, sorted};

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
    let members = members.map(|member| Member {
        id: member.id,
        name: name(member),
        region: member.region.clone(),
        is_standby: member.role() == Role::Standby,
        responds: member.progress.is_some(),
        is_alive: member.is_alive,
    });
    let (leader, preferred_region) = (status.leader, status.preferred_region.clone());
    let cluster = Cluster { members: members.collect(), leader, preferred_region };
    plans::region_switch::remaining(&cluster, region).map_err(|unfit| match unfit {
        Unfit::NoMembers => Failure::error(format!(
            "region {region:?} has no voter and no standby that has started"
        ))
        .advise("`region status` prints the regions. `member add --standby` adds a standby."),
        Unfit::SilentStandby { name } => {
            Failure::error(format!("the standby {name} does not respond"))
                .advise("Start it, or remove it with `member remove`.")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members such as `e1` are in the region of their letter. Capital letters are standbys, and `?` marks one that is down.
    /// `!` marks one that responds, but not to the leader.
    fn steps(members: &str, leader: u64, preferred: &str) -> Result<String, String> {
        let member = |text: &str| RegionMember {
            id: text[1..2].parse().expect("a digit"),
            name: text[..2].to_lowercase(),
            region: text[..1].to_lowercase(),
            role: if text.starts_with(char::is_uppercase) { Role::Standby } else { Role::Voter }
                .into(),
            progress: (!text.ends_with('?')).then(Default::default),
            is_alive: text.ends_with('!').then_some(false),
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
        assert_eq!(steps("e1 e2! w3 W4 X5", 1, "e").as_deref(), Ok(all));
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
