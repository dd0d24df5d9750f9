//! The steps that lead to the wanted members. They follow from the state of the cluster alone, so a change can be repeated.
//!
//! ```text
//! remove learners, and voters that are down ─▶ open places ─▶ they vote ─▶ move the leadership ─▶ remove the other voters
//! ```
//!
//! Only the list decides who leaves; the health of a member decides only when. Standbys are never changed.
//!
//! This module only plans. `metastorectl member apply` carries out the first step, and then plans again.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::fmt;

use crate::stops::{self, BrokenLink};

/// An entry of the list. Its peer URLs identify it, because a member has no name before its first startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub name: String,
    pub peer_urls: BTreeSet<String>,
}

/// The cluster, as one member reports it.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// In the order in which they are changed.
    pub members: Vec<Member>,
    /// 0 if there is none.
    pub leader: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub id: u64,
    /// Empty until it has started once.
    pub name: String,
    pub peer_urls: BTreeSet<String>,
    /// Empty if it has none.
    pub region: String,
    pub role: Role,
    /// `None` if it helps the leader to commit.
    pub fault: Option<Fault>,
    /// The members that respond to it. `None` if it is silent, or its release does not report them.
    pub reached: Option<BTreeSet<u64>>,
    /// The flags of the TLS files that it cannot load, or that the other members would reject.
    pub failed_tls_flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Voter,
    /// A place is one, too.
    Learner,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Down,
    /// The leader hears it, but it has sent no report.
    Unreachable,
    Fenced,
    Behind,
    CannotStore,
    /// The cluster does not report the health of its members.
    Unknown,
}

/// Why the list cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// To replace the member would discard its data, and it cannot be reached at the new URL before its restart.
    ChangedUrl { wanted: Wanted, present: BTreeSet<String> },
    /// The list is probably that of another cluster.
    NoVoterStays,
    /// A voter would leave, and the cluster would then depend on this member.
    Faulty { name: String, fault: Fault },
    /// A voter would leave, and the cluster would then depend on this connection.
    Unlinked(BrokenLink),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Remove {
        id: u64,
        name: String,
    },
    OpenPlace(Wanted),
    /// It must wait until the member has no fault. A process in a place does this by itself.
    Promote(Wanted),
    MoveLeadership {
        from: u64,
        to: u64,
        name: String,
    },
}

/// What is left to do. Open places need no step unless a running voter leaves.
///
/// # Errors
/// See [`Unfit`].
pub fn remaining(cluster: &Cluster, wanted: &[Wanted]) -> Result<Vec<Step>, Unfit> {
    let missing: Vec<&Wanted> = wanted.iter().filter(|it| cluster.find(it).is_none()).collect();
    for &new in &missing {
        if let Some(old) = cluster.members.iter().find(|it| it.has_moved_to(new)) {
            return Err(Unfit::ChangedUrl { wanted: new.clone(), present: old.peer_urls.clone() });
        }
    }
    let with_role = |role| cluster.members.iter().filter(move |it| it.role == role);
    let (staying, leaving): (Vec<&Member>, Vec<&Member>) =
        with_role(Role::Voter).partition(|it| it.is_in(wanted));
    let Some(successor) = staying.first() else { return Err(Unfit::NoVoterStays) };
    // Places cost no quorum, so a rollback can open and close them while a faulty release keeps a member down.
    if !leaving.is_empty() {
        check_staying(cluster, &leaving)?;
    }
    let (running, faulty): (Vec<&Member>, Vec<&Member>) =
        leaving.into_iter().partition(|it| it.fault.is_none() || it.id == cluster.leader);
    let remove = |member: &Member| Step::Remove { id: member.id, name: member.label() };
    let learners = with_role(Role::Learner).filter(|it| !it.is_in(wanted));
    let mut steps: Vec<Step> = learners.chain(faulty).map(remove).collect();
    steps.extend(missing.into_iter().cloned().map(Step::OpenPlace));
    let needs_promotion = |new: &&Wanted| match cluster.find(new) {
        Some(member) if member.role != Role::Learner => false,
        Some(member) if member.fault.is_none() => true,
        _ => !running.is_empty(),
    };
    steps.extend(wanted.iter().filter(needs_promotion).cloned().map(Step::Promote));
    if running.iter().any(|it| it.id == cluster.leader) {
        let (from, to, name) = (cluster.leader, successor.id, successor.label());
        steps.push(Step::MoveLeadership { from, to, name });
    }
    steps.extend(running.into_iter().map(remove));
    Ok(steps)
}

fn check_staying(cluster: &Cluster, leaving: &[&Member]) -> Result<(), Unfit> {
    let staying = stops::without(cluster, &Vec::from_iter(leaving.iter().map(|it| it.id)));

    if let Some((name, fault)) = staying.faults.into_iter().next() {
        return Err(Unfit::Faulty { name, fault });
    }
    staying.broken_links.into_iter().next().map_or(Ok(()), |link| Err(Unfit::Unlinked(link)))
}

impl Cluster {
    /// The same cluster after a change of the membership that leaves these voters.
    pub fn with_voters(mut self, is_voter: impl Fn(&Member) -> bool) -> Cluster {
        for member in &mut self.members {
            member.role = if is_voter(member) { Role::Voter } else { Role::Learner };
        }
        self
    }

    pub fn find(&self, wanted: &Wanted) -> Option<&Member> {
        self.members.iter().find(|member| member.peer_urls == wanted.peer_urls)
    }

    /// Whether the list has all voters, and only members. Then its processes can form a quorum without any change.
    pub fn can_run_as(&self, wanted: &[Wanted]) -> bool {
        wanted.iter().all(|it| self.find(it).is_some())
            && self.members.iter().all(|it| it.role != Role::Voter || it.is_in(wanted))
    }
}

impl Member {
    /// Whether it responds and can vote. It may be unable to commit.
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.fault, None | Some(Fault::Behind | Fault::CannotStore))
    }

    /// A release that does not report its connections is trusted to have them.
    pub(crate) fn reaches(&self, other: &Member) -> bool {
        self.id == other.id || self.reached.as_ref().is_none_or(|ids| ids.contains(&other.id))
    }

    pub(crate) fn is_in(&self, wanted: &[Wanted]) -> bool {
        wanted.iter().any(|it| it.peer_urls == self.peer_urls)
    }

    /// A place that was never filled has nothing to lose, so a mistake in its URL can be corrected.
    fn has_moved_to(&self, new: &Wanted) -> bool {
        let is_open_place = self.role == Role::Learner && self.name.is_empty();
        let is_own = |url: &String| self.peer_urls.iter().any(|own| address(own) == address(url));
        !is_open_place && (self.name == new.name || new.peer_urls.iter().any(is_own))
    }

    pub(crate) fn label(&self) -> String {
        match self.peer_urls.first() {
            Some(url) if self.name.is_empty() => format!("the unstarted member at {url}"),
            _ => self.name.clone(),
        }
    }
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Remove { name, .. } => write!(f, "remove {name}"),
            Step::OpenPlace(new) => write!(f, "open a place for {}", new.name),
            Step::Promote(new) => write!(f, "make {} a voter when it has caught up", new.name),
            Step::MoveLeadership { name, .. } => write!(f, "move the leadership to {name}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Down => "does not respond",
            Fault::Unreachable => {
                "does not respond on a new connection, although the leader hears it"
            }
            Fault::Fenced => "is fenced, or waits for a repair",
            Fault::Behind => "has not caught up with the leader",
            Fault::CannotStore => {
                "cannot store writes: its disk or its memory is full, or its disk hangs"
            }
            Fault::Unknown => "runs a release that does not report its health",
        })
    }
}
