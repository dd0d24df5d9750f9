//! The steps of a switch to another region. They follow from the state of the cluster alone, so a switch can be repeated.
//!
//! ```text
//! promote its standbys ─▶ prefer it ─▶ the leadership moves ─▶ demote the other voters
//! ```
//!
//! Each is an ordinary change of raft, and the cluster has a quorum between any two. Voters that are down are demoted first: while
//! they count, the cluster cannot spare those that run.
//!
//! This module only plans. `metastorectl region switch` and the simulator carry the steps out.

use std::fmt;

/// The cluster, as one member reports it.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The voters and the standbys, in the order in which they are changed. Other learners take no part.
    pub members: Vec<Member>,
    /// 0 if there is none.
    pub leader: u64,
    pub preferred_region: String,
}

#[derive(Clone, Debug)]
pub struct Member {
    pub id: u64,
    pub name: String,
    pub region: String,
    pub is_standby: bool,
    /// It responds to the member that reports.
    pub responds: bool,
    /// It responds to the leader, and is not fenced. `None` if no leader has said so.
    pub is_alive: Option<bool>,
}

/// Why a region cannot take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unfit {
    NoMembers,
    SilentStandby { name: String },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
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

/// What is left to do.
///
/// # Errors
/// See [`Unfit`].
pub fn remaining(cluster: &Cluster, region: &str) -> Result<Vec<Step>, Unfit> {
    let (inside, outside): (Vec<&Member>, Vec<&Member>) =
        cluster.members.iter().partition(|member| member.region == region && !region.is_empty());
    if inside.is_empty() {
        return Err(Unfit::NoMembers);
    }
    let standbys = || inside.iter().filter(|member| member.is_standby);
    if let Some(silent) = standbys().find(|member| !member.responds) {
        return Err(Unfit::SilentStandby { name: silent.name.clone() });
    }
    let old_voters = outside.iter().filter(|member| !member.is_standby);
    let (running, down): (Vec<&Member>, Vec<&Member>) =
        old_voters.partition(|member| member.is_alive.unwrap_or(member.responds));
    let demote = |member: &Member| Step::Demote { id: member.id, name: member.name.clone() };
    let mut steps: Vec<Step> = down.into_iter().map(demote).collect();
    steps.extend(standbys().map(|it| Step::Promote { id: it.id, name: it.name.clone() }));
    if cluster.preferred_region != region {
        steps.push(Step::Prefer { region: region.to_owned() });
    }
    if !inside.iter().any(|member| member.id == cluster.leader) {
        steps.push(Step::MoveLeadership { region: region.to_owned() });
    }
    steps.extend(running.into_iter().map(demote));
    Ok(steps)
}
